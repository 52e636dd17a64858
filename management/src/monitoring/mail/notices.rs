//! Decides which notices are due, from the cluster's state and from what has been reported.

use api::types::config::MailEvent;
use api::types::s3_backup::S3BackupStatus;
use api::types::timestamp;
use model::{MoveReason, Tick, UnixMs};
use raft_store::Takeover;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time for which an alert must last before it is reported.
const ALERT_DELAY: Duration = Duration::from_secs(5);
/// Time for which a takeover waits for the new active node to measure its outage.
const GAP_WAIT_MS: u64 = 3000;
/// Age at which an unreported takeover is left out, as after a time with email disabled.
const TAKEOVER_AGE_MAX_MS: u64 = 24 * 3600 * 1000;
/// Maximum number of notices listed in one message.
const LISTED_MAX: usize = 100;

/// The current state of everything that is reported.
pub(super) struct Facts<'a> {
    pub(super) now: UnixMs,
    pub(super) takeovers: Vec<&'a Takeover>,
    pub(super) alerts: Vec<String>,
    /// The next step for each alert.
    pub(super) next_steps: BTreeMap<String, String>,
    /// The causes of the warnings that still exist, but are acknowledged.
    pub(super) acknowledged: BTreeSet<String>,
    /// `None` unless backups are enabled.
    pub(super) backup: Option<S3BackupStatus>,
}

/// Everything that has been reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Reported {
    /// When email was first enabled, in Unix milliseconds.
    pub(super) since_ms: u64,
    /// The latest epoch of each group, by its ID.
    pub(super) epochs: BTreeMap<String, u64>,
    pub(super) alerts: BTreeSet<String>,
    pub(super) backup_stored_at: Option<u64>,
    pub(super) backup_fails: bool,
    /// Why the last message was not sent, and by which node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

fn describe(takeover: &Takeover, from: &str) -> String {
    let Takeover { group_name, to, at, reason, gap, .. } = takeover;
    let kind =
        if reason.is_some_and(MoveReason::is_planned) { "Planned failover" } else { "Failover" };
    let reason = reason.map(|reason| format!(", reason {}", reason.label())).unwrap_or_default();
    let gap = gap.map(|gap| format!(", outage {} to {} ms", gap.shut_ms, gap.unheard_ms));
    format!(
        "{kind} of {group_name} from {from} to {to}\n  At {}{reason}{}",
        timestamp(*at),
        gap.unwrap_or_default()
    )
}

impl Reported {
    /// Returns the notices about these `events` that are due, and the value to store once they are sent.
    pub(super) fn update(&self, facts: &Facts<'_>, events: &[MailEvent]) -> (Vec<String>, Self) {
        let mut after = Self { alerts: facts.alerts.iter().cloned().collect(), ..self.clone() };
        let mut notices = Vec::new();
        let oldest = self.since_ms.max(facts.now.0.saturating_sub(TAKEOVER_AGE_MAX_MS));
        for takeover in facts.takeovers.iter().filter(|one| one.at.0 >= oldest) {
            // A notice waits a moment for the measured outage. Later takeovers wait too, so that they stay in order.
            let is_complete = takeover.gap.is_some() || takeover.at.0 + GAP_WAIT_MS < facts.now.0;
            if !is_complete {
                break;
            }
            let reported = after.epochs.entry(takeover.group.to_string()).or_default();
            if takeover.epoch.0 <= *reported {
                continue;
            }
            *reported = takeover.epoch.0;
            // Without a previous active node, it is no failover.
            if let Some(from) = &takeover.from {
                notices.push((MailEvent::Failover, describe(takeover, from)));
            }
        }
        let raised =
            after.alerts.difference(&self.alerts).map(|text| match facts.next_steps.get(text) {
                Some(next_step) => format!("{text}\n  {next_step}"),
                None => text.clone(),
            });
        // An acknowledged warning is not resolved. It is forgotten, so that it is reported again once it counts again.
        let ended = self
            .alerts
            .difference(&after.alerts)
            .filter(|text| !facts.acknowledged.contains(*text))
            .map(|text| format!("Resolved: {text}"));
        notices.extend(raised.chain(ended).map(|text| (MailEvent::Alert, text)));
        if let Some(S3BackupStatus { stored, stored_at, error }) = &facts.backup {
            after.backup_stored_at = *stored_at;
            after.backup_fails = error.is_some();
            if after.backup_fails != self.backup_fails {
                let text = match error {
                    Some(why) => format!("The backup to S3 failed\n  {why}"),
                    None => "Resolved: The backup to S3 failed".to_owned(),
                };
                notices.push((MailEvent::BackupFailed, text));
            }
            if let Some(object) = stored
                && *stored_at != self.backup_stored_at
            {
                let text =
                    format!("A backup was stored in S3\n  {}, {} bytes", object.key, object.size);
                notices.push((MailEvent::BackupDone, text));
            }
        }
        let wanted = notices.into_iter().filter(|(event, _)| events.contains(event));
        (wanted.map(|(_, text)| text).collect(), after)
    }
}

