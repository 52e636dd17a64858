//! Multi-WAN: policy rules and default routes, and their effect on the fast path.

use crate::frame::{read_udp, udp};
use crate::lab::{
    ADDRESS, Lab, ROUTER, ROUTER_MAC, SERVER, Setup, ip, receive, run, run_nft_optional,
    run_nft_optional_both_paths,
};
use crate::nat::{from_client, open, subscriber};
use dataplane::uplinks::{Defaults, FIRST_TABLE, Hop, Rule, SUBSCRIBER_TABLE, UplinkRoutes};
use dataplane::{SessionChange, SessionEntry, StaticRoutes};
use model::MacAddr;
use model::firewall::PortRange;
use std::net::Ipv4Addr;

const OTHER: (Ipv4Addr, MacAddr) = (Ipv4Addr::new(192, 0, 2, 253), MacAddr([2, 0, 0, 0, 0, 0xfd]));

/// Sends packets of one flow until one goes to that router.
async fn goes_to(lab: &Lab, router: MacAddr) {
    for marker in 0..200 {
        lab.client.send(&from_client(&udp((ADDRESS, 4000), (SERVER, 5000), marker, 40))).unwrap();
        let (frame, _) =
            receive(&lab.core, "a packet", |f| read_udp(f).is_some_and(|udp| udp.2 == marker))
                .await;
        if frame[..6] == router.0 {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
    panic!("no packet went to {router}");
}

#[test]
fn a_cached_flow_follows_its_policy_rule_and_table() {
    run_nft_optional_both_paths("uplinks", Setup::default(), async |lab: &mut Lab| {
        let (access, core) =
            (lab.cfg.access[0].interface.clone(), lab.cfg.core.shared().unwrap().to_owned());
        open(lab).await;
        lab.put(subscriber()).await;
        ip(&format!("neigh add {} lladdr {} dev {core}", OTHER.0, OTHER.1)).unwrap();
        goes_to(lab, ROUTER_MAC).await;
        let mut kernel = UplinkRoutes::open().unwrap();
        let by = |address: Ipv4Addr| {
            Defaults::from([(
                (FIRST_TABLE, false),
                vec![Hop { address: address.into(), interface: core.clone(), weight: 1 }],
            )])
        };
        let networks = [Some("100.64.0.0/16".parse().unwrap()), None];
        let rules = [Rule {
            rank: 2,
            interface: Some(access),
            networks,
            table: Some(FIRST_TABLE),
            ..Rule::default()
        }];
        assert!(kernel.set_rules(&rules).await.unwrap());
        lab.dp().follow_routing_rules().await.unwrap();
        for (defaults, router) in [
            (by(OTHER.0), OTHER.1),
            (by(ROUTER), ROUTER_MAC),
            (by(OTHER.0), OTHER.1),
            (Defaults::new(), ROUTER_MAC),
        ] {
            assert!(kernel.set_defaults(&defaults).await.unwrap().is_empty());
            goes_to(lab, router).await;
        }
        let refused = kernel.set_defaults(&by(SERVER)).await.unwrap();
        assert_eq!(Vec::from_iter(refused.into_keys()), [FIRST_TABLE], "no neighbour");
    });
}

#[test]
fn rules_are_idempotent_and_keep_the_fast_path() {
    run_nft_optional("uplink-rules", Setup::default(), async |lab| {
        let access = lab.cfg.access[0].interface.clone();
        open(lab).await;
        lab.put(subscriber()).await;
        // Every daemon installs these rules, and one of them matches on ICMP.
        StaticRoutes::open_intergroup()
            .unwrap()
            .set_rules(std::slice::from_ref(&access), false)
            .await
            .unwrap();
        let before = lab.node_command("ip", "rule");
        let kernel = UplinkRoutes::open().unwrap();
        let stays = Rule {
            rank: 1,
            networks: [None, Some("100.64.0.0/10".parse().unwrap())],
            ..Rule::default()
        };
        let probe = Rule {
            interface: Some("lo".into()),
            mark: Some(FIRST_TABLE),
            table: Some(FIRST_TABLE),
            ..Rule::default()
        };
        // Newer kernels list a single port with a mask, which the request did not have.
        let ports =
            [PortRange { first: 53, last: 53 }, PortRange { first: 443, last: u16::MAX }].map(Some);
        let web = Rule {
            rank: 2,
            interface: Some(access),
            protocol: Some(6),
            ports,
            table: Some(100),
            ..Rule::default()
        };
        for rules in [vec![stays.clone(), probe.clone()], vec![stays, probe, web], vec![]] {
            assert!(kernel.set_rules(&rules).await.unwrap());
            assert!(!UplinkRoutes::open().unwrap().set_rules(&rules).await.unwrap(), "{rules:?}");
            lab.dp().follow_routing_rules().await.unwrap();
            assert_eq!(lab.dp().forwarding(subscriber().id).unwrap().path, "fast", "{rules:?}");
        }
        assert_eq!(lab.node_command("ip", "rule"), before);
    });
}

#[test]
fn a_route_outside_the_pools_has_a_copy_that_is_repaired_and_removed_with_it() {
    run("uplink-outside", Setup::default(), async |lab| {
        open(lab).await;
        let session =
            SessionEntry { address: Ipv4Addr::new(198, 18, 7, 7), nat: None, ..subscriber() };
        let routes = || lab.node_command("ip", "route show table all 198.18.7.7").lines().count();
        lab.put(session).await;
        assert_eq!(routes(), 2);
        for table in [SUBSCRIBER_TABLE, model::StaticRoute::MAIN] {
            ip(&format!("route del 198.18.7.7 table {table}")).unwrap();
            lab.dp().reconcile(&[session]).await.unwrap();
            assert_eq!(routes(), 2, "{table}");
        }
        assert_eq!(lab.dp().reconcile(&[session]).await.unwrap(), Default::default());
        lab.apply(&[SessionChange::Remove(session)]).await;
        assert_eq!(routes(), 0);
    });
}
