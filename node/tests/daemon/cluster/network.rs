//! The AthenaBNG-compatible network endpoints on every node.

use crate::cluster::events::connect_pppoe;
use crate::support::call::{admin_caller, linearizable};
use crate::support::trio::{Trio, eventually};
use api::types::RateRequest;
use api::types::network::{DisconnectByInterface, PageQuery};
use server::http::extract::{Body, NoQuery, PathArg};
use server::operations::network;
use server::operations::subscribers::{set_subscriber_rate, subscriber_totals};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shaping_vlans_and_cgnat_are_the_same_on_every_node() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let ids = connect_pppoe(&trio, 1..5).await;
    let rate = RateRequest { rate_down: 10_000_000, rate_up: 1_000_000 };
    for id in &ids[..3] {
        set_subscriber_rate(admin_caller(), trio.api(2), PathArg(*id), Body(rate)).await.unwrap();
    }
    for node in 0..3 {
        let api = || trio.api(node);
        let now = || linearizable(NoQuery {});
        let first = PageQuery { limit: Some(2), after: None };
        let page = network::list_shaped(api(), linearizable(first)).await.unwrap().0;
        assert_eq!((page.count, page.next, page.sessions[0].rate_up), (2, Some(ids[1]), 1_000_000));
        let rest = PageQuery { limit: Some(2), after: page.next };
        let page = network::list_shaped(api(), linearizable(rest)).await.unwrap().0;
        assert_eq!((page.count, page.next, page.sessions[0].id), (1, None, ids[2]));

        let vlans = network::list_vlans(api(), now()).await.unwrap().0.vlans;
        assert_eq!((vlans.len(), vlans[0].name.as_str(), vlans[0].sessions), (1, "port1.100", 4));
        let stats = network::cgnat_stats(api(), now()).await.unwrap().0;
        assert_eq!((stats.cgnat, stats.public, stats.count), (0, 4, 0));
        let translated = network::cgnat_sessions(api(), linearizable(PageQuery::default())).await;
        assert_eq!(translated.unwrap().0.count, 0);

        let health = network::system_health(api(), now()).await.unwrap().0;
        assert_eq!((health.sessions, health.leader.is_some()), (4, true));
        assert_eq!(health.programmed.is_none(), node == 2, "the witness programs nothing");
        let interfaces = network::list_interfaces(api(), now()).await.unwrap().0;
        assert!(interfaces.interfaces.iter().any(|i| i.name == "lo" && i.role == "other"));
        let demux = network::demux_config(api(), now()).await.unwrap().0;
        assert_eq!(demux.count, usize::from(node != 2));
        assert_eq!(network::list_routes(api(), now()).await.unwrap().0.node, health.node);
        let bgp = network::bgp_summary(api(), now()).await.unwrap().0;
        assert_eq!(bgp.running, bgp.reason.is_none(), "{bgp:?}");
    }
    let owner = eventually("the owner", || trio.serving()).await;
    let serving = trio.members().position(|m| m.context.me == owner).unwrap();
    let health =
        network::system_health(trio.api(serving), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!(health.serving, ["g1"]);

    let end_all = async |interface: &str| {
        let request = Body(DisconnectByInterface { interface: interface.into() });
        network::disconnect_by_interface(admin_caller(), trio.api(1), request).await.unwrap().0
    };
    assert_eq!(end_all("port1.1").await.count, 0);
    assert_eq!(end_all("port1").await.ids, ids);
    let left = subscriber_totals(trio.api(0), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!(left.total, 0);
}
