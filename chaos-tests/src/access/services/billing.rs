//! Billing test: a real FreeRADIUS sends the attributes of Splynx with MikroTik, of ABillS with accel-ppp and of a Juniper
//! site, and knows the cluster by one address. Plans, the walled garden and quotas are checked with real clients, also
//! across a failover, and the assignment log with rsyslog and nfdump. [`sites`] adds four other kinds of site.

mod garden;
pub mod imported;
mod logins;
mod records;
mod servers;
mod sites;

use super::{LEASE_S, ServicesArgs, Site, TIMEOUT, judge};
use crate::access::checks::{Checks, until};
use crate::access::clients::{Program, RealClient, inside};
use crate::lab::cluster::{Cluster, DATA_NODES, Profile, Settings, eventually};
use crate::lab::faults;
use crate::lab::freeradius::radclient;
use crate::lab::topology::{CORE_VIP, Topology};
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::{InitRequest, NatInit, SubscriberDetail, SubscriberQuery};
use model::MacAddr;
use serde_json::{Value, json};
use servers::{CORE, PORTAL, SECRET, SERVER, Servers, in_namespace};

/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 8] = [
    ("udhcpc", "udhcpc"),
    ("dhclient", "isc-dhcp-client"),
    ("fping", "fping"),
    ("curl", "curl"),
    ("freeradius", "freeradius"),
    ("radclient", "freeradius-utils"),
    ("rsyslogd", "rsyslog"),
    ("nfcapd", "nfdump"),
];
const PORTAL_URL: &str = "http://198.51.100.80/pay";
const BLOCK_PORTS: u16 = 1024;

// The DHCP clients, by the last octet of their MAC address.
/// Behind CGNAT and dual-stack, with MikroTik's attributes.
const ANN: u8 = 1;
/// With accel-ppp's attributes, and addresses outside all pools.
const BOB: u8 = 2;
/// Rejected by the server.
const EVE: u8 = 3;
/// Connects while the server is down.
const LATE: u8 = 4;
/// The first of the clients whose ports are traced.
const TRACED: u8 = 16;

fn mac(client: u8) -> MacAddr {
    MacAddr([2, 0x76, 0, 0, 0, client])
}

/// Returns a client's User-Name, as the template gives it.
fn user(client: u8) -> String {
    mac(client).to_string().replace(':', "")
}

fn behind_nat(request: &mut InitRequest) {
    let nat = NatInit {
        public: "203.0.113.16-203.0.113.17".into(),
        ports_per_block: BLOCK_PORTS.into(),
        extra_blocks: 0,
    };
    request.pools.last_mut().into_iter().for_each(|pool| pool.nat = Some(nat.clone()));
}

/// The site under test. Its own client is [`ANN`].
struct Billing {
    site: Site,
    servers: Servers,
}

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    judge(args, &NEEDED, scenario).await
}

fn settings() -> [(&'static str, Value); 5] {
    let server = json!({ "address": SERVER, "secret": SECRET });
    let plans = json!({
        "gold": { "rate_down": "100M", "rate_up": "20M", "parameters": ["ignore"] },
        "basic": { "rate_down": "10M", "rate_up": "2M" },
        "capped": { "rate_down": "50M", "rate_up": "10M", "quota": { "volume": "1MB", "rate_down": "1M", "rate_up": "1M" } },
    });
    let radius = json!({
        "login": "radius", "dhcp": "mac", "nas_address": CORE_VIP, "source": "nas-address",
        "formats": { "dhcp_username": "{mac:plain}", "dhcp_password": "ipoe", "nas_port_id": "ae{port}:{outer_vlan}" },
        "on_reject": "restrict", "on_timeout": "last-reply", "timeout_plan": "basic", "on_quota": "restrict",
        "ignored": ["paid"],
        // FreeRADIUS delays an Access-Reject by one second.
        "authentication": { "servers": { "a": server }, "timeout_s": 2, "tries": 1 },
        "accounting": { "servers": { "a": server }, "timeout_s": 1 },
        "coa": { "senders": { "a": server } },
    });
    [
        (
            "pools.dhcp.ipv6",
            json!({ "addresses": "2001:db8:6100::/64", "delegated": "2001:db8:7100::/40" }),
        ),
        ("plans", plans),
        (
            "walled_garden",
            json!({ "url": PORTAL_URL, "allowed": [PORTAL], "dns_servers": [PORTAL, crate::lab::topology::TARGET6], "filters": ["Reject_1"] }),
        ),
        (
            "assignment_log",
            json!({ "syslog": { "address": SERVER }, "ipfix": { "address": SERVER } }),
        ),
        ("radius", radius),
    ]
}

async fn scenario(checks: &mut Checks) -> Result<()> {
    let plain = Settings::plain(0, LEASE_S, "policer")?;
    let lab = Settings { adjust: behind_nat, profile: Profile::Wan, ..plain };
    let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, lab).await?;
    let servers = Servers::start().await?;
    for (path, value) in settings() {
        super::commit(&cluster, path, value).await?;
    }
    let client = RealClient::start_as(cluster.topology(), Program::Udhcpc, "c1", mac(ANN))?;
    let mut billing = Billing { site: Site { cluster, client }, servers };
    let (_ann6, bob) = billing.check_logins(checks).await?;
    billing.check_garden(checks, &bob.0).await?;
    billing.check_quotas(checks, &bob.0).await?;
    billing.check_without_accept(checks).await?;
    billing.check_records(checks).await?;
    billing.check_sites(checks).await
}

