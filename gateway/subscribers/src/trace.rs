//! Login traces of single subscribers on this node. They are polled like [captures](super::capture).
//!
//! A PPPoE subscriber gives its name only after discovery and LCP. So while a trace runs, the latest control frames of all
//! hosts are kept, and a host's are added to the trace once it turns out to be the subscriber.

mod frames;
mod radius;
#[cfg(test)]
mod tests;

use super::capture::POLL_TIMEOUT;
use super::target;
use context::clock;
use context::peer::request;
use model::{Attachment, MacAddr, PortId, Session, Tick, UnixMs};
use raft_store::{Change, State};
use status::trace::{Direction, TraceEvent};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of traces on a node.
const TRACES_MAX: usize = 16;
/// Maximum events of a trace between two polls.
const EVENTS_MAX: usize = 500;
/// Number of frames kept for hosts whose name is not known yet.
const BACKLOG_FRAMES: usize = 4096;
/// Longer frames are not kept; those of a login are much shorter.
const BACKLOG_FRAME_BYTES_MAX: usize = 512;
/// Number of a trace's RADIUS requests whose responses are recognised.
const REQUESTS_MAX: usize = 16;
/// Maximum length of a message.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A control frame on an access port.
#[derive(Clone)]
struct Seen {
    at: UnixMs,
    direction: Direction,
    host: Attachment,
    bytes: Vec<u8>,
}

struct Trace {
    name: String,
    /// The subscriber's MAC addresses, newest last.
    macs: VecDeque<MacAddr>,
    /// The peer, local socket and identifier of its latest RADIUS requests.
    requests: VecDeque<(SocketAddr, u8, u8)>,
    events: Vec<TraceEvent>,
    expires: Tick,
}

/// Appends to a queue of at most `max` entries.
fn push_bounded<T>(queue: &mut VecDeque<T>, entry: T, max: usize) {
    if queue.len() >= max {
        queue.pop_front();
    }
    queue.push_back(entry);
}

impl Trace {
    fn add(
        &mut self,
        at: UnixMs,
        direction: Option<Direction>,
        protocol: &str,
        peer: String,
        mut message: String,
    ) {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let (protocol, message) = match self.events.len() {
            ..EVENTS_MAX => (protocol, message),
            EVENTS_MAX => ("trace", "too many events; some are left out".to_owned()),
            _ => return,
        };
        let node = String::new();
        let protocol = protocol.to_owned();
        self.events.push(TraceEvent { at_ms: at.0, node, direction, protocol, peer, message });
    }

    fn add_frame(&mut self, seen: &Seen) {
        let Some((protocol, message)) = frames::describe(&seen.bytes) else { return };
        self.add(seen.at, Some(seen.direction), protocol, seen.host.to_string(), message);
    }

    fn is_named(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name.trim())
    }

    /// Follows a host from now on, and adds its earlier frames.
    fn follow(&mut self, mac: MacAddr, backlog: &VecDeque<Seen>) {
        if !self.macs.contains(&mac) {
            push_bounded(&mut self.macs, mac, target::HOSTS_MAX);
            for seen in backlog.iter().filter(|seen| seen.host.mac == mac) {
                self.add_frame(seen);
            }
        }
    }
}

#[derive(Default)]
struct Running {
    traces: BTreeMap<u64, Trace>,
    backlog: VecDeque<Seen>,
}

/// The traces that run on this node. While there are none, each call costs one atomic read.
#[derive(Default)]
pub struct Tracer {
    is_active: AtomicBool,
    running: Mutex<Running>,
}

impl std::fmt::Debug for Tracer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tracer").field("is_active", &self.is_active).finish_non_exhaustive()
    }
}

