//! Rust mirrors of the map layouts in `bpf/`, and conversions to and from session types.
//!
//! A *group* is a set of subscribers that fails over as a unit, and its *slot* is its index in the eBPF arrays. A
//! session's *index* selects its counters and its HTB class. The *fast path* forwards packets in XDP, past the IP
//! stack. A *restricted* session is in the walled garden and reaches only a few destinations, and an *inspected*
//! session's packets are copied to the intrusion detection.

use crate::config::core::Core;
use crate::config::{Encapsulation, Networks6, PoolRoute, SessionEntry, Shaper};
use crate::fast_path::ports::FastPathPorts;
use crate::session_table::IndexedSession;
use aya::Pod;
use model::{Attachment, DownAndUp, MacAddr, NatBlock, PortId, Rate, SessionId, Vlans};
use std::mem::size_of;
use std::net::Ipv4Addr;

/// Maximum groups per node: the size of the fence array.
pub(crate) const GROUPS_MAX: usize = 64;
/// `RULE_WORDS` of `bpf/classifier.h`.
pub(crate) const RULE_WORDS: usize = 48;
/// MTU of an IPoE session, in bytes.
const MTU_IPOE: u16 = 1500;
/// Largest minor number of a session's HTB class. Its qdisc's handle is one more; higher handles are for the trees.
pub(crate) const CLASS_INDEX_MAX: u32 = 0xffde;

pub(crate) const F_POLICE: u8 = 0x01;
pub(crate) const F_CLASS: u8 = 0x02;
pub(crate) const F_S_TAG: u8 = 0x04;
pub(crate) const F_BLOCK: u8 = 0x08;
pub(crate) const F_REDIRECT: u8 = 0x10;
pub(crate) const F_RESTRICT: u8 = 0x20;
pub(crate) const F_INSPECT: u8 = 0x40;

// Flags of `struct core`.
pub(crate) const BY_SOURCE: u32 = 0x01;
pub(crate) const TRACKED: u32 = 0x02;
pub(crate) const BY_PORTS: u32 = 0x04;
pub(crate) const FAST: u32 = 0x08;
pub(crate) const CORE_XDP: u32 = 0x10;
pub(crate) const ISOLATED: u32 = 0x20;
pub(crate) const ROUTED: u32 = 0x40;
pub(crate) const NO_FIB6: u32 = 0x80;
pub(crate) const SHARES: u32 = 0x100;
pub(crate) const EXEMPTS: u32 = 0x200;
pub(crate) const COUNTS_PORTS: u32 = 0x400;
pub(crate) const NAT_EXEMPTS: u32 = 0x800;

// Flags of `struct runtime`.
pub(crate) const XDP_ATTACHED: u32 = 0x01;
pub(crate) const ACCESS_NATIVE: u32 = 0x02;
pub(crate) const CORE_NATIVE: u32 = 0x04;
pub(crate) const BILLS_ON_XMIT: u32 = 0x08;

// Packet mark layout: a two-bit signature, then flags and session index.
pub(crate) const MARK_SIGN_MASK: u32 = 0xc000_0000;
pub(crate) const MARK_SIGN: u32 = 0x4000_0000;
/// The session index in the marks of the VPN endpoint's packets. No session has it.
pub(crate) const VPN_INDEX: u32 = 0;
/// Signature of inbound packets that have a CGNAT mapping or a flow.
pub(crate) const MARK_SIGN_FLOW: u32 = 0x8000_0000;
/// Mark of inbound fragments that await reassembly.
pub(crate) const MARK_FRAGMENT: u32 = MARK_SIGN_FLOW;
/// Set on packets of a flow in the flow table.
pub(crate) const MARK_ACCEPTED: u32 = 0x0040_0000;
/// Keeps a packet's flow out of the flow table.
pub(crate) const MARK_CONNTRACK: u32 = 0x0010_0000;
/// The packet is for a subscriber of another group.
pub(crate) const MARK_OTHER_GROUP: u32 = 0x0400_0000;
/// A `pass` rule names the packet's destination, which may therefore be on an inside network.
pub(crate) const MARK_OPENED: u32 = 0x0800_0000;
/// The packet returns from the core port's egress, and conntrack has seen it before.
pub(crate) const MARK_HAIRPIN: u32 = 0x0008_0000;
/// The packet comes from a session in the walled garden.
pub(crate) const MARK_RESTRICTED: u32 = 0x0004_0000;
/// The packet comes from a host that sessions in the walled garden may reach.
pub(crate) const MARK_GARDEN: u32 = 0x0002_0000;
/// Mark of packets that CGNAT cannot translate, which get an ICMP error.
pub(crate) const MARK_REJECT: u32 = 0xc000_0000;
/// A LAC's packet for the daemon.
pub(crate) const MARK_L2TP: u32 = 0xc000_0002;
/// A probe of the host's firewalls.
pub(crate) const MARK_FIREWALL_PROBE: u32 = 0xc000_0003;

