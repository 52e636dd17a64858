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
              summary: "the conntrack table of bng1 is almost full"
              description: "Once it is full, CGNAT subscribers cannot open new connections. See the runbook: `TandemFlowsFull`."
