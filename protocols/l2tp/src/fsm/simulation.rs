//! A plain LAC opens and ends calls while packets are lost, commits stall and the server fails over.
//!
//! The LAC is the peer that opens the L2TP tunnel. The server *commits* each change to a replicated store, which
//! `World::store` stands for. At a *failover*, a new server continues from that store alone.

use super::tests::{PEER, config, icrq, sccrq};
use super::*;
use crate::avp::body;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use std::collections::VecDeque;

const STEP_MS: u64 = 50;
/// The LAC would close its tunnel after this time without an acknowledgement. RFC 2661 §5.8.
const PATIENCE_MS: u64 = 31_000;

/// As strict as xl2tpd: it ignores every packet that is out of order, and does not acknowledge duplicates. Its own
/// Hellos repair a lost acknowledgement.
#[derive(Default)]
struct PlainLac {
    tunnel: u16,
    /// The first unacknowledged Ns, and the messages from there on.
    ns: u16,
    queue: VecDeque<(u16, Vec<u8>)>,
    sent: usize,
    progress_ms: u64,
    nr: u16,
    is_ack_due: bool,
    /// Each message of the server, which must be the same in every copy.
    seen: BTreeMap<u16, Vec<u8>>,
    /// The server's session ID for each of its own; 0 before the ICRP.
    calls: BTreeMap<u16, u16>,
}

impl PlainLac {
    /// Handles a datagram from the server. Panics if the server breaks the protocol.
    fn receive(&mut self, datagram: &[u8], now_ms: u64) {
        let Ok(Packet::Control(control)) = Packet::parse(datagram) else { panic!() };
        // A server that lost a sent message in a failover would reuse its Ns for another one.
        if !control.body.is_empty() {
            assert_eq!(self.seen.entry(control.ns).or_insert(control.body.to_vec()), control.body);
        }
        // Like xl2tpd, ignore a duplicate or an early packet entirely, even its acknowledgement.
        if control.ns != self.nr {
            return;
        }
        // Remove the acknowledged messages. Each one restarts the time after which the LAC would give up.
        while control.nr.wrapping_sub(self.ns).cast_signed() > 0 {
            self.queue.pop_front().expect("only what was sent is acknowledged");
            (self.ns, self.sent, self.progress_ms) =
                (self.ns.wrapping_add(1), self.sent.saturating_sub(1), now_ms);
        }
        let message = Message::parse(control.body, None);
        match message.kind {
            // An empty message (ZLB) only acknowledges. It takes no sequence number and gets no acknowledgement.
            0 => return,
            kind::SCCRP => {
                self.tunnel = message.u16(attribute::ASSIGNED_TUNNEL_ID).unwrap();
                self.queue.push_back((0, body(kind::SCCCN, &[])));
            }
            kind::ICRP => {
                // The LAC may have ended the call while the reply was under way.
                if let Some(theirs) = self.calls.get_mut(&control.session) {
                    *theirs = message.u16(attribute::ASSIGNED_SESSION_ID).unwrap();
                    self.queue.push_back((*theirs, body(kind::ICCN, &[])));
                }
            }
            kind::CDN => self.calls.retain(|own, _| *own != control.session),
            other => assert_eq!(other, kind::HELLO),
        }
        (self.nr, self.is_ack_due) = (self.nr.wrapping_add(1), true);
    }

    fn transmit(&mut self, now_ms: u64) -> Vec<Vec<u8>> {
        if self.queue.is_empty() {
            self.progress_ms = now_ms;
        }
        if now_ms.is_multiple_of(60_000) {
            self.queue.push_back((0, body(kind::HELLO, &[])));
        }
        assert!(now_ms - self.progress_ms < PATIENCE_MS, "the LAC has closed the tunnel");
        if now_ms > self.progress_ms && (now_ms - self.progress_ms).is_multiple_of(1000) {
            self.sent = 0;
        }
        let zlb = std::mem::take(&mut self.is_ack_due).then_some((0, Vec::new()));
        let emit = |(at, (session, body)): (u16, &(u16, Vec<u8>))| {
            let (ns, session) = (self.ns.wrapping_add(at), *session);
            Packet::Control(Control { tunnel: self.tunnel, session, ns, nr: self.nr, body }).emit()
        };
        let datagrams =
            (0..).zip(self.queue.iter().chain(&zlb)).skip(self.sent).map(emit).collect();
        self.sent = self.queue.len();
        datagrams
    }
}

