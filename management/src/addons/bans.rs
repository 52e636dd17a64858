//! Automatic bans: the sources of intrusion alerts, and the blocklist of the plugin `ip_reputation`.
//!
//! The leader records which bans it has made, in the same Raft log entry, and lifts only those.

use crate::addons::ids::alert_of;
use crate::audit::{Actor, AuditEvent, Journal, Write};
use crate::cluster::job::leader_turn;
use api::types::Configuration;
use api::types::config::{IdsAction, IdsConfig, Network};
use api::types::ids::IdsAlert;
use context::settings::{document, running};
use context::{NodeContext, clock};
use model::{BanScope, Collection, Ipv4Net};
use raft_store::{Command, Expect, State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use tracing::warn;

const KEY: &str = "automatic-bans";
/// Maximum number of bans that change in one Raft log entry.
const CHANGES_MAX: usize = 100;
/// Maximum number of bans for alerts, so that an attack leaves room for the operator's.
const OFFENDERS_MAX: usize = 1000;
/// Maximum number of alerts that one turn reads.
const ALERTS_MAX: usize = 500;
/// Pause after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(10);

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

/// Gives an alert from a subscriber's IPv6 address the session's IPv4 address, whose ban blocks both protocols.
fn with_bannable_source(mut alert: IdsAlert, state: &State) -> IdsAlert {
    if let IpAddr::V6(source) = alert.src_ip
        && !is_never_banned(&running(state).config.ids, alert.src_ip)
        && let Some(session) = state.session_by_ipv6(source)
    {
        alert.src_ip = IpAddr::V4(session.address);
    }
    alert
}

/// Returns the address that an alert bans.
fn offender(alert: &IdsAlert) -> Option<Ipv4Net> {
    let IpAddr::V4(source) = alert.src_ip else { return None };
    let is_blocking = matches!(alert.action, IdsAction::Drop | IdsAction::Reject);
    // An unverified source address may be forged, and a ban would then hit its real owner.
    if alert.is_source_verified && is_blocking { Some(Ipv4Net::host(source)) } else { None }
}

fn is_never_banned(config: &IdsConfig, source: IpAddr) -> bool {
    config.never_ban.iter().filter_map(Network::get).any(|net| net.contains(&source))
}

fn may_ban(config: &IdsConfig, source: Ipv4Net) -> bool {
    config.enabled && config.block && !is_never_banned(config, IpAddr::V4(source.address()))
}

/// Whether a ban of `net` would cut off a cluster member.
fn covers_member(net: Ipv4Net, members: &[IpAddr]) -> bool {
    members.iter().any(|member| matches!(member, IpAddr::V4(address) if net.contains(*address)))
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
        // An operator has lifted these bans. Forget their offenders, or they would be banned again at once.
        for lifted in self.made.extract_if(.., |net| !banned.contains(net)) {
            self.offenders.remove(&lifted);
        }
        for alert in alerts {
            if let Some(source) = offender(alert)
                && self.offenders.len() < OFFENDERS_MAX
            {
                self.offenders.insert(source, alert.at + u64::from(config.ids.ban_s));
            }
            self.last_alert = Some(alert.id.clone());
        }
        self.offenders.retain(|source, until| now < *until && may_ban(&config.ids, *source));

        let mut wanted: BTreeSet<Ipv4Net> = self.offenders.keys().copied().collect();
        let plugin = &config.plugins.ip_reputation;
        if plugin.enabled {
            wanted.extend(plugin.blocklist.iter().filter_map(|text| text.parse::<Ipv4Net>().ok()));
        }
        wanted.retain(|net| !covers_member(*net, members));

        // A network that an operator has banned already is not added to `made`, so that ban is never lifted here.
        let lifted = self.made.difference(&wanted).map(|net| (*net, false));
        let added = wanted.difference(banned).map(|net| (*net, true));
        let changes: Vec<_> = lifted.chain(added).take(CHANGES_MAX).collect();
        for (net, is_added) in &changes {
            if *is_added {
                self.made.insert(*net);
            } else {
                self.made.remove(net);
            }
        }
        changes
    }
}

/// Whether a source of bans is enabled, or earlier bans are still to be lifted.
fn has_work(state: &State) -> bool {
    let config = &running(state).config;
    (config.ids.enabled && config.ids.block)
        || config.plugins.ip_reputation.enabled
        || !stored(state).made.is_empty()
}

/// Returns the command that adds or lifts a ban.
fn ban_command(network: Ipv4Net, is_added: bool) -> Command {
    let scope = BanScope::All;
    if is_added {
        Command::PutBan { network, scope }
    } else {
        Command::RemoveBan { network, scope }
    }
}

/// Keeps the automatic bans current while this node is the leader.
pub(crate) async fn run(context: NodeContext) {
    let mut has_failed = false;
    while let Some(state) = leader_turn(&context, &has_work).await {
        let before = stored(&state);
        let alerts =
            state.documents_from(Collection::IdsAlert, before.last_alert.as_deref(), ALERTS_MAX);
        let alerts = alerts.into_iter().filter_map(|(id, stored)| alert_of(id, stored));
        let alerts: Vec<_> = alerts.map(|alert| with_bannable_source(alert, &state)).collect();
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
        let journal = Journal::new(&context);
        let ops = vec![document::put(Collection::Config, KEY, &after, expect)];
        let written = if changes.is_empty() {
            // No ban changes, so the write needs no audit record.
            journal.write(ops).await
        } else {
            let also =
                changes.iter().map(|&(network, is_added)| ban_command(network, is_added)).collect();
            let write = Write { ops, also, ..Write::default() };
            let audit = AuditEvent::new("policy.ban", "ban/automatic")
                .after(json!({ "banned": BTreeMap::from_iter(changes) }));
            journal.commit(&Actor::system(), write, audit).await.map(drop).map_err(Into::into)
        };

        // Only the first of consecutive failures is logged.
        if let Err(error) = &written
            && !has_failed
        {
            warn!(event = "TANDEM-BAN-FAILED", %error, "cannot change the automatic bans; retrying");
        }
        has_failed = written.is_err();
        if has_failed {
            // Each refusal is audited, so rapid retries would flood the audit log.
            clock::until(Some(clock::now() + RETRY_DELAY)).await;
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
