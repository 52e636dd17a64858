//! Three routers on the core that all lead to the target, which says by which it was reached: `m` of the machines' own route, `a` and `b`.

use crate::access::checks::{Checks, until};
use crate::access::companions::{PATIENCE, Site};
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

const PORT: u16 = 5353;
/// The group's, in the configuration.
const HYSTERESIS: Duration = Duration::from_secs(2);

/// Does something in a namespace; a socket stays there.
fn within<T: Send>(ns: &str, work: impl FnOnce() -> std::io::Result<T> + Send) -> Result<T> {
    let inside = || enter(ns).and_then(|()| Ok(work()?));
    std::thread::scope(|scope| scope.spawn(inside).join())
        .map_err(|_| anyhow!("a thread has panicked"))?
}

/// Lets the target in a namespace answer: datagrams with themselves, the router's letter and who has asked; and a page.
fn serve(ns: &str, letter: char) -> Result<()> {
    let (socket, listener) =
        within(ns, || Ok((UdpSocket::bind((TARGET, PORT))?, TcpListener::bind((TARGET, PORT))?)))?;
    listener.set_nonblocking(true)?;
    let (listener, page) = (tokio::net::TcpListener::from_std(listener)?, get(async || "open"));
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/", page)).await });
    std::thread::spawn(move || {
        let mut question = [0; 512];
        while let Ok((octets, from)) = socket.recv_from(&mut question) {
            let _ = socket.send_to(
                &[&question[..octets], format!("{letter}{from}").as_bytes()].concat(),
                from,
            );
        }
    });
    Ok(())
}

/// One flow of the subscriber, and the namespace of router `a`.
pub(super) struct Uplinks {
    flow: UdpSocket,
    /// Its public address and port.
    outside: String,
    first: String,
}

fn ask(flow: &UdpSocket) -> Result<String> {
    let (question, mut answer) = (boottime_now().as_ns().to_string(), [0; 512]);
    flow.send(question.as_bytes())?;
    loop {
        let octets = flow.recv(&mut answer)?;
        if let Some(said) = String::from_utf8_lossy(&answer[..octets]).strip_prefix(&question) {
            return Ok(said.to_owned());
        }
    }
}

impl Uplinks {
    /// Waits until the flow takes that router, with the public end that it had at first.
    pub(super) async fn leaves_by(&self, router: char) -> Result<String> {
        let since = boottime_now();
        until(&format!("the flow leaves by {router}"), PATIENCE, || {
            let said = ask(&self.flow)?;
            ensure!(said == format!("{router}{}", self.outside), "the target says {said}");
            Ok(())
        })
        .await?;
        Ok(format!("after {} ms", boottime_now().since(since).as_millis()))
    }

