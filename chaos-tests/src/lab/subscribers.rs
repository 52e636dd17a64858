//! Simulated subscribers: the protocol crates in the client role, hundreds of them behind one cable.
//!
//! One thread in `tdm-sub` speaks for all of them and sends and receives their probes; another in
//! `tdm-core` is the far end.

mod core;
mod core6;
mod host;
mod ipv6;
mod line;
mod load;
mod pace;

pub use host::{Host, Kind, mac_of};
pub use ipv6::{Addresses, Ipv6Seen, SOURCES};
pub use load::Load;

use super::netns;
use super::probe::{Gap, Track};
use anyhow::{Result, bail};
use dataplane::boottime_now;
use line::Line;
use model::{Tick, Vlans};
use ppp::AuthProtocol;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

/// How often due probes are sent.
const PROBE_TICK: Duration = Duration::from_millis(1);

/// How the frames of subscribers are tagged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tagging {
    /// Not at all.
    None,
    /// A third untagged, a third in four VLANs, a third each in a VLAN of its own below one of two
    /// service tags.
    Mixed,
}

impl Tagging {
    /// The tags of subscriber `i`.
    #[must_use]
    pub fn of(self, i: usize) -> Vlans {
        let n = u16::try_from(i).unwrap_or(u16::MAX);
        match (self, n % 3) {
            (Self::None, _) | (Self::Mixed, 0) => Vlans::NONE,
            (Self::Mixed, 1) => Vlans { outer: 100 + n / 3 % 4, inner: 0 },
            (Self::Mixed, _) => Vlans { outer: 200 + n / 3 % 2, inner: 10 + n % 1000 },
        }
    }
}

/// How PPPoE subscribers prove who they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// As the gateway likes: by CHAP-MD5.
    Any,
    /// A third each by PAP alone, CHAP-MD5 alone and MS-CHAPv2 alone.
    Mixed,
}

impl Proof {
    /// What subscriber `i` agrees to.
    #[must_use]
    pub fn of(self, i: usize) -> Vec<AuthProtocol> {
        match (self, i % 3) {
            (Self::Any, _) => vec![AuthProtocol::ChapMd5, AuthProtocol::Pap],
            (Self::Mixed, 0) => vec![AuthProtocol::Pap],
            (Self::Mixed, 1) => vec![AuthProtocol::ChapMd5],
            (Self::Mixed, _) => vec![AuthProtocol::MsChapV2],
        }
    }
}

/// How many subscribers of which kind, and how they behave.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// PPPoE subscribers.
    pub pppoe: usize,
    /// DHCP subscribers.
    pub dhcp: usize,
    /// How many dial in per second.
    pub dial_per_s: u32,
    /// Time between two probes of one session and direction, for those that gaps are measured with.
    pub probe_interval: Duration,
    /// How many subscribers of each kind gaps are measured with.
    pub measured_each: usize,
    /// How many subscribers of each kind are probed all the time; the others in a roll call.
    pub probed_each: usize,
    /// Tags of their frames.
    pub tagging: Tagging,
    /// How they prove who they are.
    pub proof: Proof,
    /// How many of the PPPoE subscribers, the last ones, have private addresses: the core knows them
    /// only by what the translation lets it see.
    pub private: usize,
    /// Whether they speak IPv6 too.
    pub ipv6: bool,
    /// What the names of users and hosts end with.
    pub suffix: &'static str,
    /// Whether their threads run in real time. Real subscribers have processors of their own: a probe that waits here for a busy daemon would
    /// count as a gap.
    pub is_punctual: bool,
}

impl Plan {
    /// The first of each kind are probed as often as two cores bear without measuring themselves: 10,000
    /// probes a second in each direction.
    #[must_use]
    pub fn new(pppoe: usize, dhcp: usize) -> Self {
        Self {
            pppoe,
            dhcp,
            dial_per_s: 400,
            probe_interval: Duration::from_millis(5),
            measured_each: 25,
            probed_each: 100,
            tagging: Tagging::None,
            proof: Proof::Any,
            private: 0,
            ipv6: false,
            suffix: "",
            is_punctual: false,
        }
    }

