//! Four kinds of site, each across a kill of the active node: addresses from FreeRADIUS's `sqlippool`, DHCP customers who
//! are controlled by Session-Timeout alone, Juniper's services, and static addresses.

use super::servers::SQL_POOL;
use super::{Billing, TIMEOUT, change, garden, mac, user};
use crate::access::checks::{Checks, until};
use crate::access::clients::{RealClient, inside};
use crate::lab::cluster::PASSWORD;
use crate::lab::netns::ip_batch;
use crate::lab::subscribers::{Plan, Subscribers, mac_of};
use crate::lab::topology::TARGET;
use anyhow::{Result, ensure};
use serde_json::json;
use std::collections::BTreeSet;

// The clients, by the last octet of their MAC address.
const RENEWING: u8 = 32;
const JUNIPER: u8 = 33;
const FIXED: u8 = 34;
const FIXED_ADDRESS: &str = "100.65.200.9";
/// The Session-Timeout of the PPPoE subscribers.
const TIMEOUT_S: u32 = 4;

/// Returns the server's entries, with these attributes for [`RENEWING`].
fn users(renewing: &str) -> String {
    let ipoe = "Cleartext-Password := \"ipoe\"";
    [
        format!("{} {ipoe}\n\tSession-Timeout = 600,\n\t{renewing}", user(RENEWING)),
        format!("{} {ipoe}\n\tERX-Service-Activate:1 = \"inet(30M,6M)\",\n\tERX-Service-Statistics:1 = time-volume", user(JUNIPER)),
        format!("{FIXED_ADDRESS} Framed-IP-Address == {FIXED_ADDRESS}, {ipoe}\n\tMikrotik-Group = \"basic\""),
        format!(
            "DEFAULT User-Name =~ \"-pool$\", Acct-Session-Id =~ \"^tandem-\", Cleartext-Password := \"{PASSWORD}\", Pool-Name := \"main\"\n\
             \tSession-Timeout = {TIMEOUT_S},\n\tTermination-Action = RADIUS-Request\n"
        ),
    ]
    .join("\n")
}

async fn pings(ns: &str) -> Result<()> {
    until("the host is online", TIMEOUT, || {
        let status = inside(ns).args(["fping", "-q", "-r", "1", &TARGET.to_string()]).status()?;
        ensure!(status.success(), "no reply");
        Ok(())
    })
    .await
}

async fn are_up(subscribers: &Subscribers, count: usize) -> Result<()> {
    until("the subscribers are up", TIMEOUT, || {
        ensure!(subscribers.up().0 == count, "{} are", subscribers.up().0);
        Ok(())
    })
    .await
}

impl Billing {
    pub(super) async fn check_sites(&mut self, checks: &mut Checks) -> Result<()> {
        self.servers.set_users(&users("Mikrotik-Group = \"gold\"")).await?;
        self.site.set("plans.inet", json!({ "parameters": ["rate-down", "rate-up"] })).await?;
        self.site.set("plans.redirect", json!({ "additive": true, "restricted": true })).await?;
        self.site.set("radius.accounting.services", json!(true)).await?;
        self.site.set("pools.dhcp.first_packet", json!("radius")).await?;
        self.site.set("radius.formats.session_id_in_request", json!(true)).await?;
        let (mut renewing, juniper) = (self.connect(RENEWING)?, self.connect(JUNIPER)?);
        let fixed = self.site.cluster.topology().add_client("fixed", mac(FIXED))?;
        ip_batch(
            Some(&fixed),
            &format!("addr add {FIXED_ADDRESS}/16 dev acc\nroute add default via 100.65.0.1\n"),
        )?;
        let subscribers =
            Subscribers::start(Plan { suffix: "-pool", ..Plan::light(SQL_POOL + 1, 0) })?;
        (0..SQL_POOL).for_each(|i| subscribers.connect(i));
        are_up(&subscribers, SQL_POOL).await?;
        for ns in [&renewing.ns, &juniper.ns, &fixed] {
            pings(ns).await?;
        }
        change(&user(JUNIPER), "ERX-Service-Activate:2 = \"redirect\"")?;
        self.servers
            .set_users(&users("Mikrotik-Group = \"basic\", Mikrotik-Address-List = \"Reject_1\""))
            .await?;
        self.fail_over().await?;
        checks.note("sites", "a renewal blocks a DHCP customer", self.renewal(&mut renewing).await);
        checks.note(
            "sites",
            "services are switched, and each is accounted",
            self.services(&juniper).await,
        );
        checks.note(
            "sites",
            "a static address logs in once, and again after a disconnect",
            self.first_packet(&fixed).await,
        );
        let is_extended = |s: &api::types::SubscriberDetail| {
            s.authorisation.as_ref().and_then(|given| given.session_timeout_s) > Some(2 * TIMEOUT_S)
        };
        let extended = self.session(mac_of(0), "a later Session-Timeout", is_extended).await;
        checks.note(
            "sites",
            "PPPoE is authenticated again at its timeout",
            extended.map(|_| String::new()),
        );
        checks.note(
            "sites",
            "a mass redial frees no address in sqlippool",
            self.redial(&subscribers).await,
        );
        Ok(())
    }

