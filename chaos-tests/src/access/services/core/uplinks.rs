//! Multi-WAN checks. Three core routers lead to the target, which reports the one used: `m` (the nodes' default route),
//! `a` or `b`.

use crate::access::checks::{Checks, until};
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::{enter, ip_batch, run};
use crate::lab::topology::{CORE_VIP, TARGET, node_ns};
use anyhow::{Context as _, Result, anyhow, ensure};
use api::ReadLevel;
use api::types::SubscriberQuery;
use api::types::uplinks::{GatewayState, PreviewRequest};
use axum::Router;
use axum::routing::get;
use dataplane::boottime_now;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::Duration;

pub(super) const PORT: u16 = 5353;
/// Hysteresis of the gateway group.
const HYSTERESIS: Duration = Duration::from_secs(2);

/// Runs `work` in a namespace; sockets created there stay in it.
pub(super) fn within<T: Send>(
    ns: &str,
    work: impl FnOnce() -> std::io::Result<T> + Send,
) -> Result<T> {
    let inside = || enter(ns).and_then(|()| Ok(work()?));
    std::thread::scope(|scope| scope.spawn(inside).join())
        .map_err(|_| anyhow!("a thread has panicked"))?
}

/// Starts the target in a namespace: a UDP echo that appends the router's letter and the source address, and an HTTP
/// page.
fn serve(ns: &str, letter: char) -> Result<()> {
    let (socket, listener) =
        within(ns, || Ok((UdpSocket::bind((TARGET, PORT))?, TcpListener::bind((TARGET, PORT))?)))?;
    listener.set_nonblocking(true)?;
    let (listener, page) = (tokio::net::TcpListener::from_std(listener)?, get(async || "open"));
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/", page)).await });
    std::thread::spawn(move || {
        let mut request_bytes = [0; 512];
        while let Ok((bytes, from)) = socket.recv_from(&mut request_bytes) {
            let _ = socket.send_to(
                &[&request_bytes[..bytes], format!("{letter}{from}").as_bytes()].concat(),
                from,
            );
        }
    });
    Ok(())
}

/// One flow of the subscriber, and the namespace of router `a`.
pub(super) struct Uplinks {
    flow: UdpSocket,
    /// The flow's public address and port.
    outside: String,
    first: String,
}

