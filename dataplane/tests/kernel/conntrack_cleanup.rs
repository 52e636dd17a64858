//! Conntrack cleanup: a new subscriber on an address does not inherit flows that the firewall accepted earlier.

use crate::firewall::{down, filter, rule, rule_hits, set, up};
use crate::frame::Encap;
use crate::ipv6::{self, OWN, prepare, session6};
use crate::lab::{ADDRESS, CLIENT_MAC, Lab, SERVER, Setup, VMAC, drain, receive, run};
use dataplane::{SessionChange, SessionEntry};
use model::SessionId;
use model::firewall::{Addresses, Endpoint, FilterRule, Interface, Traffic, Verdict};
use std::net::IpAddr;

const ENCAP: Encap = Encap::PLAIN;

/// Returns rules that drop everything from the subscriber.
fn block_subscriber() -> Vec<FilterRule> {
    let own: [IpAddr; 2] = [ADDRESS.into(), OWN[0].parse().unwrap()];
    let [ipv4, ipv6] = own.map(|address| {
        let source =
            Endpoint { addresses: Addresses::Network(address.into()), ..Endpoint::default() };
        Traffic { source, ..Traffic::default() }
    });
    vec![rule("ipv4", Verdict::Drop, ipv4), rule("ipv6", Verdict::Drop, ipv6)]
}

#[test]
fn a_reassigned_address_inherits_no_accepted_flows() {
    run("fw-former", Setup::default(), async |lab: &mut Lab| {
        prepare(lab).await;
        let previous = session6(ENCAP);
        lab.put(previous).await;
        let elsewhere = FilterRule {
            interface: Some(Interface::Named("elsewhere".into())),
            ..rule("elsewhere", Verdict::Drop, Traffic::default())
        };
        set(lab, &filter(vec![elsewhere])).await;
        let ipv6 = ENCAP.data(VMAC, CLIENT_MAC, &ipv6::up(OWN[0], 2));
        // The second packet replies to a flow that begins while the address is unassigned.
        let all = [up(4000, (SERVER, 53), 1), up(4001, (SERVER, 54), 3), ipv6];
        for frame in [&all[0], &all[2]] {
            lab.client.send(frame).unwrap();
            receive(&lab.core, "packet at the core", |f| f.ends_with(&frame[frame.len() - 20..]))
                .await;
        }

        lab.apply(&[SessionChange::Remove(previous)]).await;
        let before = lab.dropped("no_session");
        lab.core.send(&down((SERVER, 54), (ADDRESS, 4001), 4)).unwrap();
        lab.wait_dropped("no_session", before, 1).await;
        set(lab, &filter(block_subscriber())).await;
        lab.put(SessionEntry { id: SessionId(previous.id.0 + 1), ..previous }).await;
        for (frame, id, count) in [(&all[0], "ipv4", 1), (&all[1], "ipv4", 2), (&all[2], "ipv6", 1)]
        {
            lab.wait("a drop", || {
                lab.client.send(frame).unwrap();
                rule_hits(lab, id) >= count
            })
            .await;
        }
        drain(&lab.core);
        let before = ["ipv4", "ipv6"].map(|id| rule_hits(lab, id));
        all.iter().for_each(|frame| lab.client.send(frame).unwrap());
        lab.wait("three drops", || {
            ["ipv4", "ipv6"].map(|id| rule_hits(lab, id)) == [before[0] + 2, before[1] + 1]
        })
        .await;
    });
}
