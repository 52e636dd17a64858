//! A site whose sessions depend on the former release's defaults: open DHCP, a customer's plan that does not exist, and
//! a plan and a filter from RADIUS that do not exist. The upgrade must take none of them offline.

use super::writes::Commit;
use super::{Site, TIMEOUT, WITNESS};
use crate::aaa::{SECRET, server};
use crate::access::PRIVATE_POOL;
use crate::lab::cluster::{PASSWORD, eventually, user_name};
use crate::lab::freeradius::FreeRadius;
use anyhow::{Context as _, Result, bail, ensure};
use api::types::local_user::LocalUserRequest;
use serde_json::json;

/// The PPPoE subscriber whom only RADIUS knows.
const BY_RADIUS: usize = 3;
/// The PPPoE subscriber whose record names a plan that does not exist.
const LABELLED: usize = 4;
const PLAN: &str = "home-50";
const FILTER: &str = "Reject_1";
const LABEL: &str = "former tariff";

impl Site {
    /// Gives the site its slips, and returns its RADIUS server.
    pub(super) async fn add_slips(&self) -> Result<FreeRadius> {
        let name = user_name(BY_RADIUS);
        let radius = server::start_with(&format!(
            "{name} Cleartext-Password := \"{PASSWORD}\"\n\
             \tMikrotik-Group = \"{PLAN}\",\n\tMikrotik-Address-List = \"{FILTER}\"\n"
        ))?;
        eventually("freeradius is ready", TIMEOUT, || async { radius.ready() }).await?;
        let servers = json!({"a": {"address": "10.255.0.254", "secret": SECRET}});
        let settings =
            json!({"login": "local-then-radius", "authentication": {"servers": servers}});
        if let Commit::Refused(why) = self.writers.commit(WITNESS, "radius", settings).await? {
            bail!("the RADIUS settings were refused: {why}");
        }

        let cluster = &self.lab.cluster;
        cluster.request(async |c| c.remove_local_user(&name).await).await?;
        // The former release clears the pool of a request that omits it.
        let pool = Some(PRIVATE_POOL.to_owned());
        let request = LocalUserRequest { plan: Some(LABEL.to_owned()), pool, ..Default::default() };
        cluster.request(async |c| c.put_local_user(&user_name(LABELLED), &request).await).await?;
        self.log_in_again(&[BY_RADIUS]).await?;
        Ok(radius)
    }

    /// Checks that the health problems list what the migration has kept.
    pub(super) async fn check_migration(&self) -> Result<String> {
        let cluster = &self.lab.cluster;
        eventually("the migration is reported", TIMEOUT, || async {
            let problems = cluster.client(WITNESS).cluster().await?.data.problems;
            let kept = problems.iter().find(|problem| problem.cause.contains("former defaults"));
            let text = &kept.context("no problem lists the kept values")?.next_step;
            for value in ["dhcp.customers_only", PLAN, FILTER] {
                ensure!(text.contains(value), "{value} is not listed: {text}");
            }
            ensure!(problems.iter().any(|one| one.next_step.contains(LABEL)), "{problems:?}");
            Ok(())
        })
        .await?;
        let config = cluster.client(WITNESS).config().await?.data.config;
        ensure!(config.get("line_probes").is_none(), "the probes are still off");
        Ok(String::new())
    }

    /// Checks that the subscribers with slips get service in new sessions too.
    pub(super) async fn check_logins_with_slips(&self) -> Result<String> {
        self.log_in_again(&[BY_RADIUS, LABELLED]).await?;
        self.check_logins().await?;
        self.check_traffic(&self.mark().await?).await
    }
}