struct World {
    random: Pcg64,
    now_ms: u64,
    lac: PlainLac,
    lns: Lns,
    store: BTreeMap<u16, Saved>,
    commits: Vec<(u16, Update)>,
    stalled_until_ms: u64,
    /// Datagrams on their way to the server.
    upstream: Vec<Vec<u8>>,
    /// The calls that the server has reported, or had at the last failover.
    connected: BTreeSet<CallId>,
    last_call: u16,
    missed: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let lac = PlainLac { queue: [(0, sccrq(&[]))].into(), ..PlainLac::default() };
        let (lns, store, commits, upstream, connected) = Default::default();
        let random = Pcg64::seed_from_u64(seed);
        Self {
            random,
            now_ms: 0,
            lac,
            lns,
            store,
            commits,
            stalled_until_ms: 0,
            upstream,
            connected,
            last_call: 0,
            missed: 0,
        }
    }

    fn fail_over(&mut self) {
        // The last proposals of the former node may or may not be stored.
        let is_stored = self.random.random() && self.now_ms >= self.stalled_until_ms;
        for (id, update) in self.commits.drain(..).filter(|_| is_stored) {
            update.apply(id, &mut self.store);
        }
        self.lns = Lns::resume(self.store.clone(), Tick::from_ms(self.now_ms));
        self.connected = self.stored_calls().into_values().collect();
        self.upstream.retain(|_| self.random.random());
        // A failover needs a quorum.
        self.stalled_until_ms = 0;
    }

    /// Returns the stored calls that are connected, by the LAC's IDs.
    fn stored_calls(&self) -> BTreeMap<u16, CallId> {
        let all = self
            .store
            .iter()
            .flat_map(|(id, saved)| saved.calls.iter().map(move |call| (*id, call)));
        let connected = all.filter(|(_, (_, call))| call.is_connected);
        connected
            .map(|(tunnel, (&session, call))| (call.peer_id, CallId { tunnel, session }))
            .collect()
    }

    fn change_calls(&mut self) {
        match self.random.random_range(0..40) {
            0..4 if self.lac.tunnel != 0 => {
                self.last_call += 1;
                self.lac.calls.insert(self.last_call, 0);
                self.lac.queue.push_back((0, icrq(self.last_call)));
            }
            4 => {
                let Some((&own, &theirs)) = self.lac.calls.iter().choose(&mut self.random) else {
                    return;
                };
                self.lac.calls.remove(&own);
                let cdn = body(kind::CDN, &[(attribute::ASSIGNED_SESSION_ID, &own.to_be_bytes())]);
                self.lac.queue.push_back((theirs, cdn));
            }
            5 => self
                .connected
                .iter()
                .choose(&mut self.random)
                .into_iter()
                .for_each(|call| self.lns.disconnect(*call)),
            _ => {}
        }
    }

    /// Advances the time by one step. `loss` is the probability that a datagram is lost, in either direction.
    fn step(&mut self, loss: f64) {
        self.now_ms += STEP_MS;
        let (now, cfg) = (Tick::from_ms(self.now_ms), config());
        for datagram in std::mem::take(&mut self.upstream) {
            // A datagram is lost, or delayed to the next step and so reordered, or delivered.
            match (self.random.random_bool(loss), self.random.random_bool(loss)) {
                (true, _) => {}
                (false, true) => self.upstream.push(datagram),
                (false, false) => {
                    self.lns.on_datagram(PEER, &datagram, self.random.random(), now, &cfg)
                }
            }
        }
        // While commits are stalled, as without a quorum, the server's updates stay unstored and unanswered.
        if self.now_ms >= self.stalled_until_ms {
            for (id, update) in self.commits.drain(..) {
                // The driver may repeat a proposal, so applying an update twice must be harmless.
                update.clone().apply(id, &mut self.store);
                update.apply(id, &mut self.store);
                self.lns.on_committed(id);
            }
        }
        for action in self.lns.poll(now, &cfg) {
            match action {
                Action::Send { .. } if self.random.random_bool(loss) => {}
                Action::Send { datagram, .. } => self.lac.receive(&datagram, self.now_ms),
                Action::Commit { tunnel, update } => self.commits.push((tunnel, update)),
                // Each call must be reported once, and its end only after that.
                Action::Connected { call, .. } => assert!(self.connected.insert(call)),
                Action::Disconnected { call, .. } => assert!(self.connected.remove(&call)),
                Action::Missed { messages, .. } => self.missed += messages,
                // The tunnel must survive everything here, and the LAC sends no PPP frames.
                Action::TunnelDown { .. } | Action::Frame { .. } => panic!("{action:?}"),
                Action::TunnelUp { .. } | Action::LineRates { .. } | Action::Drop(_) => {}
            }
        }
        assert!(self.lns.deadline().is_none_or(|at| at > now), "the driver would spin");
        self.upstream.extend(self.lac.transmit(self.now_ms));
    }

    /// Runs until all timeouts have passed, and returns the calls that the LAC has connected.
    fn settle(&mut self) -> BTreeMap<u16, CallId> {
        self.stalled_until_ms = 0;
        (0..130_000 / STEP_MS).for_each(|_| self.step(0.0));
        assert_eq!(self.connected, self.stored_calls().into_values().collect());
        let connected = self.lac.calls.iter().filter(|(_, session)| **session != 0);
        connected
            .map(|(&own, &session)| (own, CallId { tunnel: self.lac.tunnel, session }))
            .collect()
    }
}

