//! Traces public ports to their users, from each kind of record alone.

use super::servers::Servers;
use super::{BLOCK_PORTS, Billing, TIMEOUT, TRACED, curl, mac, user};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::eventually;
use crate::lab::topology::TARGET;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::SubscriberQuery;
use api::types::address::NatQuery;
use rand::RngExt as _;
use std::net::SocketAddr;

/// Number of clients that connect, make a request and leave.
const CLIENTS: u8 = 4;

/// A request as the web server saw it.
struct Probe {
    client: u8,
    from: SocketAddr,
    at_s: u64,
}

/// Returns the number that follows `key` in a record.
fn number_after(record: &str, key: &str) -> Option<u16> {
    record.split_once(key)?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

impl Probe {
    /// Checks that the records have an assignment and a release of the port, and that all of those name `owner`. `keys`
    /// precede the first and the last port.
    fn trace(
        &self,
        records: &[String],
        keys: impl Fn(&str) -> Option<(u16, u16)>,
        owner: &str,
        kinds: [&str; 2],
    ) -> Result<()> {
        let has_port = |record: &&String| {
            record.contains(&self.from.ip().to_string())
                && keys(record)
                    .is_some_and(|(first, last)| (first..=last).contains(&self.from.port()))
        };
        let found: Vec<_> = records.iter().filter(has_port).collect();
        let has_both = kinds.iter().all(|kind| found.iter().any(|record| record.contains(kind)));
        ensure!(
            has_both && found.iter().all(|record| record.contains(owner)),
            "{} of {owner} is in {found:?}",
            self.from
        );
        Ok(())
    }
}

impl Billing {
    /// Connects a client, makes a request and releases the lease. A failover comes at a random point.
    async fn probe(&mut self, client: u8) -> Result<Probe> {
        let fails_at = rand::rng().random_range(0..2);
        let mut host = self.connect(client)?;
        until("the client is online", TIMEOUT, || host.ping()).await?;
        if fails_at == 0 {
            self.fail_over().await?;
        }
        let from = tokio::task::block_in_place(|| curl(&host.ns, &format!("http://{TARGET}/")))?
            .1
            .parse()?;
        let at_s = self.site.cluster.request(async |c| c.clock().await).await?.time;
        host.release()?;
        // A failover could otherwise swallow the RELEASE, which is sent only once.
        eventually("the session ends", TIMEOUT, || async {
            let (query, level) = (SubscriberQuery::default(), ReadLevel::default());
            let list =
                self.site.cluster.request(async |c| c.subscribers(&query, level).await).await?;
            ensure!(
                list.sessions.iter().all(|session| session.mac_address != mac(client)),
                "it is up"
            );
            Ok(())
        })
        .await?;
        if fails_at == 1 {
            self.fail_over().await?;
        }
        Ok(Probe { client, from, at_s })
    }

    pub(super) async fn check_records(&mut self, checks: &mut Checks) -> Result<()> {
        let mut probes = Vec::new();
        for client in TRACED..TRACED + CLIENTS {
            // The collectors are absent until now, and again for the third client.
            match client - TRACED {
                1 | 3 => self.servers.start_collectors()?,
                _ => self.servers.stop_collectors()?,
            }
            probes.push(self.probe(client).await?);
        }
        let range = |first: &'static str, last: &'static str| {
            move |record: &str| number_after(record, first).zip(number_after(record, last))
        };
        let mut note = async |name: &str, trace: &(dyn Fn(&Probe) -> Result<()> + Sync)| {
            let traced = until(name, TIMEOUT, || probes.iter().try_for_each(trace)).await;
            checks.note(
                "records",
                &format!("{name} traces every port to its user"),
                traced.map(|()| String::new()),
            );
        };
        note("accounting", &|probe| {
            let ports = range("IP-Port-Range-Range-Start = ", "IP-Port-Range-Range-End = ");
            probe.trace(
                &self.servers.accounting()?,
                ports,
                &user(probe.client),
                ["Type = Start", "Type = Stop"],
            )
        })
        .await;
        note("rsyslog", &|probe| {
            let ports = |record: &str| {
                let ports = record.split_once(&format!("assigned=\"{}", probe.from.ip()))?.1;
                number_after(ports, ":").zip(number_after(ports, "-"))
            };
            probe.trace(&Servers::syslog()?, ports, &user(probe.client), ["assign [", "release ["])
        })
        .await;
        note("nfdump", &|probe| {
            probe.trace(
                &Servers::ipfix()?,
                |record| {
                    number_after(record, "srcxltport=")
                        .map(|first| (first, first + (BLOCK_PORTS - 1)))
                },
                &mac(probe.client).to_string(),
                ["event=16", "event=17"],
            )
        })
        .await;
        let looked_up = async {
            for probe in &probes {
                eventually("the lookup finds the user", TIMEOUT, || self.look_up(probe)).await?;
            }
            Ok(String::new())
        };
        checks.note(
            "records",
            "the lookup traces every port to its user, from a complete log",
            looked_up.await,
        );
        Ok(())
    }

    async fn look_up(&self, probe: &Probe) -> Result<()> {
        let query = NatQuery {
            port: Some(probe.from.port()),
            at: Some(probe.at_s.to_string()),
            zone: None,
        };
        let found = self
            .site
            .cluster
            .request(async |c| c.nat_holders(probe.from.ip(), query.clone()).await)
            .await?;
        let holder = found.holders.first().context("nobody")?;
        ensure!(
            found.complete
                && found.count == 1
                && holder.username == user(probe.client)
                && holder.until.is_some(),
            "{found:?}"
        );
        Ok(())
    }
}