/// Fetches a URL in a namespace. Returns the status with any redirect, and the body.
fn curl(ns: &str, url: &str) -> Result<(String, String)> {
    let options = ["-sSg", "--noproxy", "*", "-m", "5", "-w", "\n%{http_code} %{redirect_url}"];
    let output = inside(ns).arg("curl").args(options).arg(url).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    let text = String::from_utf8(output.stdout)?;
    let (body, status) = text.rsplit_once('\n').context("curl printed no status")?;
    Ok((status.trim().to_owned(), body.to_owned()))
}

/// Sends a CoA-Request for `username` to the NAS address. Returns `ACK` or the Error-Cause.
fn coa(username: &str, attributes: &str) -> Result<String> {
    let request = format!("User-Name = \"{username}\", NAS-IP-Address = {CORE_VIP}, {attributes}");
    let reply =
        in_namespace(CORE, || radclient(&format!("{CORE_VIP}:3799"), "coa", SECRET, &request))?;
    let cause = reply.lines().find_map(|line| line.trim().strip_prefix("Error-Cause = "));
    Ok(if reply.contains("Received CoA-ACK") { "ACK" } else { cause.unwrap_or(&reply) }.to_owned())
}

fn change(username: &str, attributes: &str) -> Result<()> {
    let reply = coa(username, attributes)?;
    ensure!(reply == "ACK", "{attributes}: {reply}");
    Ok(())
}

impl Billing {
    fn connect(&self, client: u8) -> Result<RealClient> {
        RealClient::start_as(
            self.site.cluster.topology(),
            Program::Udhcpc,
            &format!("c{client}"),
            mac(client),
        )
    }

    /// Waits until the session of `mac` satisfies `holds`, and returns it.
    async fn session(
        &self,
        mac: MacAddr,
        what: &str,
        holds: impl Fn(&SubscriberDetail) -> bool,
    ) -> Result<SubscriberDetail> {
        let (cluster, query, level) =
            (&self.site.cluster, SubscriberQuery::default(), ReadLevel::default());
        eventually(what, TIMEOUT, || async {
            let sessions =
                cluster.request(async |c| c.subscribers(&query, level).await).await?.sessions;
            let id = sessions
                .iter()
                .find(|session| session.mac_address == mac)
                .context("no session")?
                .id;
            let session = cluster.request(async |c| c.subscriber(id, level).await).await?;
            let SubscriberDetail { plan, restricted, rate_down_bps, ip_address, .. } = &session;
            ensure!(
                holds(&session),
                "{ip_address} has plan {plan:?}, restriction {restricted:?}, {rate_down_bps} bit/s"
            );
            Ok(session)
        })
        .await
    }

    /// Kills the active node, waits until the other has taken over, and starts it again.
    async fn fail_over(&mut self) -> Result<()> {
        let cluster = &mut self.site.cluster;
        let killed = faults::kill_active(cluster, TIMEOUT).await?;
        until("the NAS address answers pings", TIMEOUT, servers::ping_nas).await?;
        faults::restart(cluster, killed, TIMEOUT).await
    }
}
