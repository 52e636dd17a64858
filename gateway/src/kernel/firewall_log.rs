//! Ring buffer of the packets that firewall rules logged on this node.

use config::firewall::RuleAction;
use context::NodeContext;
use context::settings::running;
use dataplane::PacketLog;
use status::firewall::{LoggedPacket, LoggedQuery};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tracing::warn;

const CAPACITY: usize = LoggedQuery::LIMIT_MAX as usize;

/// Recently logged packets, newest first.
#[derive(Clone, Debug, Default)]
pub struct FirewallLog(Arc<Mutex<VecDeque<LoggedPacket>>>);

fn to_logged_packet(logged: dataplane::LoggedPacket, context: &NodeContext) -> LoggedPacket {
    let running = running(&context.store.state());
    let rule = running.config.firewall.rules.get(&logged.rule);
    let has_passed = rule.is_some_and(|rule| rule.action == RuleAction::Pass);
    LoggedPacket {
        at_ms: context.store.now().0,
        node: context.config.name.clone(),
        rule: logged.rule,
        action: if has_passed { "pass" } else { "block" }.to_owned(),
        interface: logged.interface,
        protocol: status::firewall::protocol_name(logged.protocol),
        src_addr: logged.source.ip(),
        src_port: logged.source.port(),
        dst_addr: logged.destination.ip(),
        dst_port: logged.destination.port(),
    }
}

impl FirewallLog {
    fn lock(&self) -> MutexGuard<'_, VecDeque<LoggedPacket>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns up to `limit` packets, newest first.
    #[must_use]
    pub fn newest(&self, limit: usize) -> Vec<LoggedPacket> {
        self.lock().iter().take(limit).cloned().collect()
    }

    /// Reads the kernel's packet log for the life of the daemon.
    pub(crate) async fn run(self, context: NodeContext) {
        if context.has_kernel()
            && let Err(error) = self.listen(&context).await
        {
            warn!(event = "TANDEM-PACKET-LOG-FAILED", %error, "cannot read logged packets on this node; see the kernel log");
        }
    }

    async fn listen(&self, context: &NodeContext) -> std::io::Result<()> {
        let log = PacketLog::open()?;
        loop {
            for logged in log.next().await? {
                let packet = to_logged_packet(logged, context);
                let mut all = self.lock();
                all.truncate(CAPACITY - 1);
                all.push_front(packet);
            }
        }
    }
}
