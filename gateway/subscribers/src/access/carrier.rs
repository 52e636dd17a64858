//! The framing of PPP links.

use super::engine::Wire;
use ether::ethertype;
use model::l2tp::CallId;
use model::{Attachment, PppTransport, Session};

/// Identifies a PPP link in its group.
pub(super) type LinkId = PppTransport;

/// All that is needed to send a link's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carrier {
    Pppoe {
        to: Attachment,
        /// Whether the outer tag is an S-tag.
        s_tag: bool,
        sid: u16,
    },
    L2tp(CallId),
    /// PPP frames without any header.
    #[cfg(test)]
    Bare {
        to: Attachment,
        link: LinkId,
    },
}

/// The names under which a carrier's links are counted.
pub(super) struct CounterNames {
    pub(super) up: &'static str,
    pub(super) down: &'static str,
}

impl Carrier {
    /// Returns the carrier of a PPP session. `s_tag` is known if a frame of it has just arrived.
    pub(super) fn of(session: &Session, s_tag: Option<bool>) -> Option<Self> {
        let to = session.attachment;
        Some(match session.kind.ppp_transport()? {
            PppTransport::Pppoe { sid } => {
                Self::Pppoe { to, s_tag: s_tag.unwrap_or(to.vlans.has_service_tag()), sid }
            }
            PppTransport::L2tp(call) => Self::L2tp(call),
        })
    }

    pub(super) fn link(self) -> LinkId {
        match self {
            Self::Pppoe { sid, .. } => LinkId::Pppoe { sid },
            Self::L2tp(call) => LinkId::L2tp(call),
            #[cfg(test)]
            Self::Bare { link, .. } => link,
        }
    }

    pub(super) fn attachment(self) -> Attachment {
        match self {
            Self::Pppoe { to, .. } => to,
            Self::L2tp(call) => call.attachment(),
            #[cfg(test)]
            Self::Bare { to, .. } => to,
        }
    }

    pub(super) fn counter_names(self) -> CounterNames {
        match self.link() {
            LinkId::Pppoe { .. } => CounterNames { up: "pppoe_up", down: "pppoe_down" },
            LinkId::L2tp(_) => CounterNames { up: "l2tp_up", down: "l2tp_down" },
        }
    }
}

impl Wire {
    /// Sends a PPP frame, which starts with its protocol field.
    pub(super) fn send_ppp(&mut self, carrier: Carrier, ppp: &[u8]) {
        match carrier {
            Carrier::Pppoe { to, s_tag, sid } => {
                let payload = pppoe::emit_session(sid, ppp);
                self.send(to, s_tag, to.mac, ethertype::PPPOE_SESSION, &payload);
            }
            Carrier::L2tp(call) => self.call_frames.push((call, ppp.to_vec())),
            #[cfg(test)]
            Carrier::Bare { to, .. } => {
                self.output.push(super::Output::Send { port: to.port, frame: ppp.to_vec() });
            }
        }
    }
}
