#!/bin/sh
# PID 1 of the guest of `cargo xtask vm`: subscribers with Debian's pppd and kernel PPPoE.
#
# The kernel command line sets PASSWORD, TARGET, TARGET6 and SUBSCRIBERS (user,device,protocol of each subscriber).
# Each output line is prefixed with its source. Any input line disconnects all subscribers.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
/bin/busybox --install -s
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
exec </dev/console >/dev/console 2>&1

for module in $(cut -d: -f1 /lib/modules/*/modules.dep); do
    module=${module##*/}
    modprobe "${module%%.*}" || echo "guest: no module $module"
done
ip link set lo up
ip link set eth0 up
ip link add link eth0 name vlan100 type vlan id 100
ip link add link eth0 name service200 type vlan protocol 802.1ad id 200
ip link add link service200 name vlan200.11 type vlan id 11
for device in vlan100 service200 vlan200.11; do
    ip link set "$device" up || echo "guest: no device $device"
done

prefix_lines() {
    while read -r line; do echo "$1: $line"; done
}

# Accepts only one authentication protocol, so that the server has to offer it.
dial() {
    protocols="pap chap mschap mschap-v2 eap"
    refuse=
    for protocol in $protocols; do
        [ "$protocol" = "$4" ] || refuse="$refuse refuse-$protocol"
    done
    # shellcheck disable=SC2086
    pppd plugin pppoe.so "nic-$3" unit "$1" user "$2" password "$PASSWORD" $refuse \
        nodetach debug debug logfd 1 noauth noipdefault mtu 1492 mru 1492 \
        lcp-echo-interval 2 lcp-echo-failure 3 persist maxfail 0 holdoff 1 | prefix_lines "pppd$1"
}

# ping_target UNIT NAME BYTES TARGET
ping_target() {
    while :; do
        [ -e "/sys/class/net/ppp$1" ] && ping -I "ppp$1" -i 0.2 -s "$3" "$4" 2>&1 | prefix_lines "$2$1"
        sleep 0.2
    done
}

unit=0
for line in $(echo "$SUBSCRIBERS" | tr ';' ' '); do
    user=${line%%,*}
    rest=${line#*,}
    dial "$unit" "$user" "${rest%%,*}" "${rest#*,}" &
    # Maximum size: one more byte would exceed the PPPoE MTU.
    ping_target "$unit" ping 1464 "$TARGET" &
    ping_target "$unit" ping6- 1444 "$TARGET6" &
    unit=$((unit + 1))
done
echo "guest: $unit subscribers dial"
read -r _
killall pppd
while pidof pppd >/dev/null; do sleep 0.1; done
echo "guest: all have hung up"
poweroff -f
