//! Checks of the data path, from hosts behind L2TP subscribers.

use super::{EACH, PRIVATE, PUBLIC, Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::access::ipv6;
use crate::lab::netns::{ip_batch, run, within};
use crate::lab::topology::{TARGET, TARGET6};
use crate::lab::wholesale::{self, LAC_LINK, LAC_NAMESPACE, ROUTER, SIMULATED_LAC, SPARE};
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use ether::Udp4;
use l2tp::wire::Packet;
use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use nix::sys::time::TimeVal;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

const CORE: &str = "tdm-core";
/// The default of `l2tp.mtu`.
const MTU: u32 = 1460;
const BLOCKED_PORT: u16 = 9300;
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);
/// The time for which a datagram that must be dropped may trail a later one.
const REORDERING: Duration = Duration::from_millis(200);

/// Returns the cluster's `firewall` section.
pub(super) fn firewall() -> Value {
    let rule =
        json!({ "action": "block", "protocol": "udp", "dst_port": BLOCKED_PORT.to_string() });
    json!({ "rules": { "port": rule } })
}

fn udp(ns: &str, address: Ipv4Addr, port: u16) -> Result<UdpSocket> {
    within(ns, || Ok(UdpSocket::bind((address, port))?))
}

/// Checks that a datagram arrives at `open`, and none at `closed`.
fn arrives_only_at(open: &UdpSocket, closed: &UdpSocket) -> Result<String> {
    open.set_read_timeout(Some(ARRIVES_WITHIN))?;
    closed.set_read_timeout(Some(REORDERING))?;
    open.recv(&mut [0; 8]).context("the allowed datagram did not arrive")?;
    ensure!(closed.recv(&mut [0; 8]).is_err(), "the forbidden datagram arrived");
    Ok(String::new())
}

fn filtered(from: &str, to: &str, address: Ipv4Addr) -> Result<String> {
    let (closed, open) = (udp(to, address, BLOCKED_PORT)?, udp(to, address, BLOCKED_PORT + 1)?);
    for socket in [&closed, &open] {
        udp(from, Ipv4Addr::UNSPECIFIED, 0)?.send_to(b"x", socket.local_addr()?)?;
    }
    arrives_only_at(&open, &closed)
}

/// Checks the MSS at both ends of a connection, and sends full segments in both directions.
fn clamped(host: &str, target: IpAddr) -> Result<()> {
    let listener = within(CORE, || Ok(TcpListener::bind((target, 0))?))?;
    let client =
        within(host, || Ok(TcpStream::connect_timeout(&listener.local_addr()?, ARRIVES_WITHIN)?))?;
    setsockopt(
        &listener,
        sockopt::ReceiveTimeout,
        &TimeVal::new(ARRIVES_WITHIN.as_secs().try_into()?, 0),
    )?;
    let (server, _) = listener.accept()?;
    // The kernel reports the MSS without the timestamp option.
    let mss_max = MTU - 12 - if target.is_ipv4() { 40 } else { 60 };
    for (mut from, mut to, direction) in
        [(&client, &server, "upstream"), (&server, &client, "downstream")]
    {
        let mss = getsockopt(from, sockopt::TcpMaxSeg)?;
        ensure!(mss <= mss_max, "the {direction} MSS is {mss}");
        to.set_read_timeout(Some(ARRIVES_WITHIN))?;
        from.write_all(&[7; 8000])?;
        to.read_exact(&mut [0; 8000]).context(direction)?;
    }
    Ok(())
}

/// Pings the target from each host with packets of this size.
pub(super) fn ping(hosts: &[String], target: IpAddr, bytes: u32) -> Result<String> {
    let size = format!("-b{}", bytes - if target.is_ipv4() { 28 } else { 48 });
    for host in hosts {
        within(host, || run("fping", &["-q", &size, &target.to_string()]))
            .with_context(|| host.clone())?;
    }
    Ok(String::new())
}

impl Site {
    /// Adds hosts behind a subscriber of l2tpns, a public one and one with CGNAT. They use the delegated prefixes.
    pub(super) fn add_hosts(&self) -> Result<Vec<String>> {
        let add = |i| {
            let [.., delegated] = self.subscriber(i).ipv6.addresses();
            let (ipv4, ipv6) =
                self.subscriber(i).address().zip(delegated).context("an address is missing")?;
            wholesale::add_lan_host(i, ipv4, ipv6)
        };
        [EACH, PUBLIC, PRIVATE].into_iter().map(add).collect()
    }

