//! The last packets that rules have logged in this node's kernel.

use crate::peer::NodeContext;
use crate::settings::running;
use api::types::firewall::{LoggedPacket, LoggedQuery, RuleAction};
use dataplane::{PacketLog, Seen};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tracing::warn;

const KEPT: usize = LoggedQuery::LIMIT_MAX as usize;

/// The packets, the newest first.
#[derive(Clone, Debug, Default)]
pub struct Logged(Arc<Mutex<VecDeque<LoggedPacket>>>);

fn shown(seen: Seen, local: &NodeContext) -> LoggedPacket {
    let running = running(&local.store.state());
    let rule = running.config.firewall.rules.get(&seen.rule);
    let has_passed = rule.is_some_and(|rule| rule.action == RuleAction::Pass);
    LoggedPacket {
        at_ms: local.store.now().0,
        node: local.config.name.clone(),
        rule: seen.rule,
        action: if has_passed { "pass" } else { "block" }.to_owned(),
        interface: seen.interface,
        protocol: api::types::status::protocol_name(seen.protocol),
        src_addr: seen.source.ip(),
        src_port: seen.source.port(),
        dst_addr: seen.destination.ip(),
        dst_port: seen.destination.port(),
    }
}

impl Logged {
    fn lock(&self) -> MutexGuard<'_, VecDeque<LoggedPacket>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// At most so many, the newest first.
    #[must_use]
    pub fn newest(&self, limit: usize) -> Vec<LoggedPacket> {
        self.lock().iter().take(limit).cloned().collect()
    }

    /// Listens to the kernel, for the life of the daemon.
    pub(crate) async fn run(self, local: NodeContext) {
        if local.has_kernel()
            && let Err(error) = self.listen(&local).await
        {
            warn!(event = "TANDEM-PACKET-LOG-FAILED", %error, "this node lists no logged packets; the kernel's log has them");
        }
    }

    async fn listen(&self, local: &NodeContext) -> std::io::Result<()> {
        let log = PacketLog::open()?;
        loop {
            for seen in log.next().await? {
                let packet = shown(seen, local);
                let mut all = self.lock();
                all.truncate(KEPT - 1);
                all.push_front(packet);
            }
        }
    }
}
