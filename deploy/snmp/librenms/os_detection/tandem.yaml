# If snmp.enterprise is set, replace 32473 with it.
os: tandem
text: 'Tandem BNG'
type: network
icon: linux
mib_dir: tandem
over:
    - { graph: device_bits, text: 'Device Traffic' }
    - { graph: device_processor, text: 'CPU Usage' }
    - { graph: device_mempool, text: 'Memory Usage' }
discovery:
    - sysObjectID: .1.3.6.1.4.1.32473.7400.3