    pub(super) async fn ipv6(&self) -> Result<String> {
        let (since, all) = (boottime_now(), self.args.plan().dual_stack());
        let flows = |&i| {
            ipv6::flows(&self.subscriber(i).ipv6, since).with_context(|| format!("subscriber {i}"))
        };
        until("IPv6 flows", TIMEOUT, || all.iter().try_for_each(flows))
            .await
            .map(|()| String::new())
    }

    pub(super) async fn check_traffic(&self, hosts: &[String], checks: &mut Checks) {
        let mut note = |name: &str, found| checks.note("traffic", name, found);
        note("CGNAT translates", self.translated());
        for target in [IpAddr::from(TARGET), TARGET6.into()] {
            let found = hosts
                .iter()
                .try_for_each(|host| clamped(host, target).with_context(|| host.clone()));
            note(&format!("the MSS is clamped: {target}"), found.map(|()| String::new()));
            note(&format!("packets of the MTU pass: {target}"), ping(hosts, target, MTU));
        }
        note("no packet passes through the daemon", self.in_kernel().await);
        note("a firewall rule applies upstream", filtered(&hosts[2], CORE, TARGET));
        let public = self.subscriber(PUBLIC).address().context("no address");
        note(
            "a firewall rule applies downstream",
            public.and_then(|to| filtered(CORE, &hosts[1], to)),
        );
        note("inner fragments pass", ping(&hosts[1..], TARGET.into(), 3000));
        note("outer fragments pass", self.outer_fragments(&hosts[1..]).await);
        note("data from another LAC's address is dropped", self.wrong_sender().await);
    }

    fn translated(&self) -> Result<String> {
        let outside = self.subscriber(PRIVATE).outside().context("no probe has arrived")?;
        ensure!(outside.ip().octets().starts_with(&[203, 0, 113]), "the core sees {outside}");
        Ok(outside.to_string())
    }

    async fn in_kernel(&self) -> Result<String> {
        let before = self.events("l2tp_data", "through_daemon").await?;
        self.lab.probe_all().await?;
        self.ipv6().await?;
        let packets = self.events("l2tp_data", "through_daemon").await?.saturating_sub(before);
        ensure!(packets == 0, "{packets} did");
        Ok(String::new())
    }

    /// Lowers the MTU between the core router and the simulated LAC, in both directions.
    async fn outer_fragments(&self, hosts: &[String]) -> Result<String> {
        let routes = |verb| {
            ip_batch(
                Some(LAC_NAMESPACE),
                &format!("route {verb} {} via {ROUTER} mtu 1000\n", self.args.endpoint()),
            )?;
            ip_batch(
                Some(CORE),
                &format!("route {verb} {SIMULATED_LAC} dev {LAC_LINK} mtu lock 1000\n"),
            )
        };
        let before = self.events("l2tp_data", "through_daemon").await?;
        routes("add")?;
        let found = ping(hosts, TARGET.into(), MTU).and_then(|_| ping(hosts, TARGET6.into(), MTU));
        routes("del").and(found)?;
        ensure!(self.events("l2tp_data", "through_daemon").await? > before, "none was reassembled");
        Ok(String::new())
    }

    /// Sends a subscriber's packet from another allowed address with the tunnel's port, and from the tunnel's socket.
    async fn wrong_sender(&self) -> Result<String> {
        let summary = self.session(PUBLIC).await?;
        let ids = summary.interface.strip_prefix("l2tp.").and_then(|ids| ids.split_once('.'));
        let (tunnel, session) =
            ids.with_context(|| format!("the interface is {}", summary.interface))?;
        let own =
            self.lab.subscribers.shared().lac.socket.get().context("the LAC has no socket")?;
        let other = udp(LAC_NAMESPACE, SPARE, own.local_addr()?.port())?;
        let (closed, open) = (udp(CORE, TARGET, 0)?, udp(CORE, TARGET, 0)?);
        for (from, to) in [(&other, &closed), (own, &open)] {
            let (src, dst_port) = (summary.ip_address, to.local_addr()?.port());
            let packet =
                Udp4 { src, dst: TARGET, src_port: dst_port, dst_port, ttl: 64, payload: b"x" };
            let ppp = [&ppp::wire::protocol::IPV4.to_be_bytes()[..], &packet.emit()].concat();
            let datagram =
                Packet::Data { tunnel: tunnel.parse()?, session: session.parse()?, ppp: &ppp };
            from.send_to(&datagram.emit(), own.peer_addr()?)?;
        }
        arrives_only_at(&open, &closed)
    }
}
