//! Plays the steps on a [`Node`].

pub(crate) mod billing;
pub(crate) mod site;

use crate::node::Node;
use crate::step::{
    Account, Customer, Event, Mistake, STEP_S, SUBSCRIBERS, Service, Spelling, Step, TRAFFIC_BYTES,
    Tunnelled, is_dhcp,
};
use anyhow::{Context as _, Result, ensure};
use billing::Billing;
use chaos_tests::lab::cluster::user_name;
use chaos_tests::lab::subscribers::{Host, Relay, index_of};
use context::peer::request::Assignments;
use context::settings::limit_tree;
use dataplane::UnknownSource;
use management::subscribers::assignments::search_alone;
use model::{DownReason, Session, Vlans};
use radius::coa;
use raft_store::{Command, DocumentBatch, SessionOp};
use site::Edited;
use std::net::Ipv4Addr;
use std::sync::Arc;
use subscribers::radius::dynamic;

/// A router that is offline this long after the start of a step is switched off. By then the step's effects are over.
const QUIET_S: u32 = 25;

pub(crate) struct Product {
    pub(crate) node: Node<Billing>,
    edited: Edited,
}

/// Returns a router that writes its user name in this way.
pub(crate) fn router(i: usize, spelling: Spelling) -> Host {
    host(i).with_username(spelling.of(user_name(i)))
}

fn host(i: usize) -> Host {
    let host = if is_dhcp(i) { Host::dhcp(i) } else { Host::pppoe(i) };
    host.tagged(Vlans { outer: 100 + u16::try_from(i).unwrap_or(0), inner: 0 })
}

impl Product {
    pub(crate) fn new(restricts_rejected: bool, tunnelled: Tunnelled) -> Result<Self> {
        let edited = Edited::new(restricts_rejected);
        let has_lac = tunnelled.contains(&true);
        let mut node = Node::new(
            (0..SUBSCRIBERS).map(host).collect(),
            tunnelled.to_vec(),
            Billing::new(tunnelled),
            site::bootstrap()?,
            |now| site::commit(&edited, has_lac, now),
        )?;
        node.run_for(STEP_S)?;
        Ok(Self { node, edited })
    }

    fn configure(&mut self) -> Result<()> {
        let has_lac = self.node.tunnelled.contains(&true);
        let commit = site::commit(&self.edited, has_lac, self.node.wall())?;
        self.node.commit(commit).map(drop)
    }

    /// Fails unless the state machine refuses an operator's slip.
    fn refuses(&self, command: &Command) -> Result<()> {
        let is_refused = !self.node.state.refusals(std::slice::from_ref(command)).is_empty();
        ensure!(is_refused, "{} should be refused, but is accepted", command.label());
        Ok(())
    }

