//! Traefik's HTTP, TCP and UDP routers at the address that follows the group.

use super::super::{Site, TIMEOUT};
use super::{CORE, PORT, curl};
use crate::access::checks::{Checks, until};
use crate::lab::netns::thread_in;
use crate::lab::topology::TARGET;
use anyhow::{Result, anyhow, ensure};
use serde_json::json;
use std::time::Duration;
use tokio::net::UdpSocket;

const ADDRESS: &str = "203.0.113.251";
/// Text that Traefik would run as a template if it were not escaped.
const NOTE: &str = "{{ env `HOME` }}";
const NOTE_PATH: &str = "proxy.http_middlewares.note.config.customRequestHeaders";

fn echoes(namespace: &str) -> Result<()> {
    let exchange = async || {
        let socket = UdpSocket::bind("0.0.0.0:0").await?;
        socket.connect((ADDRESS, 7000)).await?;
        socket.send(b"ping").await?;
        ensure!(
            tokio::time::timeout(Duration::from_secs(1), socket.recv(&mut [0; 8])).await?? == 4,
            "a wrong echo"
        );
        Ok(())
    };
    thread_in(namespace, "udp", exchange)?.join().map_err(|_| anyhow!("the thread panicked"))?
}

fn responds(namespace: &str, port: u16, want: &str) -> Result<()> {
    let body = curl(namespace, &format!("http://{ADDRESS}:{port}/portal"))?;
    ensure!(body == want, "got {body:?}");
    Ok(())
}

impl Site {
    pub(super) async fn enable_proxy(&self, checks: &mut Checks) -> Result<()> {
        let server = json!({ "a": { "config": { "servers": [{ "address": format!("{TARGET}:{PORT}") }] } } });
        let mut proxy = json!({
            "enabled": true, "address": ADDRESS,
            "entrypoints": { "web": { "port": 80 }, "raw": { "port": 7000 }, "echo": { "port": 7000, "udp": true } },
            "http_services": { "a": { "config": { "servers": [{ "url": format!("http://{TARGET}:{PORT}") }] } } },
            "http_middlewares": { "note": { "middleware_type": "headers", "config": { "customRequestHeaders": { "X-Note": NOTE } } } },
            "http_routers": { "a": { "rule": "Pth(`/portal`)", "service": "a", "entry_points": ["web"], "middlewares": ["note"] } },
            "tcp_services": server, "tcp_routers": { "a": { "rule": "HostSNI(`*`)", "service": "a", "entry_points": ["raw"] } },
            "udp_services": server, "udp_routers": { "a": { "service": "a" } },
        });
        let error = self.set("proxy", proxy.clone()).await.err().map(|error| format!("{error:#}"));
        let is_named = error.as_ref().is_some_and(|error| error.contains("Pth"));
        let refused = is_named.then(String::new).ok_or_else(|| anyhow!("{error:?}"));
        checks.note("proxy", "a rule that Traefik refuses does not pass the commit", refused);
        proxy["http_routers"]["a"]["rule"] = json!("Path(`/portal`)");
        self.set("proxy", proxy).await.map(drop)
    }

    pub(super) async fn check_proxy(&self, checks: &mut Checks, when: &str) {
        for (who, namespace) in [("the core", CORE), ("a subscriber", &self.client.ns)] {
            let works = until("the routers respond", TIMEOUT, || {
                responds(namespace, 80, &format!("server{NOTE}"))?;
                responds(namespace, 7000, "server")?;
                echoes(namespace)
            });
            checks.note(
                "proxy",
                &format!("{who} gets through HTTP, TCP and UDP routers {when}"),
                works.await.map(|()| String::new()),
            );
        }
    }

    pub(super) async fn reloads_proxy(&self) -> Result<String> {
        let owner = self.cluster.owner().await?;
        let before = self.at(owner, "proxy").await?;
        self.set(NOTE_PATH, json!({ "X-Note": "2" })).await?;
        until("the change applies", TIMEOUT, || responds(CORE, 80, "server2")).await?;
        let after = self.at(owner, "proxy").await?;
        ensure!(after == before, "{before:?} became {after:?}");
        Ok(String::new())
    }
}
