//! Receives Suricata's events (EVE JSON), and replicates its alerts with the subscriber that each concerns.

use super::{Dirs, EVENT_SOCKET, HANDSHAKE_BIT, HANDSHAKE_RULES, IDS};
use crate::files;
use config::RuleHeader;
use context::settings::{document, replaced, running, version};
use context::{NodeContext, clock};
use model::{Collection, Tick};
use raft_store::{Command, DocKey, Expect, State};
use serde::Deserialize;
use serde_json::Value;
use status::ids::{Classification, IdsAlert, IdsEngine};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;
use tokio::net::UnixDatagram;
use tokio::sync::watch;
use tracing::warn;

/// A node stores at most [`BATCH_MAX`] alerts in each such interval, so that a flood cannot load the Raft log.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
const BATCH_MAX: usize = 20;
/// An alert is not repeated within this time for the same rule and addresses.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const EVENT_BYTES_MAX: usize = 256 << 10;
const TEXT_CHARS_MAX: usize = 255;
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct AlertEvent {
    src_ip: IpAddr,
    src_port: Option<u16>,
    dest_ip: IpAddr,
    dest_port: Option<u16>,
    proto: String,
    alert: Signature,
    #[serde(default)]
    metadata: Metadata,
    #[serde(default)]
    payload_printable: String,
}

#[derive(Deserialize)]
struct Signature {
    signature_id: u32,
    signature: String,
    severity: u8,
    rule: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    flowbits: Vec<String>,
}

/// Truncates a text to [`TEXT_CHARS_MAX`] characters.
fn short(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

impl AlertEvent {
    /// Returns the alert to store. `at` is the cluster time in seconds.
    fn into_alert(self, state: &State, node: &str, at: u64) -> IdsAlert {
        // Suricata sees a subscriber behind CGNAT with its private address, which is that of its session.
        let [sender, receiver] = [self.src_ip, self.dest_ip].map(|address| match address {
            IpAddr::V4(address) => state.session_by_address(address),
            IpAddr::V6(address) => state.session_by_ipv6(address),
        });
        let Signature { signature_id, signature, severity, rule } = self.alert;
        let own_action = RuleHeader::parse(&rule).map(|header| header.action).unwrap_or_default();
        // An alert with a verified source can get that address banned, so a forged source must not count as verified.
        // The data plane checks a subscriber's source address. Any other source must have acknowledged a
        // sequence number that was sent to it.
        let is_established = self.metadata.flowbits.iter().any(|bit| bit == HANDSHAKE_BIT);

        IdsAlert {
            // The ID is the key that the store generates. Readers fill it in.
            id: String::new(),
            at,
            node: node.to_owned(),
            signature_id,
            signature_msg: short(&signature),
            // The API's severities run from 1 (critical) to 4 (information).
            severity: severity.clamp(1, 4),
            // Suricata only sees copies of packets and drops nothing. The action decides whether the source is banned,
            // and the operator's override comes before the rule's own.
            action: running(state)
                .config
                .ids
                .override_of(signature_id)
                .action
                .unwrap_or(own_action),
            src_ip: self.src_ip,
            src_port: self.src_port,
            dst_ip: self.dest_ip,
            dst_port: self.dest_port,
            protocol: short(&self.proto.to_lowercase()),
            subscriber: sender.or(receiver).map(|session| session.account().to_owned()),
            is_source_verified: sender.is_some() || is_established,
            payload_excerpt: short(&self.payload_printable),
            acknowledged: false,
            classification: Classification::Unreviewed,
            analyst_notes: None,
        }
    }
}

/// The alerts that wait to be stored.
#[derive(Default)]
struct Batch {
    alerts: Vec<IdsAlert>,
    /// When each rule and pair of addresses last raised a stored alert. The rate limit bounds its size.
    recent: BTreeMap<(u32, IpAddr, IpAddr), Tick>,
    skipped: u64,
}

impl Batch {
    fn add(&mut self, alert: IdsAlert, now: Tick) {
        let key = (alert.signature_id, alert.src_ip, alert.dst_ip);
        if self.alerts.len() == BATCH_MAX || self.recent.contains_key(&key) {
            self.skipped += 1;
        } else {
            self.recent.insert(key, now);
            self.alerts.push(alert);
        }
    }

    fn take(&mut self, now: Tick) -> Vec<IdsAlert> {
        self.recent.retain(|_, at| now.since(*at) < REPEAT_INTERVAL);
        std::mem::take(&mut self.alerts)
    }
}

fn engine(stats: &Value, alerts_skipped: u64) -> IdsEngine {
    let number = |pointer| stats.pointer(pointer).and_then(Value::as_u64).unwrap_or_default();
    let built_in_rules = HANDSHAKE_RULES.len() as u64;
    IdsEngine {
        running: true,
        uptime_s: number("/uptime"),
        loaded_rules: number("/detect/engines/0/rules_loaded").saturating_sub(built_in_rules),
        failed_rules: number("/detect/engines/0/rules_failed"),
        packets: number("/decoder/pkts"),
        flows: number("/flow/active"),
        reassembly_bytes: number("/tcp/reassembly_memuse"),
        alerts_skipped,
    }
}

/// Receives events until the intrusion detection is disabled or the store stops.
async fn receive(context: &NodeContext, status: &watch::Sender<IdsEngine>) -> io::Result<()> {
    let store = &context.store;
    let node = &context.config.name;
    let dir = Dirs::of(&IDS, node).files;
    files::create_private_dir(&dir)?;
    let path = dir.join(EVENT_SOCKET);
    // If an old socket cannot be removed, binding fails.
    let _ = std::fs::remove_file(&path);
    let socket = UnixDatagram::bind(&path)?;
    // Suricata runs as another user and must write to the socket. The directory admits only Suricata's group.
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o666))?;

    let mut batch = Batch::default();
    let mut buffer = vec![0; EVENT_BYTES_MAX];
    // `has_changed` fails once the store has stopped.
    while store.status().has_changed().is_ok() && running(&store.state()).config.ids.enabled {
        let due = clock::now() + BATCH_INTERVAL;
        while clock::now() < due {
            let length = tokio::select! {
                length = socket.recv(&mut buffer) => length?,
                () = clock::until(Some(due)) => break,
            };
            let event = buffer.get(..length).unwrap_or_default();
            if let Ok(alert) = serde_json::from_slice::<AlertEvent>(event) {
                batch.add(
                    alert.into_alert(&store.state(), node, store.now().as_secs()),
                    clock::now(),
                );
            } else if let Some(stats) =
                serde_json::from_slice::<Value>(event).unwrap_or_default().get("stats")
            {
                status.send_replace(engine(stats, batch.skipped));
            }
        }

        let ops: Vec<_> = batch
            .take(clock::now())
            .iter()
            .map(|alert| {
                document::put_at(Collection::IdsAlert, DocKey::FromRevision, alert, Expect::Any)
            })
            .collect();
        let count = ops.len() as u64;
        // A failed proposal is not retried. Its alerts count as skipped in the engine's status.
        if count > 0 && store.propose(Command::Documents(ops.into())).await.is_err() {
            batch.skipped += count;
        }
    }
    Ok(())
}

