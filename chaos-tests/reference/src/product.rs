//! The real access engine, state machine and assignment log of one active node, with the lab's clients and LAC, in virtual time.

pub(crate) mod billing;
pub(crate) mod site;

use crate::limits::Limits;
use crate::step::{
    Account, Event, Plan, STEP_S, SUBSCRIBERS, Service, SomeRates, Spelling, Step, TRAFFIC_BYTES,
    Tunnelled, is_dhcp,
};
use anyhow::{Context as _, Result, bail, ensure};
use billing::Billing;
use chaos_tests::lab::cluster::user_name;
use chaos_tests::lab::subscribers::{Host, Relay, index_of};
use context::peer::request::Assignments;
use context::settings::{limit_tree, running};
use dataplane::UnknownSource;
use ether::Frame;
use management::subscribers::assignments::{Writer, search_alone};
use model::{
    Attachment, DownReason, Epoch, PortId, Revision, Session, SessionId, Tick, UnixMs, Usage, Vlans,
};
use radius::coa;
use raft_store::{
    AccountingUpdate, ChangeBatch, Command, Entry, OpReply, Reply, SessionBatch, SessionOp, State,
};
use site::{GROUP, LAC, NODE};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use subscribers::access::{Engine, Output, Shared, TunnelOutput};
use subscribers::proposer::OpOutcome;
use subscribers::radius::{accounting_record, dynamic, quota};
use tempfile::TempDir;

/// 2027-01-02, 00:00 UTC.
const START: UnixMs = UnixMs(1_798_848_000_000);
const PORT: PortId = PortId(1);
const EPOCH: Epoch = Epoch(1);
/// A router that is offline this long after the start of a step is switched off. By then the step's effects are over.
const QUIET_S: u32 = 25;

pub(crate) struct Product {
    state: State,
    now: Tick,
    engine: Engine,
    hosts: Vec<Host>,
    tunnelled: Tunnelled,
    lac: Relay,
    billing: Billing,
    restricts_rejected: bool,
    plans: [SomeRates; Plan::ALL.len()],
    limits: Limits,
    /// Each session's download.
    bytes: BTreeMap<SessionId, u64>,
    log: Writer,
    directory: TempDir,
}

/// Returns a router that writes its user name in this way.
pub(crate) fn router(i: usize, spelling: Spelling) -> Host {
    host(i).with_username(match spelling {
        Spelling::Exact => user_name(i),
        Spelling::Capitals => user_name(i).to_uppercase(),
        Spelling::TrailingSpace => user_name(i) + " ",
    })
}

fn host(i: usize) -> Host {
    let host = if is_dhcp(i) { Host::dhcp(i) } else { Host::pppoe(i) };
    host.tagged(Vlans { outer: 100 + u16::try_from(i).unwrap_or(0), inner: 0 })
}

fn engine(state: &State, now: Tick) -> Engine {
    let (counters, pending_hosts) = Default::default();
    let shared = Shared {
        core_mtu: 1500,
        counters,
        pending_hosts,
        mtu: 1500,
        packets_sent: Arc::new(|_| None),
    };
    Engine::new(&site::group(), state, shared, now)
}

