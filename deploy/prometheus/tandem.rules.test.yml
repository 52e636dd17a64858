# promtool test rules tandem.rules.test.yml
rule_files:
  - tandem.rules.yml

evaluation_interval: 5s

tests:
  - name: a healthy site raises nothing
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

  - name: a site without leader and without owner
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
              description: "Nothing can be committed: no new session, no takeover. Runbook, `TandemNoLeader`."
      - eval_time: 1m
        alertname: TandemGroupNotServed
        exp_alerts:
          - exp_labels: { severity: critical, site: s, group: g }
            exp_annotations:
              summary: "group g has no open fence"
              description: "Its subscribers have no service. Look for TANDEM-OWNER-FAILED and for why no node is eligible (`bngctl group show`)."

  - name: an owner, a witness, and a standby that is far behind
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
              summary: "group g has no standby that could take it over"
              description: "If its owner fails now, nobody takes over. `bngctl group show g` tells what each node lacks."
      - eval_time: 5m
        alertname: TandemProgrammingBehind
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng2 }
            exp_annotations:
              summary: "the kernel of bng2 is 8900 changes behind"
              description: "The node cannot take a group until it has caught up. Look at its log and its load."
      - eval_time: 5m
        alertname: TandemReplicationBehind
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: wit }
            exp_annotations:
              summary: "wit is far behind the log"
              description: "It votes but could not take over. Look at its disk and at the management network."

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
              summary: "group g has no standby that could take it over"
              description: "If its owner fails now, nobody takes over. `bngctl group show g` tells what each node lacks."

  - name: two owners, a disk that takes 50 ms, and a daemon that restarts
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
              summary: "group g has more than one open fence"
              description: "Must never happen. Stop bngd on the node that `bngctl group show` does not name as owner, and keep the logs of all nodes."
      - eval_time: 5m
        alertname: TandemSlowDisk
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1 }
            exp_annotations:
              summary: "a flush on bng1 takes 50ms"
              description: "Every new session waits for a majority of disks. Above the election timeout leaders change for no other reason."
      - eval_time: 5m
        alertname: TandemRestarted
        exp_alerts:
          - exp_labels: { severity: warning, site: s, instance: bng1 }
            exp_annotations:
              summary: "bngd on bng1 restarted more than once in 15 minutes"
              description: "`journalctl -u bngd` says why."

  - name: accounting servers that are away for so long that records are given up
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
              summary: "site s has accounting records that wait for 1h 0m 0s"
              description: "No accounting server takes them. Nothing is lost yet, and sessions go on: `bngctl radius status` says how many wait."
      - eval_time: 5m
        alertname: TandemAccountingLost
        exp_alerts:
          - exp_labels: { severity: critical, site: s }
            exp_annotations:
              summary: "site s gives accounting records up"
              description: "More of them wait than the log keeps. Bring an accounting server back now. Runbook, `TandemAccountingWaits`."

  - name: a table of connections that fills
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
              summary: "connection tracking of bng1 is almost full"
              description: "When it is, no subscriber behind NAT gets a new connection. Runbook, `TandemFlowsFull`."
