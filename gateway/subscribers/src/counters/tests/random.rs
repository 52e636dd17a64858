//! Seeded random histories of three nodes: traffic, late, duplicate and lost reports, switchovers, crashes, restarts,
//! ending sessions, late checkpoints, and all nodes losing their memory.

use super::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

const SEEDS: u64 = 120;
const STEPS: usize = 400;

/// A frame in flight between two nodes, given by index.
struct Message {
    from: usize,
    to: usize,
    frame: Frame,
    /// How many ownerships the sender had applied.
    applied: usize,
}

struct World {
    rng: StdRng,
    alive: Alive,
    next_session: u64,
    nodes: Vec<Node>,
    up: Vec<bool>,
    /// Ownerships in log order. `followed` is how many each node has applied.
    log: Vec<(usize, u64)>,
    followed: Vec<usize>,
    /// How many ownerships an earlier process of each node had applied.
    before_restart: Vec<usize>,
    /// The node that counts; `None` during a takeover.
    open: Option<usize>,
    /// The owner has reported to all peers since the last restart or change of owner.
    reported: bool,
    /// Frames in flight.
    in_flight: Vec<Message>,
    /// The highest value that a reader has seen.
    seen: BTreeMap<SessionId, Counters>,
    /// The traffic so far, without what was lost with the memory of all nodes.
    truth: BTreeMap<SessionId, Counters>,
    /// The checkpoints in the Raft log.
    checkpoints: BTreeMap<SessionId, Counters>,
    /// Proposed checkpoints, which may commit after any number of faults.
    proposed: Vec<(SessionId, Counters)>,
    /// How often a session resumed from a checkpoint after all nodes lost their memory.
    resumed: usize,
    incarnation: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let alive = alive(1..=4);
        let nodes = [A, B, W].map(|id| Node::new(id, &alive)).into();
        let mut world = Self {
            rng: StdRng::seed_from_u64(seed),
            alive,
            next_session: 5,
            nodes,
            up: vec![true; 3],
            log: vec![],
            followed: vec![0; 3],
            before_restart: vec![0; 3],
            open: None,
            reported: false,
            in_flight: vec![],
            seen: BTreeMap::new(),
            truth: BTreeMap::new(),
            checkpoints: BTreeMap::new(),
            proposed: vec![],
            resumed: 0,
            incarnation: 100,
        };
        world.acquire(0);
        world
    }

    fn epoch(&self) -> u64 {
        self.log.last().map_or(0, |(_, epoch)| *epoch)
    }

    /// Commits a change of owner and opens the new fence. The old fence is closed by then.
    fn acquire(&mut self, owner: usize) {
        let epoch = self.epoch() + self.rng.random_range(1..3);
        self.log.push((owner, epoch));
        self.follow(owner, self.log.len());
        self.nodes[owner].open(epoch);
        self.open = Some(owner);
        self.reported = false;
    }

    /// Lets the owner deliver a report before the next fault. A ledger dies with its process, so monotonic reads are
    /// guaranteed only for one fault at a time.
    fn before_a_fault(&mut self) {
        let Some(owner) = self.open.filter(|_| !self.reported) else { return };
        self.resume(owner);
        // Twice, because one peer's values reach the other through the owner.
        for _ in 0..2 {
            for to in (0..3).filter(|to| *to != owner) {
                for frame in self.nodes[owner].frames(self.epoch(), &self.alive) {
                    self.deliver(Message { from: owner, to, frame, applied: self.followed[owner] });
                }
            }
        }
        self.reported = true;
    }

    /// Advances a node through the Raft log and posts its final reports.
    fn follow(&mut self, at: usize, to: usize) {
        while self.up[at] && self.followed[at] < to {
            let (owner, epoch) = self.log[self.followed[at]];
            let fresh = self.followed[at] >= self.before_restart[at];
            self.followed[at] += 1;
            let node = &mut self.nodes[at];
            node.apply_owner([A, B][owner], epoch, fresh, &self.alive);
            if owner != at && self.open != Some(at) {
                let frames = node.last_frames(&self.alive);
                self.post(at, &frames);
            }
        }
    }

    fn post(&mut self, from: usize, frames: &[Frame]) {
        for to in (0..3).filter(|to| *to != from) {
            for frame in frames {
                for _ in 0..self.rng.random_range(0..3) {
                    self.in_flight.push(Message {
                        from,
                        to,
                        frame: frame.clone(),
                        applied: self.followed[from],
                    });
                }
            }
        }
    }

    /// Delivers a frame. Returns whether the acknowledgement gave the sender new counters.
    fn deliver(&mut self, Message { from, to, frame, applied }: Message) -> Option<bool> {
        self.follow(to, applied);
        if !self.up[to] {
            return None;
        }
        let ack =
            self.nodes[to].receive([A, B, W][from], std::slice::from_ref(&frame), &self.alive);
        if !matches!(ack[0], Ack::Kept { .. }) {
            return None;
        }
        // The acknowledgement of a final frame is ignored.
        let is_received = self.up[from] && !frame.last;
        Some(is_received && self.nodes[from].merge_ack(&ack[0], &self.alive))
    }

    /// Merges the checkpoints at the owner, as it does before each report, read and checkpoint.
    fn resume(&mut self, owner: usize) {
        let node = &mut self.nodes[owner];
        for (id, checkpoint) in self.checkpoints.iter().filter(|(id, _)| self.alive.0.contains(id))
        {
            node.ledger.resume(*id, *checkpoint, &self.alive, &node.kernel);
            let below = checkpoint.above(node.total(*id));
            assert_eq!(below, Counters::default(), "{id} is below its checkpoint");
        }
    }

    /// Proposes a checkpoint of every session, and commits some of those proposed so far.
    fn checkpoint(&mut self) {
        if let Some(owner) = self.open.filter(|o| self.up[*o]) {
            self.resume(owner);
            self.proposed.extend(self.alive.0.iter().map(|id| (*id, self.nodes[owner].total(*id))));
        }
        for (id, total) in self.proposed.extract_if(.., |_| self.rng.random_bool(0.6)) {
            let stored = self.checkpoints.entry(id).or_default();
            *stored = Counters::max(*stored, total);
        }
    }

    /// Cuts the power of all nodes. Only the Raft log survives.
    fn lose_all_memory(&mut self) {
        self.open = None;
        self.in_flight.clear();
        for at in 0..3 {
            self.restart(at, true);
        }
        self.seen.clone_from(&self.checkpoints);
        self.truth.clone_from(&self.checkpoints);
        for (id, total) in &self.proposed {
            let truth = self.truth.entry(*id).or_default();
            *truth = Counters::max(*truth, *total);
        }
        let owner = self.rng.random_range(0..2);
        self.acquire(owner);
        if self.rng.random_bool(0.5) {
            return;
        }
        // Without another fault, every packet counts on top of the checkpoint.
        self.resume(owner);
        for id in self.alive.sessions_of(GROUP) {
            self.count(id, 3);
            let checkpoint = self.checkpoints.get(&id).copied().unwrap_or_default();
            assert_eq!(self.nodes[owner].total(id), checkpoint.plus(packets(3)), "{id}");
            self.resumed += usize::from(checkpoint != Counters::default());
        }
    }

    fn count(&mut self, id: SessionId, n: u64) {
        if self.open.is_some_and(|owner| self.nodes[owner].kernel.count(id, n)) {
            let truth = self.truth.entry(id).or_default();
            *truth = truth.plus(packets(n));
        }
    }

    /// Reads at the owner, as `Traffic::confirmed` does.
    fn read(&mut self) {
        let Some(owner) = self.open.filter(|o| self.up[*o]) else { return };
        let ids: Vec<SessionId> = self.alive.0.iter().copied().collect();
        let Some(&id) = ids.choose(&mut self.rng) else { return };
        let epoch = Epoch(self.epoch());
        self.resume(owner);
        for _ in 0..3 {
            let node = &self.nodes[owner];
            let value = node.total(id);
            let is_readable = node.ledger.is_confirmed(id, epoch, value) || {
                let frames = frames_of(GROUP, epoch, Revision(0), false, &[Record::new(id, value)]);
                let others: Vec<usize> = (0..3).filter(|o| *o != owner && self.up[*o]).collect();
                let Some(&other) = others.choose(&mut self.rng) else { return };
                let applied = self.followed[owner];
                self.deliver(Message { from: owner, to: other, frame: frames[0].clone(), applied })
                    == Some(false)
            };
            if is_readable {
                self.nodes[owner].ledger.set_confirmed(id, epoch, value, &self.alive);
                let before = self.seen.insert(id, value).unwrap_or_default();
                assert_eq!(before.above(value), Counters::default(), "{id} decreased");
                return;
            }
        }
    }

    fn take_over(&mut self, to: usize) {
        let Some(from) = self.open else { return };
        if !self.up[to] || from == to {
            return;
        }
        self.before_a_fault();
        // The kernel counts until the fence closes, even without a daemon, and may never report it.
        self.open = None;
        self.acquire(to);
    }

    fn restart(&mut self, at: usize, is_reboot: bool) {
        self.incarnation += 1;
        self.up[at] = true;
        self.reported = false;
        let node = &mut self.nodes[at];
        if is_reboot && at < 2 {
            // A reboot also empties the kernel.
            node.kernel = Kernel::with(self.alive.sessions_of(GROUP));
        }
        node.ledger = Ledger::new(node.id, self.incarnation, &node.kernel);
        // The node restarts from a possibly old snapshot and replays the Raft log.
        self.before_restart[at] = self.before_restart[at].max(self.followed[at]);
        self.followed[at] = self.rng.random_range(0..=self.followed[at]);
        if let Some(&(owner, epoch)) = self.log[..self.followed[at]].last() {
            let now = Ownership { owner: [A, B][owner], epoch: Epoch(epoch) };
            self.nodes[at].ledger.start(GROUP, now);
        }
    }

    fn end_session(&mut self) {
        let ids: Vec<SessionId> = self.alive.0.iter().copied().collect();
        let Some(&id) = ids.choose(&mut self.rng) else { return };
        let new = SessionId(self.next_session);
        self.next_session += 1;
        self.alive.0.remove(&id);
        self.alive.0.insert(new);
        for node in &mut self.nodes {
            node.ledger.forget(id);
            node.kernel.remove(id);
            if node.id != W {
                node.kernel.program(new);
            }
        }
    }

    fn step(&mut self) {
        match self.rng.random_range(0..107) {
            0..40 => {
                let ids: Vec<SessionId> = self.alive.0.iter().copied().collect();
                let n = self.rng.random_range(1..20);
                if let Some(&id) = ids.choose(&mut self.rng) {
                    self.count(id, n);
                }
            }
            40..50 => {
                if let Some(owner) = self.open.filter(|o| self.up[*o]) {
                    self.resume(owner);
                    let frames = self.nodes[owner].frames(self.epoch(), &self.alive);
                    self.post(owner, &frames);
                }
            }
            50..70 if !self.in_flight.is_empty() => {
                let at = self.rng.random_range(0..self.in_flight.len());
                let message = self.in_flight.swap_remove(at);
                self.deliver(message);
            }
            50..85 => self.read(),
            85..89 => {
                let to = self.rng.random_range(0..2);
                self.take_over(to);
            }
            89..92 => {
                // One failure at a time, since two would lose the quorum.
                let at = self.rng.random_range(0..3);
                if self.up.iter().all(|up| *up) {
                    self.before_a_fault();
                    self.up[at] = false;
                    if self.open == Some(at) {
                        self.take_over(1 - at);
                    }
                }
            }
            92..96 => {
                if let Some(at) = self.up.iter().position(|up| !up) {
                    let is_reboot = self.rng.random_bool(0.3);
                    self.restart(at, is_reboot);
                }
            }
            96..98 => {
                let at = self.rng.random_range(0..3);
                self.follow(at, self.log.len());
            }
            98..100 => self.end_session(),
            100..106 => self.checkpoint(),
            _ => self.lose_all_memory(),
        }
        self.check();
    }

    fn check(&self) {
        for node in &self.nodes {
            assert!(node.ledger.len() <= self.alive.0.len(), "node {} keeps too much", node.id);
            for id in &self.alive.0 {
                let truth = self.truth.get(id).copied().unwrap_or_default();
                let more = node.total(*id).above(truth);
                assert_eq!(more, Counters::default(), "node {} counts {id} twice", node.id);
            }
        }
    }
}

#[test]
fn counters_never_decrease_or_count_twice() {
    let mut resumed = 0;
    for seed in 0..SEEDS {
        let run = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            (0..STEPS).for_each(|_| world.step());
            (world.seen.len(), world.resumed)
        });
        match run {
            Ok((seen, more)) => {
                assert!(seen > 0, "seed {seed}: no reads happened");
                resumed += more;
            }
            Err(panic) => {
                eprintln!("seed {seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    assert!(resumed > 100, "only {resumed} sessions resumed from a checkpoint");
}
