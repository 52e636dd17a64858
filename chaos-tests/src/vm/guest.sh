#!/bin/sh
# PID 1 of the guest of `cargo xtask vm`: subscribers with Debian's pppd, over the kernel's PPPoE and L2TP.
#
# The kernel command line sets PASSWORD, TARGET, TARGET6 and SUBSCRIBERS (user,device,protocol of each subscriber).
# The device `l2tp` stands for a call through xl2tpd, for which it sets LNS, LAC, ROUTER, LAC_MTU and TUNNEL_SECRET.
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
ip link set eth1 mtu "$LAC_MTU" up
ip addr add "$LAC/24" dev eth1
ip route add "$LNS" via "$ROUTER"

prefix_lines() {
    while read -r line; do echo "$1: $line"; done
}

# Places a call with these options of pppd, whose log goes to standard output.
# With "hidden bit", Debian's xl2tpd sends Random Vector AVPs but hides no AVP.
call_lns() {
    mkdir /run/xl2tpd
    echo "$* logfd 3" >/tmp/options
    echo "* * $TUNNEL_SECRET" >/etc/xl2tpd/l2tp-secrets
    cat >/etc/xl2tpd/xl2tpd.conf <<END
[lac tandem]
lns = $LNS
hostname = xl2tpd
challenge = yes
hidden bit = yes
autodial = yes
pppoptfile = /tmp/options
END
    { xl2tpd -D 2>&1 | prefix_lines xl2tpd >&2; } 3>&1
}

# Accepts only one authentication protocol, so that the server has to offer it.
dial() {
    protocols="pap chap mschap mschap-v2 eap"
    refuse=
    for protocol in $protocols; do
        [ "$protocol" = "$4" ] || refuse="$refuse refuse-$protocol"
    done
    options="unit $1 user $2 password $PASSWORD $refuse nodetach debug debug noauth noipdefault
        mtu 1492 mru 1492 lcp-echo-interval 2 lcp-echo-failure 3"
    # shellcheck disable=SC2086
    case $3 in
    l2tp) call_lns $options ;;
    *) pppd plugin pppoe.so "nic-$3" $options logfd 1 persist maxfail 0 holdoff 1 ;;
    esac | prefix_lines "pppd$1"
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
    device=${rest%%,*}
    dial "$unit" "$user" "$device" "${rest#*,}" &
    mtu=1492
    if [ "$device" = l2tp ]; then
        mtu=1460
        ping_target "$unit" small-ping 56 "$TARGET" &
        ping_target "$unit" small-ping6- 56 "$TARGET6" &
    fi
    # Maximum size: one more byte would exceed the session's MTU.
    ping_target "$unit" ping $((mtu - 28)) "$TARGET" &
    ping_target "$unit" ping6- $((mtu - 48)) "$TARGET6" &
    unit=$((unit + 1))
done
echo "guest: $unit subscribers dial"
read -r _
killall xl2tpd pppd
while pidof xl2tpd pppd >/dev/null; do sleep 0.1; done
echo "guest: all have hung up"
poweroff -f
