# Alerts for one or more sites. docs/operate/runbook.md has a section for each alert, and docs/reference/metrics.md describes
# the metrics. tandem.rules.test.yml shows when alerts fire (`promtool test rules tandem.rules.test.yml`).
groups:
  - name: tandem
    rules:
      - alert: TandemNodeDown
        expr: up{job="tandem"} == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          description: "Its groups fail over if the cluster still has a quorum. Another failure may cause an outage. See the runbook: `TandemNodeDown`."

      - alert: TandemStoreFailed
        expr: max by (site, instance) (max_over_time(tandem_unfit{reason="store"}[1m])) == 1
        labels:
          severity: critical
        annotations:
          summary: "the store of {{ $labels.instance }} has failed"
          description: "Established sessions stay online, but logins need a majority of working stores. Free space on its disk; `bngctl cluster status` shows the cause. See the runbook: `TandemStoreFailed`."

      - alert: TandemOutOfService
        expr: tandem_out_of_service == 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running but out of service"
          description: "Its store is damaged, its key is missing, or it was removed from the cluster. Check the daemon log, then run `bngctl node rejoin` on the node. See the runbook: `TandemOutOfService`."

      - alert: TandemNoLeader
        expr: max by (site) (tandem_raft_has_leader) == 0
        for: 5s
        labels:
          severity: critical
        annotations:
          summary: "site {{ $labels.site }} has no Raft leader"
          description: "The cluster cannot commit changes, so new sessions and failover are impossible. See the runbook: `TandemNoLeader`."

      - alert: TandemForwardingWithoutQuorum
        expr: tandem_forwarding_without_quorum == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is forwarding without a quorum"
          description: "Subscribers stay online for now, but logins and failover are impossible. `bngctl cluster status` shows for how long. See the runbook: `TandemForwardingWithoutQuorum`."

      - alert: TandemGroupOnHold
        expr: tandem_group_hold == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "group {{ $labels.group }} is on hold"
          description: "A voter is down, and one more failure costs the quorum. See the runbook: `TandemGroupOnHold`."

      - alert: TandemNodeSeesNoLeader
        expr: tandem_raft_has_leader == 0
        for: 15s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees no Raft leader"
          description: "The node cannot reach its peers. Check the management network."

      - alert: TandemPathDown
        # A member that is down on all paths raises TandemNodeDown.
        expr: tandem_cluster_path_up == 0 and on (site, instance, to) tandem_cluster_path_up == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the {{ $labels.kind }} path from {{ $labels.instance }} to {{ $labels.to }} is down"
          description: "The cluster uses another path, and a failure of that one can cost the quorum. See the runbook: `TandemPathDown`."

      - alert: TandemNeighborDown
        expr: tandem_routing_neighbor_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.protocol }} neighbour {{ $labels.neighbor }} of {{ $labels.instance }} is down"
          description: "The node has fewer ways to the core. See the runbook: `TandemNeighborDown`."

      - alert: TandemGroupNotServed
        expr: max by (site, group) (tandem_fence_open) == 0
        for: 5s
        labels:
          severity: critical
        annotations:
          summary: "group {{ $labels.group }} has no active node"
          description: "Its subscribers have no service. Search the logs for TANDEM-OWNER-FAILED, and run `bngctl group show` to see why no node is eligible."

      - alert: TandemTwoOwners
        # Nodes are not scraped simultaneously, so a failover can show two open fences for one interval.
        expr: sum by (site, group) (tandem_fence_open) > 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "group {{ $labels.group }} has more than one active node"
          description: "Split brain: this must never happen. Stop bngd on the node that `bngctl group show` does not list as active, and save the logs of all nodes."

      - alert: TandemNoStandby
        # A standby is an eligible data node with a closed fence and a nearly up-to-date kernel.
        # Witnesses are excluded because they have no programmed revision.
        expr: |
          max by (site, group) (tandem_fence_open) == 1
          unless on (site, group) (
            tandem_fence_open == 0
            and on (site, instance) (tandem_revision - tandem_programmed_revision < 1000)
            unless on (site, instance) (tandem_unfit == 1)
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "group {{ $labels.group }} has no eligible standby"
          description: "If the active node fails now, the group has an outage. `bngctl group show {{ $labels.group }}` shows why each node is not eligible."

      - alert: TandemProgrammingBehind
        expr: tandem_revision - tandem_programmed_revision > 1000
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "the kernel of {{ $labels.instance }} is {{ $value }} changes behind"
          description: "The node cannot take over a group until it catches up. Check its daemon log and load."

      - alert: TandemFlowsFull
        expr: >-
          tandem_conntrack_flows / tandem_conntrack_flows_max > 0.8
          or tandem_flow_table_entries / tandem_flow_table_entries_max > 0.8
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "a connection table of {{ $labels.instance }} is almost full"
          description: "Once it is full, subscribers cannot open new connections. See the runbook: `TandemFlowsFull`."

      - alert: TandemReplicationBehind
        expr: tandem_revision < on (site) group_left max by (site) (tandem_revision) - 5000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lags far behind the Raft log"
          description: "The node votes but cannot take over. Check its disk and the management network."

      - alert: TandemDrift
        expr: increase(tandem_drift_repaired_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} repaired {{ $value | humanize }} differences between kernel and replicated state"
          description: "Another program is changing the gateway's eBPF maps, routes or nftables rules, or an update was lost. The daemon log shows what was repaired."

      - alert: TandemNodeSlow
        expr: tandem_node_slow == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is too slow for its timer profile: {{ $labels.cause }}"
          description: "Expect needless failovers or elections. TANDEM-NODE-SLOW in its log has the measurement and the remedy."

      - alert: TandemSlowDisk
        expr: |
          rate(tandem_log_flush_microseconds_total[5m]) / 1e6
          / (rate(tandem_log_flushes_total[5m]) > 0) > 0.02
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "a disk flush on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every new session waits for a flush on a majority of nodes. Flushes longer than the election timeout cause leader changes."

      - alert: TandemDiskFillingUp
        expr: |
          (predict_linear(tandem_disk_free_bytes[1d], 4 * 86400) < tandem_disk_reserve_bytes)
          or (tandem_disk_free_bytes < tandem_disk_reserve_bytes + 512 * 1024 * 1024)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "the disk of {{ $labels.instance }} is nearly full, or will be within four days"
          description: "Free up space or enlarge the disk of the data directory. Check the other nodes too: they store the same data."

      - alert: TandemDiskFull
        expr: tandem_disk_free_bytes < tandem_disk_reserve_bytes
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the disk of {{ $labels.instance }} has no room for the Raft log and the next snapshot"
          description: "The node hands over its groups, and as leader refuses API writes. Free up space now, but never delete files under raft/."

      - alert: TandemSnapshotFailing
        expr: increase(tandem_snapshots_failed_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot store a snapshot"
          description: "Nothing is lost, but its Raft log grows or it stays behind the leader. TANDEM-SNAPSHOT-FAILED in its log gives the cause."

      - alert: TandemOverloaded
        expr: rate(tandem_proposals_refused_total[1m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting changes because too many are pending"
          description: "New sessions are delayed. Check the disks and the Raft leader."

      - alert: TandemPacketLoss
        expr: increase(tandem_dataplane_dropped_total{reason=~"rx_ring_full|cpu_queue_full|redirect_failed|tx_ring_full|tx_queue_full|unprocessed|no_room|segment_offload"}[5m]) > 100
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} loses frames: {{ $labels.reason }}"
          description: "No limit or rule dropped them. See the runbook: `TandemPacketLoss`."

      # The other checks have rules of their own.
      - alert: TandemHealthCheck
        expr: max by (site, check, severity) (tandem_health_problems{check!~"forwarding|quorum|disk|redundancy"}) > 0
        for: 1m
        annotations:
          summary: "the health check {{ $labels.check }} has found a problem"
          description: "`bngctl status` names the cause and the next step."

      - alert: TandemLineFlooding
        expr: sum by (site, instance, line) (rate(tandem_line_dropped_total{reason=~"control_.+"}[1m])) > 10
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "line {{ $labels.line }} floods {{ $labels.instance }} with control frames"
          description: "The excess is dropped, and other lines are not affected. See the runbook: `TandemLineFlooding`."

      - alert: TandemLeaseReserve
        expr: max by (site, instance, line) (max_over_time(tandem_line_dropped_total{reason="lease_reserve"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "line {{ $labels.line }} of {{ $labels.instance }} gets no more leases: the pools are nearly full"
          description: "The last free addresses are kept for other lines. See the runbook: `TandemLeaseReserve`."

      - alert: TandemAccountingWaits
        # All nodes report the same value.
        expr: max by (site) (tandem_accounting_oldest_seconds) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "site {{ $labels.site }} has had accounting records queued for {{ $value | humanizeDuration }}"
          description: "No accounting server is acknowledging them. Nothing is lost yet, and sessions are unaffected. `bngctl radius status` shows the queue length."

      - alert: TandemAccountingLost
        expr: max by (site) (increase(tandem_accounting_lost_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "site {{ $labels.site }} is dropping accounting records"
          description: "The accounting queue is full. Restore an accounting server now. See the runbook: `TandemAccountingLost`."

      - alert: TandemOwnerChangesOften
        expr: max by (site, group) (increase(tandem_group_epoch[1h])) > 3
        labels:
          severity: warning
        annotations:
          summary: "group {{ $labels.group }} changed its active node {{ $value | humanize }} times in an hour"
          description: "Unless these were planned moves, quorum lease renewals are late. Check for loss or delay on the management network, or an overloaded node."

      - alert: TandemRestarted
        expr: resets(tandem_uptime_seconds[15m]) > 1
        labels:
          severity: warning
        annotations:
          summary: "bngd on {{ $labels.instance }} restarted more than once in 15 minutes"
          description: "See `journalctl -u bngd` for the cause."

      - alert: TandemServiceDown
        expr: tandem_companion_running == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "managed service {{ $labels.service }} is not running on {{ $labels.instance }}"
          description: "The service is unavailable to subscribers while this node is active. See `bngctl service list` for the cause."

      - alert: TandemPeerRefused
        expr: increase(tandem_peers_refused_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejected a peer"
          description: "A host connected with the certificate of another cluster or of a removed node."

      - alert: TandemPlaceSilent
        expr: max by (site, place) (tandem_place_outage) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "most lines at {{ $labels.place }} are silent"
          description: "Its tower, OLT or switch may have lost power or its uplink. See the runbook: `TandemPlaceSilent`."