#[test]
fn both_ends_have_the_same_calls_after_failovers_at_any_moment() {
    for seed in 0..100 {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..1000 {
            world.change_calls();
            world.step(if seed % 2 == 0 { 0.0 } else { 0.02 });
            if world.random.random_ratio(1, 50) {
                world.fail_over();
            }
        }
        let calls = world.settle();
        assert!(
            calls.len() > 10 && calls.len() == world.lac.calls.len(),
            "every request is answered"
        );
        assert_eq!((world.stored_calls(), world.missed), (calls, 0));
    }
}

#[test]
fn a_tunnel_outlasts_minutes_without_commits_and_a_failover_at_their_end() {
    for seed in 0..20 {
        println!("seed {seed}");
        let (mut world, fails_over) = (World::new(seed), seed % 2 == 0);
        for step in 0..5000 {
            match step {
                500 => world.stalled_until_ms = 200_000,
                3900 if fails_over => world.fail_over(),
                _ => world.change_calls(),
            }
            world.step(0.01);
        }
        let (calls, mut stored) = (world.settle(), world.stored_calls());
        assert_eq!(world.missed > 0, fails_over);
        // The ends of calls may have been missed.
        stored.retain(|id, _| !fails_over || calls.contains_key(id));
        assert!(calls.len() > 10);
        assert_eq!(stored, calls);
    }
}

#[test]
fn sequence_numbers_and_session_ids_wrap() {
    let mut world = World::new(1);
    world.settle();
    let saved = world.store.values_mut().next().unwrap();
    (saved.received, saved.acknowledged, saved.head.last_session) = (65_520, 65_530, 65_525);
    (world.lac.ns, world.lac.nr, world.lac.seen) = (65_520, 65_530, BTreeMap::new());
    for step in 0..1000 {
        if step % 30 == 0 {
            world.fail_over();
        }
        world.change_calls();
        world.step(0.02);
    }
    assert_eq!(world.settle(), world.stored_calls());
    assert!(world.lac.ns < 1000 && world.lac.nr < 1000);
}
