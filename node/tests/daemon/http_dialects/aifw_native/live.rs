//! The dashboard's WebSocket and the pending-changes stream.

use super::{Firewall, TIMEOUT, assert_fields, wait_for};
use futures::StreamExt as _;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::{WebSocketStream, client_async};

/// Connects with a ticket, as a browser does.
async fn connect(firewall: &Firewall, path: &str) -> WebSocketStream<TcpStream> {
    let ticket = firewall.expect_ok("POST", "auth/ws-ticket", &Value::Null).await;
    let host = firewall.url.trim_start_matches("http://");
    let url = format!("ws://{host}/api/v1/{path}?ticket={}", ticket["ticket"].as_str().unwrap());
    let stream = TcpStream::connect(host).await.unwrap();
    client_async(url, stream).await.unwrap().0
}

async fn frame(socket: &mut WebSocketStream<TcpStream>) -> Value {
    let message = tokio::time::timeout(TIMEOUT, socket.next()).await.expect("a frame in time");
    serde_json::from_str(message.unwrap().unwrap().to_text().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_gets_earlier_updates_and_one_every_second() {
    let firewall = Firewall::start().await;
    let recorded = async || firewall.get("about").await["memory"]["metrics_history_count"].as_u64();
    wait_for("seconds are recorded", async || recorded().await >= Some(3)).await;
    let mut socket = connect(&firewall, "ws").await;
    let history = frame(&mut socket).await;
    assert_eq!(history["type"], "history");
    let earlier = history["data"].as_array().unwrap();
    assert!(earlier.len() >= 2, "{history}");
    let (first, second) = (frame(&mut socket).await, frame(&mut socket).await);
    for update in earlier.iter().chain([&first, &second]) {
        assert_eq!(update["type"], "status_update");
        assert_fields(
            &update["system"],
            "cpu_usage cpu_cores memory_total memory_used memory_pct disks disk_io uptime_secs
             hostname os_version dns_servers default_gateway route_count",
        );
        let io = "reads_per_sec writes_per_sec read_kbps write_kbps";
        assert_fields(&update["system"]["disk_io"], io);
        assert_eq!(update["status"], {
            let mut status = firewall.get("status").await;
            for counted in ["pf_states", "packets_in", "packets_out", "bytes_in", "bytes_out"] {
                status[counted] = update["status"][counted].clone();
            }
            status
        });
        for interface in update["interfaces"].as_array().unwrap() {
            assert_ne!(interface["name"], "lo");
            assert!(interface["bytes_in"].is_u64(), "{interface}");
        }
        assert_fields(&update["services"][0], "name running enabled");
    }
    assert!(first["connections"].is_array() && first["blocked"] == json!([]), "{first}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pending_stream_reports_no_changes() {
    let firewall = Firewall::start().await;
    let ticket = firewall.expect_ok("POST", "auth/ws-ticket", &Value::Null).await;
    let ticket = ticket["ticket"].as_str().unwrap();
    let url = format!("{}/api/v1/pending/stream?ticket={ticket}", firewall.url);
    let mut answer = firewall.site.http.get(url).send().await.unwrap();
    let first = tokio::time::timeout(TIMEOUT, answer.chunk()).await.expect("an event in time");
    let want = "data: {\"firewall\":false,\"nat\":false,\"dns\":false}\n\n";
    assert_eq!(first.unwrap().unwrap(), want);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dns_page_gets_its_statistics() {
    let firewall = Firewall::start().await;
    let counts = frame(&mut connect(&firewall, "dns/stream").await).await;
    assert_eq!(counts["type"], "stats");
    assert_fields(&counts["data"], "ts cache rpz");
}
