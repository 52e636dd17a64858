//! The status and the source address of flow export. A simulated node has no samples, and sends only templates.

use crate::support::accounting::eventually;
use crate::support::site::Site;
use api::ReadLevel;
use serde_json::json;
use std::net::IpAddr;
use tokio::net::UdpSocket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_sends_from_the_source_address_that_it_has_and_reports_errors() {
    let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (first, second) = (bind().await, bind().await);
    let collector = |socket: &UdpSocket, sources: &[&str]| {
        let port = socket.local_addr().unwrap().port();
        json!({ "address": "127.0.0.1", "port": port, "source_addresses": sources })
    };
    let collectors = json!({
        "good": collector(&first, &["203.0.113.77", "127.0.0.9"]),
        "sourceless": collector(&second, &["203.0.113.77"]),
    });
    let site = Site::start(&[("flow_export.collectors", collectors)]).await;
    let counters = &site.daemon.member.get().unwrap().flow_export;
    eventually("both collectors have been tried", || {
        let collectors = counters.borrow().collectors.clone();
        (collectors.iter().filter(|one| one.datagrams + one.errors > 0).count() == 2).then_some(())
    })
    .await;
    let mut status = site.client().await.flow_export_status(ReadLevel::Local).await.unwrap().data;
    let collectors = status.nodes.remove(0).exporter.unwrap().collectors;
    let (good, sourceless) = (&collectors[0], &collectors[1]);
    let source = IpAddr::from([127, 0, 0, 9]);
    assert_eq!((good.source, good.records, good.errors), (Some(source), 0, 0));
    assert_eq!(first.recv_from(&mut [0; 1500]).await.unwrap().1.ip(), source);
    assert_eq!((sourceless.source, sourceless.datagrams), (None, 0));
    let page =
        site.page(&site.token("admin", "tandem-dev").await, "/settings?at=flow_export").await;
    assert!(page.contains("127.0.0.9") && page.contains("this node has none of"), "{page}");
}
