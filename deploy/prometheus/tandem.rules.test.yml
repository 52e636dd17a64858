# promtool test rules tandem.rules.test.yml
rule_files:
  - tandem.rules.yml

evaluation_interval: 5s

tests:
  - name: a healthy site raises no alerts
    interval: 5s
    input_series: &healthy
      - { series: 'up{job="tandem", site="s", instance="bng1"}', values: '1x120' }
      - { series: 'tandem_raft_has_leader{site="s", instance="bng1"}', values: '1x120' }
      - { series: 'tandem_raft_has_leader{site="s", instance="bng2"}', values: '1x120' }
      - { series: 'tandem_raft_has_leader{site="s", instance="wit"}', values: '1x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng1", group="g"}', values: '1x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng2", group="g"}', values: '0x120' }
      - { series: 'tandem_fence_open{site="s", instance="wit", group="g"}', values: '0x120' }
      - { series: 'tandem_revision{site="s", instance="bng1"}', values: '100+10x120' }
      - { series: 'tandem_revision{site="s", instance="bng2"}', values: '100+10x120' }
      - { series: 'tandem_revision{site="s", instance="wit"}', values: '100+10x120' }
      - { series: 'tandem_programmed_revision{site="s", instance="bng1"}', values: '100+10x120' }
      - { series: 'tandem_programmed_revision{site="s", instance="bng2"}', values: '100+10x120' }
      - { series: 'tandem_log_flushes_total{site="s", instance="bng1"}', values: '0+50x120' }
      - { series: 'tandem_log_flush_microseconds_total{site="s", instance="bng1"}', values: '0+100000x120' }
      - { series: 'tandem_drift_repaired_total{site="s", instance="bng1"}', values: '0x120' }
      - { series: 'tandem_uptime_seconds{site="s", instance="bng1"}', values: '1000+5x120' }
      - { series: 'tandem_accounting_oldest_seconds{site="s", instance="bng1"}', values: '1x120' }
      - { series: 'tandem_accounting_lost_total{site="s", instance="bng1"}', values: '7x120' }
      - { series: 'tandem_companion_running{site="s", instance="bng1", service="time"}', values: '1x120' }
    alert_rule_test:
      - { eval_time: 5m, alertname: TandemServiceDown }
      - { eval_time: 5m, alertname: TandemNodeDown }
      - { eval_time: 5m, alertname: TandemNoLeader }
      - { eval_time: 5m, alertname: TandemGroupNotServed }
      - { eval_time: 5m, alertname: TandemTwoOwners }
      - { eval_time: 5m, alertname: TandemNoStandby }
      - { eval_time: 5m, alertname: TandemProgrammingBehind }
      - { eval_time: 5m, alertname: TandemReplicationBehind }
      - { eval_time: 5m, alertname: TandemDrift }
      - { eval_time: 5m, alertname: TandemSlowDisk }
      - { eval_time: 5m, alertname: TandemRestarted }
      - { eval_time: 5m, alertname: TandemAccountingWaits }
      - { eval_time: 5m, alertname: TandemAccountingLost }

  - name: a disk that fills up is reported days before
    interval: 1m
    input_series:
      # bng1 loses 2.9 GB a day, bng2 a tenth of that, and the witness is full.
      - { series: 'tandem_disk_free_bytes{site="s", instance="bng1"}', values: '10000000000-2000000x70' }
      - { series: 'tandem_disk_free_bytes{site="s", instance="bng2"}', values: '10000000000-200000x70' }
      - { series: 'tandem_disk_free_bytes{site="s", instance="wit"}', values: '48000000x70' }
      - { series: 'tandem_disk_reserve_bytes{site="s", instance="bng1"}', values: '96000000x70' }
      - { series: 'tandem_disk_reserve_bytes{site="s", instance="bng2"}', values: '96000000x70' }
      - { series: 'tandem_disk_reserve_bytes{site="s", instance="wit"}', values: '96000000x70' }
      - { series: 'tandem_snapshots_failed_total{site="s", instance="bng1"}', values: '3x70' }
      - { series: 'tandem_snapshots_failed_total{site="s", instance="wit"}', values: '0+2x70' }
    alert_rule_test:
      - eval_time: 65m
        alertname: TandemDiskFillingUp
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1 }
            exp_annotations:
              summary: "the disk of bng1 is nearly full, or will be within four days"
              description: "Free up space or enlarge the disk of the data directory. Check the other nodes too: they store the same data."
          - exp_labels: { severity: warning, site: s, instance: wit }
            exp_annotations:
              summary: "the disk of wit is nearly full, or will be within four days"
              description: "Free up space or enlarge the disk of the data directory. Check the other nodes too: they store the same data."
      - eval_time: 65m
        alertname: TandemDiskFull
        exp_alerts:
          - exp_labels: { severity: critical, site: s, instance: wit }
            exp_annotations:
              summary: "the disk of wit has no room for the Raft log and the next snapshot"
              description: "The node hands over its groups, and as leader refuses API writes. Free up space now, but never delete files under raft/."
      - eval_time: 65m
        alertname: TandemSnapshotFailing
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: wit }
            exp_annotations:
              summary: "wit cannot store a snapshot"
              description: "Nothing is lost, but its Raft log grows or it stays behind the leader. TANDEM-SNAPSHOT-FAILED in its log gives the cause."

  - name: an active node that forwards alone on a hold
    interval: 5s
    input_series:
      - { series: 'tandem_group_hold{site="s", instance="bng1", group="g"}', values: '1x120' }
      - { series: 'tandem_forwarding_without_quorum{site="s", instance="bng1"}', values: '0x20 1x100' }
    alert_rule_test:
      - { eval_time: 1m, alertname: TandemForwardingWithoutQuorum }
      - eval_time: 2m
        alertname: TandemForwardingWithoutQuorum
        exp_alerts:
          - exp_labels: { severity: critical, site: s, instance: bng1 }
            exp_annotations:
              summary: "bng1 is forwarding without a quorum"
              description: "Subscribers stay online for now, but logins and failover are impossible. `bngctl cluster status` shows for how long. See the runbook: `TandemForwardingWithoutQuorum`."
      - eval_time: 2m
        alertname: TandemGroupOnHold
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, group: g }
            exp_annotations:
              summary: "group g is on hold"
              description: "A voter is down, and one more failure costs the quorum. See the runbook: `TandemGroupOnHold`."

  - name: a site without a leader or an active node
    interval: 5s
    input_series:
      - { series: 'tandem_raft_has_leader{site="s", instance="bng1"}', values: '0x120' }
      - { series: 'tandem_raft_has_leader{site="s", instance="bng2"}', values: '0x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng1", group="g"}', values: '0x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng2", group="g"}', values: '0x120' }
    alert_rule_test:
      - eval_time: 1m
        alertname: TandemNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, site: s }
            exp_annotations:
              summary: "site s has no Raft leader"
              description: "The cluster cannot commit changes, so new sessions and failover are impossible. See the runbook: `TandemNoLeader`."
      - eval_time: 1m
        alertname: TandemGroupNotServed
        exp_alerts:
          - exp_labels: { severity: critical, site: s, group: g }
            exp_annotations:
              summary: "group g has no active node"
              description: "Its subscribers have no service. Search the logs for TANDEM-OWNER-FAILED, and run `bngctl group show` to see why no node is eligible."

  - name: an active node, a witness, and a standby that is far behind
    interval: 5s
    input_series:
      - { series: 'tandem_fence_open{site="s", instance="bng1", group="g"}', values: '1x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng2", group="g"}', values: '0x120' }
      - { series: 'tandem_fence_open{site="s", instance="wit", group="g"}', values: '0x120' }
      - { series: 'tandem_revision{site="s", instance="bng1"}', values: '9000x120' }
      - { series: 'tandem_revision{site="s", instance="bng2"}', values: '9000x120' }
      - { series: 'tandem_revision{site="s", instance="wit"}', values: '1000x120' }
      - { series: 'tandem_programmed_revision{site="s", instance="bng1"}', values: '9000x120' }
      - { series: 'tandem_programmed_revision{site="s", instance="bng2"}', values: '100x120' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemNoStandby
        exp_alerts:
          - exp_labels: { severity: critical, site: s, group: g }
            exp_annotations:
              summary: "group g has no eligible standby"
              description: "If the active node fails now, the group has an outage. `bngctl group show g` shows why each node is not eligible."
      - eval_time: 5m
        alertname: TandemProgrammingBehind
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng2 }
            exp_annotations:
              summary: "the kernel of bng2 is 8900 changes behind"
              description: "The node cannot take over a group until it catches up. Check its daemon log and load."
      - eval_time: 5m
        alertname: TandemReplicationBehind
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: wit }
            exp_annotations:
              summary: "wit lags far behind the Raft log"
              description: "The node votes but cannot take over. Check its disk and the management network."

  - name: one path to a member is down, and all paths to another
    interval: 5s
    input_series:
      - { series: 'tandem_cluster_path_up{site="s", instance="bng1", to="bng2", kind="primary"}', values: '1x60' }
      - { series: 'tandem_cluster_path_up{site="s", instance="bng1", to="bng2", kind="additional"}', values: '0x60' }
      - { series: 'tandem_cluster_path_up{site="s", instance="bng1", to="wit", kind="primary"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 30s, alertname: TandemPathDown }
      - eval_time: 2m
        alertname: TandemPathDown
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, to: bng2, kind: additional }
            exp_annotations:
              summary: "the additional path from bng1 to bng2 is down"
              description: "The cluster uses another path, and a failure of that one can cost the quorum. See the runbook: `TandemPathDown`."

  - name: one of two BGP neighbours is down
    interval: 5s
    input_series:
      - { series: 'tandem_routing_neighbor_up{site="s", instance="bng1", protocol="BGP", neighbor="10.254.1.0"}', values: '1x60' }
      - { series: 'tandem_routing_neighbor_up{site="s", instance="bng1", protocol="BGP", neighbor="10.254.2.0"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 30s, alertname: TandemNeighborDown }
      - eval_time: 2m
        alertname: TandemNeighborDown
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, protocol: BGP, neighbor: 10.254.2.0 }
            exp_annotations:
              summary: "BGP neighbour 10.254.2.0 of bng1 is down"
              description: "The node has fewer ways to the core. See the runbook: `TandemNeighborDown`."

  - name: a standby without carrier
    interval: 5s
    input_series:
      - { series: 'tandem_fence_open{site="s", instance="bng1", group="g"}', values: '1x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng2", group="g"}', values: '0x120' }
      - { series: 'tandem_revision{site="s", instance="bng2"}', values: '9000x120' }
      - { series: 'tandem_programmed_revision{site="s", instance="bng2"}', values: '9000x120' }
      - { series: 'tandem_unfit{site="s", instance="bng2", reason="carrier"}', values: '1x120' }
      - { series: 'tandem_unfit{site="s", instance="bng2", reason="disk"}', values: '0x120' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemNoStandby
        exp_alerts:
          - exp_labels: { severity: critical, site: s, group: g }
            exp_annotations:
              summary: "group g has no eligible standby"
              description: "If the active node fails now, the group has an outage. `bngctl group show g` shows why each node is not eligible."

  - name: a store that fails and recovers
    interval: 5s
    input_series:
      - { series: 'tandem_unfit{site="s", instance="bng1", reason="disk"}', values: '1x120' }
      - { series: 'tandem_unfit{site="s", instance="bng2", reason="store"}', values: '1x24 0x96' }
    alert_rule_test:
      - eval_time: 1m
        alertname: TandemStoreFailed
        exp_alerts:
          - exp_labels: { severity: critical, site: s, instance: bng2 }
            exp_annotations:
              summary: "the store of bng2 has failed"
              description: "Established sessions stay online, but logins need a majority of working stores. Free space on its disk; `bngctl cluster status` shows the cause. See the runbook: `TandemStoreFailed`."
      - eval_time: 5m
        alertname: TandemStoreFailed
        exp_alerts: []

  - name: a machine that is short of CPU, and one that stalled once
    interval: 5s
    input_series:
      - { series: 'tandem_node_slow{site="s", instance="bng1", cause="cpu"}', values: '1x120' }
      - { series: 'tandem_node_slow{site="s", instance="bng2", cause="stall"}', values: '0x50 1x12 0x50' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemNodeSlow
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, cause: cpu }
            exp_annotations:
              summary: "bng1 is too slow for its timer profile: cpu"
              description: "Expect needless failovers or elections. TANDEM-NODE-SLOW in its log has the measurement and the remedy."

  - name: two active nodes, 50 ms disk flushes, and a restarting daemon
    interval: 5s
    input_series:
      - { series: 'tandem_fence_open{site="s", instance="bng1", group="g"}', values: '1x120' }
      - { series: 'tandem_fence_open{site="s", instance="bng2", group="g"}', values: '1x120' }
      - { series: 'tandem_log_flushes_total{site="s", instance="bng1"}', values: '0+10x120' }
      - { series: 'tandem_log_flush_microseconds_total{site="s", instance="bng1"}', values: '0+500000x120' }
      - { series: 'tandem_uptime_seconds{site="s", instance="bng1"}', values: '100+5x20 1+5x20 1+5x80' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemTwoOwners
        exp_alerts:
          - exp_labels: { severity: critical, site: s, group: g }
            exp_annotations:
              summary: "group g has more than one active node"
              description: "Split brain: this must never happen. Stop bngd on the node that `bngctl group show` does not list as active, and save the logs of all nodes."
      - eval_time: 5m
        alertname: TandemSlowDisk
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1 }
            exp_annotations:
              summary: "a disk flush on bng1 takes 50ms"
              description: "Every new session waits for a flush on a majority of nodes. Flushes longer than the election timeout cause leader changes."
      - eval_time: 5m
        alertname: TandemRestarted
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1 }
            exp_annotations:
              summary: "bngd on bng1 restarted more than once in 15 minutes"
              description: "See `journalctl -u bngd` for the cause."

  - name: a CPU's queue overflows once, while the policer drops all the time
    interval: 5s
    input_series:
      - { series: 'tandem_dataplane_dropped_total{site="s", instance="bng1", reason="cpu_queue_full"}', values: '0x12 172x120' }
      - { series: 'tandem_dataplane_dropped_total{site="s", instance="bng1", reason="policed"}', values: '0+100000x132' }
    alert_rule_test:
      - eval_time: 2m
        alertname: TandemPacketLoss
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, reason: cpu_queue_full }
            exp_annotations:
              summary: "bng1 loses frames: cpu_queue_full"
              description: "No limit or rule dropped them. See the runbook: `TandemPacketLoss`."
      - eval_time: 10m
        alertname: TandemPacketLoss

  - name: every node reports that the only RADIUS server is dead
    interval: 5s
    input_series:
      - { series: 'tandem_health_problems{site="s", instance="bng1", check="radius", severity="critical"}', values: '1x30' }
      - { series: 'tandem_health_problems{site="s", instance="bng2", check="radius", severity="critical"}', values: '1x30' }
      - { series: 'tandem_health_problems{site="s", instance="bng2", check="redundancy", severity="warning"}', values: '1x30' }
    alert_rule_test:
      - eval_time: 2m
        alertname: TandemHealthCheck
        exp_alerts:
          - exp_labels: { severity: critical, site: s, check: radius }
            exp_annotations:
              summary: "the health check radius has found a problem"
              description: "`bngctl status` names the cause and the next step."

  - name: one line floods, one had a short burst, and one has emptied the pool
    interval: 5s
    input_series:
      - { series: 'tandem_line_dropped_total{site="s", instance="bng1", line="port1.100", reason="control_padi"}', values: '0+100000x60' }
      - { series: 'tandem_line_dropped_total{site="s", instance="bng1", line="port1.200", reason="control_padi"}', values: '0 5000x12' }
      - { series: 'tandem_line_dropped_total{site="s", instance="bng1", line="port1.300", reason="lease_reserve"}', values: '0+100x60' }
    alert_rule_test:
      - eval_time: 4m
        alertname: TandemLineFlooding
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, line: port1.100 }
            exp_annotations:
              summary: "line port1.100 floods bng1 with control frames"
              description: "The excess is dropped, and other lines are not affected. See the runbook: `TandemLineFlooding`."
      - eval_time: 4m
        alertname: TandemLeaseReserve
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1, line: port1.300 }
            exp_annotations:
              summary: "line port1.300 of bng1 gets no more leases: the pools are nearly full"
              description: "The last free addresses are kept for other lines. See the runbook: `TandemLeaseReserve`."

  - name: accounting servers are down until records are dropped
    interval: 5s
    input_series:
      - { series: 'tandem_accounting_oldest_seconds{site="s", instance="bng1"}', values: '3600+0x120' }
      - { series: 'tandem_accounting_oldest_seconds{site="s", instance="bng2"}', values: '3600+0x120' }
      - { series: 'tandem_accounting_lost_total{site="s", instance="bng1"}', values: '0x30 5x90' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TandemAccountingWaits
        exp_alerts:
          - exp_labels: { severity: warning, site: s }
            exp_annotations:
              summary: "site s has had accounting records queued for 1h 0m 0s"
              description: "No accounting server is acknowledging them. Nothing is lost yet, and sessions are unaffected. `bngctl radius status` shows the queue length."
      - eval_time: 5m
        alertname: TandemAccountingLost
        exp_alerts:
          - exp_labels: { severity: critical, site: s }
            exp_annotations:
              summary: "site s is dropping accounting records"
              description: "The accounting queue is full. Restore an accounting server now. See the runbook: `TandemAccountingLost`."

  - name: a nearly full conntrack table
    interval: 5s
    input_series:
      - { series: 'tandem_conntrack_flows{site="s", instance="bng1"}', values: '900+0x60' }
      - { series: 'tandem_conntrack_flows{site="s", instance="bng2"}', values: '700+0x60' }
      - { series: 'tandem_conntrack_flows_max{site="s", instance="bng1"}', values: '1000+0x60' }
      - { series: 'tandem_conntrack_flows_max{site="s", instance="bng2"}', values: '1000+0x60' }
    alert_rule_test:
      - eval_time: 3m
        alertname: TandemFlowsFull
        exp_alerts:
          - exp_labels: { severity: critical, site: s, instance: bng1 }
            exp_annotations:
              summary: "a connection table of bng1 is almost full"
              description: "Once it is full, subscribers cannot open new connections. See the runbook: `TandemFlowsFull`."

  - name: a silent place is reported once for all nodes
    interval: 5s
    input_series:
      - { series: 'tandem_place_outage{site="s", instance="bng1", place="north"}', values: '1+0x60' }
      - { series: 'tandem_place_outage{site="s", instance="bng2", place="north"}', values: '1+0x60' }
      - { series: 'tandem_place_outage{site="s", instance="bng1", place="south"}', values: '0+0x60' }
    alert_rule_test:
      - eval_time: 2m
        alertname: TandemPlaceSilent
        exp_alerts:
          - exp_labels: { severity: warning, site: s, place: north }
            exp_annotations:
              summary: "most lines at north are silent"
              description: "Its tower, OLT or switch may have lost power or its uplink. See the runbook: `TandemPlaceSilent`."
