//! Automatic bans: the sources of intrusion alerts, and the blocklist of the plugin `ip_reputation`.
//!
//! The leader records which bans it has made, in the same Raft log entry, and lifts only those.

use crate::addons::ids::alert_of;
use crate::audit::{Actor, AuditEvent, Journal, Write};
use crate::cluster::job::leader_turn;
use api::types::Configuration;
use api::types::config::{IdsAction, IdsConfig, Network};
use api::types::ids::IdsAlert;
use context::NodeContext;
use context::settings::{document, running};
use model::{BanScope, Collection, Ipv4Net};
use raft_store::{Command, Expect, State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use tracing::warn;

const KEY: &str = "automatic-bans";
/// Maximum number of bans that change in one Raft log entry.
const CHANGES_MAX: usize = 100;
/// Maximum number of bans for alerts, so that an attack leaves room for the operator's.
const OFFENDERS_MAX: usize = 1000;
/// Maximum number of alerts that one turn reads.
const ALERTS_MAX: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Bans {
    /// The latest alert that was read.
    last_alert: Option<String>,
    /// The sources of alerts, each with the end of its ban in Unix seconds.
    offenders: BTreeMap<Ipv4Net, u64>,
    /// The bans that this module has made.
    made: BTreeSet<Ipv4Net>,
}

fn stored(state: &State) -> Bans {
    state.document(Collection::Config, KEY).and_then(document::read).unwrap_or_default()
}

/// Returns the address that an alert bans.
fn offender(alert: &IdsAlert) -> Option<Ipv4Net> {
    let IpAddr::V4(source) = alert.src_ip else { return None };
    (alert.is_source_verified && matches!(alert.action, IdsAction::Drop | IdsAction::Reject))
        .then(|| Ipv4Net::host(source))
}

fn may_ban(config: &IdsConfig, source: Ipv4Net) -> bool {
    let mut exempt = config.never_ban.iter().filter_map(Network::get);
    config.enabled && config.block && !exempt.any(|net| net.contains(&IpAddr::V4(source.address())))
}

impl Bans {
    /// Takes in new alerts, and returns the bans to add (`true`) and to lift. `members` must stay reachable.
    fn update(
        &mut self,
        config: &Configuration,
        alerts: &[IdsAlert],
        banned: &BTreeSet<Ipv4Net>,
        members: &[IpAddr],
        now: u64,
    ) -> Vec<(Ipv4Net, bool)> {
        // An operator has lifted these.
        for lifted in self.made.extract_if(.., |net| !banned.contains(net)) {
            self.offenders.remove(&lifted);
        }
        for alert in alerts {
            if let Some(source) = offender(alert).filter(|_| self.offenders.len() < OFFENDERS_MAX) {
                self.offenders.insert(source, alert.at + u64::from(config.ids.ban_s));
            }
            self.last_alert = Some(alert.id.clone());
        }
        self.offenders.retain(|source, until| now < *until && may_ban(&config.ids, *source));
        let plugin = &config.plugins.ip_reputation;
        let listed =
            plugin.blocklist.iter().filter(|_| plugin.enabled).filter_map(|text| text.parse().ok());
        let is_harmless = |net: &Ipv4Net| {
            !members
                .iter()
                .any(|member| matches!(member, IpAddr::V4(address) if net.contains(*address)))
        };
        let wanted: BTreeSet<_> =
            listed.chain(self.offenders.keys().copied()).filter(is_harmless).collect();
        let (lifted, added) = (
            self.made.difference(&wanted).map(|net| (*net, false)),
            wanted.difference(banned).map(|net| (*net, true)),
        );
        let changes: Vec<_> = lifted.chain(added).take(CHANGES_MAX).collect();
        for (net, is_added) in &changes {
            if *is_added {
                self.made.insert(*net)
            } else {
                self.made.remove(net)
            };
        }
        changes
    }
}

/// Keeps the automatic bans current while this node is the leader.
pub(crate) async fn run(context: NodeContext) {
    let has_work = |state: &State| {
        let config = &running(state).config;
        (config.ids.enabled && config.ids.block)
            || config.plugins.ip_reputation.enabled
            || !stored(state).made.is_empty()
    };
    let mut has_failed = false;
    while let Some(state) = leader_turn(&context, &has_work).await {
        let before = stored(&state);
        let alerts =
            state.documents_from(Collection::IdsAlert, before.last_alert.as_deref(), ALERTS_MAX);
        let alerts: Vec<_> =
            alerts.into_iter().filter_map(|(id, stored)| alert_of(id, stored)).collect();
        let banned =
            state.bans().filter(|ban| ban.scope == BanScope::All).map(|ban| ban.network).collect();
        let members: Vec<_> = state
            .nodes()
            .flat_map(|node| [node.raft_addr, node.lease_addr, node.api_addr])
            .map(|address| address.ip())
            .collect();
        let mut after = before.clone();
        let changes = after.update(
            &running(&state).config,
            &alerts,
            &banned,
            &members,
            context.store.now().as_secs(),
        );
        if after == before && changes.is_empty() {
            continue;
        }
        let expect = state
            .document(Collection::Config, KEY)
            .map_or(Expect::Absent, |stored| Expect::Revision(stored.modified));
        let (journal, ops) =
            (Journal::new(&context), vec![document::put(Collection::Config, KEY, &after, expect)]);
        let scope = BanScope::All;
        let command = |&(network, is_added)| {
            if is_added {
                Command::PutBan { network, scope }
            } else {
                Command::RemoveBan { network, scope }
            }
        };
        let write = Write { ops, also: changes.iter().map(command).collect(), ..Write::default() };
        let written = if changes.is_empty() {
            journal.write(write.ops).await
        } else {
            let audit = AuditEvent::new("policy.ban", "ban/automatic")
                .after(json!({ "banned": BTreeMap::from_iter(changes) }));
            journal.commit(&Actor::system(), write, audit).await.map(drop).map_err(Into::into)
        };
        if let (Err(error), false) =
            (&written, std::mem::replace(&mut has_failed, written.is_err()))
        {
            warn!(event = "TANDEM-BAN-FAILED", %error, "cannot change the automatic bans; retrying");
        }
        if has_failed {
            // Each refusal is audited.
            context::clock::until(Some(context::clock::now() + std::time::Duration::from_secs(10)))
                .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(source: &str, action: &str, is_source_verified: bool) -> IdsAlert {
        serde_json::from_value(json!({
            "at": 0, "node": "n1", "signature_id": 1, "signature_msg": "", "severity": 1, "action": action, "src_ip": source,
            "dst_ip": "100.64.0.9", "protocol": "tcp", "is_source_verified": is_source_verified, "payload_excerpt": "",
            "acknowledged": false, "classification": "unreviewed",
        }))
        .unwrap()
    }

    #[test]
    fn only_genuine_offenders_are_banned_and_only_own_bans_are_lifted() {
        let config: Configuration = serde_json::from_value(json!({
            "ids": { "enabled": true, "block": true, "ban_s": 60, "never_ban": ["192.0.2.4"] },
            "plugins": { "ip_reputation": { "enabled": true, "blocklist": ["198.51.100.0/24", "10.0.0.0/8"] } },
        }))
        .unwrap();
        let (mut bans, mut banned) =
            (Bans::default(), BTreeSet::from(["192.0.2.5".parse().unwrap()]));
        let mut step = |alerts: &[IdsAlert], lifted: Option<&str>, now| {
            banned.retain(|net: &Ipv4Net| Some(*net) != lifted.map(|text| text.parse().unwrap()));
            let changes =
                bans.update(&config, alerts, &banned, &["10.0.0.1".parse().unwrap()], now);
            for (net, is_added) in &changes {
                assert!(if *is_added { banned.insert(*net) } else { banned.remove(net) });
            }
            changes
                .iter()
                .map(|(net, is_added)| format!("{} {is_added}", net.address()))
                .collect::<Vec<_>>()
        };
        let alerts = [
            ("192.0.2.1", "drop", true),
            ("192.0.2.2", "drop", false),
            ("192.0.2.3", "alert", true),
            ("192.0.2.4", "drop", true),
            ("192.0.2.5", "drop", true),
            ("192.0.2.6", "reject", true),
        ];
        let alerts = alerts.map(|(source, action, is_verified)| alert(source, action, is_verified));
        assert_eq!(
            step(&alerts, None, 1),
            ["192.0.2.1 true", "192.0.2.6 true", "198.51.100.0 true"]
        );
        assert_eq!(step(&[], Some("192.0.2.6"), 59), [""; 0]);
        assert_eq!(step(&[], None, 60), ["192.0.2.1 false"]);
    }
}
