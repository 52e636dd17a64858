//! Performs a step on a real cluster, and reads what each subscriber has.

use super::network::{Network, SERVER};
use crate::product::billing::{self, LEASE_S};
use crate::product::{router, site};
use crate::step::{Customer, Event, POOL_RATES, Plan, Rates, SUBSCRIBERS, Service, Step, is_dhcp};
use anyhow::{Context as _, Result, bail, ensure};
use api::ReadLevel;
use api::types::config::{ApplyRequest, CommitRequest, SetRequest};
use api::types::local_user::{LocalUser, LocalUserRequest};
use api::types::{RateRequest, SubscriberDetail, SubscriberQuery};
use chaos_tests::lab::cluster::{
    Cluster, DATA_NODES, GROUP, PASSWORD, Settings, eventually, pause,
};
use chaos_tests::lab::faults::Fault;
use chaos_tests::lab::topology::{Topology, mgmt};
use client::Client;
use dataplane::boottime_now;
use model::{GroupService, Secret, Tick};
use radius::{Answer, PACKET_OCTETS_MAX};
use serde_json::{Map, Value, json};
use std::time::Duration;

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node uses the server's last answer about a DHCP client.
const CACHE_TIME: Duration = Duration::from_secs(31);
const COA_PORT: u16 = 3799;

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) network: Network,
    edited: site::Edited,
    /// When each subscriber's answer or record last changed.
    changed_at: [Tick; SUBSCRIBERS],
}

fn pools(rates: Rates, plan: Option<Plan>) -> Result<Value> {
    let config = |pool: model::Pool| {
        let (options, [down, up]) = (pool.options, rates.map(|mbps| format!("{mbps}M")));
        let nat = pool.nat.map(
            |nat| json!({"public": nat.public.to_string(), "ports_per_block": nat.ports_per_block}),
        );
        let config = json!({
            "group": GROUP, "service": if pool.service == GroupService::Dhcp { "dhcp" } else { "pppoe" },
            "range": pool.range.to_string(), "prefix_len": pool.prefix_len, "gateway": pool.gateway,
            "lease_s": LEASE_S, "nat": nat, "rate_down": down, "rate_up": up,
            "plan": options.plan, "on_request": options.is_on_request, "restricted": options.is_restricted,
        });
        (pool.name, config)
    };
    Ok(site::pools(rates, plan)?.into_iter().map(config).collect::<Map<_, _>>().into())
}

fn without_nulls(value: Value) -> Value {
    let Value::Object(all) = value else { return value };
    all.into_iter()
        .filter(|(_, one)| !one.is_null())
        .map(|(key, one)| (key, without_nulls(one)))
        .collect()
}

impl Site {
    pub(super) async fn start(restricts_rejected: bool) -> Result<Self> {
        let settings = Settings::plain(0, LEASE_S, "policer")?;
        let cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
        let network = Network::start()?;
        let edited = site::Edited::new(restricts_rejected);
        let this = Self { cluster, network, edited, changed_at: [Tick::ZERO; SUBSCRIBERS] };
        this.commit(json!({"pools": pools(POOL_RATES, None)?})).await?;
        this.configure().await?;
        Ok(this)
    }

    async fn configure(&self) -> Result<()> {
        self.commit(site::config(&self.edited, SERVER)).await
    }

