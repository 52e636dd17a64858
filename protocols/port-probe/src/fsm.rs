//! The prober of one port.
//!
//! Timeouts are counted in rounds, so that a stall of the driver is not taken for a silent network.
//!
//! Carrier says nothing about the switch behind a link. So the *data nodes*, the cluster's nodes that forward traffic,
//! send each other authenticated requests on each port. The others are this node's *peers*. The resulting [`Evidence`]
//! helps the cluster to choose a node that can reach the subscribers. An *access port* faces subscribers, and has the
//! same number on every node. The *core port* faces the core router.
//!
//! When replies stop, either end may be at fault, and a subscriber may be able to disturb the probes. The driver then
//! queries the *hosts* behind the port: subscribers, or the core router. Only their silence makes a port silent,
//! and only if congestion does not explain it.
//!
//! A [`Standing`] is a node's takeover state. Probes carry it for the driver, and the prober does not interpret it.

use crate::config::{Config, ROUND};
use crate::congestion::Congestion;
use crate::error::WireError;
use crate::wire::{ETHERTYPE, Endpoint, Kind, Probe, Standing};
use ether::Frame;
use model::{MacAddr, NodeId, Tick, Vlans};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rounds without a reply after which a peer is lost, and rounds of unanswered host queries before a port is silent.
const MISSES_MAX: u32 = 3;
/// Rounds after a change during which broadcasts and host queries are sent in every round.
const EAGER_ROUNDS: u32 = 10;
/// After the eager rounds, broadcasts and host queries are sent once in this many rounds.
const SLOW_DIVISOR: u32 = 5;
/// Rounds for which a frame from a subscriber counts as evidence. Subscribers are queried again after a third of them.
const HEARD_ROUNDS: u32 = 120;
/// Replaces [`HEARD_ROUNDS`] on the core port, and on a port that was once confirmed and so is not isolated.
const STRICT_HEARD_ROUNDS: u32 = 7;
/// Unanswered requests in a row after which a VLAN is reported.
const VLAN_MISSES_MAX: u8 = 5;
/// Age of the oldest request whose reply counts.
const REPLY_AGE_MAX: Duration = Duration::from_secs(1);
/// Bound of the peers that are remembered.
const PEERS_MAX: usize = 16;

/// The state of a port's network, according to the probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Evidence {
    /// Nothing is known: the switch may isolate the nodes' ports from each other.
    #[default]
    Unverified,
    /// Another data node replies on its port of the same number.
    Confirmed,
    /// No data node replies, but subscribers or the core router are heard.
    Heard,
    /// Replies have stopped, and nothing has been heard since.
    Lost,
    /// Hosts that must answer do not, and no data node replies.
    Silent,
}

/// The input of a round.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// The port's own address.
    pub mac: MacAddr,
    /// This node's standing.
    pub standing: Standing,
    /// The number of other data nodes.
    pub peers: usize,
    /// The nodes that must all reply. Otherwise one reply is enough, which two nodes that are cut off together also get.
    pub required: Vec<NodeId>,
    /// The next few of the VLANs that subscribers use. At least one.
    pub vlans: Vec<Vlans>,
    /// Whether the outer tag is an S-tag, if that is known.
    pub s_tag: Option<bool>,
    /// When a subscriber or the core router was last heard.
    pub heard_at: Option<Tick>,
    /// Whether the hosts that the driver asks must answer.
    pub expects_answer: bool,
    /// The packets of subscribers' traffic that have arrived since the last round.
    pub arrivals: u32,
}

/// The output of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actions {
    /// Frames to send.
    pub frames: Vec<Vec<u8>>,
    /// Whether to ask some subscribers, or the core router, for an answer.
    pub asks: bool,
}

/// The result of a valid frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    /// A request. Send this reply.
    Request(Vec<u8>),
    /// A fresh reply from this node.
    Reply(NodeId, Standing),
    /// A request from another port of this node.
    Own,
}

/// How to address a peer.
#[derive(Clone, Copy, Debug)]
struct Path {
    mac: MacAddr,
    vlans: Vlans,
    s_tag: bool,
}

#[derive(Clone, Copy, Debug)]
struct Peer {
    path: Path,
    /// Rounds since its last reply.
    misses: u32,
}

impl Peer {
    /// Returns whether the peer has replied recently enough not to count as lost.
    fn is_answering(&self) -> bool {
        self.misses < MISSES_MAX
    }

    /// Returns whether a reply of this age shows that the probes of a whole round were lost. A peer that has only
    /// stalled replies to the oldest request first.
    fn has_skipped_round(&self, age: Duration) -> bool {
        // The current round is counted as missed in advance.
        age < ROUND * self.misses.saturating_sub(1)
    }
}

