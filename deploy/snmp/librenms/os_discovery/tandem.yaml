# If snmp.enterprise is set, replace 32473 with it.
modules:
    os:
        version: TANDEM-MIB::tandemNodeVersion.0
    sensors:
        count:
            data:
                - oid: TANDEM-MIB::tandemNodeSessions
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.1.3.{{ $index }}'
                  index: 'tandemNodeSessions.{{ $index }}'
                  descr: 'Active sessions'
                  group: Sessions
                - oid: TANDEM-MIB::tandemNodePppoeSessions
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.1.4.{{ $index }}'
                  index: 'tandemNodePppoeSessions.{{ $index }}'
                  descr: 'Active PPPoE sessions'
                  group: Sessions
                - oid: TANDEM-MIB::tandemNodeL2tpSessions
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.1.5.{{ $index }}'
                  index: 'tandemNodeL2tpSessions.{{ $index }}'
                  descr: 'Active L2TP sessions'
                  group: Sessions
                - oid: TANDEM-MIB::tandemNodeDhcpSessions
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.1.6.{{ $index }}'
                  index: 'tandemNodeDhcpSessions.{{ $index }}'
                  descr: 'Active DHCP leases'
                  group: Sessions
                - oid: TANDEM-MIB::tandemNodeStaticSessions
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.1.7.{{ $index }}'
                  index: 'tandemNodeStaticSessions.{{ $index }}'
                  descr: 'Active static subscribers'
                  group: Sessions
                - oid: TANDEM-MIB::tandemClusterCriticalProblems
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.2.5.{{ $index }}'
                  index: 'tandemClusterCriticalProblems.{{ $index }}'
                  descr: 'Critical problems'
                  group: Health
                  high_limit: 0.5
                - oid: TANDEM-MIB::tandemClusterWarnings
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.2.6.{{ $index }}'
                  index: 'tandemClusterWarnings.{{ $index }}'
                  descr: 'Warnings'
                  group: Health
                  warn_limit: 0.5
                - oid: TANDEM-MIB::tandemPoolTable
                  value: TANDEM-MIB::tandemPoolAddressesUsed
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.4.1.4.{{ $index }}'
                  index: 'tandemPoolAddressesUsed.{{ $index }}'
                  descr: '{{ TANDEM-MIB::tandemPoolName }} addresses in use'
                  group: Pools
                  high_limit: TANDEM-MIB::tandemPoolAddresses
                - oid: TANDEM-MIB::tandemPoolTable
                  value: TANDEM-MIB::tandemPoolPortBlocksUsed
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.4.1.6.{{ $index }}'
                  index: 'tandemPoolPortBlocksUsed.{{ $index }}'
                  descr: '{{ TANDEM-MIB::tandemPoolName }} port blocks in use'
                  group: Pools
                - oid: TANDEM-MIB::tandemPrefixTable
                  value: TANDEM-MIB::tandemPrefixUsed
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.5.1.4.{{ $index }}'
                  index: 'tandemPrefixUsed.{{ $index }}'
                  descr: '{{ TANDEM-MIB::tandemPrefixName }} prefixes in use'
                  group: Pools
        state:
            data:
                - oid: TANDEM-MIB::tandemClusterHasQuorum
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.2.1.{{ $index }}'
                  index: 'tandemClusterHasQuorum.{{ $index }}'
                  descr: 'Quorum'
                  group: Cluster
                  state_name: tandemClusterHasQuorum
                  states:
                      - { value: 1, descr: 'yes', graph: 1, generic: 0 }
                      - { value: 2, descr: 'no', graph: 1, generic: 2 }
                - oid: TANDEM-MIB::tandemGroupTable
                  value: TANDEM-MIB::tandemGroupState
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.3.1.3.{{ $index }}'
                  index: 'tandemGroupState.{{ $index }}'
                  descr: 'Group {{ TANDEM-MIB::tandemGroupName }}'
                  group: Cluster
                  state_name: tandemGroupState
                  states:
                      - { value: 1, descr: 'active', graph: 1, generic: 0 }
                      - { value: 2, descr: 'standby', graph: 1, generic: 0 }
                      - { value: 3, descr: 'unserved', graph: 1, generic: 2 }
                - oid: TANDEM-MIB::tandemRadiusTable
                  value: TANDEM-MIB::tandemRadiusUp
                  num_oid: '.1.3.6.1.4.1.32473.7400.1.6.1.3.{{ $index }}'
                  index: 'tandemRadiusUp.{{ $index }}'
                  descr: '{{ TANDEM-MIB::tandemRadiusName }}'
                  group: RADIUS
                  state_name: tandemRadiusUp
                  states:
                      - { value: 1, descr: 'up', graph: 1, generic: 0 }
                      - { value: 2, descr: 'down', graph: 1, generic: 1 }
