//! Two groups on one access interface, separated by outer VLAN.

use crate::frame::{Encap, read_udp, source_mac, udp};
use crate::lab::{
    CLIENT_MAC, GROUP, Lab, PORT, ROUTER_MAC, SERVER, Setup, VMAC, drain, drain_udp, group,
    receive, run, session, vlans,
};
use dataplane::{AccessPort, GroupConfig, PacketSocket, PoolRoute, SessionEntry, boottime_now};
use model::{Attachment, GroupId, MacAddr, PortId, SessionId};
use std::net::Ipv4Addr;
use std::time::Duration;

const PADI: [u8; 10] = [0x11, 0x09, 0, 0, 0, 4, 0x01, 0x01, 0, 0];

/// A group with its port and its one subscriber.
#[derive(Clone, Copy, Debug)]
struct Side {
    group: GroupId,
    vmac: MacAddr,
    port: PortId,
    encap: Encap,
    address: Ipv4Addr,
}

/// The group with explicit VLANs.
const SOME: Side = Side {
    group: GROUP,
    vmac: VMAC,
    port: PORT,
    encap: Encap { vlans: vlans(150, 7), outer_tpid: 0x88a8, pppoe_sid: Some(3) },
    address: Ipv4Addr::new(100, 64, 0, 9),
};
/// The group with all remaining VLANs.
const REST: Side = Side {
    group: GroupId(2),
    vmac: MacAddr::virtual_router(52),
    port: PortId(4),
    encap: Encap { vlans: vlans(300, 0), outer_tpid: 0x8100, pppoe_sid: None },
    address: Ipv4Addr::new(100, 66, 0, 9),
};

impl Side {
    fn config(self) -> GroupConfig {
        let [a, b, ..] = self.address.octets();
        let network = Ipv4Addr::new(a, b, 0, 0);
        let pool = PoolRoute { network, prefix_len: 16, port: self.port, mtu: 1500, nat: None };
        GroupConfig {
            id: self.group,
            vmac: self.vmac,
            core_address: Ipv4Addr::new(192, 0, 2, self.vmac.0[5]),
            ports: vec![self.port],
            gateways: vec![Ipv4Addr::new(a, b, 0, 1)],
            pools: vec![pool],
            ..group(None)
        }
    }

    fn session(self) -> SessionEntry {
        let attachment = Attachment { port: self.port, ..session(self.encap).attachment };
        let (id, group, address) = (SessionId(self.group.0.into()), self.group, self.address);
        SessionEntry { id, group, address, attachment, ..session(self.encap) }
    }

    fn up(self, marker: u32) -> Vec<u8> {
        self.encap.data(self.vmac, CLIENT_MAC, &udp((self.address, 4000), (SERVER, 53), marker, 30))
    }

    fn down(self, marker: u32) -> Vec<u8> {
        let packet = udp((SERVER, 53), (self.address, 4000), marker, 30);
        Encap::PLAIN.data(self.vmac, ROUTER_MAC, &packet)
    }

    fn padi(self) -> Vec<u8> {
        Encap { pppoe_sid: None, ..self.encap }.frame(MacAddr::BROADCAST, CLIENT_MAC, 0x8863, &PADI)
    }

    fn set_fence(self, lab: &Lab, is_open: bool) {
        let until =
            if is_open { boottime_now() + Duration::from_secs(60) } else { Default::default() };
        lab.dp().set_fence(self.group, until).unwrap();
    }

    /// Packets of both directions arrive, with this group's virtual MAC and tags.
    async fn is_served(self, lab: &Lab, marker: u32) {
        lab.client.send(&self.up(marker)).unwrap();
        let is_it = |f: &[u8]| read_udp(f).is_some_and(|udp| udp.2 == marker);
        let (got, _) = receive(&lab.core, &format!("{self:?} at the core"), is_it).await;
        assert_eq!(source_mac(&got), self.vmac, "{self:?}");
        lab.core.send(&self.down(marker)).unwrap();
        let is_it = |f: &[u8]| f.len() > 30 && f[f.len() - 30..][..4] == marker.to_be_bytes();
        let (got, _) = receive(&lab.client, &format!("{self:?} at the subscriber"), is_it).await;
        let head = self.encap.data(CLIENT_MAC, self.vmac, &[0x45]);
        let tags = if self.encap.vlans.inner == 0 { 4 } else { 8 };
        assert_eq!(got[..14 + tags], head[..14 + tags], "{self:?}");
    }