    /// Waits until the server has `count` distinct records with all of these parts.
    async fn has_records(&self, count: usize, parts: &[&str]) -> Result<()> {
        until("the server has the records", TIMEOUT, || {
            let id = |record: &String| {
                record.lines().find(|line| line.contains("Acct-Session-Id")).map(str::to_owned)
            };
            let all = self.servers.accounting()?;
            let found: BTreeSet<_> = all
                .iter()
                .filter(|one| parts.iter().all(|part| one.contains(part)))
                .map(id)
                .collect();
            ensure!(found.len() == count, "{parts:?}: {found:?}");
            Ok(())
        })
        .await
    }

    async fn renewal(&self, client: &mut RealClient) -> Result<String> {
        let before = self
            .session(mac(RENEWING), "the first plan", |s| s.rate_down_bps >= 100_000_000)
            .await?;
        client.renew()?;
        self.session(mac(RENEWING), "the new answer", |s| {
            (s.id, s.rate_down_bps) == (before.id, 10_000_000)
        })
        .await?;
        garden::is_restricted(&client.ns, &TARGET.to_string()).await
    }

    async fn services(&self, client: &RealClient) -> Result<String> {
        let name = user(JUNIPER);
        garden::is_restricted(&client.ns, &TARGET.to_string()).await?;
        for _repeated in 0..2 {
            change(&name, "ERX-Service-Deactivate = \"redirect\"")?;
        }
        self.session(mac(JUNIPER), "the former rate", |s| {
            s.rate_down_bps == 30_000_000 && s.restricted.is_none()
        })
        .await?;
        pings(&client.ns).await?;
        change(
            &name,
            "ERX-Service-Activate:1 = \"inet(60M,9M)\", ERX-Service-Deactivate = \"inet\"",
        )?;
        self.session(mac(JUNIPER), "the new rates", |s| {
            (s.rate_down_bps, s.rate_up_bps) == (60_000_000, 9_000_000)
        })
        .await?;
        for (service, stops) in [("redirect", 1), ("inet(30M,6M)", 1), ("inet(60M,9M)", 0)] {
            let attribute = format!("ERX-Service-Session = \"{service}\"");
            self.has_records(1, &[&name, &attribute, "Type = Start"]).await?;
            self.has_records(stops, &[&name, &attribute, "Type = Stop"]).await?;
        }
        Ok(String::new())
    }

    async fn first_packet(&self, ns: &str) -> Result<String> {
        let first =
            self.session(mac(FIXED), "the plan", |s| s.plan.as_deref() == Some("basic")).await?;
        pings(ns).await?;
        self.has_records(1, &[FIXED_ADDRESS, "Type = Start"]).await?;
        self.has_records(0, &[FIXED_ADDRESS, "Type = Stop"]).await?;
        self.site.cluster.request(async |c| c.disconnect(first.id).await).await?;
        // Until the Stop, a ping may still pass in the old session.
        self.has_records(1, &[FIXED_ADDRESS, "Type = Stop"]).await?;
        pings(ns).await?;
        self.has_records(2, &[FIXED_ADDRESS, "Type = Start"]).await?;
        Ok(String::new())
    }

    /// With all of the server's addresses in use, one more subscriber must get one of the gateway's at its first attempt.
    async fn redial(&self, subscribers: &Subscribers) -> Result<String> {
        for i in 0..SQL_POOL {
            subscribers.vanish(i).await?;
        }
        (0..SQL_POOL).for_each(|i| subscribers.connect(i));
        are_up(subscribers, SQL_POOL).await?;
        self.has_records(SQL_POOL, &["-pool\"", "Type = Stop"]).await?;
        self.has_records(2 * SQL_POOL, &["-pool\"", "Type = Start"]).await?;
        subscribers.connect(SQL_POOL);
        are_up(subscribers, SQL_POOL + 1).await?;
        let addresses = subscribers.shared().seen.iter().filter_map(|seen| seen.address());
        let of_server = addresses.filter(|address| address.octets()[2] == 9).count();
        ensure!(of_server == SQL_POOL, "{of_server} subscribers have an address of the server");
        let log =
            std::fs::read_to_string(self.site.cluster.log_path(self.site.cluster.owner().await?))?;
        ensure!(
            !log.contains("the address is taken"),
            "the server has given out an address that is in use"
        );
        Ok(String::new())
    }
}