/// Mapping flag: the preferred port was taken, so the mapping uses another one.
pub(crate) const M_MOVED: u8 = 0x01;
/// Mapping flag: several connections use it.
pub(crate) const M_SHARED: u8 = 0x02;

/// Names of `enum drop_reason`, in its order. Dashboards depend on them: add, never rename.
pub(crate) const DROP_REASONS: [&str; 34] = [
    "no_session",
    "spoofed_source",
    "fence_shut",
    "policed",
    "malformed",
    "other_mac",
    "not_ipv4",
    "no_group",
    "foreign_frame",
    "segment_offload",
    "no_room",
    "stale_flow",
    "untranslated",
    "banned",
    "disallowed",
    "link_local",
    "no_mapping",
    "no_port",
    "cluster_port",
    "flow_limit",
    "unprocessed",
    "cpu_queue_full",
    "redirect_failed",
    "tx_ring_full",
    "tx_queue_full",
    "shaped",
    "firewall",
    "no_route",
    "no_neighbour",
    "too_big",
    "ip_header",
    "ip_stack",
    "shared_limit",
    "stale_route",
];

macro_rules! layout {
    ($(#[$doc:meta])* $name:ident, $size:literal, { $($field:ident: $ty:ty),* $(,)? }) => {
        $(#[$doc])*
        #[repr(C)]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) struct $name { $(pub(crate) $field: $ty),* }
        const _: () = assert!(size_of::<$name>() == $size);
        // SAFETY: repr(C) with only integers and integer arrays. The assertion below compares the size with the sum of
        // the field sizes, so there is no padding and every byte is initialized.
        unsafe impl Pod for $name {}
        const _: () = assert!(0 $(+ size_of::<$ty>())* == $size);
    };
}

layout!(
    /// `struct port`.
    PortValue, 4, { port: u16, slot: u8, shared: u8 }
);
layout!(
    /// `struct steering_slot`.
    SteeringSlot, 4, { cpu: u16, substitute: u16 }
);
layout!(
    /// `struct port_vlan`.
    PortVlanKey, 8, { ifindex: u32, vlan: u32 }
);
layout!(
    /// `struct group`.
    GroupValue, 12, { vmac: [u8; 6], known: u8, pad: u8, id: u32 }
);
layout!(
    /// `struct sample`.
    SampleValue, 96, { bytes: u32, input: u32, output: u32, place: u32, index: u32, head: [[u8; 4]; 19] }
);
layout!(
    /// `struct sampler`.
    SamplerValue, 112, { missed: u64, to_skip: [u32; 2], sample: SampleValue }
);
layout!(
    /// `struct capture_host`.
    CaptureHostValue, 12, { mac: [u8; 6], pad: u16, address: [u8; 4] }
);
layout!(
    /// `struct capture`.
    CaptureValue, 208, { until_ns: u64, snap_bytes: u32, count: u32, hosts: [CaptureHostValue; 16] }
);
layout!(
    /// `struct core`.
    CoreValue, 40, { devices: [u32; Core::INTERFACES_MAX], flags: u32, flows_max: u32 }
);
layout!(
    /// `struct runtime`.
    RuntimeValue, 8, { flags: u32, cpus_to_core: u16, cpus_to_access: u16 }
);
layout!(
    /// `struct routing`.
    RoutingValue, 8200, { generations: [[[u16; 16]; 16]; 16], remote_groups: u64 }
);
layout!(
    /// `struct group_network`.
    GroupNetworkValue, 4, { slot: u16, is_pool: u16 }
);
layout!(
    /// `struct lns`.
    LnsValue, 8, { address: [u8; 4], port: u16, slot: u16 }
);
layout!(
    /// `struct relay`.
    RelayValue, 8, { source: [u8; 4], peer: [u8; 4] }
);
layout!(
    /// `struct vmac_key`.
    VmacKey, 8, { mac: [u8; 6], pad: [u8; 2] }
);
layout!(
    /// `struct up_key`.
    UpKey, 20, {
        port: u16, outer: u16, inner: u16, sid: u16, mac: [u8; 6], pad: u16, address: [u8; 4],
    }
);
layout!(
    /// `struct port_counters`.
    PortCountersValue, 32, { bytes: [u64; 2], packets: [u64; 2] }
);
layout!(
    /// `struct rate`, whose bit fields `ebpf::rate` packs.
    RateValue, 16, { bps_and_limit: u64, burst_and_guarantee: u64 }
);
layout!(
    /// `struct up_value`.
    UpValue, 56, {
        session: u64, nat_public: [u8; 4], nat_first: u16, nat_size: u16,
        nat_extra: [u16; 3], nat_count: u16,
        rate: RateValue, index: u32, address: [u8; 4],
        port: u16, slot: u8, flags: u8, mtu: u16, peak: u16,
    }
);
layout!(
    /// `struct down_value`.
    DownValue, 72, {
        session: u64, nat_public: [u8; 4], nat_first: u16, nat_size: u16,
        nat_extra: [u16; 3], nat_count: u16,
        rate: RateValue, index: u32, port: u16, outer: u16, inner: u16,
        sid: u16, mac: [u8; 6], slot: u8, flags: u8, mtu: u16, peak: u16, device: u32, lac: [u8; 4],
    }
);
layout!(
    /// `struct outside` and `struct inside`: an address and a port in network order.
    EndpointKey, 8, { address: [u8; 4], port: [u8; 2], protocol: u8, pad: u8 }
);
layout!(
    /// `struct shared_address`.
    SharedAddressValue, 4, { host_first: u16, is_local: u16 }
);
layout!(
    /// `struct mapping`.
    MappingValue, 24, {
        address: [u8; 4], port: [u8; 2], state: u8, flags: u8, session: u32, seen: u32,
        remote: [u8; 4], remote_port: [u8; 2], synced: u16,
    }
);
layout!(
    /// `struct mapping_event`.
    MappingEvent, 32, { outside: EndpointKey, mapping: MappingValue }
);
layout!(
    /// `struct tuple`. Ports are in network order, and IPv4 addresses are mapped.
    FlowKey, 40, {
        source: [u8; 16], destination: [u8; 16], source_port: [u8; 2], destination_port: [u8; 2],
        protocol: u8, is_ipv6: u8, pad: u16,
    }
);
layout!(
    /// `struct flow`.
    FlowValue, 32, { session: u64, seen: u32, state: u8, roles: u8, port: [u8; 2], address: [u8; 16] }
);
layout!(
    /// `struct over_share`.
    OverShareValue, 16, { refused: u64, period: u32, queries: u32 }
);
layout!(
    /// `struct flow_event`.
    FlowEvent, 72, { key: FlowKey, flow: FlowValue }
);
layout!(
    /// `struct field` and `struct exempt_key`, without the prefix length.
    FieldKey, 20, { field: u32, value: [u8; 16] }
);
layout!(
    /// `struct control_limit`.
    ControlLimit, 32, {
        host_interval_ns: u64, host_burst_ns: u64, line_interval_ns: u64, line_burst_ns: u64,
    }
);
layout!(
    /// `struct line_key`.
    LineKey, 8, { port: u16, outer: u16, inner: u16, kind: u16 }
);
layout!(
    /// `struct line_buckets`.
    LineBuckets, 64, { tat_ns: [u64; 8] }
);
layout!(
    /// `struct policed_line`.
    PolicedValue, 16, { frames: u64, mac: [u8; 6], pad: u16 }
);

const SID_L2TP: u16 = 0xffff;

/// `struct rule_bits`: one bit for each rule.
pub(crate) type RuleBits = [u64; RULE_WORDS];

/// The upstream and downstream map entries of one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionRecords {
    pub(crate) up_key: UpKey,
    pub(crate) up: UpValue,
    pub(crate) down_key: [u8; 4],
    pub(crate) down: DownValue,
}

/// Returns whether a session of this index and rate gets an HTB class.
pub(crate) fn has_class(shaper: Shaper, index: u32, rate_bps: u64) -> bool {
    shaper != Shaper::Policer && rate_bps != 0 && index <= CLASS_INDEX_MAX
}

fn rate_flags(shaper: Shaper, index: u32, rate_bps: u64) -> u8 {
    if rate_bps == 0 {
        0
    } else if has_class(shaper, index, rate_bps) {
        F_CLASS
    } else {
        F_POLICE
    }
}

/// Returns the `sessions_up` key that matches frames of `entry`.
pub(crate) fn up_key(entry: &SessionEntry) -> UpKey {
    let Attachment { port, vlans, mac } = entry.attachment;
    if let Encapsulation::L2tp { lac, .. } = entry.encapsulation {
        // The LAC's address takes the place of the VLAN IDs.
        let [a, b, c, d] = lac.ip().octets();
        let outer = u16::from_be_bytes([a, b]);
        let inner = u16::from_be_bytes([c, d]);
        return UpKey { outer, inner, sid: SID_L2TP, mac: mac.0, ..UpKey::default() };
    }
    UpKey {
        port: port.0,
        outer: vlans.outer,
        inner: vlans.inner,
        sid: sid_field(entry.encapsulation),
        mac: mac.0,
        pad: 0,
        address: if entry.encapsulation.is_ppp() { [0; 4] } else { entry.address.octets() },
    }
}

/// Returns the map entries of a session of the group in `slot`.
pub(crate) fn records(
    placed: &IndexedSession,
    slot: u8,
    shapers: DownAndUp<Shaper>,
    fast_ports: &FastPathPorts,
) -> SessionRecords {
    let IndexedSession { entry, index } = *placed;
    let port = entry.attachment.port;
    let limits = entry.limits();
    let rates = RateValue::of(&entry);

    let s_tag = if entry.s_tag { F_S_TAG } else { 0 };
    let blocked = if entry.allowed { 0 } else { F_BLOCK };
    let restricted = if entry.is_restricted { F_RESTRICT } else { 0 };
    let inspected = if entry.is_inspected { F_INSPECT } else { 0 };
    let policy_flags = blocked | restricted | inspected;

    // A block size of 0 stands for a session without CGNAT.
    let nat = entry.nat.map(|nat| (nat.public.octets(), nat.first_port, ports(&nat)));
    let (nat_public, nat_first, nat_size) = nat.unwrap_or_default();
    // The count includes the first block. An unused extra block has first port 0.
    let nat_count =
        entry.extra_blocks.iter().fold(1, |count, first| count + u16::from(*first != 0));

    // An L2TP session is always policed: both of its directions use the core port, where it could have only one class.
    let shapers = shapers.map(|shaper| entry.encapsulation.shaper(shaper));
    let up_flags = rate_flags(shapers.up, index, entry.rate.up_bps);
    let down_flags = rate_flags(shapers.down, index, entry.rate.down_bps);
    // An XDP redirect would bypass the HTB class, so a direction with a class is not redirected. Upstream a flag allows
    // the redirect. Downstream `device` is the ifindex to redirect to, and 0 forbids it.
    let (redirects_up, device) = fast_ports.of_session(&entry);
    let redirect = if up_flags != F_CLASS && redirects_up { F_REDIRECT } else { 0 };
    let device = if down_flags == F_CLASS { 0 } else { device.unwrap_or(0) };

    let default_mtu = if entry.encapsulation.is_ppp() { PoolRoute::MTU_PPPOE } else { MTU_IPOE };
    let mtu = entry.mtu.unwrap_or(default_mtu);

    SessionRecords {
        up_key: up_key(&entry),
        up: UpValue {
            session: entry.id.0,
            nat_public,
            nat_first,
            nat_size,
            nat_extra: entry.extra_blocks,
            nat_count,
            rate: rates.up,
            index,
            address: entry.address.octets(),
            port: port.0,
            slot,
            flags: up_flags | redirect | policy_flags,
            // Upstream, the MTU serves only to lower the MSS of a PPP session's connections.
            mtu: if entry.encapsulation.is_ppp() { mtu } else { 0 },
            peak: limits.up.peak_256ths(),
        },
        down_key: entry.address.octets(),
        down: DownValue {
            session: entry.id.0,
            rate: rates.down,
            index,
            port: port.0,
            slot,
            flags: down_flags | s_tag | policy_flags,
            nat_public,
            nat_first,
            nat_size,
            nat_extra: entry.extra_blocks,
            nat_count,
            mtu,
            peak: limits.down.peak_256ths(),
            device,
            ..headers(&entry)
        },
    }
}

/// Returns the fields from which a session's downstream headers are made.
fn headers(entry: &SessionEntry) -> DownValue {
    let Attachment { vlans, mac, .. } = entry.attachment;
    let (outer, inner, lac) = match entry.encapsulation {
        Encapsulation::L2tp { lac, tunnel, session } => (tunnel, session, lac.ip().octets()),
        Encapsulation::Ipoe | Encapsulation::Pppoe { .. } => (vlans.outer, vlans.inner, [0; 4]),
    };
    DownValue {
        outer,
        inner,
        sid: sid_field(entry.encapsulation),
        mac: mac.0,
        lac,
        ..DownValue::default()
    }
}

/// Returns the number of ports in a block.
fn ports(block: &NatBlock) -> u16 {
    block.last_port.saturating_sub(block.first_port).saturating_add(1)
}

/// Rebuilds a session from the `sessions_down` entry that a previous process wrote, so that a restarted daemon knows
/// what the kernel still forwards. The caller adds the upstream rate and the IPv6 prefixes from other maps. The MTU,
/// burst, shared limit and guarantee stay empty until the session is programmed again.
pub(crate) fn placed(address: [u8; 4], down: &DownValue, group: model::GroupId) -> IndexedSession {
    let DownValue { outer, inner, sid, lac, .. } = *down;
    // Only an L2TP session has a LAC. It keeps its IDs in the VLAN fields, and the LAC's UDP port in `sid`.
    let (encapsulation, vlans) = match (lac, sid) {
        ([0, 0, 0, 0], 0) => (Encapsulation::Ipoe, Vlans { outer, inner }),
        ([0, 0, 0, 0], sid) => (Encapsulation::Pppoe { sid }, Vlans { outer, inner }),
        (address, port) => {
            let lac = std::net::SocketAddrV4::new(address.into(), port);
            (Encapsulation::L2tp { lac, tunnel: outer, session: inner }, Vlans::NONE)
        }
    };
    // `records` writes a block size of 0 for a session without CGNAT.
    let nat = if down.nat_size > 0 {
        Some(NatBlock {
            public: Ipv4Addr::from(down.nat_public),
            first_port: down.nat_first,
            last_port: down.nat_first.saturating_add(down.nat_size - 1),
        })
    } else {
        None
    };
    let entry = SessionEntry {
        id: SessionId(down.session),
        group,
        attachment: Attachment { port: PortId(down.port), vlans, mac: MacAddr(down.mac) },
        address: Ipv4Addr::from(address),
        networks6: Networks6::default(),
        encapsulation,
        mtu: None,
        s_tag: down.flags & F_S_TAG != 0,
        rate: Rate { down_bps: down.rate.bps(), up_bps: 0 },
        nat,
        extra_blocks: down.nat_extra,
        allowed: down.flags & F_BLOCK == 0,
        is_restricted: down.flags & F_RESTRICT != 0,
        is_inspected: down.flags & F_INSPECT != 0,
        burst: None,
        limit: None,
        guaranteed: Rate::default(),
    };
    IndexedSession { entry, index: down.index }
}

/// Returns the `sid` field of a session's map entries. For L2TP it holds the LAC's UDP port.
fn sid_field(encapsulation: Encapsulation) -> u16 {
    match encapsulation {
        Encapsulation::Ipoe => 0,
        Encapsulation::Pppoe { sid } => sid,
        Encapsulation::L2tp { lac, .. } => lac.port(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::GroupId;

    fn entry() -> SessionEntry {
        SessionEntry {
            id: SessionId(77),
            group: GroupId(3),
            attachment: Attachment {
                port: PortId(2),
                vlans: Vlans { outer: 100, inner: 200 },
                mac: MacAddr([2, 0, 0, 0, 0, 9]),
            },
            address: Ipv4Addr::new(100, 64, 0, 9),
            networks6: Networks6::default(),
            encapsulation: Encapsulation::Pppoe { sid: 513 },
            mtu: None,
            s_tag: true,
            rate: Rate { down_bps: 8_000_000, up_bps: 0 },
            nat: None,
            extra_blocks: [0; 3],
            allowed: true,
            burst: None,
            limit: None,
            guaranteed: Rate::default(),
            is_restricted: false,
            is_inspected: false,
        }
    }

    #[test]
    fn a_session_is_rebuilt_from_its_downstream_entry() {
        for allowed in [true, false] {
            let public = Ipv4Addr::new(203, 0, 113, 5);
            let block = NatBlock { public, first_port: 1024, last_port: 65_535 };
            let nat = allowed.then_some(block);
            let wanted = IndexedSession {
                entry: SessionEntry { allowed, nat, extra_blocks: [4096, 0, 0], ..entry() },
                index: 12,
            };
            for shaper in [Shaper::Policer, Shaper::Htb] {
                let r = records(&wanted, 5, DownAndUp::both(shaper), &FastPathPorts::default());
                assert_eq!(placed(r.down_key, &r.down, GroupId(3)), wanted, "{shaper:?}");
                for flags in [r.up.flags, r.down.flags] {
                    assert_eq!(flags & F_BLOCK == 0, allowed, "{shaper:?}");
                }
            }
        }
    }

    #[test]
    fn the_key_holds_the_address_for_ipoe_and_the_session_id_for_pppoe() {
        assert_eq!(up_key(&entry()).address, [0; 4]);
        assert_eq!(up_key(&entry()).sid, 513);
        let ipoe = SessionEntry { encapsulation: Encapsulation::Ipoe, ..entry() };
        assert_eq!(up_key(&ipoe).address, [100, 64, 0, 9]);
        assert_eq!(up_key(&ipoe).sid, 0);
    }

    #[test]
    fn a_session_is_either_policed_or_shaped() {
        // shaper, index, rate_bps, flags
        let rows = [
            (Shaper::Policer, 1, 0, 0),
            (Shaper::Policer, 1, 1000, F_POLICE),
            (Shaper::Htb, 1, 0, 0),
            (Shaper::Htb, 1, 1000, F_CLASS),
            (Shaper::Htb, CLASS_INDEX_MAX + 1, 1000, F_POLICE), // no minor number is left
        ];
        for (shaper, index, bps, want) in rows {
            assert_eq!(rate_flags(shaper, index, bps), want, "{shaper:?} {index} {bps}");
        }
    }
}