impl Product {
    pub(crate) fn new(restricts_rejected: bool, tunnelled: Tunnelled) -> Result<Self> {
        // The log is flushed at each write, which on a disk would take most of the time.
        let directory = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new())?;
        let mut this = Self {
            state: State::new(),
            now: Tick::ZERO,
            engine: engine(&State::new(), Tick::ZERO),
            hosts: (0..SUBSCRIBERS).map(host).collect(),
            tunnelled,
            lac: Relay::new(1, true),
            billing: Billing::new(tunnelled),
            restricts_rejected,
            plans: Plan::FIRST_RATES,
            limits: Limits::default(),
            bytes: BTreeMap::new(),
            log: Writer::open(directory.path())?,
            directory,
        };
        this.commit(site::bootstrap()?)?;
        this.commit(Command::Acquire { group: GROUP, node: NODE, epoch: EPOCH })?;
        this.configure()?;
        this.engine = engine(&this.state, this.now);
        this.run_for(STEP_S)?;
        Ok(this)
    }

    fn configure(&mut self) -> Result<Reply> {
        let has_lac = self.tunnelled.contains(&true);
        let edited = (&self.plans[..], &self.limits);
        self.commit(site::commit(self.restricts_rejected, has_lac, edited, self.wall())?)
    }

    pub(crate) fn wall(&self) -> UnixMs {
        UnixMs(START.0 + u64::try_from(self.now.since(Tick::ZERO).as_millis()).unwrap_or(0))
    }

    /// Performs a step, and lets its time pass.
    pub(crate) fn apply(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Subscriber(i, event) => self.on_event(i, event)?,
            Step::EditPlan(plan, rates) => {
                self.plans[plan as usize] = rates;
                self.configure()?;
            }
            Step::EditPools(rates, plan) => {
                for pool in site::pools(rates, plan)? {
                    self.commit(Command::PutPool(pool))?;
                }
            }
            Step::EditLimits(limits) => {
                self.limits = limits;
                self.configure()?;
            }
            Step::Takeover => {
                let state = State::from_sections(self.state.sections())?;
                ensure!(state.digest() == self.state.digest(), "the snapshot has another digest");
                (self.engine, self.state) = (engine(&state, self.now), state);
                self.log = Writer::open(self.directory.path())?;
            }
        }
        self.run_for(QUIET_S)?;
        for (i, host) in self.hosts.iter_mut().enumerate().filter(|(_, h)| h.address.is_none()) {
            host.vanish();
            self.lac.hang_up(i);
        }
        self.run_for(STEP_S - QUIET_S)?;
        self.lac.check_calls(self.state.tunnels().map(|tunnel| (tunnel.id, &tunnel.saved)))?;
        Ok(self.state.check_invariants()?)
    }

    fn on_event(&mut self, i: usize, event: Event) -> Result<()> {
        let (now, wall) = (self.now, self.wall());
        let session = self.session(i).map(|session| session.id).context("no session");
        match event {
            Event::Billing(reply) => self.billing.replies[i] = reply,
            Event::Connect(spelling) => {
                self.hosts[i] = router(i, spelling);
                self.hosts[i].connect(now);
            }
            Event::Logout => self.hosts[i].disconnect(now),
            Event::Renew => self.hosts[i].renew(now),
            Event::Coa(_)
            | Event::Activate(_)
            | Event::Deactivate(_)
            | Event::DeactivatePlan(_)
            | Event::DisconnectRequest => {
                self.send_dynamic(i, event)?;
            }
            Event::IdleTimeout => {
                self.propose(SessionOp::Down {
                    session: session?,
                    reason: DownReason::IdleTimeout,
                })?;
            }
            Event::Packet => {
                let address = self.hosts[i].address.context("no lease")?;
                let source = UnknownSource { address, attachment: self.attachment(i) };
                self.engine.on_unknown(&[source], &self.state, now, wall);
            }
            Event::Traffic => *self.bytes.entry(session?).or_default() += TRAFFIC_BYTES,
            Event::OperatorRates(rates) => {
                self.commit(Command::SetRate { session: session?, rate: site::rate(rates) })?;
            }
            Event::EditCustomer(customer) => {
                let record = site::customer(i, customer)?;
                self.commit(Command::PutSubscriber(record.clone()))?;
                let is_own =
                    |session: &&Arc<Session>| self.state.customer_of(session) == Some(&record);
                let own = self.state.sessions().find(is_own).map(|session| session.id);
                if let Some(session) = own.filter(|_| record.is_suspended) {
                    self.commit(Command::Disconnect { session, reason: DownReason::AdminReset })?;
                }
            }
        }
        Ok(())
    }

    fn send_dynamic(&mut self, i: usize, event: Event) -> Result<()> {
        let usage = self.session(i).map(|session| self.usage(session.id)).unwrap_or_default();
        let (state, wall, mut command) = (&self.state, self.wall(), None);
        self.billing.send(
            billing::dynamic_request(i, self.tunnelled[i], event),
            state,
            (self.now, wall),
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
        command.into_iter().try_for_each(|command| self.commit(command).map(drop))
    }

    fn commit(&mut self, command: Command) -> Result<Reply> {
        let (revision, at) = (Revision(self.state.applied().0 + 1), self.wall());
        let entry = Entry { at, client: None, trace: None, command };
        let (reply, changes) = self.state.apply(revision, &entry);
        if let Reply::Refused(refusal) = reply {
            bail!("{} is refused: {refusal}", entry.command.label());
        }
        let batch = ChangeBatch { revision, at, trace: None, changes };
        self.engine.on_changes(&batch, &self.state, self.now);
        self.log.follow(&batch);
        Ok(reply)
    }

    fn propose(&mut self, op: SessionOp) -> Result<OpReply> {
        let batch = SessionBatch { group: GROUP, node: NODE, epoch: EPOCH, ops: vec![op] };
        let reply = self.commit(Command::Sessions(batch))?;
        let Reply::Sessions(mut replies) = reply else { bail!("unexpected reply {reply:?}") };
        replies.pop().context("no reply")
    }

    fn run_for(&mut self, seconds: u32) -> Result<()> {
        let end = self.now + Duration::from_secs(seconds.into());
        while self.now < end {
            while self.exchange()? {}
            let expiry = self.state.next_expiry().map(|at| Tick::from_ms(at.0 - START.0));
            let others = [self.engine.deadline(), self.lac.deadline(), expiry];
            let deadlines = self.hosts.iter().map(Host::deadline).chain(others);
            let next = deadlines.flatten().fold(end, Tick::min);
            self.now = next.max(self.now + Duration::from_millis(1));
            if expiry.is_some_and(|at| at <= self.now) {
                self.commit(Command::Expire)?;
            }
            let now = self.now;
            self.hosts.iter_mut().for_each(|host| host.on_time(now));
        }
        let running = running(&self.state);
        for op in
            quota::check(&self.state, GROUP, &running.config, self.wall(), |id| self.usage(id))
        {
            self.propose(op)?;
        }
        // As on any busy cluster, some entry carries the time forward.
        self.commit(Command::Expire)?;
        Ok(self.log.write(&self.state)?)
    }

    /// Passes on the packets of the routers and the LAC. Returns whether the LAC had any for the routers.
    fn send_upstream(&mut self) -> Result<bool> {
        let (now, wall) = (self.now, self.wall());
        for (i, host) in self.hosts.iter_mut().enumerate() {
            for frame in host.out.drain(..) {
                match self.tunnelled[i] {
                    true => self.lac.on_frame(i, &Frame::parse(&frame)?),
                    false => self.engine.on_frame(PORT, &frame, &self.state, now, wall),
                }
            }
        }
        let frames = self.lac.poll(now);
        for frame in &frames {
            let frame = Frame::parse(frame)?;
            self.hosts[index_of(frame.dst).context("an unknown host")?].on_frame(&frame, now);
        }
        for datagram in self.lac.datagrams.drain(..) {
            self.engine.on_datagram(LAC, &datagram, &self.state, now);
        }
        Ok(!frames.is_empty())
    }

    /// Passes on the frames, proposals and requests that are waiting. Returns whether there were any.
    fn exchange(&mut self) -> Result<bool> {
        let (now, has_relayed) = (self.now, self.send_upstream()?);
        self.engine.on_time(&self.state, now);
        let outputs = self.engine.take_output();
        let is_busy = has_relayed || !outputs.is_empty();
        for output in outputs {
            match output {
                Output::Send { frame, .. } => {
                    let frame = Frame::parse(&frame)?;
                    let host = self.hosts.iter_mut().find(|host| host.has_tags_of(&frame));
                    host.and_then(|host| host.on_frame(&frame, now));
                }
                Output::Tunnel(TunnelOutput::Datagram(LAC, datagram)) => {
                    self.lac.receive(&datagram, now)
                }
                Output::Tunnel(other) => bail!("unexpected {other:?}"),
                Output::Propose { pending, op } => {
                    let outcome = OpOutcome::Committed(self.propose(op)?);
                    self.engine.on_outcome(pending, &outcome, &self.state, now);
                }
                Output::Login { id, request } => {
                    let outcome = self.billing.login(&request, &self.state, now)?;
                    self.engine.on_login(id, outcome, &self.state, now);
                }
                Output::CancelLogin(_) => {}
            }
        }
        self.deliver_records()?;
        Ok(is_busy)
    }

    fn usage(&self, session: SessionId) -> Usage {
        Usage { octets_down: self.bytes.get(&session).copied().unwrap_or(0), ..Usage::default() }
    }

    /// Reports the counters of ended sessions, and delivers the accounting records.
    fn deliver_records(&mut self) -> Result<()> {
        if self.state.accounting_len() == 0 {
            return Ok(());
        }
        let counted =
            self.state.uncounted().map(|record| (record.key(), self.usage(record.session.id)));
        let update = AccountingUpdate { counted: counted.collect(), ..AccountingUpdate::default() };
        self.commit(Command::Account(update))?;
        let mut update = AccountingUpdate::default();
        for record in self.state.accounting() {
            self.billing
                .record(&accounting_record(record).context("a record without identity")?)?;
            update.delivered.push(record.key());
        }
        self.commit(Command::Account(update)).map(drop)
    }

    fn attachment(&self, i: usize) -> Attachment {
        let direct = Attachment { port: PORT, vlans: self.hosts[i].vlans, mac: self.hosts[i].mac };
        self.lac.call_of(i).map_or(direct, l2tp::CallId::attachment)
    }

    /// Returns a subscriber's session, if its router uses that.
    pub(crate) fn session(&self, i: usize) -> Option<&Arc<Session>> {
        let session = self.state.session_by_address(self.hosts[i].address?)?;
        (session.attachment == self.attachment(i)).then_some(session)
    }

    pub(crate) fn account(&self, i: usize) -> Account {
        self.billing.accounts[i]
    }

    pub(crate) fn service(&self, i: usize) -> Option<Service> {
        let session = self.session(i)?;
        let mbps = |bps: u64| u32::try_from(bps / 1_000_000).unwrap_or(u32::MAX);
        let mut routes: Vec<String> = session.routes().map(|route| route.to_string()).collect();
        routes.sort();
        routes.dedup();
        let (tree, guaranteed) = (limit_tree(&self.state), session.policy.guaranteed);
        let guaranteed = guaranteed.map_or([0; 2], |rate| [rate.down_bps, rate.up_bps].map(mbps));
        Some(Service {
            pool: session.pool.clone(),
            rates: [session.rate.down_bps, session.rate.up_bps].map(mbps),
            plan: session.policy.plan.clone(),
            restricted_by: session.policy.restriction.map(model::Restriction::label),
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
        let query = Assignments { address: address.into(), port: Some(port), at: Some(second) };
        let found = search_alone(self.directory.path(), &self.state, query)?;
        let holders = found.holders.iter().filter_map(|holder| {
            let has_line =
                |i: &usize| Relay::line_of(*i).circuit_id == holder.circuit_id.as_bytes();
            index_of(holder.mac_address).or_else(|| (0..SUBSCRIBERS).find(has_line))
        });
        Ok((holders.collect(), found.complete))
    }
}