    /// Asserts that the fence drops traffic in both directions.
    async fn is_silent(self, lab: &Lab) {
        let before = lab.dropped("fence_shut");
        lab.client.send(&self.up(1)).unwrap();
        lab.client.send(&self.padi()).unwrap();
        lab.core.send(&self.down(1)).unwrap();
        lab.wait_dropped("fence_shut", before, 3).await;
    }
}

async fn share(lab: &mut Lab, rest: &str) {
    let port = |side: Side, vlans: &str| AccessPort {
        port: side.port,
        interface: "acc0".into(),
        vlans: vlans.parse().unwrap_or_default(),
        ..AccessPort::default()
    };
    lab.cfg.access = vec![port(SOME, "100-199"), port(REST, rest)];
    lab.reopen().await;
    for side in [SOME, REST] {
        lab.dp().put_group(&side.config()).await.unwrap();
        lab.put(side.session()).await;
    }
}

#[test]
fn each_group_of_a_shared_port_has_a_fence_of_its_own() {
    run("shared", Setup::default(), async |lab: &mut Lab| {
        share(lab, "").await;
        let daemon = PacketSocket::open_access("acc0").unwrap();
        for (open, shut) in [(SOME, REST), (REST, SOME)] {
            open.set_fence(lab, true);
            shut.set_fence(lab, false);
            open.is_served(lab, 7).await;
            shut.is_silent(lab).await;
            open.is_served(lab, 8).await;

            drain(&daemon);
            lab.client.send(&shut.padi()).unwrap();
            lab.client.send(&open.padi()).unwrap();
            let (got, _) = receive(&daemon, "a PADI", |_| true).await;
            assert_eq!(got, open.padi(), "only the open group's PADI arrives");

            // The daemon's own frames are fenced per group too.
            let before = lab.dropped("fence_shut");
            let reply = |side: Side| side.encap.frame(CLIENT_MAC, side.vmac, 0x8863, &PADI);
            daemon.send(&reply(shut)).unwrap();
            lab.wait_dropped("fence_shut", before, 1).await;
            daemon.send(&reply(open)).unwrap();
            receive(&lab.client, "a reply", |f| *f == reply(open)).await;
        }
        assert_eq!(drain_udp(&lab.core), []);
    });
}

#[test]
fn a_subscriber_is_in_the_vlan_of_its_group_and_in_no_other() {
    run("others", Setup::default(), async |lab: &mut Lab| {
        // Port 4 has only VLAN 300, and the remaining VLANs have no port.
        share(lab, "300").await;
        for side in [SOME, REST] {
            side.set_fence(lab, true);
            side.is_served(lab, 7).await;
        }
        let before = ["other_mac", "spoofed_source", "no_group"].map(|reason| lab.dropped(reason));
        let moved = |side: Side, outer| {
            let encap = Encap { vlans: vlans(outer, side.encap.vlans.inner), ..side.encap };
            Side { encap, ..side }.up(1)
        };
        lab.client.send(&moved(REST, 150)).unwrap();
        lab.wait_dropped("other_mac", before[0], 1).await;
        lab.client.send(&moved(SOME, 151)).unwrap();
        lab.wait_dropped("spoofed_source", before[1], 1).await;
        lab.client.send(&moved(SOME, 200)).unwrap();
        lab.client
            .send(&Encap::PLAIN.frame(MacAddr::BROADCAST, CLIENT_MAC, 0x8863, &PADI))
            .unwrap();
        lab.wait_dropped("no_group", before[2], 2).await;
        assert_eq!(drain_udp(&lab.core), []);

        // Restart with another VLAN assignment: existing subscribers keep working.
        share(lab, "").await;
        for side in [SOME, REST] {
            side.is_served(lab, 9).await;
        }
        lab.dp().remove_group(REST.group).await.unwrap();
        SOME.is_served(lab, 10).await;
        let before = lab.dropped("no_group");
        lab.client.send(&REST.up(1)).unwrap();
        lab.wait_dropped("no_group", before, 1).await;
    });
}