/// The prober of one port.
pub struct Prober {
    config: Config,
    evidence: Evidence,
    rounds: u32,
    /// Rounds since the evidence last changed or was renewed.
    age: u32,
    /// Frames that were heard up to this time have been taken into account.
    heard_until: Tick,
    /// Whether a host has been heard since the port last had no carrier.
    was_heard: bool,
    /// Whether the port has ever been confirmed by other data nodes.
    was_confirmed: bool,
    /// Rounds in a row in which hosts that must answer were queried.
    unanswered_queries: u32,
    peers: BTreeMap<NodeId, Peer>,
    /// The last port of another number that replied, and the round in which it did.
    other_port: Option<(Endpoint, u32)>,
    /// The outer TPID with which a QinQ request was answered.
    s_tag: Option<bool>,
    /// Unanswered requests in a row, by outer VLAN.
    vlan_misses: BTreeMap<u16, u8>,
    congestion: Congestion,
}

impl Prober {
    /// Creates a prober that knows nothing yet.
    #[must_use]
    pub fn new(config: Config, now: Tick) -> Self {
        Self {
            config,
            evidence: Evidence::Unverified,
            rounds: 0,
            age: 0,
            heard_until: now,
            was_heard: false,
            was_confirmed: false,
            unanswered_queries: 0,
            peers: BTreeMap::new(),
            other_port: None,
            s_tag: None,
            vlan_misses: BTreeMap::new(),
            congestion: Congestion::default(),
        }
    }

    /// Returns what is known as of the last round.
    #[must_use]
    pub fn evidence(&self) -> Evidence {
        self.evidence
    }

