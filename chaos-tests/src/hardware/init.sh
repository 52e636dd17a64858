#!/bin/sh
# PID 1 of a guest of `cargo xtask hardware`. The kernel command line sets MODULES, the host's directory with lib/modules.
# The root is the host's file system, read-only; /run/host also exposes the host's /tmp and /run. /run/share is writable.
# Each line on the console names a script in /run/share, which is run.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
/bin/busybox --install -s
mount -t devtmpfs dev /dev
exec </dev/console >/dev/console 2>&1
set -e
echo "guest: $(uname -r)"
modprobe -q virtio_pci || true # built into newer kernels
modprobe -a 9pnet_virtio 9p
options=trans=virtio,version=9p2000.L,msize=512000
mkdir /host
mount -t 9p -o $options,ro,cache=loose host /host
cd /host
for type_dir in proc:proc sysfs:sys devtmpfs:dev tmpfs:tmp tmpfs:run bpf:sys/fs/bpf tracefs:sys/kernel/tracing; do
    mount -t "${type_dir%:*}" none "${type_dir#*:}"
done
mkdir run/host run/share run/bin run/netns run/lock
mount --bind /host run/host
mount -t 9p -o $options share run/share
printf '#!/bin/sh\nexec /sbin/modprobe -d "/run/host%s" "$@"\n' "$MODULES" >run/bin/modprobe
chmod +x run/bin/modprobe
echo /run/bin/modprobe >proc/sys/kernel/modprobe
export PATH=/run/bin:$PATH HOME=/root
exec switch_root /host /bin/sh -c '
    cd /run/share
    echo "guest: ready"
    while read -r job; do
        sh -e "$job.sh" >"$job.out" 2>&1 </dev/null
        echo $? >"$job.status"
    done'
