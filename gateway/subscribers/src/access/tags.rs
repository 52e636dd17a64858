//! Learns the outer TPID of QinQ frames on each port, so that replies use the same one.

use super::Ports;
use context::NodeContext;
use context::resync::{RESYNC_TIMEOUT, Resync};
use ether::Frame;
use model::PortId;
use std::collections::BTreeMap;
use tokio::sync::watch;
use tracing::info;

/// Whether each port uses S-tags, judged by its first QinQ frame.
#[derive(Clone, Debug, Default)]
pub struct LearnedTpids(watch::Sender<BTreeMap<PortId, bool>>);

impl LearnedTpids {
    pub(super) fn learn(&self, port: PortId, bytes: &[u8]) {
        if self.of(port).is_some() {
            return;
        }
        let Ok(frame) = Frame::parse(bytes) else { return };
        let is_qinq = frame.vlans.inner != 0;
        // Announcements from the virtual MAC of another node do not reflect the access network.
        let is_from_virtual_mac = frame.src.0.starts_with(&[0, 0, 0x5e, 0, 1]);
        if is_qinq && !is_from_virtual_mac {
            self.0.send_modify(|all| {
                all.entry(port).or_insert(frame.s_tag);
            });
        }
    }

    /// Returns whether the port uses S-tags, or `None` before its first QinQ frame.
    pub fn of(&self, port: PortId) -> Option<bool> {
        self.0.borrow().get(&port).copied()
    }
}

/// Applies learned TPIDs to the data plane. A configured `outer_tpid` takes precedence.
pub async fn follow(context: NodeContext, resync: Resync, ports: Ports) {
    let Some(dataplane) = &context.dataplane else { return };
    let mut learned = ports.learned_tpids.0.subscribe();
    loop {
        let all = learned.borrow_and_update().clone();
        let unset = all.into_iter().filter(|(port, _)| !ports.service_tags.contains_key(port));
        let mut changed_tpid = false;
        for (port, is_service) in unset {
            if dataplane.set_service_tag(port, is_service) && !is_service {
                changed_tpid = true;
                info!(
                    event = "TANDEM-OUTER-TAG",
                    port = port.0,
                    tpid = "0x8100",
                    "QinQ frames use a C-tag as the outer tag; replies will use the same TPID"
                );
            }
        }
        // Reprogram the existing sessions.
        if changed_tpid {
            resync.request(RESYNC_TIMEOUT).await;
        }
        if learned.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ether::ethertype;
    use model::{MacAddr, Vlans};

    #[test]
    fn first_qinq_frame_sets_the_outer_tpid() {
        let tags = LearnedTpids::default();
        let frame = |last: u8, inner: u16, s_tag: bool| {
            let src = MacAddr([0, 0, 0x5e, 0, last, 7]);
            let (vlans, ethertype) = (Vlans { outer: 200, inner }, ethertype::ARP);
            Frame { dst: MacAddr::BROADCAST, src, vlans, s_tag, ethertype, payload: &[0; 28] }
                .emit()
        };
        let port = PortId(1);
        tags.learn(port, &frame(9, 0, false));
        tags.learn(port, &frame(1, 20, true));
        assert_eq!(tags.of(port), None, "a single tag and another node's announcement are ignored");
        tags.learn(port, &frame(9, 20, false));
        tags.learn(port, &frame(9, 20, true));
        assert_eq!((tags.of(port), tags.of(PortId(2))), (Some(false), None));
    }
}