/// Returns the suffix that counts the notices that are not shown.
fn more(count: usize) -> String {
    if count > 0 { format!(" (and {count} more)") } else { String::new() }
}

/// Returns the subject and body of a message with these notices, unless there are none.
pub(super) fn message(notices: &[String]) -> Option<(String, String)> {
    let first = notices.first()?.lines().next()?;
    let listed = &notices[..notices.len().min(LISTED_MAX)];
    let body = format!("{}\n{}", listed.join("\n\n"), more(notices.len() - listed.len()));
    Some((format!("{first}{}", more(notices.len() - 1)), body))
}

/// The alerts that this node has seen in every recent check, each with the time of the first.
#[derive(Default)]
pub(super) struct Debounce {
    seen: BTreeMap<String, Tick>,
    checked_at: Tick,
}

impl Debounce {
    /// Returns those of the `current` alerts that have lasted long enough or are reported already.
    pub(super) fn lasting(
        &mut self,
        current: Vec<String>,
        reported: &Reported,
        now: Tick,
    ) -> Vec<String> {
        // After a pause in the checks, it is unknown whether an alert has lasted throughout.
        if now.since(self.checked_at) > ALERT_DELAY {
            self.seen.clear();
        }
        self.checked_at = now;
        self.seen.retain(|alert, _| current.contains(alert));
        let mut lasting = Vec::new();
        for alert in current {
            let first_seen = *self.seen.entry(alert.clone()).or_insert(now);
            // A new leader has only just seen an alert that its predecessor reported, and must not call it resolved.
            if now.since(first_seen) >= ALERT_DELAY || reported.alerts.contains(&alert) {
                lasting.push(alert);
            }
        }
        lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MailEvent::{Alert, BackupFailed, Failover};
    use model::{Epoch, GroupId};

    fn facts<'a>(now_ms: u64) -> Facts<'a> {
        Facts {
            now: UnixMs(now_ms),
            takeovers: vec![],
            alerts: vec![],
            next_steps: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            backup: None,
        }
    }

    /// Returns the first lines of the due notices, and records them as sent.
    fn sent(reported: &mut Reported, facts: &Facts<'_>) -> Vec<String> {
        let (notices, after) = reported.update(facts, &[Failover, Alert, BackupFailed]);
        *reported = after;
        notices.iter().filter_map(|text| text.lines().next()).map(str::to_owned).collect()
    }

    #[test]
    fn a_failover_is_reported_once_unless_it_precedes_the_setting() {
        let takeover = |epoch, at| Takeover {
            at: UnixMs(at),
            group: GroupId(1),
            epoch: Epoch(epoch),
            group_name: "south".to_owned(),
            from: Some(format!("n{epoch}")),
            to: "n9".to_owned(),
            reason: None,
            gap: None,
        };
        let all = [takeover(1, 500), takeover(2, 2000), takeover(3, 9000)];
        let mut reported = Reported { since_ms: 1000, ..Reported::default() };
        let mut at = |now_ms| {
            sent(&mut reported, &Facts { takeovers: all.iter().collect(), ..facts(now_ms) })
        };
        assert_eq!(at(10_000), ["Failover of south from n2 to n9"]);
        assert_eq!(at(13_000), ["Failover of south from n3 to n9"]);
        assert_eq!(at(14_000), [""; 0]);
    }

    #[test]
    fn only_a_lasting_alert_is_reported_and_then_its_end() {
        let (mut reported, mut debounce) = (Reported::default(), Debounce::default());
        let mut all = Vec::new();
        for second in 0..20 {
            let is_down = (1..4).contains(&second) || (6..15).contains(&second);
            if second == 13 {
                // Another node has become the leader.
                debounce = Debounce::default();
            }
            let current = Vec::from_iter(is_down.then(|| "down".to_owned()));
            let alerts = debounce.lasting(current, &reported, Tick::from_ms(second * 1000));
            let notices = sent(&mut reported, &Facts { alerts, ..facts(0) });
            all.extend(notices.iter().map(|text| format!("{second} {text}")));
        }
        assert_eq!(all, ["11 down", "15 Resolved: down"]);
    }

    #[test]
    fn an_acknowledged_warning_is_not_called_resolved_and_is_reported_again_afterwards() {
        let mut reported = Reported::default();
        let open = Facts { alerts: vec!["down".to_owned()], ..facts(0) };
        let acknowledged = Facts { acknowledged: BTreeSet::from(["down".to_owned()]), ..facts(0) };
        assert_eq!(sent(&mut reported, &open), ["down"]);
        assert_eq!(sent(&mut reported, &acknowledged), [""; 0]);
        assert_eq!(sent(&mut reported, &open), ["down"]);
    }

    #[test]
    fn repeated_backup_failures_are_one_notice() {
        let mut reported = Reported::default();
        let counts = [Some("a"), Some("b"), None, None].map(|error| {
            let backup =
                Some(S3BackupStatus { error: error.map(str::to_owned), ..Default::default() });
            sent(&mut reported, &Facts { backup, ..facts(0) }).len()
        });
        assert_eq!(counts, [1, 0, 1, 0]);
    }
}