    /// Whether subscriber `i` has a private address.
    #[must_use]
    pub fn is_private(&self, i: usize) -> bool {
        i < self.pppoe && i + self.private >= self.pppoe
    }

    /// All of them.
    #[must_use]
    pub fn total(&self) -> usize {
        self.pppoe + self.dhcp
    }

    /// Gives the calling thread the priority that they should have.
    fn set_priority(&self) {
        if self.is_punctual && !dataplane::raise_thread_priority() {
            eprintln!(
                "lab: no real-time scheduling here, so gaps include the time that probes wait for a processor"
            );
        }
    }

    fn is_probed(&self, i: usize) -> bool {
        self.rank(i) < self.probed_each
    }

    fn is_measured(&self, i: usize) -> bool {
        self.rank(i) < self.measured_each.min(self.probed_each)
    }

    /// Its place among those of its kind.
    fn rank(&self, i: usize) -> usize {
        if i < self.pppoe { i } else { i - self.pppoe }
    }
}

/// What others may see of one subscriber.
#[derive(Debug, Default)]
pub struct Seen {
    /// Its address as a number, 0 while it has none.
    pub address: AtomicU32,
    /// How often a session of it ended after it was up.
    pub lost: AtomicU64,
    /// How often it came up.
    pub came_up: AtomicU64,
    /// When it dialled last, as nanoseconds since boot.
    pub(crate) dialled_ns: AtomicU64,
    /// How long it took from there until it had an address, 0 while it has none.
    pub(crate) login_ns: AtomicU64,
    /// Probes from it that reached the core.
    pub up: Track,
    /// Probes to it that arrived.
    pub down: Track,
    /// Octets of a [`Load`] that arrived from it, IP headers included.
    pub up_octets: AtomicU64,
    /// Octets of a [`Load`] that arrived at it.
    pub down_octets: AtomicU64,
    /// Its IPv6.
    pub ipv6: Ipv6Seen,
    /// Address and port from which its last probe came to the core, as a number.
    outside: AtomicU64,
}

impl Seen {
    /// Where its last probe came from, as the core saw it.
    #[must_use]
    pub fn outside(&self) -> Option<SocketAddrV4> {
        let bits = self.outside.load(Ordering::Acquire);
        let address = u32::try_from(bits >> 16).ok()?;
        let port = u16::try_from(bits & 0xffff).ok()?;
        (bits != 0).then(|| SocketAddrV4::new(address.into(), port))
    }

    pub(crate) fn seen_from(&self, outside: SocketAddrV4) {
        let bits = u64::from(u32::from(*outside.ip())) << 16 | u64::from(outside.port());
        self.outside.store(bits, Ordering::Release);
    }

    /// How long its last login took, from its first word to its address.
    #[must_use]
    pub fn login(&self) -> Option<Duration> {
        let ns = self.login_ns.load(Ordering::Acquire);
        (ns != 0).then(|| Duration::from_nanos(ns))
    }

    /// The address, if it has one.
    #[must_use]
    pub fn address(&self) -> Option<Ipv4Addr> {
        match self.address.load(Ordering::Acquire) {
            0 => None,
            bits => Some(Ipv4Addr::from(bits)),
        }
    }
}

/// State shared with the threads.
pub struct Shared {
    /// Each subscriber; the PPPoE ones first.
    pub seen: Vec<Seen>,
    /// Frames for a subscriber that bore other tags than its own.
    pub mistagged: AtomicU64,
    /// Probes of strangers that reached a subscriber.
    pub strays: AtomicU64,
    /// IPv6 packets that reached the core from an address that was not their subscriber's.
    pub spoofed: AtomicU64,
    loads: Mutex<Vec<Load>>,
    probing: AtomicBool,
    roll_call: AtomicBool,
    stop: AtomicBool,
}