    /// Returns whether the port receives traffic but loses frames, or did so a few seconds ago.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.congestion.is_congested()
    }

    /// Returns whether the port is congested right now, so that missing answers prove nothing.
    #[must_use]
    pub fn is_silence_explained(&self) -> bool {
        self.congestion.explains_silence()
    }

    /// Returns whether traffic has arrived in the last round.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.congestion.is_busy()
    }

    /// Returns whether `node` has ever replied.
    #[must_use]
    pub fn knows(&self, node: NodeId) -> bool {
        self.peers.contains_key(&node)
    }

    /// Returns whether another data node has ever replied.
    #[must_use]
    pub fn was_confirmed(&self) -> bool {
        self.was_confirmed
    }

    /// Returns the port of another number that replies in place of the right port: a cabling or numbering mistake.
    #[must_use]
    pub fn miswired_to(&self) -> Option<Endpoint> {
        if self.evidence == Evidence::Confirmed {
            return None;
        }
        let (port, round) = self.other_port?;
        // The reply must be to one of the last two slow broadcasts.
        let is_recent = self.rounds.wrapping_sub(round) <= 2 * SLOW_DIVISOR;
        is_recent.then_some(port)
    }

    /// Returns the outer VLANs in which a peer does not reply, although it does in others.
    pub fn missing_vlans(&self) -> impl Iterator<Item = u16> + '_ {
        let missing = self.vlan_misses.iter().filter(|(_, misses)| **misses > VLAN_MISSES_MAX);
        missing.map(|(vlan, _)| *vlan)
    }

    /// Returns whether the outer tag is an S-tag, if a reply has shown that.
    #[must_use]
    pub fn s_tag(&self) -> Option<bool> {
        self.s_tag
    }

    /// Handles a frame that arrived on the port. `standing` returns this node's standing towards a requester. `mac` is
    /// the port's own address, the source of a reply.
    ///
    /// # Errors
    /// [`WireError`]; the frame then has no effect.
    pub fn on_frame(
        &mut self,
        frame: &Frame<'_>,
        mac: MacAddr,
        standing: impl FnOnce(NodeId) -> Standing,
        now: Tick,
    ) -> Result<Received, WireError> {
        let probe = Probe::parse(frame.payload, &self.config.key, frame.src)?;
        let path = Path { mac: frame.src, vlans: frame.vlans, s_tag: frame.s_tag };
        // Two ports of this node may share a network. A reply to itself would confirm a port that reaches no peer.
        if probe.from.node == self.config.endpoint.node {
            return Ok(Received::Own);
        }
        // The reply returns the request's token, on the VLANs that the request came by, so it proves both directions.
        if probe.kind == Kind::Request {
            self.congestion.on_request();
            let standing = standing(probe.from.node);
            let reply = Probe { kind: Kind::Reply, from: self.config.endpoint, standing, ..probe };
            return Ok(Received::Request(self.frame(&reply, mac, path)));
        }

        // A token is this process's nonce plus the request's send time, so a replayed reply shows its age. An old reply
        // would confirm a path that may have failed since.
        let age = Duration::from_nanos(self.token(now).wrapping_sub(probe.token));
        if age > REPLY_AGE_MAX {
            return Err(WireError::Stale);
        }

        // A reply from a port of another number confirms nothing, and is kept only to report the miswiring.
        if probe.from.access != self.config.endpoint.access {
            self.other_port = Some((probe.from, self.rounds));
        } else if self.peers.len() < PEERS_MAX || self.peers.contains_key(&probe.from.node) {
            // The next requests to the peer take this path, which is known to work.
            let before = self.peers.insert(probe.from.node, Peer { path, misses: 0 });
            // A lost probe may be the peer's fault. The core port has a better measure in the router's answers.
            if !self.is_core() && before.is_some_and(|peer| peer.has_skipped_round(age)) {
                self.congestion.on_loss();
            }
            self.vlan_misses.remove(&path.vlans.outer);
            // Only a QinQ reply shows the outer TPID. If the switch passes both TPIDs, the S-tag wins, because the
            // data plane sends an S-tag to subscribers too.
            if path.vlans.inner != 0 {
                self.s_tag = self.s_tag.max(Some(path.s_tag));
            }
        }
        Ok(Received::Reply(probe.from.node, probe.standing))
    }

    /// Forgets the nodes and outer VLANs that no longer exist.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool, is_in_use: impl Fn(u16) -> bool) {
        self.peers.retain(|node, _| is_member(*node));
        self.vlan_misses.retain(|vlan, _| is_in_use(*vlan));
    }

    /// Forgets the evidence, since the link may come back in another network. Call it in each round without carrier.
    pub fn on_carrier_loss(&mut self) {
        self.evidence = Evidence::Unverified;
        self.was_heard = false;
        self.age = 0;
        self.congestion = Congestion::default();
        for peer in self.peers.values_mut() {
            peer.misses = MISSES_MAX;
        }
    }

    /// Returns a request for each peer that has ever replied, in the VLAN of that reply. A lost peer may come back with
    /// another address, so its request is broadcast.
    #[must_use]
    pub fn requests(&self, mac: MacAddr, standing: Standing, now: Tick) -> Vec<Vec<u8>> {
        let request = self.request(standing, now);
        let mut frames = Vec::with_capacity(self.peers.len());
        for peer in self.peers.values() {
            let mut path = peer.path;
            if peer.misses > MISSES_MAX {
                path.mac = MacAddr::BROADCAST;
            }
            frames.push(self.frame(&request, mac, path));
        }
        frames
    }

    /// Evaluates the last round and starts the next. Call it every [`ROUND`], after reading all frames.
    pub fn round(&mut self, round: &Round, now: Tick) -> Actions {
        self.rounds = self.rounds.wrapping_add(1);

        // Evaluate the last round. Two nodes that are cut off together still reply to each other, so a port is
        // confirmed only if all required nodes reply.
        let answering = self.peers.values().filter(|peer| peer.is_answering()).count();
        // A reply resets `misses`, so 0 marks a peer that has replied since the previous round.
        let last_responder =
            self.peers.values().find(|peer| peer.misses == 0).map(|peer| peer.path.mac);
        let have_required_replied =
            round.required.iter().all(|node| self.peers.get(node).is_some_and(Peer::is_answering));
        let is_answered = answering > 0 && have_required_replied;
        // `None`, for never heard, is less than any time.
        let is_heard = round.heard_at > Some(self.heard_until);
        self.update_evidence(is_answered, is_heard);
        self.heard_until = now;
        // Subscribers need not answer once the peers reply again, but the core router must.
        let needs_answer = round.expects_answer && (self.is_core() || !is_answered);
        if is_heard || !needs_answer {
            self.congestion.on_answer();
        }
        self.congestion.round(round.arrivals, self.was_confirmed);
        // The new round counts as missed until a reply arrives.
        for peer in self.peers.values_mut() {
            peer.misses = peer.misses.saturating_add(1);
        }

        // Broadcasts and host queries are due in every round just after a change for the worse, otherwise seldom.
        let is_slow_turn = self.rounds.is_multiple_of(SLOW_DIVISOR);
        let is_settled = self.evidence == Evidence::Confirmed || self.evidence == Evidence::Heard;
        let is_turn = is_slow_turn || (!is_settled && self.age < EAGER_ROUNDS);

        // Probe the subscribers' VLANs: by broadcast to find missing peers, or else through a peer that has just
        // replied, to find the VLANs that a trunk lacks.
        let mut frames = self.requests(round.mac, round.standing, now);
        let seeks_peers = is_turn && answering < round.peers;
        let dst = if seeks_peers { Some(MacAddr::BROADCAST) } else { last_responder };
        if let Some(mac) = dst {
            let request = self.request(round.standing, now);
            for &vlans in &round.vlans {
                for &s_tag in self.s_tags_to_try(round, vlans) {
                    frames.push(self.frame(&request, round.mac, Path { mac, vlans, s_tag }));
                }
                // The miss is counted in advance, and `on_frame` clears it on a reply. It counts only while a peer
                // replies elsewhere, since otherwise the fault is not that of one VLAN.
                if last_responder.is_some() {
                    let misses = self.vlan_misses.entry(vlans.outer).or_default();
                    *misses = misses.saturating_add(1);
                }
            }
        }

        // Decide whether the driver queries the hosts behind the port.
        let is_due = match self.evidence {
            // The core router is queried regularly: replies from peers do not show that the router is reachable.
            Evidence::Confirmed | Evidence::Heard if self.is_core() => is_slow_turn,
            Evidence::Confirmed => false,
            // Subscribers are queried before the evidence expires, which is much sooner on a once confirmed port.
            // There, the queries start three rounds before `STRICT_HEARD_ROUNDS`, and are sent in every round.
            Evidence::Heard if self.was_confirmed => self.age >= SLOW_DIVISOR - 1,
            Evidence::Heard => is_slow_turn && self.age >= HEARD_ROUNDS / 3,
            // While silence would be a verdict, query in every round, since each such round is counted below.
            Evidence::Unverified | Evidence::Lost => is_turn || self.may_be_silent(round),
            // Queries go on, so that the port's recovery is noticed.
            Evidence::Silent => is_slow_turn,
        };
        let asks = is_due || (needs_answer && self.congestion.needs_queries());
        if asks && needs_answer {
            self.congestion.on_query();
        }
        // This too counts in advance. An answer changes the evidence to `Heard`, which resets the count.
        if self.may_be_silent(round) && !self.congestion.explains_silence() {
            self.unanswered_queries += 1;
        } else {
            self.unanswered_queries = 0;
        }
        Actions { frames, asks }
    }

    /// Returns the outer TPIDs for a request in `vlans`, with `true` for an S-tag. If the driver does not know the
    /// TPID, QinQ requests use both until a reply has shown which TPID the switch passes.
    fn s_tags_to_try(&self, round: &Round, vlans: Vlans) -> &'static [bool] {
        let learned = if vlans.has_service_tag() { self.s_tag } else { Some(false) };
        match round.s_tag.or(learned) {
            Some(true) => &[true],
            Some(false) => &[false],
            None => &[true, false],
        }
    }

    /// Returns whether unanswered host queries would make the port silent. In a network that isolates the nodes, they
    /// mean only that the subscribers are switched off.
    fn may_be_silent(&self, round: &Round) -> bool {
        let has_never_worked = self.evidence == Evidence::Unverified && !self.was_heard;
        round.expects_answer && (self.evidence == Evidence::Lost || has_never_worked)
    }

    /// Advances the evidence by one round, in which peers replied (`is_answered`) or hosts were heard (`is_heard`).
    fn update_evidence(&mut self, is_answered: bool, is_heard: bool) {
        self.was_heard |= is_heard;
        self.was_confirmed |= is_answered;
        let is_strict = self.is_core() || self.was_confirmed;
        let next = match self.evidence {
            _ if is_answered => Evidence::Confirmed,
            Evidence::Confirmed if !is_heard => Evidence::Lost,
            _ if is_heard => Evidence::Heard,
            // The hosts have gone quiet. That is a fault on the core port, or where peers once replied. On a port that
            // the switch may isolate, the subscribers may just be switched off.
            Evidence::Heard if is_strict && self.age >= STRICT_HEARD_ROUNDS => Evidence::Lost,
            Evidence::Heard if self.age >= HEARD_ROUNDS => Evidence::Unverified,
            Evidence::Unverified | Evidence::Lost if self.unanswered_queries >= MISSES_MAX => {
                Evidence::Silent
            }
            Evidence::Unverified
            | Evidence::Confirmed
            | Evidence::Heard
            | Evidence::Lost
            | Evidence::Silent => self.evidence,
        };

        self.age = if next != self.evidence || is_heard { 0 } else { self.age.saturating_add(1) };
        self.evidence = next;
        // While the port as a whole is unconfirmed, missing replies say nothing about single VLANs.
        if !is_answered {
            self.vlan_misses.clear();
        }
    }

    fn is_core(&self) -> bool {
        self.config.endpoint.access.is_none()
    }

    fn token(&self, now: Tick) -> u64 {
        self.config.nonce.wrapping_add(now.as_ns())
    }

    fn request(&self, standing: Standing, now: Tick) -> Probe {
        Probe { kind: Kind::Request, from: self.config.endpoint, token: self.token(now), standing }
    }

    fn frame(&self, probe: &Probe, src: MacAddr, Path { mac, vlans, s_tag }: Path) -> Vec<u8> {
        let payload = &probe.emit(&self.config.key, src);
        Frame { dst: mac, src, vlans, s_tag, ethertype: ETHERTYPE, payload }.emit()
    }
}

#[cfg(test)]
mod tests;
