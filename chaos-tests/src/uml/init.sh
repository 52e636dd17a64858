#!/bin/sh
# PID 1 of a guest: mounts the usual file systems, then runs the script given as $1.
# The root is the host's file system, read-only; /run/host also exposes the host's /tmp and /run.
export PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t bpf bpf /sys/fs/bpf
mount -t tmpfs run /run
mkdir -p /run/host /run/netns /run/modules/lib /run/lock /run/bin
mount -r -t hostfs -o / host /run/host
mount -t tmpfs tmp /tmp
ln -s /usr/lib/uml/modules /run/modules/lib/modules
# Point modprobe, for scripts and for the kernel, at the UML modules.
printf '#!/bin/sh\nexec /sbin/modprobe -d /run/modules "$@"\n' > /run/bin/modprobe
chmod +x /run/bin/modprobe
echo /run/bin/modprobe > /proc/sys/kernel/modprobe
# IPv6 is built into Debian's other kernels, but is a module in this one.
modprobe ipv6
ip link set lo up
. "/run/host$1"
sync
echo o > /proc/sysrq-trigger
sleep 60