/// Runs until the store stops.
pub(crate) async fn follow(context: NodeContext, status: watch::Sender<IdsEngine>) {
    while context.store.status().has_changed().is_ok() {
        let state = context.store.state();
        let seen = version(&state);
        let is_enabled = running(&state).config.ids.enabled;
        drop(state);
        if !is_enabled {
            status.send_replace(IdsEngine::default());
            let _stopped = replaced(&context.store, seen).await;
        } else if let Err(error) = receive(&context, &status).await {
            warn!(event = "TANDEM-IDS-FAILED", %error, "cannot receive Suricata's alerts; retrying");
            clock::until(Some(clock::now() + RETRY_DELAY)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn alert(sid: usize, flowbits: &[&str]) -> IdsAlert {
        let event = json!({
            "src_ip": "192.0.2.1", "dest_ip": "100.64.0.9", "proto": "TCP", "metadata": { "flowbits": flowbits },
            "flow": { "pkts_toserver": 5, "pkts_toclient": 2 },
            "alert": { "signature_id": sid, "signature": "x", "severity": 3, "rule": "drop ip any any -> any any (sid:1;)" },
        });
        serde_json::from_value::<AlertEvent>(event).unwrap().into_alert(&State::new(), "n1", 0)
    }

    #[test]
    fn a_source_outside_is_verified_only_by_a_completed_handshake() {
        assert!(alert(1, &["tandem.syn", "tandem.synack", "tandem.handshake"]).is_source_verified);
        assert!(!alert(1, &["tandem.syn", "tandem.synack"]).is_source_verified);
        assert!(!alert(1, &[]).is_source_verified);
    }

    #[test]
    fn repetitions_and_floods_are_counted_instead_of_stored() {
        let mut batch = Batch::default();
        let mut round = |sids: &[usize], at_ms| {
            sids.iter().for_each(|sid| batch.add(alert(*sid, &[]), Tick::from_ms(at_ms)));
            (batch.take(Tick::from_ms(at_ms)).len(), batch.skipped)
        };
        assert_eq!(round(&[1, 1, 2], 0), (2, 1));
        assert_eq!(round(&[1], 60_000), (0, 2));
        assert_eq!(round(&Vec::from_iter(1..=30), 61_000), (BATCH_MAX, 12));
    }
}
