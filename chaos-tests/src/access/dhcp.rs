//! Lease lifecycle of third-party DHCP clients across a failover.

use super::Site;
use super::checks::Checks;
use super::clients::{Program, RealClient, is_installed};
use crate::lab::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use api::types::config::{CommitRequest, SetRequest};
use api::types::{SubscriberDetail, SubscriberQuery};
use serde_json::{Value, json};
use std::time::Duration;

/// dhcpcd probes an address by ARP for about 5 s before using it.
const BIND: Duration = Duration::from_secs(25);
const PING: Duration = Duration::from_secs(5);
/// Half the lease time, plus retries.
const RENEW: Duration = Duration::from_secs(20);
const RELEASE: Duration = Duration::from_secs(10);
/// Timeout for a forced renewal; less than half the lease time.
const FORCED_RENEW: Duration = Duration::from_secs(5);

/// The pool's original gateway and a temporary replacement.
const GATEWAY: &str = "100.65.0.1";
const OTHER_GATEWAY: &str = "100.65.255.254";

const SECTION: &str = "clients";

/// A client and the lease that it got.
pub(super) struct TestClient {
    client: RealClient,
    lease: Option<SubscriberDetail>,
    /// Whether the client is behind a router.
    pub(super) is_routed: bool,
}

impl TestClient {
    /// Wraps a client that has no lease yet.
    pub(super) fn new(client: RealClient, is_routed: bool) -> Self {
        Self { client, lease: None, is_routed }
    }

    pub(super) fn name(&self) -> &str {
        &self.client.name
    }

    /// The namespace that it runs in.
    pub(super) fn namespace(&self) -> &str {
        &self.client.ns
    }
}

impl Site {
    /// Starts the clients that are installed.
    pub(super) fn start_clients(&mut self, checks: &mut Checks) -> Result<()> {
        for program in Program::ALL {
            let name = program.name();
            if !is_installed(name) {
                let why = format!("package {} is not installed", program.package());
                checks.skip(SECTION, name, &why);
            } else if !is_installed("fping") {
                checks.skip(SECTION, name, "package fping is not installed");
            } else {
                let client = RealClient::start(self.lab.cluster.topology(), program)?;
                self.clients.push(TestClient::new(client, false));
            }
        }
        Ok(())
    }

    async fn lease_of(&self, entry: &TestClient) -> Result<Option<SubscriberDetail>> {
        let query = SubscriberQuery { mac: Some(entry.client.mac), ..SubscriberQuery::default() };
        self.find(&query).await
    }

    /// Checks that each client has a lease and reaches the target.
    pub(super) async fn check_clients_bound(&mut self, checks: &mut Checks) {
        let mut clients = std::mem::take(&mut self.clients);
        for entry in &mut clients {
            let found = eventually("the client has a lease and can ping", BIND, || async {
                let lease = self.lease_of(entry).await?;
                let lease = lease
                    .with_context(|| format!("no lease; events {:?}", entry.client.events()))?;
                entry.client.ping()?;
                Ok(lease)
            })
            .await;
            let found = found.map(|lease| {
                let text = lease.ip_address.to_string();
                entry.lease = Some(lease);
                text
            });
            let name = format!("{} gets a lease and pings the target", entry.name());
            checks.note(SECTION, &name, found);
        }
        // A client without a lease has already failed; skip it in later checks.
        clients.retain(|g| g.lease.is_some());
        self.clients = clients;
    }

    /// Checks that each client still reaches the target with the address that it has.
    pub(super) async fn check_clients_ping(&self, checks: &mut Checks, when: &str) {
        for entry in &self.clients {
            let found = async {
                eventually("the ping succeeds", PING, || async { entry.client.ping() }).await?;
                self.same_lease(entry).await.map(|now| now.ip_address.to_string())
            };
            checks.note(SECTION, &format!("{} still pings: {when}", entry.name()), found.await);
        }
        self.check_neighbours(checks, when).await;
    }

    /// Checks that clients in one subnet reach each other despite port isolation on the switch.
    async fn check_neighbours(&self, checks: &mut Checks, when: &str) {
        let [one, other, ..] = self.clients.as_slice() else { return };
        let Some(lease) = &other.lease else { return };
        let ping = eventually("the ping succeeds", PING, || async {
            one.client.ping_at(lease.ip_address).map(|()| lease.ip_address.to_string())
        });
        let name = format!("{} pings its neighbour {}: {when}", one.name(), other.name());
        checks.note(SECTION, &name, ping.await);
    }

    /// Returns the client's current lease; fails if the session or address has changed.
    async fn same_lease(&self, entry: &TestClient) -> Result<SubscriberDetail> {
        let had = entry.lease.as_ref().context("no prior lease")?;
        let now = self.lease_of(entry).await?.context("the session is gone")?;
        ensure!(
            (now.id, now.ip_address) == (had.id, had.ip_address),
            "session {} with {} changed to {} with {}",
            had.id,
            had.ip_address,
            now.id,
            now.ip_address
        );
        Ok(now)
    }