impl Shared {
    /// What is to be sent besides probes.
    fn loads(&self) -> Vec<Load> {
        self.loads.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// What the driver asks of subscribers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wish {
    Dial(usize),
    HangUp(usize),
    Vanish(usize),
    Spoof(usize, Ipv6Addr),
}

/// Running subscribers. Dropping them stops the threads; nobody hangs up.
pub struct Subscribers {
    plan: Plan,
    shared: Arc<Shared>,
    wishes: mpsc::Sender<Wish>,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
}

/// Addresses and counters at one moment, to compare with later.
#[derive(Clone, Debug)]
pub struct Mark {
    sessions: Vec<(Option<Ipv4Addr>, u64)>,
}

/// What became of the sessions since a [`Mark`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Kept {
    /// Sessions that were up.
    pub sessions: usize,
    /// Of those, still the same session with the same address.
    pub kept: usize,
    /// Ended and not back.
    pub lost: usize,
    /// Ended and dialled anew.
    pub redialled: usize,
}

impl Subscribers {
    /// Starts the threads; nobody dials yet.
    ///
    /// # Errors
    /// When a thread cannot start.
    pub fn start(plan: Plan) -> Result<Self> {
        let shared = Arc::new(Shared {
            seen: (0..plan.total()).map(|_| Seen::default()).collect(),
            mistagged: AtomicU64::new(0),
            strays: AtomicU64::new(0),
            spoofed: AtomicU64::new(0),
            loads: Mutex::default(),
            probing: AtomicBool::new(false),
            roll_call: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        });
        let (wishes, inbox) = mpsc::channel();
        let line_shared = shared.clone();
        let line = netns::thread_in("tdm-sub", "subscribers", move || {
            plan.set_priority();
            Line::run(plan, line_shared, inbox)
        })?;
        let core_shared = shared.clone();
        let core = netns::thread_in("tdm-core", "core", move || {
            plan.set_priority();
            core::run(plan, core_shared)
        })?;
        let mut threads = vec![line, core];
        if plan.ipv6 {
            let shared = shared.clone();
            threads.push(netns::thread_in("tdm-core", "core6", move || core6::run(shared))?);
        }
        Ok(Self { plan, shared, wishes, threads })
    }

    /// Everybody dials, in order, at the plan's rate.
    pub fn dial_all(&self) {
        for i in 0..self.plan.total() {
            self.wish(Wish::Dial(i));
        }
    }

    /// One subscriber dials.
    pub fn dial(&self, i: usize) {
        self.wish(Wish::Dial(i));
    }

    /// Everybody loses power at once, without a word, and dials anew. Returns when all have fallen silent.
    ///
    /// # Errors
    /// When the thread does not do it in time.
    pub async fn power_cut(&self) -> Result<()> {
        for i in 0..self.plan.total() {
            self.wish(Wish::Vanish(i));
        }
        super::cluster::eventually("all fall silent", Duration::from_secs(10), || async {
            anyhow::ensure!(self.up() == (0, 0), "some have an address");
            Ok(())
        })
        .await?;
        self.dial_all();
        Ok(())
    }

    /// One subscriber hangs up, in order.
    pub fn hang_up(&self, i: usize) {
        self.wish(Wish::HangUp(i));
    }

    /// One subscriber falls silent without a word, and stays so until it dials anew. Returns when it has.
    ///
    /// # Errors
    /// When the thread does not do it in time.
    pub async fn vanish(&self, i: usize) -> Result<()> {
        self.wish(Wish::Vanish(i));
        super::cluster::eventually("a subscriber falls silent", Duration::from_secs(5), || async {
            anyhow::ensure!(self.shared.seen[i].address().is_none(), "it has an address");
            Ok(())
        })
        .await
    }

    /// One subscriber sends a packet from an IPv6 address that may be another's.
    pub fn spoof(&self, i: usize, source: Ipv6Addr) {
        self.wish(Wish::Spoof(i, source));
    }

    fn wish(&self, wish: Wish) {
        let _ = self.wishes.send(wish);
    }

    /// The plan.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// State shared with the threads.
    #[must_use]
    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// How many have an address: PPPoE and DHCP.
    #[must_use]
    pub fn up(&self) -> (usize, usize) {
        let count = |range: &[Seen]| range.iter().filter(|s| s.address().is_some()).count();
        let (pppoe, dhcp) = self.shared.seen.split_at(self.plan.pppoe);
        (count(pppoe), count(dhcp))
    }

    /// Starts or stops the probes.
    pub fn probe(&self, on: bool) {
        self.shared.probing.store(on, Ordering::Release);
    }

    /// Probes also those that are not probed all the time, or stops to.
    pub fn roll_call(&self, on: bool) {
        self.shared.roll_call.store(on, Ordering::Release);
    }