/// Opens a UDP flow from a namespace to the target.
pub(super) fn open_flow(ns: &str) -> Result<UdpSocket> {
    let flow = within(ns, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
    flow.connect((TARGET, PORT))?;
    flow.set_read_timeout(Some(Duration::from_millis(50)))?;
    Ok(flow)
}

pub(super) fn exchange(flow: &UdpSocket) -> Result<String> {
    let (request_bytes, mut answer) = (boottime_now().as_ns().to_string(), [0; 512]);
    flow.send(request_bytes.as_bytes())?;
    loop {
        let bytes = flow.recv(&mut answer)?;
        if let Some(reply) = String::from_utf8_lossy(&answer[..bytes]).strip_prefix(&request_bytes)
        {
            return Ok(reply.to_owned());
        }
    }
}

impl Uplinks {
    /// Waits until the flow uses `router`, with its original public address and port.
    pub(super) async fn leaves_by(&self, router: char) -> Result<String> {
        let since = boottime_now();
        until(&format!("the flow exits via {router}"), TIMEOUT, || {
            let reply = exchange(&self.flow)?;
            ensure!(reply == format!("{router}{}", self.outside), "the target replied {reply}");
            Ok(())
        })
        .await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }

    /// Fails router `a` and checks that the flow moves to `b` within the hysteresis.
    async fn fail_first(&self) -> Result<String> {
        let since = boottime_now();
        self.set_first_reachable(false)?;
        let took = self.leaves_by('b').await?;
        ensure!(boottime_now().since(since) < HYSTERESIS, "only {took}");
        Ok(took)
    }

    /// Makes the target reachable or unreachable through router `a`; the router itself stays up.
    fn set_first_reachable(&self, is_reachable: bool) -> Result<()> {
        ip_batch(
            Some(&self.first),
            &format!("addr {} {TARGET}/32 dev lo\n", if is_reachable { "add" } else { "del" }),
        )
    }
}

fn gateways() -> Value {
    let gateway = |hop: u8, kind: &str| {
        json!({
            "next_hop": format!("10.254.0.{hop}"), "monitor_kind": kind, "monitor_target": TARGET, "monitor_port": PORT,
            "monitor_expect": "open", "interval_ms": 100, "timeout_ms": 300, "dampening_secs": 1,
        })
    };
    json!({
        "a": gateway(251, "icmp"), "b": gateway(252, "dns"), "b-tcp": gateway(252, "tcp"), "b-http": gateway(252, "http"),
        "six": { "next_hop": "2001:db8:fe::fe" }, "astray": { "next_hop": "192.0.2.77", "monitor_target": TARGET, "interval_ms": 100 },
    })
}

impl Site {
    /// Waits until the session's forwarding path is `way`.
    async fn forwards(&self, way: &str) -> Result<String> {
        eventually("the session uses the expected path", TIMEOUT, || async {
            let query = SubscriberQuery::default();
            let id = self
                .cluster
                .request(async |c| c.subscribers(&query, ReadLevel::default()).await)
                .await?
                .sessions
                .remove(0)
                .id;
            let now = self
                .cluster
                .request(async |c| c.subscriber(id, ReadLevel::default()).await)
                .await?
                .forwarding;
            ensure!(now.as_deref() == Some(way), "got {now:?}");
            Ok(String::new())
        })
        .await
    }

    async fn probes_are_answered(&self) -> Result<String> {
        eventually("both nodes have probed all gateways", TIMEOUT, || async {
            let nodes = self.cluster.request(async |c| c.uplinks().await).await?.nodes;
            let all = || nodes.iter().flat_map(|node| &node.gateways);
            let is_right = all().all(|(id, one)| {
                one.state == if id == "astray" { GatewayState::Down } else { GatewayState::Up }
            });
            ensure!(is_right && all().count() == 6 * DATA_NODES, "{nodes:?}");
            nodes[0].problem.clone().context("no problem is reported for the off-link gateway")
        })
        .await
    }

    pub(super) async fn check_uplinks(&self, checks: &mut Checks) -> Result<Uplinks> {
        serve("tdm-core", 'm')?;
        let router = |letter: char, hop: u8| {
            let ns = self.cluster.topology().add_host(
                "core",
                &format!("up-{letter}"),
                &format!("10.254.0.{hop}/24"),
            )?;
            ip_batch(
                Some(&ns),
                &format!("addr add {TARGET}/32 dev lo\nroute add 203.0.113.0/24 via {CORE_VIP}\n"),
            )?;
            serve(&ns, letter).map(|()| ns)
        };
        let (first, _) = (router('a', 251)?, router('b', 252)?);
        let flow = open_flow(&self.client.ns)?;
        let reply = eventually("the target answers", TIMEOUT, || async { exchange(&flow) }).await?;
        let outside =
            reply.strip_prefix('m').context("the flow does not use the default route")?.to_owned();
        let uplinks = Uplinks { flow, outside, first };

        let group = json!({ "hysteresis_ms": HYSTERESIS.as_millis(), "members": { "a": {}, "b": { "tier": 2 } } });
        self.set("uplinks", json!({ "gateways": gateways(), "groups": { "out": group } })).await?;
        checks.note(
            "uplinks",
            "probes of each kind go through their gateway",
            self.probes_are_answered().await,
        );
        let policies = json!({ "all": { "src_addr": "100.65.0.0/16", "target_id": "out" } });
        let preview = async {
            let request = PreviewRequest { policies: serde_json::from_value(policies.clone())? };
            let moved =
                self.cluster.request(async |c| c.preview_uplinks(&request).await).await?.flows;
            let previewed = moved
                .into_iter()
                .find(|flow| flow.dst.port() == PORT)
                .context("the preview does not list the flow")?;
            ensure!(
                previewed.future_way.as_ref().is_some_and(|way| way.gateways == ["a"]),
                "{previewed:?}"
            );
            uplinks.leaves_by('m').await?;
            self.set("uplinks.policies", policies).await?;
            uplinks.leaves_by('a').await?;
            let now = self.cluster.request(async |c| c.uplink_flows().await).await?.flows;
            ensure!(
                now.iter().any(|flow| flow.src == previewed.src
                    && Some(&flow.way) == previewed.future_way.as_ref()),
                "{now:?}"
            );
            self.forwards("fast").await
        };
        checks.note(
            "uplinks",
            "a flow moves as previewed and stays on the fast path",
            preview.await,
        );
        checks.note(
            "uplinks",
            "when an uplink fails, the flow moves to the other within the hysteresis",
            uplinks.fail_first().await,
        );
        checks.note(
            "uplinks",
            "CGNAT needs no live default gateway for fragments",
            self.without_default_gateway().await,
        );
        Ok(uplinks)
    }

    async fn without_default_gateway(&self) -> Result<String> {
        let ns = node_ns(self.cluster.owner().await?.0);
        let via =
            |last: u8| ip_batch(Some(&ns), &format!("route replace default via 10.254.0.{last}\n"));
        via(249)?;
        let pinged = run(
            "ip",
            &["netns", "exec", &self.client.ns, "fping", "-q", "-b3000", &TARGET.to_string()],
        );
        via(254).and(pinged)
    }

    /// Waits until the active node's kernel spreads 64 destinations of the subscriber over `want` routers.
    async fn routers_taken(&self, want: usize) -> Result<String> {
        let (ns, from) = (
            node_ns(self.cluster.owner().await?.0),
            self.address_of(&self.client).await?.to_string(),
        );
        until("the kernel shares the load", TIMEOUT, || {
            let router = |n| {
                let reply = run(
                    "ip",
                    &[
                        "-n",
                        &ns,
                        "route",
                        "get",
                        &format!("198.18.0.{n}"),
                        "from",
                        &from,
                        "iif",
                        "acc",
                    ],
                )?;
                Ok(reply
                    .split_whitespace()
                    .skip_while(|word| *word != "via")
                    .nth(1)
                    .map(str::to_owned))
            };
            let taken = (0..64).map(router).collect::<Result<BTreeSet<_>>>()?;
            ensure!(taken.len() == want, "{taken:?}");
            Ok(())
        })
        .await?;
        Ok(String::new())
    }

    pub(super) async fn check_uplinks_return(
        &self,
        checks: &mut Checks,
        uplinks: &Uplinks,
    ) -> Result<()> {
        uplinks.set_first_reachable(true)?;
        checks.note(
            "uplinks",
            "the flow returns to the first uplink",
            uplinks.leaves_by('a').await,
        );
        let shared = async {
            self.set(
                "uplinks.groups.out",
                json!({ "policy": "load_balance", "members": { "a": {}, "b": {} } }),
            )
            .await?;
            self.routers_taken(2).await?;
            self.set("uplinks.groups.out.sticky", json!("src")).await?;
            self.routers_taken(1).await
        };
        checks.note("uplinks", "two uplinks share the load, unless sticky by source", shared.await);
        let by_port = async {
            let instance = json!({ "fib_number": 100 });
            let gateways = json!({ "b": { "next_hop": "10.254.0.252", "instance_id": "blue" } });
            let policy =
                json!({ "protocol": "udp", "dst_port": PORT.to_string(), "target_id": "blue" });
            self.set("uplinks", json!({ "instances": { "blue": instance }, "gateways": gateways, "policies": { "udp": policy } })).await?;
            self.forwards("fast").await?;
            uplinks.leaves_by('b').await?;
            let leak = json!({ "src_instance_id": "blue", "dst_instance_id": "default", "prefix": TARGET });
            self.set("uplinks.leaks.target", leak).await?;
            uplinks.leaves_by('m').await
        };
        checks.note(
            "uplinks",
            "a port policy selects a routing instance, and a route leak leaves it",
            by_port.await,
        );
        let gone = async {
            self.set("uplinks", json!({})).await?;
            until("rules and routes are gone", TIMEOUT, || {
                let left = run("ip", &["-n", &node_ns(0), "-d", "rule"])?
                    + &run("ip", &["-n", &node_ns(0), "route", "show", "table", "all"])?;
                ensure!(!left.contains("proto 185"), "{left}");
                Ok(())
            })
            .await?;
            self.forwards("fast").await
        };
        checks.note("uplinks", "removing the uplinks removes their rules and routes", gone.await);
        Ok(())
    }
}