    /// Performs a step, and lets its time pass.
    pub(crate) fn apply(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Subscriber(i, event) => self.on_event(i, event)?,
            Step::EditPlan(plan, rates) => {
                self.edited.plans[plan as usize] = rates;
                self.configure()?;
            }
            Step::EditPools(rates, plan) => {
                for pool in site::pools(rates, plan)? {
                    self.node.commit(Command::PutPool(pool))?;
                }
            }
            Step::EditLimits(limits) => {
                self.edited.limits = limits;
                self.configure()?;
            }
            Step::DeletePlan(plan) => {
                let mut plans = self.node.state.plans().clone();
                plans.plans.retain(|one| one.name != plan.name());
                self.refuses(&Command::PutPlans(plans))?;
            }
            Step::IgnoreMistakes(ignores) => {
                self.edited.ignores_mistakes = ignores;
                self.configure()?;
            }
            Step::Takeover => self.node.take_over()?,
        }
        self.node.run_for(QUIET_S)?;
        self.node.switch_off_offline_routers();
        self.node.run_for(STEP_S - QUIET_S)?;
        self.node.check()
    }

    fn on_event(&mut self, i: usize, event: Event) -> Result<()> {
        let (now, wall) = (self.node.now, self.node.wall());
        let session = self.node.session(i).map(|session| session.id).context("no session");
        match event {
            Event::Billing(reply) => self.node.surroundings.replies[i] = reply,
            Event::Connect(spelling) => {
                self.node.hosts[i] = router(i, spelling);
                self.node.hosts[i].connect(now);
            }
            Event::Logout => self.node.hosts[i].disconnect(now),
            Event::Renew => self.node.hosts[i].renew(now),
            Event::Coa(_)
            | Event::Activate(_)
            | Event::Deactivate(_)
            | Event::DeactivatePlan(_)
            | Event::DisconnectRequest => {
                self.send_dynamic(i, event)?;
            }
            Event::IdleTimeout => {
                self.node.propose(SessionOp::Down {
                    session: session?,
                    reason: DownReason::IdleTimeout,
                })?;
            }
            Event::Packet => {
                let address = self.node.hosts[i].address.context("no lease")?;
                let source = UnknownSource { address, attachment: self.node.attachment(i) };
                self.node.engine.on_unknown(&[source], &self.node.state, now, wall);
            }
            Event::Traffic => *self.node.bytes.entry(session?).or_default() += TRAFFIC_BYTES,
            Event::OperatorRates(rates) => {
                self.node
                    .commit(Command::SetRate { session: session?, rate: site::rate(rates) })?;
            }
            Event::MistypePlan => {
                let mut record = site::customer(i, Customer::default())?;
                Mistake::UnknownPlan.text().clone_into(&mut record.plan);
                self.refuses(&Command::PutSubscriber(record))?;
            }
            Event::RemoveCustomer => {
                let name = site::customer(i, Customer::default())?.username;
                let mut also = Vec::from_iter(self.node.state.dismissal(vec![name.clone()]));
                also.push(Command::RemoveSubscriber(name));
                self.node.commit(Command::Documents(DocumentBatch { ops: Vec::new(), also }))?;
            }
            Event::EditCustomer(customer) => {
                let record = site::customer(i, customer)?;
                self.node.commit(Command::PutSubscriber(record.clone()))?;
                let is_own =
                    |session: &&Arc<Session>| self.node.state.customer_of(session) == Some(&record);
                let own = self.node.state.sessions().find(is_own).map(|session| session.id);
                if let Some(session) = own.filter(|_| record.is_suspended) {
                    self.node
                        .commit(Command::Disconnect { session, reason: DownReason::AdminReset })?;
                }
            }
        }
        Ok(())
    }

    fn send_dynamic(&mut self, i: usize, event: Event) -> Result<()> {
        let usage =
            self.node.session(i).map(|session| self.node.usage(session.id)).unwrap_or_default();
        let (state, wall, mut command) = (&self.node.state, self.node.wall(), None);
        self.node.surroundings.send(
            billing::dynamic_request(i, self.node.tunnelled[i], event),
            state,
            (self.node.now, wall),
            |request| {
                command = Some(match request {
                    coa::Command::Disconnect(selector) => dynamic::disconnect(state, &selector)?,
                    coa::Command::Change(selector, limits) => {
                        let session = dynamic::find(state, &selector)?;
                        dynamic::command(&session, *limits, (usage, wall), state).0?
                    }
                });
                Ok(())
            },
        )?;
        command.into_iter().try_for_each(|command| self.node.commit(command).map(drop))
    }

    pub(crate) fn account(&self, i: usize) -> Account {
        self.node.surroundings.accounts[i]
    }

    pub(crate) fn service(&self, i: usize) -> Option<Service> {
        let session = self.node.session(i)?;
        let mbps = |bps: u64| u32::try_from(bps / 1_000_000).unwrap_or(u32::MAX);
        let mut routes: Vec<String> = session.routes().map(|route| route.to_string()).collect();
        routes.sort();
        routes.dedup();
        let tree = limit_tree(&self.node.state);
        let guaranteed = session.effective.guaranteed;
        let guaranteed = guaranteed.map_or([0; 2], |rate| [rate.down_bps, rate.up_bps].map(mbps));
        Some(Service {
            pool: session.pool.clone(),
            rates: [session.effective.rate.down_bps, session.effective.rate.up_bps].map(mbps),
            plan: session.effective.plan.clone(),
            restricted_by: session.effective.restriction.map(model::Restriction::label),
            routes,
            limit: tree.of_session(session).map(|(limit, _)| (limit.name.clone(), guaranteed)),
        })
    }

    /// Returns the subscribers that the lookup names, and whether it calls its answer complete.
    pub(crate) fn lookup(
        &self,
        address: Ipv4Addr,
        port: u16,
        second: u64,
    ) -> Result<(Vec<usize>, bool)> {
        let query =
            Assignments { address: address.into(), port: Some(port), at: Some(second), last: None };
        let found = search_alone(self.node.directory.path(), &self.node.state, query)?;
        let holders = found.holders.iter().filter_map(|holder| {
            let has_line =
                |i: &usize| Relay::line_of(*i).circuit_id == holder.circuit_id.as_bytes();
            index_of(holder.mac_address).or_else(|| (0..SUBSCRIBERS).find(has_line))
        });
        Ok((holders.collect(), found.complete))
    }
}