    /// Those with an address that were not heard in both directions after `since`.
    #[must_use]
    pub fn silent(&self, since: Tick) -> Vec<usize> {
        let seen = self.shared.seen.iter().enumerate().filter(|(_, s)| s.address().is_some());
        let silent = seen.filter(|(_, s)| s.up.last() <= since || s.down.last() <= since);
        silent.map(|(i, _)| i).collect()
    }

    /// Sends these loads from now on, and no others.
    pub fn load(&self, loads: Vec<Load>) {
        *self.shared.loads.lock().unwrap_or_else(PoisonError::into_inner) = loads;
    }

    /// Fails when a thread has ended.
    ///
    /// # Errors
    /// That it ended.
    pub fn check(&self) -> Result<()> {
        if self.threads.iter().any(std::thread::JoinHandle::is_finished) {
            bail!("a subscriber thread has ended; see the messages above");
        }
        Ok(())
    }

    /// Begins a measurement.
    #[must_use]
    pub fn mark(&self) -> Mark {
        let sessions = self
            .shared
            .seen
            .iter()
            .map(|s| (s.address(), s.lost.load(Ordering::Acquire)))
            .collect();
        // Gaps count from the end of the walks over all sessions, which keep a processor from the probes.
        if self.plan.ipv6 {
            self.shared.seen.iter().for_each(|seen| seen.ipv6.arm());
        }
        for seen in self.probed() {
            seen.up.arm();
            seen.down.arm();
        }
        Mark { sessions }
    }

    /// What became of the sessions since `mark`.
    #[must_use]
    pub fn kept(&self, mark: &Mark) -> Kept {
        let mut kept = Kept::default();
        for ((address, lost), seen) in mark.sessions.iter().zip(&self.shared.seen) {
            if address.is_none() {
                continue;
            }
            kept.sessions += 1;
            let same = seen.address() == *address;
            if same && seen.lost.load(Ordering::Acquire) == *lost {
                kept.kept += 1;
            } else if seen.address().is_some() {
                kept.redialled += 1;
            } else {
                kept.lost += 1;
            }
        }
        kept
    }

    /// Whether one subscriber that was up at `mark` still has the same session.
    #[must_use]
    pub fn is_kept(&self, mark: &Mark, i: usize) -> bool {
        let (address, lost) = mark.sessions[i];
        let seen = &self.shared.seen[i];
        seen.address() == address && seen.lost.load(Ordering::Acquire) == lost
    }

    /// Whether every probed session that has an address was heard in both directions after `since`.
    #[must_use]
    pub fn all_flowing(&self, since: Tick) -> bool {
        let probed = self.probed().filter(|s| s.address().is_some());
        probed.into_iter().all(|s| s.up.last() > since && s.down.last() > since)
    }

    /// What the mark's sessions that gaps are measured with have missed since then, up and down.
    #[must_use]
    pub fn gaps(&self, mark: &Mark) -> (Vec<Gap>, Vec<Gap>) {
        let now = boottime_now();
        let had = |i: &usize| mark.sessions[*i].0.is_some();
        let measured: Vec<usize> =
            (0..self.plan.total()).filter(|i| self.plan.is_measured(*i)).filter(had).collect();
        let gap = |track: &Track| Gap { silence: track.silence(now), lost: track.lost() };
        let of = |track: fn(&Seen) -> &Track| {
            measured.iter().map(|i| gap(track(&self.shared.seen[*i]))).collect()
        };
        (of(|s| &s.up), of(|s| &s.down))
    }

    /// Those that are probed all the time.
    pub fn probed(&self) -> impl Iterator<Item = &Seen> {
        let (pppoe, dhcp) = self.shared.seen.split_at(self.plan.pppoe);
        [pppoe, dhcp].into_iter().flat_map(|kind| kind.iter().take(self.plan.probed_each))
    }
}

impl Drop for Subscribers {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            match thread.join() {
                Ok(Ok(())) => {}
                Ok(Err(error)) => eprintln!("lab: subscriber thread: {error:#}"),
                Err(_) => eprintln!("lab: a subscriber thread panicked"),
            }
        }
    }
}
