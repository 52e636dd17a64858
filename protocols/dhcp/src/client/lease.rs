//! Lease state of the DHCPv4 client.

use super::Action;
use crate::wire::{Message, Options, code};
use model::Tick;
use std::net::Ipv4Addr;
use std::time::Duration;

/// The client's lease state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bound {
    pub(super) address: Ipv4Addr,
    pub(super) server: Ipv4Addr,
    pub(super) t1_at: Tick,
    pub(super) t2_at: Tick,
    pub(super) expires_at: Tick,
}

/// Extracts a lease from an ACK, and returns it with the action that reports it. Returns `None` if the ACK lacks the
/// address, the lease time or the server identifier, which renewals are sent to.
///
/// `from` is when the client sent its REQUEST. Counted from then, the lease cannot outlast the server's record of it.
///
/// T1 and T2 default to 1/2 and 7/8 of the lease (RFC 2131 §4.4.5) if they are missing or inconsistent.
pub(super) fn accept(ack: &Message, from: Tick) -> Option<(Bound, Action)> {
    let options = &ack.options;
    let server = options.ipv4(code::SERVER_ID).ok()??;
    let lease_s = u32::from_be_bytes(options.array(code::LEASE_TIME).ok()??);
    let address = ack.yiaddr;
    if address.is_unspecified() {
        return None;
    }

    let (t1_s, t2_s) = match (timer_s(options, code::T1), timer_s(options, code::T2)) {
        (Some(t1_s), Some(t2_s)) if t1_s <= t2_s && t2_s <= lease_s => (t1_s, t2_s),
        _ => (lease_s / 2, lease_s - lease_s.div_ceil(8)),
    };
    let after = |s: u32| from + Duration::from_secs(s.into());
    let lease = Bound {
        address,
        server,
        t1_at: after(t1_s),
        t2_at: after(t2_s),
        expires_at: after(lease_s),
    };

    // The other options are not essential, so a malformed one counts as missing. Without a mask, no other address is
    // known to be on the link, which makes the prefix a /32.
    let mask = options.ipv4(code::SUBNET_MASK).ok().flatten();
    let bound = Action::Bound {
        address,
        router: options.ipv4s(code::ROUTER).ok().and_then(|routers| routers.first().copied()),
        prefix_len: mask.map_or(32, prefix_len),
        dns: options.ipv4s(code::DNS).unwrap_or_default(),
        lease_s,
        server,
    };
    Some((lease, bound))
}

/// Returns the seconds of a timer option; `None` if the option is missing or malformed.
fn timer_s(options: &Options, code: u8) -> Option<u32> {
    options.array(code).ok().flatten().map(u32::from_be_bytes)
}

/// Returns the number of leading ones in a netmask.
fn prefix_len(mask: Ipv4Addr) -> u8 {
    u8::try_from(u32::from(mask).leading_ones()).expect("leading_ones() of 32 bits is at most 32")
}