    /// Replaces these sections of the configuration.
    async fn commit(&self, sections: Value) -> Result<()> {
        for (path, value) in sections.as_object().cloned().unwrap_or_default() {
            let request = SetRequest { path, value: without_nulls(value) };
            self.cluster.request(async |c| c.config_set(&request).await).await?;
        }
        let commit = async |c: &Client| {
            c.with_timeout(TIMEOUT).config_commit(&CommitRequest::default()).await
        };
        match self.cluster.request(commit).await {
            Err(error) if !error.to_string().contains("nothing to commit") => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(super) async fn apply(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Subscriber(i, event) => self.on_event(i, event).await,
            Step::EditPlan(plan, rates) => {
                self.edited.plans[plan as usize] = rates;
                self.configure().await
            }
            Step::EditLimits(limits) => {
                self.edited.limits = limits;
                self.configure().await
            }
            Step::EditPools(rates, plan) => {
                self.commit(json!({"pools": pools(rates, plan)?})).await
            }
            Step::IgnoreMistakes(ignores) => {
                self.edited.ignores_mistakes = ignores;
                self.configure().await
            }
            Step::DeletePlan(plan) => {
                let changes =
                    vec![SetRequest { path: format!("plans.{}", plan.name()), value: Value::Null }];
                let request = ApplyRequest { changes, comment: String::new() };
                let answer = self.cluster.request(async |c| c.config_apply(&request).await).await;
                ensure!(answer.is_err(), "the plan is deleted although it is in use");
                Ok(())
            }
            Step::Takeover => {
                let (owner, cluster) = (self.cluster.owner().await?, &mut self.cluster);
                Fault::Kill.inject(cluster, owner).await?;
                eventually("the standby takes over", TIMEOUT, || async {
                    ensure!(cluster.owner().await? != owner, "not yet");
                    Ok(())
                })
                .await?;
                Fault::Kill.heal(cluster, owner)?;
                cluster
                    .wait("the node is back", TIMEOUT, |status| cluster.is_ready(status))
                    .await
                    .map(drop)
            }
        }
    }

    async fn on_event(&mut self, i: usize, event: Event) -> Result<()> {
        let asked_at = self.network.world().asked_at[i];
        let may_use_cache =
            is_dhcp(i) && matches!(event, Event::Connect(_) | Event::Renew | Event::Packet);
        if may_use_cache && asked_at <= self.changed_at[i] {
            pause((asked_at + CACHE_TIME).since(boottime_now())).await;
        }
        let now = boottime_now();
        match event {
            Event::Billing(reply) => {
                (self.network.world().replies[i], self.changed_at[i]) = (reply, now)
            }
            Event::Connect(spelling) => {
                let mut host = router(i, spelling);
                host.connect(now);
                self.network.world().hosts[i] = host;
            }
            Event::Logout => self.network.world().hosts[i].disconnect(now),
            Event::Renew => self.network.world().hosts[i].renew(now),
            Event::Packet => {
                let mut world = self.network.world();
                let address = world.hosts[i].address.context("no lease")?;
                world.send(i, address, b"first");
            }
            Event::OperatorRates(rates) => {
                let (id, rate) =
                    (self.session(i).await?.context("no session")?.id, site::rate(rates));
                let request = RateRequest { rate_down: rate.down_bps, rate_up: rate.up_bps };
                self.cluster.request(async |c| c.set_rate(id, &request).await).await?;
            }
            Event::EditCustomer(customer) => {
                self.changed_at[i] = now;
                self.put_customer(i, customer).await?;
            }
            Event::Coa(_)
            | Event::Activate(_)
            | Event::Deactivate(_)
            | Event::DeactivatePlan(_)
            | Event::DisconnectRequest => {
                tokio::task::block_in_place(|| send_dynamic(i, event))?;
            }
            Event::RemoveCustomer => {
                self.changed_at[i] = now;
                let name = site::customer(i, Customer::default())?.username;
                self.cluster.request(async |c| c.remove_local_user(&name).await).await?;
            }
            Event::IdleTimeout | Event::Traffic | Event::MistypePlan => {
                bail!("{event:?} is not played in the lab")
            }
        }
        Ok(())
    }

    async fn put_customer(&self, i: usize, customer: Customer) -> Result<()> {
        let record = site::customer(i, customer)?;
        let request = LocalUserRequest {
            password: Some(Secret::new(PASSWORD)),
            rate_down: record.rate.map(|rate| rate.down_bps),
            rate_up: record.rate.map(|rate| rate.up_bps),
            routes: Some(record.routes.iter().map(ToString::to_string).collect()),
            state: Some(LocalUser::from(&record).state),
            plan: Some(record.plan.clone()),
            ..LocalUserRequest::default()
        };
        self.cluster
            .request(async |c| c.put_local_user(&record.username, &request).await)
            .await
            .map(drop)
    }

    /// Returns a subscriber's session, if its router uses that.
    async fn session(&self, i: usize) -> Result<Option<SubscriberDetail>> {
        let (query, level) = (SubscriberQuery::default(), ReadLevel::default());
        let all =
            self.cluster.request(async |c| c.subscribers(&query, level).await).await?.sessions;
        let own = {
            let host = &self.network.world().hosts[i];
            all.iter()
                .find(|one| (one.mac_address, Some(one.ip_address)) == (host.mac, host.address))
        };
        match own {
            Some(own) => {
                self.cluster.request(async |c| c.subscriber(own.id, level).await).await.map(Some)
            }
            None => Ok(None),
        }
    }

    /// Returns what the API shows of a subscriber, without the routes.
    pub(super) async fn service(&self, i: usize) -> Result<Option<Service>> {
        let mbps = |bps: u64| u32::try_from(bps / 1_000_000).unwrap_or(u32::MAX);
        let reasons = ["reject", "customer", "filter", "plan", "pool", "unusable", "no_service"];
        Ok(self.session(i).await?.map(|session| Service {
            pool: session.pool,
            rates: [session.rate_down_bps, session.rate_up_bps].map(mbps),
            plan: session.plan,
            restricted_by: session
                .restricted
                .map(|why| reasons.into_iter().find(|one| *one == why).unwrap_or("other")),
            routes: Vec::new(),
            limit: session
                .shared_limit
                .map(|own| (own.name, [own.guaranteed_down_bps, own.guaranteed_up_bps].map(mbps))),
        }))
    }
}

/// Sends a CoA-Request or Disconnect-Request to a data node, which may be the standby. Blocks.
fn send_dynamic(i: usize, event: Event) -> Result<Answer> {
    let socket = std::net::UdpSocket::bind((SERVER, 0))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    billing::exchange(
        &mut billing::client(),
        billing::dynamic_request(i, false, event),
        Tick::ZERO,
        |request| {
            socket.send_to(request, (mgmt(i % DATA_NODES), COA_PORT))?;
            let mut response = vec![0; PACKET_OCTETS_MAX];
            let len = socket.recv(&mut response).context("no response to the CoA")?;
            Ok(response[..len].to_vec())
        },
    )
}
