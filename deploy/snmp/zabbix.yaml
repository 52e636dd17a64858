# Template for Zabbix 6.0 and later. If snmp.enterprise is set, replace 32473 with it before the import.
zabbix_export:
  version: '6.0'
  groups:
    - uuid: '36bff6c29af64692839d077febfc7079'
      name: Templates/Network devices
  templates:
    - uuid: '1160a0ab527f4cecb98aca656396c21f'
      template: Tandem BNG by SNMP
      name: Tandem BNG by SNMP
      description: A data node of Tandem. Add each data node as a host with its management address.
      groups:
        - name: Templates/Network devices
      items:
        - uuid: ca05da80158546abbda7b6212b669873
          name: Version
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.2.0'
          key: tandem.version
          value_type: CHAR
          trends: '0'
          delay: '1h'
        - uuid: '498ea0a7a12f43139d0ce17a679bc8c4'
          name: Active sessions
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.3.0'
          key: tandem.sessions
          triggers:
            - uuid: df3adfce75dd4bc1ba62c72264522ce6
              expression: 'nodata(/Tandem BNG by SNMP/tandem.sessions,5m)=1'
              name: 'Tandem: no SNMP data from bngd'
              priority: HIGH
        - uuid: ce84b7d04a7140408f542cc7dc87482d
          name: Active PPPoE sessions
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.4.0'
          key: tandem.sessions.pppoe
        - uuid: '8ac33ce2d70b4e04ac007f98e6d5537b'
          name: Active L2TP sessions
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.5.0'
          key: tandem.sessions.l2tp
        - uuid: df813e3c06cf4cb2a168429e38da585e
          name: Active DHCP leases
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.6.0'
          key: tandem.sessions.dhcp
        - uuid: c09680d86607438fad7c97591c6b65f9
          name: Active static subscribers
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.1.7.0'
          key: tandem.sessions.static
        - uuid: bebd3e892f5a4746955b2e01a867d4c0
          name: Quorum
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.2.1.0'
          key: tandem.quorum
          valuemap:
            name: TruthValue
          triggers:
            - uuid: '652298cbf1cb46118830b09b36a1b401'
              expression: 'last(/Tandem BNG by SNMP/tandem.quorum)=2'
              name: 'Tandem: no contact with a Raft leader'
              priority: HIGH
        - uuid: ee29ef15c3ce4b90bf8f130e7c421e1a
          name: Raft leader
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.2.2.0'
          key: tandem.leader
          valuemap:
            name: TruthValue
        - uuid: '6acfa2cdd10b4caf8e744893d68d831b'
          name: Critical problems
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.2.5.0'
          key: tandem.problems.critical
          triggers:
            - uuid: aee9280ec883405e87e7ab56a36cf537
              expression: 'last(/Tandem BNG by SNMP/tandem.problems.critical)>0'
              name: 'Tandem: subscribers are offline or cannot log in'
              priority: DISASTER
              description: Run bngctl status for the cause.
        - uuid: a75c22281ff14f118846a746e8a11368
          name: Warnings
          type: SNMP_AGENT
          snmp_oid: '1.3.6.1.4.1.32473.7400.1.2.6.0'
          key: tandem.problems.warning
          triggers:
            - uuid: '21fab2fe41484be6b48a1d39f4a35c3f'
              expression: 'min(/Tandem BNG by SNMP/tandem.problems.warning,3m)>0'
              name: 'Tandem: a health check has found a problem'
              priority: WARNING
              description: Run bngctl status for the cause.
        - uuid: '0dabd0802fbc4f25b8c8b3dc5ad69098'
          name: Traps
          type: SNMP_TRAP
          key: 'snmptrap["32473.7400.0.|TANDEM-MIB::"]'
          delay: '0'
          trends: '0'
          value_type: LOG
      discovery_rules:
        - uuid: '66aa6d9213634ed6a3c94fc932ec5f34'
          name: Groups
          type: SNMP_AGENT
          snmp_oid: 'discovery[{#NAME},1.3.6.1.4.1.32473.7400.1.3.1.2]'
          key: tandem.groups
          delay: '10m'
          item_prototypes:
            - uuid: '775623ea8b454cc98e513e42026821af'
              name: 'Group {#NAME}: state'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.3.1.3.{#SNMPINDEX}'
              key: 'tandem.group.state[{#SNMPINDEX}]'
              valuemap:
                name: Group state
              trigger_prototypes:
                - uuid: '92378ad67a9149d6b420dc8cc9203f6a'
                  expression: 'last(/Tandem BNG by SNMP/tandem.group.state[{#SNMPINDEX}])=3'
                  name: 'Tandem: no node serves the group {#NAME}'
                  priority: HIGH
            - uuid: '22b04f7715a84643aad64ff87d23f3ac'
              name: 'Group {#NAME}: epoch'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.3.1.4.{#SNMPINDEX}'
              key: 'tandem.group.epoch[{#SNMPINDEX}]'
              trigger_prototypes:
                - uuid: c350033994d14a4991a49ba3ddff52a2
                  expression: 'change(/Tandem BNG by SNMP/tandem.group.epoch[{#SNMPINDEX}])>0'
                  name: 'Tandem: failover of the group {#NAME}'
                  priority: INFO
            - uuid: '5f155dcf4b8647bfaaa1d7a2a3a2486d'
              name: 'Group {#NAME}: active node'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.3.1.5.{#SNMPINDEX}'
              key: 'tandem.group.node[{#SNMPINDEX}]'
              value_type: CHAR
              trends: '0'
        - uuid: '4e512b84072840e49cbe61d5c2ef1598'
          name: Pools
          type: SNMP_AGENT
          snmp_oid: 'discovery[{#NAME},1.3.6.1.4.1.32473.7400.1.4.1.2]'
          key: tandem.pools
          delay: '10m'
          item_prototypes:
            - uuid: '7134ccda9b7d430e861e5ba1acea1bfa'
              name: 'Pool {#NAME}: addresses'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.4.1.3.{#SNMPINDEX}'
              key: 'tandem.pool.addresses.total[{#SNMPINDEX}]'
            - uuid: '385ac3ae6ef343f890a7ed498a0d800d'
              name: 'Pool {#NAME}: addresses in use'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.4.1.4.{#SNMPINDEX}'
              key: 'tandem.pool.addresses.used[{#SNMPINDEX}]'
            - uuid: '33cd77ae0f344e0aaedd1e163bc3fd99'
              name: 'Pool {#NAME}: port blocks'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.4.1.5.{#SNMPINDEX}'
              key: 'tandem.pool.blocks.total[{#SNMPINDEX}]'
            - uuid: b47c340ff4d1447eaa7af035fbea3935
              name: 'Pool {#NAME}: port blocks in use'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.4.1.6.{#SNMPINDEX}'
              key: 'tandem.pool.blocks.used[{#SNMPINDEX}]'
        - uuid: b4fc0e9424544e008eed36d4e4dc0f21
          name: IPv6 ranges
          type: SNMP_AGENT
          snmp_oid: 'discovery[{#NAME},1.3.6.1.4.1.32473.7400.1.5.1.2]'
          key: tandem.prefixes
          delay: '10m'
          item_prototypes:
            - uuid: e09d23056adf4523b0b768610e3e4803
              name: 'IPv6 range {#NAME}: prefixes'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.5.1.3.{#SNMPINDEX}'
              key: 'tandem.prefix.total[{#SNMPINDEX}]'
            - uuid: '966ecd240db44799b6a5cb002d1fdb19'
              name: 'IPv6 range {#NAME}: prefixes in use'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.5.1.4.{#SNMPINDEX}'
              key: 'tandem.prefix.used[{#SNMPINDEX}]'
        - uuid: '3727de938aed46b694bd51576ae8357f'
          name: RADIUS servers
          type: SNMP_AGENT
          snmp_oid: 'discovery[{#NAME},1.3.6.1.4.1.32473.7400.1.6.1.2]'
          key: tandem.radius
          delay: '10m'
          item_prototypes:
            - uuid: '345d7cff91b04584805ee24215747b08'
              name: 'RADIUS {#NAME}: up'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.4.1.32473.7400.1.6.1.3.{#SNMPINDEX}'
              key: 'tandem.radius.up[{#SNMPINDEX}]'
              valuemap:
                name: TruthValue
              trigger_prototypes:
                - uuid: '17837981e21f433eb0299a06b5dc7a54'
                  expression: 'last(/Tandem BNG by SNMP/tandem.radius.up[{#SNMPINDEX}])=2 and last(/Tandem BNG by SNMP/tandem.sessions)>0'
                  name: 'Tandem: RADIUS {#NAME} does not respond'
                  priority: AVERAGE
        - uuid: '68f64fc0542b495b879d6f64523baf56'
          name: Interfaces
          type: SNMP_AGENT
          snmp_oid: 'discovery[{#NAME},1.3.6.1.2.1.31.1.1.1.1]'
          key: tandem.interfaces
          delay: '10m'
          item_prototypes:
            - uuid: '17d77e6babb1426b8028b97248e2375b'
              name: 'Interface {#NAME}: received'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.2.1.31.1.1.1.6.{#SNMPINDEX}'
              key: 'tandem.if.in[{#SNMPINDEX}]'
              units: bps
              preprocessing:
                - type: CHANGE_PER_SECOND
                  parameters:
                    - ''
                - type: MULTIPLIER
                  parameters:
                    - '8'
            - uuid: '9543f2680f4943f89998a2ca9f1ac563'
              name: 'Interface {#NAME}: sent'
              type: SNMP_AGENT
              snmp_oid: '1.3.6.1.2.1.31.1.1.1.10.{#SNMPINDEX}'
              key: 'tandem.if.out[{#SNMPINDEX}]'
              units: bps
              preprocessing:
                - type: CHANGE_PER_SECOND
                  parameters:
                    - ''
                - type: MULTIPLIER
                  parameters:
                    - '8'
      valuemaps:
        - uuid: e40f7f148ab843249b25b642046fbd21
          name: TruthValue
          mappings:
            - value: '1'
              newvalue: 'yes'
            - value: '2'
              newvalue: 'no'
        - uuid: '3b6829fc35df4cff82ff42ce96acfbe2'
          name: Group state
          mappings:
            - value: '1'
              newvalue: active
            - value: '2'
              newvalue: standby
            - value: '3'
              newvalue: unserved
