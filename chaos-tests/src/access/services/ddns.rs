//! Dynamic DNS checks against Knot DNS: records for DHCP clients and for the gateway.

use super::{GATEWAY, Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::access::clients::{Program, RealClient};
use crate::lab::cluster::eventually;
use crate::lab::netns::run;
use crate::lab::topology::WORK_DIR;
use anyhow::{Context as _, Result, ensure};
use api::types::SubscriberQuery;
use model::MacAddr;
use serde_json::json;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command};

/// Address of the DNS server, on the management network.
const SERVER: &str = "10.255.0.254";
const SECRET: &str = "b2YgdGhlIGxhYiwgYW5kIG9mIG5vYm9keSBlbHNl";
const ZONES: [&str; 2] = ["dyn.example", "65.100.in-addr.arpa"];
/// The FQDN derived from the host name that udhcpc sends.
const NAME: &str = "kitchen-box.dyn.example";

/// The DNS server, killed on drop.
pub(super) struct Zone(Child);

impl Drop for Zone {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Zone {
    fn start() -> Result<Self> {
        let dir = Path::new(WORK_DIR).join("knot");
        fs::create_dir_all(&dir)?;
        let place = dir.display();
        let mut conf = format!(
            "server:\n  rundir: {place}\n  listen: {SERVER}@53\ndatabase:\n  storage: {place}\n\
             key:\n  - id: lab\n    algorithm: hmac-sha512\n    secret: {SECRET}\n\
             acl:\n  - id: gateway\n    key: lab\n    action: update\nzone:\n"
        );
        for zone in ZONES {
            fs::write(
                dir.join(zone),
                "@ 60 SOA ns.example. noc.example. 1 60 60 60 60\n@ 60 NS ns.example.\n",
            )?;
            conf += &format!("  - domain: {zone}\n    file: {place}/{zone}\n    acl: gateway\n");
        }
        fs::write(dir.join("knot.conf"), conf)?;
        let log = File::create(dir.join("log"))?;
        let mut knotd = Command::new("knotd");
        knotd.arg("-c").arg(dir.join("knot.conf")).stdout(log.try_clone()?).stderr(log);
        Ok(Self(knotd.spawn().context("cannot run knotd")?))
    }

    /// Waits until the server's answer is `want`; empty means no record.
    async fn answers(&self, question: &[&str], want: &str) -> Result<String> {
        let server = format!("@{SERVER}");
        let args = [&["+short", "+time=1", "+tries=1", &server][..], question].concat();
        until(&format!("{question:?} is {want:?}"), TIMEOUT, || {
            let answer = run("dig", &args)?;
            ensure!(answer.trim() == want, "got {answer:?}");
            Ok(())
        })
        .await?;
        Ok(String::new())
    }
}

impl Site {
    pub(super) async fn address_of(&self, client: &RealClient) -> Result<Ipv4Addr> {
        let query = SubscriberQuery { mac: Some(client.mac), ..SubscriberQuery::default() };
        let found = self.cluster.request(async |c| c.subscribers(&query, Default::default()).await);
        Ok(found.await?.sessions.first().context("the client has no session")?.ip_address)
    }

    pub(super) async fn check_zone(&self, checks: &mut Checks) -> Result<Zone> {
        let zone = Zone::start()?;
        zone.answers(&[ZONES[0], "NS"], "ns.example.").await?;
        let own =
            json!({ "hostname": "gw.dyn.example", "source": "interface", "interface": "mgmt" });
        let ddns = json!({
            "dns_server": SERVER, "tsig_key": "lab", "tsig_algorithm": "hmac-sha512", "tsig_secret": SECRET,
            "forward_zone": ZONES[0], "reverse_zone_v4": ZONES[1], "leases": true, "records": { "gw": own },
        });
        self.set("ddns", ddns).await?;
        let address = self.address_of(&self.client).await?.to_string();
        checks.note("ddns", "a client gets an A record", zone.answers(&[NAME], &address).await);
        let back = zone.answers(&["-x", &address], &format!("{NAME}.")).await;
        checks.note("ddns", "a client gets a PTR record", back);
        checks.note(
            "ddns",
            "the gateway's name resolves to the active node",
            self.resolves_to_active(&zone).await,
        );
        Ok(zone)
    }

    async fn resolves_to_active(&self, zone: &Zone) -> Result<String> {
        let owner = crate::lab::topology::mgmt(self.cluster.owner().await?.0);
        zone.answers(&["gw.dyn.example"], &owner.to_string()).await
    }

    pub(super) async fn check_zone_still(&mut self, checks: &mut Checks, zone: &Zone) {
        checks.note("ddns", "the record follows a failover", self.resolves_to_active(zone).await);
        let twin = self.start_twin(checks).await;
        let taken = async { self.keeps_name(zone, twin?).await };
        checks.note(
            "ddns",
            "a name stays with its first holder and expires with the lease",
            taken.await,
        );
    }

    /// Starts a second client with the same host name, and checks that it gets no lease while DHCP is stopped.
    async fn start_twin(&self, checks: &mut Checks) -> Result<RealClient> {
        self.set("dhcp.stopped", json!(true)).await?;
        let mac = MacAddr([2, 0x75, 0, 0, 1, 1]);
        let twin = RealClient::start_as(self.cluster.topology(), Program::Udhcpc, "twin", mac)?;
        let waits = async {
            eventually("the request is dropped", TIMEOUT, || async {
                let metrics = self.cluster.client(self.cluster.owner().await?).metrics().await?;
                ensure!(metrics.contains("\"stopped\""), "no drop is counted");
                Ok(())
            })
            .await?;
            ensure!(self.address_of(&twin).await.is_err(), "address assigned");
            self.client.ping_at(GATEWAY.parse()?).map(|()| String::new())
        };
        checks.note(
            "dhcp",
            "while stopped, no new leases are issued and existing ones keep working",
            waits.await,
        );
        self.set("dhcp.stopped", json!(false)).await?;
        until("the second client has an address", 2 * TIMEOUT, || twin.ping_at(GATEWAY.parse()?))
            .await?;
        Ok(twin)
    }

    async fn keeps_name(&mut self, zone: &Zone, twin: RealClient) -> Result<String> {
        let first = self.address_of(&self.client).await?.to_string();
        // Updates are applied in order, so once the name is gone the second client's update has been rejected.
        self.client.release()?;
        zone.answers(&["-x", &first], "").await?;
        zone.answers(&[NAME, "ANY"], "").await?;
        zone.answers(&["-x", &self.address_of(&twin).await?.to_string()], "").await?;
        self.client.renew()?;
        until("the client is back", TIMEOUT, || self.client.ping_at(GATEWAY.parse()?)).await?;
        zone.answers(&[NAME], &self.address_of(&self.client).await?.to_string()).await
    }
}