impl Tracer {
    /// Locks the traces, and removes the expired ones.
    fn lock(&self) -> MutexGuard<'_, Running> {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let now = clock::now();
        running.traces.retain(|_, trace| trace.expires > now);
        if running.traces.is_empty() {
            running.backlog = VecDeque::new();
            self.is_active.store(false, Ordering::Relaxed);
        }
        running
    }

    fn active(&self) -> Option<MutexGuard<'_, Running>> {
        if self.is_active.load(Ordering::Relaxed) { Some(self.lock()) } else { None }
    }

    /// Starts or continues a trace, and returns its new events.
    ///
    /// # Errors
    /// The node has too many traces.
    pub fn poll(&self, request: &request::Trace, state: &State) -> Result<Vec<TraceEvent>, String> {
        let mut running = self.lock();
        let name = &request.name;
        let traces = &mut running.traces;
        if traces.len() >= TRACES_MAX && !traces.contains_key(&request.id) {
            return Err(format!("{TRACES_MAX} traces are running already"));
        }
        let trace = traces.entry(request.id).or_insert_with(|| {
            let online =
                target::sessions(state, name).into_iter().map(|session| session.attachment);
            let known = target::last_attachment(state, name).into_iter().chain(online);
            let macs = known.map(|host| host.mac).chain(target::mac(name)).collect();
            Trace {
                name: name.clone(),
                macs,
                requests: VecDeque::new(),
                events: Vec::new(),
                expires: Tick::ZERO,
            }
        });
        trace.expires = if request.is_last { Tick::ZERO } else { clock::now() + POLL_TIMEOUT };
        self.is_active.store(true, Ordering::Relaxed);
        Ok(std::mem::take(&mut trace.events))
    }

    /// Records a control frame.
    pub(crate) fn on_frame(&self, direction: Direction, port: PortId, bytes: &[u8]) {
        let Some(mut running) = self.active() else { return };
        let Some((host, name)) = frames::identify(direction, port, bytes) else { return };
        let Running { traces, backlog } = &mut *running;
        let seen = Seen { at: clock::wall(), direction, host, bytes: bytes.to_vec() };
        for trace in traces.values_mut() {
            if name.as_ref().is_some_and(|name| trace.is_named(name)) {
                trace.follow(host.mac, backlog);
            }
            if trace.macs.contains(&host.mac) {
                trace.add_frame(&seen);
            }
        }
        if bytes.len() <= BACKLOG_FRAME_BYTES_MAX {
            push_bounded(backlog, seen, BACKLOG_FRAMES);
        }
    }

    /// Records a PPP frame of an L2TP call, in the form that PPPoE would give it.
    pub(crate) fn on_call_frame(
        &self,
        direction: Direction,
        call: model::l2tp::CallId,
        ppp: &[u8],
    ) {
        if self.is_active.load(Ordering::Relaxed) {
            let Attachment { port, vlans, mac } = call.attachment();
            let ethertype = ether::ethertype::PPPOE_SESSION;
            let payload = &pppoe::emit_session(1, ppp);
            let frame =
                ether::Frame { dst: mac, src: mac, vlans, s_tag: false, ethertype, payload };
            self.on_frame(direction, port, &frame.emit());
        }
    }

    /// Records why a received frame was ignored.
    pub(crate) fn on_drop(&self, port: PortId, bytes: &[u8], reason: &str) {
        if self.is_active.load(Ordering::Relaxed)
            && let Some((host, _)) = frames::identify(Direction::In, port, bytes)
        {
            self.on_decision(&[], &host, || format!("frame ignored: {}", reason.replace('_', " ")));
        }
    }

    /// Records a decision about a subscriber with one of these names.
    pub(crate) fn on_decision(
        &self,
        names: &[&str],
        host: &Attachment,
        message: impl Fn() -> String,
    ) {
        let Some(mut running) = self.active() else { return };
        let Running { traces, backlog } = &mut *running;
        for trace in traces.values_mut() {
            if names.iter().any(|name| trace.is_named(name)) {
                trace.follow(host.mac, backlog);
            }
            if trace.macs.contains(&host.mac) {
                trace.add(clock::wall(), None, "session", host.to_string(), message());
            }
        }
    }

    /// Records the sessions of `group` that have started or ended.
    pub(crate) fn on_changes(&self, changes: &[Change], group: model::GroupId) {
        for change in changes {
            if let Change::SessionUp(session) = change
                && session.group == group
            {
                self.on_session(session, || describe_start(session));
            } else if let Change::SessionDown { session, reason } = change
                && session.group == group
            {
                self.on_session(session, || {
                    format!("session {} ended: {}", session.id, reason.label().replace('_', " "))
                });
            }
        }
    }

    /// Records an event of a session.
    fn on_session(&self, session: &Session, message: impl Fn() -> String) {
        self.on_decision(&[&session.username, session.account()], &session.attachment, message);
    }

    /// Records a RADIUS packet that is exchanged with `peer` through the local socket number `socket`. A RADIUS
    /// identifier is unique only for one peer and socket, so all three are needed to match a response to its request.
    pub(crate) fn on_radius(
        &self,
        direction: Direction,
        peer: SocketAddr,
        socket: u8,
        bytes: &[u8],
    ) {
        let Some(mut running) = self.active() else { return };
        let Ok(packet) = ::radius::Packet::decode(bytes) else { return };
        let key = (peer, socket, packet.id);
        let subscriber = radius::subscriber(&packet);
        let Running { traces, backlog } = &mut *running;
        for trace in traces.values_mut() {
            // `subscriber` is the User-Name and the MAC address in Calling-Station-Id of a request, and `None` for a
            // response. A response is recognised by the key of its request.
            if let Some((name, mac)) = &subscriber {
                // The identifier may have been reused for another subscriber.
                trace.requests.retain(|earlier| *earlier != key);
                // The request links the traced name to a host, whose frames then belong to the trace too.
                if trace.is_named(name)
                    && let Some(mac) = *mac
                {
                    trace.follow(mac, backlog);
                }
                // The MAC address also counts, because a trace may have been started for a MAC address, or for a name
                // other than the one in User-Name.
                if trace.is_named(name) || mac.is_some_and(|mac| trace.macs.contains(&mac)) {
                    push_bounded(&mut trace.requests, key, REQUESTS_MAX);
                }
            }
            if trace.requests.contains(&key) {
                trace.add(
                    clock::wall(),
                    Some(direction),
                    "RADIUS",
                    peer.to_string(),
                    radius::describe(&packet),
                );
            }
        }
    }
}

fn describe_start(session: &Session) -> String {
    let Session { id, username, address, pool, .. } = session;
    let rate = session.effective.rate;
    let limit = |bps| if bps == 0 { "unlimited".to_owned() } else { config::rate_text(bps) };
    let down = limit(rate.down_bps);
    let up = limit(rate.up_bps);
    format!(
        "session {id} of {username:?} started: address {address}, pool {pool}, {down} down, {up} up"
    )
}
