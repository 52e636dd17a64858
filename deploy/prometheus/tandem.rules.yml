# Alerts for one or more sites. Each names the paragraph of docs/operate/runbook.md or docs/reference/events.md to read. Every metric is described in
# docs/reference/metrics.md; tandem.rules.test.yml shows when each alert fires (`promtool test rules tandem.rules.test.yml`).
groups:
  - name: tandem
    rules:
      - alert: TandemNodeDown
        expr: up{job="tandem"} == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Its groups run elsewhere, if a quorum is left. Without it the next failure may stop the service. Runbook, `TandemNodeDown`."

      - alert: TandemOutOfService
        expr: tandem_out_of_service == 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs but must not use its store"
          description: "Its store is damaged, its key missing, or it was taken out. The log says which; then `bngctl node rejoin` there. Runbook, `TandemOutOfService`."

      - alert: TandemNoLeader
        expr: max by (site) (tandem_raft_has_leader) == 0
        for: 5s
        labels:
          severity: critical
        annotations:
          summary: "site {{ $labels.site }} has no Raft leader"
          description: "Nothing can be committed: no new session, no takeover. Runbook, `TandemNoLeader`."

      - alert: TandemNodeSeesNoLeader
        expr: tandem_raft_has_leader == 0
        for: 15s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} knows no Raft leader"
          description: "It is cut off from its peers. Look at the management network."

      - alert: TandemGroupNotServed
        expr: max by (site, group) (tandem_fence_open) == 0
        for: 5s
        labels:
          severity: critical
        annotations:
          summary: "group {{ $labels.group }} has no open fence"
          description: "Its subscribers have no service. Look for TANDEM-OWNER-FAILED and for why no node is eligible (`bngctl group show`)."

      - alert: TandemTwoOwners
        # Two scrapes are not one moment: a move between them shows both for one interval.
        expr: sum by (site, group) (tandem_fence_open) > 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "group {{ $labels.group }} has more than one open fence"
          description: "Must never happen. Stop bngd on the node that `bngctl group show` does not name as owner, and keep the logs of all nodes."

      - alert: TandemNoStandby
        # A standby is a data node whose fence is shut, whose kernel has all but the newest changes, and that would take a group.
        # A witness has no programmed revision and is left out by that.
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
          summary: "group {{ $labels.group }} has no standby that could take it over"
          description: "If its owner fails now, nobody takes over. `bngctl group show {{ $labels.group }}` tells what each node lacks."

      - alert: TandemProgrammingBehind
        expr: tandem_revision - tandem_programmed_revision > 1000
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "the kernel of {{ $labels.instance }} is {{ $value }} changes behind"
          description: "The node cannot take a group until it has caught up. Look at its log and its load."

      - alert: TandemFlowsFull
        expr: tandem_conntrack_flows / tandem_conntrack_flows_max > 0.8
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "connection tracking of {{ $labels.instance }} is almost full"
          description: "When it is, no subscriber behind NAT gets a new connection. Runbook, `TandemFlowsFull`."

      - alert: TandemReplicationBehind
        expr: tandem_revision < on (site) group_left max by (site) (tandem_revision) - 5000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is far behind the log"
          description: "It votes but could not take over. Look at its disk and at the management network."

      - alert: TandemDrift
        expr: increase(tandem_drift_repaired_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} repaired {{ $value | humanize }} differences between kernel and state"
          description: "Something else changes maps, routes or nftables of the gateway, or a change was lost. Find out what; the daemon's log names the kinds."

      - alert: TandemSlowDisk
        expr: |
          rate(tandem_log_flush_microseconds_total[5m]) / 1e6
          / (rate(tandem_log_flushes_total[5m]) > 0) > 0.02
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "a flush on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every new session waits for a majority of disks. Above the election timeout leaders change for no other reason."

      - alert: TandemOverloaded
        expr: rate(tandem_proposals_refused_total[1m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses changes because too many are outstanding"
          description: "New sessions are held back. Look at disks and at the leader."

      - alert: TandemAccountingWaits
        # The same on all nodes.
        expr: max by (site) (tandem_accounting_oldest_seconds) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "site {{ $labels.site }} has accounting records that wait for {{ $value | humanizeDuration }}"
          description: "No accounting server takes them. Nothing is lost yet, and sessions go on: `bngctl radius status` says how many wait."

      - alert: TandemAccountingLost
        expr: max by (site) (increase(tandem_accounting_lost_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "site {{ $labels.site }} gives accounting records up"
          description: "More of them wait than the log keeps. Bring an accounting server back now. Runbook, `TandemAccountingWaits`."

      - alert: TandemOwnerChangesOften
        expr: max by (site, group) (increase(tandem_group_epoch[1h])) > 3
        labels:
          severity: warning
        annotations:
          summary: "group {{ $labels.group }} changed its owner {{ $value | humanize }} times in an hour"
          description: "Without planned moves this means that renewals do not get through in time: loss or delay on the management network, or an overloaded node."

      - alert: TandemRestarted
        expr: resets(tandem_uptime_seconds[15m]) > 1
        labels:
          severity: warning
        annotations:
          summary: "bngd on {{ $labels.instance }} restarted more than once in 15 minutes"
          description: "`journalctl -u bngd` says why."

      - alert: TandemServiceDown
        expr: tandem_companion_running == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "the service {{ $labels.service }} does not run on {{ $labels.instance }}"
          description: "Subscribers that this node serves, or takes over, get no answer from it. `bngctl service list` says why."

      - alert: TandemPeerRefused
        expr: increase(tandem_peers_refused_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused a peer"
          description: "A machine with a certificate of another cluster, or of a removed node, talks to it."
