# 2026-11-02 09:00:00 by RouterOS 7.16
/interface vlan
add interface=ether2 name=outer vlan-id=300
add interface=outer name=cable vlan-id=7
/ip pool
add name=more ranges=100.64.4.0/24
add name="home pool" next-pool=more ranges=100.64.0.2-100.64.0.254,\
    100.64.1.2-100.64.1.254
add name=cable ranges=198.51.100.10-198.51.100.250
add name=office ranges=192.168.88.10-192.168.88.254
add name=vpn ranges=10.9.0.2-10.9.0.99
/ipv6 pool
add name=pd prefix=2001:db8:7000::/36 prefix-length=56
/ip dhcp-server
add address-pool=cable interface=cable lease-time=1d2h name=tv use-radius=yes
add address-pool=office interface=bridge name=office
/ppp profile
set *0 dhcpv6-pd-pool=pd dns-server=192.0.2.53 local-address=100.64.0.1 \
    rate-limit=2M/10M remote-address="home pool"
add comment="Größer" name=gold on-up=":log info s3cret-script" rate-limit="20M/100M 20M/200M 15M/80M 30/30"
add address-list=debtors name=unpaid rate-limit=64k
add name=staff remote-address=vpn
/interface l2tp-server server
set default-profile=staff enabled=yes ipsec-secret=s3cret-ipsec
/interface pppoe-server server
add disabled=no interface=ether3 max-mtu=1480 service-name=internet
add interface=ether4 service-name=old
/ip dhcp-server network
add address=198.51.100.0/24 gateway=198.51.100.1
add address=192.168.88.0/24 gateway=192.168.88.1
/ip dns
set servers=192.0.2.54
/ip firewall filter
add action=drop chain=forward src-address-list=debtors
/ip firewall nat
add action=netmap chain=srcnat protocol=tcp src-address=100.64.0.0/24 to-addresses=203.0.113.16/29 to-ports=2000-2499
add action=netmap chain=srcnat protocol=udp src-address=100.64.1.0/24 to-addresses=203.0.113.24/29 to-ports=2000-2499
add action=dst-nat chain=dstnat dst-port=80 protocol=tcp to-addresses=192.168.88.2
add action=masquerade chain=srcnat out-interface=ether1
/ppp aaa
set interim-update=5m use-radius=yes
/ppp secret
add name=ann password=s3cret-ann profile=gold
/queue simple
add max-limit=1M/1M target=198.51.100.10/32
add max-limit=1M/1M target=198.51.100.11/32
/radius
add address=192.0.2.10 secret=s3cret-one service=ppp,dhcp
add address=192.0.2.12 secret=s3cret-login service=login
/radius incoming
set accept=yes port=1700
/user add name=admin password=s3cret-admin
