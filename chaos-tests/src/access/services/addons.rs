//! The reverse proxy and the intrusion detection, with a subscriber behind CGNAT, before and after a failover.

mod ids;
mod proxy;

use super::{LEASE_S, ServicesArgs, Site, TIMEOUT, add_user, judge};
use crate::access::checks::Checks;
use crate::access::clients::inside;
use crate::access::ipv6;
use crate::lab::cluster::Settings;
use crate::lab::faults::Fault;
use crate::lab::netns::thread_in;
use crate::lab::topology::{TARGET, TARGET6};
use anyhow::{Result, ensure};
use api::types::{InitRequest, NatInit};
use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;
use serde_json::json;
use std::net::IpAddr;
use tokio::net::{TcpListener, UdpSocket};

const NEEDED: [(&str, &str); 3] =
    [("traefik", "traefik"), ("suricata", "suricata"), ("udhcpc", "udhcpc")];
/// The TCP and UDP port of the server behind the core router.
const PORT: u16 = 8080;
const CORE: &str = "tdm-core";
const LARGE_BYTES: usize = 4 << 20;

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| scenario(checks, args.json).await).await
}

fn adjust(request: &mut InitRequest) {
    for pool in request.pools.iter_mut().filter(|pool| pool.service == "dhcp") {
        pool.range = "100.65.0.2-100.65.0.51".into();
        pool.ipv6 = Some(ipv6::config(1));
        pool.nat = Some(NatInit {
            public: "203.0.113.1-203.0.113.2".into(),
            ports_per_block: 1024,
            extra_blocks: 0,
        });
    }
}

/// Serves HTTP, which returns the header `x-note`, and echoes UDP.
async fn serve() -> Result<()> {
    let note = async |headers: HeaderMap| {
        format!(
            "server{}",
            headers.get("x-note").and_then(|note| note.to_str().ok()).unwrap_or_default()
        )
    };
    let router =
        Router::new().route("/large", get(async || "x".repeat(LARGE_BYTES))).fallback(note);
    for address in [IpAddr::from(TARGET), TARGET6.into()] {
        let listener = TcpListener::bind((address, PORT)).await?;
        tokio::spawn(axum::serve(listener, router.clone()).into_future());
    }
    let (socket, mut buffer) = (UdpSocket::bind((TARGET, PORT)).await?, [0; 64]);
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        socket.send_to(&buffer[..length], from).await?;
    }
}

/// Fetches a URL from a namespace.
fn curl(namespace: &str, url: &str) -> Result<String> {
    let output = inside(namespace)
        .args(["curl", "-fsS", "--noproxy", "*", "--max-time", "3", url])
        .output()?;
    ensure!(output.status.success(), "{url}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    ["tandem-ids", "tandem-proxy"].into_iter().try_for_each(add_user)?;
    let mut site =
        Site::start(Settings { adjust, ..Settings::plain(1, LEASE_S, "policer")? }, quiet).await?;
    thread_in(CORE, "server", serve)?;
    let rule = json!({ "action": "block", "protocol": "tcp", "interface": "access", "direction": "in", "dst_port": "25" });
    site.set("firewall.rules.no-smtp", rule).await?;
    site.enable_proxy(checks).await?;
    site.check_proxy(checks, "before the failover").await;
    site.enable_ids(checks).await?;
    // The later checks would only repeat its failure.
    let alert = site.alerts(ids::BEFORE, TARGET.into()).await?;
    checks.note("ids", "a downloaded rule alerts on a flow and names the subscriber", Ok(alert));
    checks.note("ids", "also over IPv6", site.alerts(ids::BEFORE, TARGET6.into()).await);

    let owner = site.cluster.owner().await?;
    Fault::Kill.inject(&mut site.cluster, owner).await?;
    site.check_proxy(checks, "after the failover").await;
    for target in [IpAddr::from(TARGET), TARGET6.into()] {
        let name = format!("the new active node alerts on a flow to {target}");
        checks.note("ids", &name, site.alerts(ids::AFTER, target).await);
    }
    Fault::Kill.heal(&mut site.cluster, owner)?;
    site.cluster
        .wait("the cluster is healthy again", TIMEOUT, |s| site.cluster.is_ready(s))
        .await?;
    checks.note(
        "ids",
        "a dead Suricata stops no traffic, and is restarted",
        site.survives_suricata().await,
    );
    checks.note("ids", "a rule that drops bans its source, and the ban ends", site.bans().await);
    checks.note(
        "proxy",
        "a changed middleware applies without a restart",
        site.reloads_proxy().await,
    );
    Ok(())
}