    /// Checks that clients get a FORCERENEW or RECONFIGURE when their pool changes. Their leases are fresh, so they
    /// would not renew by themselves.
    pub(super) async fn check_forced_renew(&self, checks: &mut Checks) {
        let is_one = |entry: &&TestClient| entry.name() == Program::Dhcpcd.name();
        let Some(entry) = self.clients.iter().find(is_one) else { return };
        let found = self.force_renew(&entry.client, "pools.dhcp.dns", "192.0.2.54").await;
        checks.note(SECTION, "dhcpcd renews when its pool changes", found);
        let found = async {
            let client = RealClient::start(self.lab.cluster.topology(), Program::Dhcpcd6)?;
            eventually("DHCPv6 binds", BIND, || async {
                let events = client.events();
                ensure!(events.contains("BOUND6"), "events: {events:?}");
                Ok(())
            })
            .await?;
            self.force_renew(&client, "pools.dhcp.ipv6.dns", "2001:db8::54").await
        };
        checks.note(SECTION, "dhcpcd renews its IPv6 when its pool changes", found.await);
    }

    /// Checks that clients keep working when the pool's gateway changes, whether or not they have renewed.
    pub(super) async fn check_other_gateway(&self, checks: &mut Checks) {
        for (gateway, when) in
            [(OTHER_GATEWAY, "with another gateway"), (GATEWAY, "with the original gateway")]
        {
            let found = self.commit("pools.dhcp.gateway", gateway.into()).await;
            checks.note(
                SECTION,
                &format!("the pool is committed {when}"),
                found.map(|()| gateway.into()),
            );
            self.check_clients_ping(checks, when).await;
        }
    }

    async fn commit(&self, path: &str, value: Value) -> Result<()> {
        let set = SetRequest { path: path.into(), value };
        let cluster = &self.lab.cluster;
        cluster.request(async |c| c.config_set(&set).await).await?;
        cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        Ok(())
    }

    /// Changes a pool's DNS server and waits until `client` renews.
    async fn force_renew(&self, client: &RealClient, path: &str, dns: &str) -> Result<String> {
        let before = client.renewals();
        self.commit(path, json!([dns])).await?;
        eventually("renewal", FORCED_RENEW, || async {
            let events = client.events();
            ensure!(client.renewals() > before, "events: {events:?}");
            Ok("at once".to_owned())
        })
        .await
    }

    /// Checks that each client renews the same address at the new active node.
    pub(super) async fn check_clients_renew(&mut self, checks: &mut Checks) {
        let mut clients = std::mem::take(&mut self.clients);
        let mut before = Vec::new();
        for entry in &mut clients {
            before.push(self.same_lease(entry).await.and_then(|lease| {
                let renewals = entry.client.renewals();
                entry.client.renew()?;
                Ok((lease.lease_expires_at, renewals))
            }));
        }
        for (entry, before) in clients.iter().zip(before) {
            let found = match before {
                Ok((expires, renewals)) => self.renewed(entry, expires, renewals).await,
                Err(error) => Err(error),
            };
            let name = format!("{} renews the same address at the new active node", entry.name());
            checks.note(SECTION, &name, found);
        }
        self.clients = clients;
    }

    async fn renewed(
        &self,
        entry: &TestClient,
        expires: Option<u64>,
        renewals_before: usize,
    ) -> Result<String> {
        eventually("the lease is extended and the client logs it", RENEW, || async {
            let now = self.same_lease(entry).await?;
            let end = now.lease_expires_at;
            ensure!(end > expires, "the lease still ends at {end:?}");
            let renewals = entry.client.renewals();
            ensure!(renewals > renewals_before, "events: {:?}", entry.client.events());
            let node = now.node.unwrap_or_default();
            Ok(format!(
                "{} at {node}, {} s later",
                now.ip_address,
                end.zip(expires).map_or(0, |(a, b)| a - b)
            ))
        })
        .await
    }

    /// Checks that each client can release its lease.
    pub(super) async fn check_clients_release(&mut self, checks: &mut Checks) {
        let mut clients = std::mem::take(&mut self.clients);
        for entry in &mut clients {
            let found = match entry.client.release() {
                Ok(()) => self.released(entry).await,
                Err(error) => Err(error),
            };
            checks.note(SECTION, &format!("{} releases its lease", entry.name()), found);
        }
        self.clients = clients;
    }

    async fn released(&self, entry: &TestClient) -> Result<String> {
        let address = entry.lease.as_ref().context("no prior lease")?.ip_address;
        eventually("the session and address are released", RELEASE, || async {
            let session = self.lease_of(entry).await?;
            let events = entry.client.events();
            let ipv6 = session.as_ref().and_then(|session| session.ipv6.as_ref());
            if let Some(prefix) = ipv6.filter(|i| i.lease_expires_at.is_some()).map(|i| i.delegated)
            {
                // The host's DHCPv6 client still holds a lease in this session.
                ensure!(events.contains("RELEASE") && prefix.is_some(), "{prefix:?}; {events:?}");
                return Ok(format!("{address}; DHCPv6 keeps the session up"));
            }
            ensure!(session.is_none(), "still bound; events {events:?}");
            let query = SubscriberQuery { ip: Some(address), ..SubscriberQuery::default() };
            ensure!(self.find(&query).await?.is_none(), "{address} is still in use");
            Ok(address.to_string())
        })
        .await
    }
}