    /// Router `a` itself goes on answering.
    fn set_first(&self, leads_on: bool) -> Result<()> {
        ip_batch(
            Some(&self.first),
            &format!("addr {} {TARGET}/32 dev lo\n", if leads_on { "add" } else { "del" }),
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
    /// How the subscriber's packets are forwarded.
    async fn forwards(&self, way: &str) -> Result<String> {
        eventually("the session has its way", PATIENCE, || async {
            let query = SubscriberQuery::default();
            let id = self
                .cluster
                .ask(async |c| c.subscribers(&query, ReadLevel::default()).await)
                .await?
                .sessions
                .remove(0)
                .id;
            let now = self
                .cluster
                .ask(async |c| c.subscriber(id, ReadLevel::default()).await)
                .await?
                .forwarding;
            ensure!(now.as_deref() == Some(way), "it is {now:?}");
            Ok(String::new())
        })
        .await
    }

    async fn probes_are_answered(&self) -> Result<String> {
        eventually("both nodes have judged all gateways", PATIENCE, || async {
            let nodes = self.cluster.ask(async |c| c.uplinks().await).await?.nodes;
            let all = || nodes.iter().flat_map(|node| &node.gateways);
            let is_right = all().all(|(id, one)| {
                one.state == if id == "astray" { GatewayState::Down } else { GatewayState::Up }
            });
            ensure!(is_right && all().count() == 6 * DATA_NODES, "{nodes:?}");
            nodes[0].problem.clone().context("nothing is said of the one that is on no network")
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
        let flow = within(&self.client.ns, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
        flow.connect((TARGET, PORT))?;
        flow.set_read_timeout(Some(Duration::from_millis(50)))?;
        let said = eventually("the target answers", PATIENCE, || async { ask(&flow) }).await?;
        let outside =
            said.strip_prefix('m').context("it is not reached by the machine's route")?.to_owned();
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
            let moved = self.cluster.ask(async |c| c.preview_uplinks(&request).await).await?.flows;
            let told = moved
                .into_iter()
                .find(|flow| flow.dst.port() == PORT)
                .context("the flow is not named")?;
            ensure!(told.future_way.as_ref().is_some_and(|way| way.gateways == ["a"]), "{told:?}");
            uplinks.leaves_by('m').await?;
            self.set("uplinks.policies", policies).await?;
            uplinks.leaves_by('a').await?;
            let now = self.cluster.ask(async |c| c.uplink_flows().await).await?.flows;
            ensure!(now.iter().any(|flow| flow.src == told.src && Some(&flow.way) == told.future_way.as_ref()), "{now:?}");
            self.forwards("fast").await
        };
        checks.note(
            "uplinks",
            "a flow moves as the preview has said, and stays on the fast path",
            preview.await,
        );
        let dies = async {
            let since = boottime_now();
            uplinks.set_first(false)?;
            let took = uplinks.leaves_by('b').await?;
            ensure!(boottime_now().since(since) < HYSTERESIS, "only {took}");
            Ok(took)
        };
        checks.note(
            "uplinks",
            "one dies: the flow leaves by the other within the hysteresis",
            dies.await,
        );
        Ok(uplinks)
    }

    /// The routers that the owner's kernel would choose for the subscriber's packets to 64 places.
    async fn routers_taken(&self, want: usize) -> Result<String> {
        let (ns, from) = (
            node_ns(self.cluster.owner().await?.0),
            self.address_of(&self.client).await?.to_string(),
        );
        until("the kernel shares the load", PATIENCE, || {
            let router = |n| {
                let said = run(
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
                Ok(said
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
        uplinks.set_first(true)?;
        checks.note("uplinks", "the flow returns to the first one", uplinks.leaves_by('a').await);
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
        checks.note(
            "uplinks",
            "two share the load, unless a subscriber sticks to one",
            shared.await,
        );
        let by_port = async {
            let instance = json!({ "fib_number": 100 });
            let gateways = json!({ "b": { "next_hop": "10.254.0.252", "instance_id": "blue" } });
            let policy =
                json!({ "protocol": "udp", "dst_port": PORT.to_string(), "target_id": "blue" });
            self.set("uplinks", json!({ "instances": { "blue": instance }, "gateways": gateways, "policies": { "udp": policy } })).await?;
            self.forwards("stack").await?;
            uplinks.leaves_by('b').await?;
            let leak = json!({ "src_instance_id": "blue", "dst_instance_id": "default", "prefix": TARGET });
            self.set("uplinks.leaks.target", leak).await?;
            uplinks.leaves_by('m').await
        };
        checks.note("uplinks", "a port leads to an instance, and a leak out of it", by_port.await);
        let gone = async {
            self.set("uplinks", json!({})).await?;
            until("rules and routes are gone", PATIENCE, || {
                let left = run("ip", &["-n", &node_ns(0), "-d", "rule"])?
                    + &run("ip", &["-n", &node_ns(0), "route", "show", "table", "all"])?;
                ensure!(!left.contains("proto 185"), "{left}");
                Ok(())
            })
            .await?;
            self.forwards("fast").await
        };
        checks.note("uplinks", "nothing is left when they are taken out", gone.await);
        Ok(())
    }
}
