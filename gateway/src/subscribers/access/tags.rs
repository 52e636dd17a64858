//! Which kind of outer tag the access network puts on frames with two: packets go back likewise.

use super::Ports;
use crate::peer::NodeContext;
use crate::resync::{RECHECK_TIMEOUT, Recheck};
use ether::Frame;
use model::{MacAddr, PortId};
use std::collections::BTreeMap;
use tokio::sync::watch;
use tracing::info;

/// For each port whether it is a service tag, as its first frame with two tags had it.
#[derive(Clone, Debug, Default)]
pub struct HeardTags(watch::Sender<BTreeMap<PortId, bool>>);

impl HeardTags {
    pub(super) fn hear(&self, port: PortId, octets: &[u8]) {
        if self.of(port).is_some() {
            return;
        }
        // What the other nodes announce says nothing of the network.
        let is_ours = |mac: MacAddr| mac.0.starts_with(&[0, 0, 0x5e, 0, 1]);
        let heard = Frame::parse(octets).ok().filter(|f| f.vlans.inner != 0 && !is_ours(f.src));
        if let Some(frame) = heard {
            self.0.send_modify(|all| {
                all.entry(port).or_insert(frame.s_tag);
            });
        }
    }

    /// Whether two tags begin with a service tag there; `None` before any were heard.
    pub fn of(&self, port: PortId) -> Option<bool> {
        self.0.borrow().get(&port).copied()
    }
}

/// Has the data plane follow what is heard at a group's ports. A port whose file says it keeps to that.
pub(crate) async fn follow(local: NodeContext, recheck: Recheck, ports: Ports) {
    let Some(dataplane) = &local.dataplane else { return };
    let mut heard = ports.heard_tags.0.subscribe();
    loop {
        let all = heard.borrow_and_update().clone();
        let unset = all.into_iter().filter(|(port, _)| !ports.service_tags.contains_key(port));
        let mut is_news = false;
        for (port, is_service) in unset {
            if dataplane.set_service_tag(port, is_service) && !is_service {
                is_news = true;
                info!(
                    event = "TANDEM-OUTER-TAG",
                    port = port.0,
                    tpid = "0x8100",
                    "frames with two tags come under a customer tag; packets go back likewise"
                );
            }
        }
        // Sessions that were there before.
        if is_news {
            recheck.ask(RECHECK_TIMEOUT).await;
        }
        if heard.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ether::ethertype;
    use model::Vlans;

    #[test]
    fn the_first_frame_with_two_tags_says_how_they_are_marked() {
        let tags = HeardTags::default();
        let frame = |last: u8, inner: u16, s_tag: bool| {
            let src = MacAddr([0, 0, 0x5e, 0, last, 7]);
            let (vlans, ethertype) = (Vlans { outer: 200, inner }, ethertype::ARP);
            Frame { dst: MacAddr::BROADCAST, src, vlans, s_tag, ethertype, payload: &[0; 28] }
                .emit()
        };
        let port = PortId(1);
        tags.hear(port, &frame(9, 0, false));
        tags.hear(port, &frame(1, 20, true));
        assert_eq!(tags.of(port), None, "one tag, and another node's word");
        tags.hear(port, &frame(9, 20, false));
        tags.hear(port, &frame(9, 20, true));
        assert_eq!((tags.of(port), tags.of(PortId(2))), (Some(false), None));
    }
}
