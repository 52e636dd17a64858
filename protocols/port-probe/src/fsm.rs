//! The prober of one port.
//!
//! Timeouts are counted in rounds, so that a stall of the driver is not taken for a silent network.

use crate::config::Config;
use crate::error::WireError;
use crate::wire::{ETHERTYPE, Endpoint, Kind, Probe, Standing};
use ether::Frame;
use model::{MacAddr, NodeId, Tick, Vlans};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rounds without a reply after which a peer is lost, and rounds of unanswered questions after which a port is silent.
const MISSES_MAX: u32 = 3;
/// Rounds for which broadcasts and questions are sent in every round after a change.
const EAGER_ROUNDS: u32 = 10;
/// After that, they are sent once in this many rounds.
const SLOW_DIVISOR: u32 = 5;
/// Rounds for which a frame from a subscriber counts as evidence. Subscribers are asked again after a third of them.
const HEARD_ROUNDS: u32 = 120;
/// The same on a port that must answer: the core port, or one that has been confirmed and so is not isolated.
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
    /// Nothing: the switch may isolate the nodes' ports from each other.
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

/// The prober of one port.
pub struct Prober {
    config: Config,
    evidence: Evidence,
    rounds: u32,
    /// Rounds since the evidence last changed or was renewed.
    age: u32,
    /// Frames that were heard up to this time have been taken into account.
    heard_until: Tick,
    was_heard: bool,
    was_confirmed: bool,
    /// Rounds in a row in which hosts that must answer were asked.
    questions: u32,
    peers: BTreeMap<NodeId, Peer>,
    /// The last port of another number that replied, and the round in which it did.
    other_port: Option<(Endpoint, u32)>,
    /// The outer TPID with which a QinQ request was answered.
    s_tag: Option<bool>,
    /// Unanswered requests in a row, by outer VLAN.
    vlan_misses: BTreeMap<u16, u8>,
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
            questions: 0,
            peers: BTreeMap::new(),
            other_port: None,
            s_tag: None,
            vlan_misses: BTreeMap::new(),
        }
    }

    /// Returns what is known as of the last round.
    #[must_use]
    pub fn evidence(&self) -> Evidence {
        self.evidence
    }

    /// Returns whether this node has ever replied.
    #[must_use]
    pub fn knows(&self, node: NodeId) -> bool {
        self.peers.contains_key(&node)
    }

    /// Returns whether another data node has ever replied.
    #[must_use]
    pub fn was_confirmed(&self) -> bool {
        self.was_confirmed
    }

    /// Returns the port of another number that replies in place of the right one: a mistake in the cabling or numbering.
    #[must_use]
    pub fn miswired_to(&self) -> Option<Endpoint> {
        let (port, round) = self.other_port.filter(|_| self.evidence != Evidence::Confirmed)?;
        (self.rounds.wrapping_sub(round) <= 2 * SLOW_DIVISOR).then_some(port)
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

    /// Handles a frame that arrived on the port. `standing` gives this node's towards a requester.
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
        if probe.from.node == self.config.endpoint.node {
            return Ok(Received::Own);
        }
        if probe.kind == Kind::Request {
            let standing = standing(probe.from.node);
            let reply = Probe { kind: Kind::Reply, from: self.config.endpoint, standing, ..probe };
            return Ok(Received::Request(self.frame(&reply, mac, path)));
        }
        if Duration::from_nanos(self.token(now).wrapping_sub(probe.token)) > REPLY_AGE_MAX {
            return Err(WireError::Stale);
        }
        if probe.from.access != self.config.endpoint.access {
            self.other_port = Some((probe.from, self.rounds));
        } else if self.peers.len() < PEERS_MAX || self.peers.contains_key(&probe.from.node) {
            self.peers.insert(probe.from.node, Peer { path, misses: 0 });
            self.vlan_misses.remove(&path.vlans.outer);
            // A switch may pass both. Subscribers then get an S-tag, as from the data plane.
            self.s_tag = Some(path.s_tag).filter(|_| path.vlans.inner != 0).max(self.s_tag);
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
        (self.evidence, self.was_heard, self.age) = (Evidence::Unverified, false, 0);
        self.peers.values_mut().for_each(|peer| peer.misses = MISSES_MAX);
    }

    /// Returns a request for each peer that has ever replied, in the VLAN of that reply. A lost peer may come back with another
    /// address, so its request is broadcast.
    #[must_use]
    pub fn requests(&self, mac: MacAddr, standing: Standing, now: Tick) -> Vec<Vec<u8>> {
        let request = self.request(standing, now);
        let path = |peer: &Peer| match peer.misses > MISSES_MAX {
            true => Path { mac: MacAddr::BROADCAST, ..peer.path },
            false => peer.path,
        };
        self.peers.values().map(|peer| self.frame(&request, mac, path(peer))).collect()
    }

    /// Judges the last round and starts the next. Call it every [`crate::ROUND`], after reading all frames.
    pub fn round(&mut self, round: &Round, now: Tick) -> Actions {
        self.rounds = self.rounds.wrapping_add(1);
        let is_answering = |peer: &&Peer| peer.misses < MISSES_MAX;
        let answering = self.peers.values().filter(is_answering).count();
        let first = self.peers.values().find(|peer| peer.misses == 0).map(|peer| peer.path.mac);
        let has_replied = |node| self.peers.get(node).filter(is_answering).is_some();
        let is_answered = answering > 0 && round.required.iter().all(has_replied);
        self.judge(is_answered, round.heard_at > Some(self.heard_until));
        self.heard_until = now;
        self.peers.values_mut().for_each(|peer| peer.misses = peer.misses.saturating_add(1));

        let is_slow_turn = self.rounds.is_multiple_of(SLOW_DIVISOR);
        let is_settled = self.evidence == Evidence::Confirmed || self.evidence == Evidence::Heard;
        let is_turn = is_slow_turn || (!is_settled && self.age < EAGER_ROUNDS);
        let mut frames = self.requests(round.mac, round.standing, now);
        let broadcast = (is_turn && answering < round.peers).then_some(MacAddr::BROADCAST);
        if let Some(mac) = broadcast.or(first) {
            let request = self.request(round.standing, now);
            for &vlans in &round.vlans {
                // Send both TPIDs until one is answered.
                let known =
                    round.s_tag.or(if vlans.has_service_tag() { self.s_tag } else { Some(false) });
                for s_tag in [true, false]
                    .into_iter()
                    .filter(|s_tag| known.is_none_or(|known| known == *s_tag))
                {
                    frames.push(self.frame(&request, round.mac, Path { mac, vlans, s_tag }));
                }
                if first.is_some() {
                    let misses = self.vlan_misses.entry(vlans.outer).or_default();
                    *misses = misses.saturating_add(1);
                }
            }
        }
        let asks = match self.evidence {
            Evidence::Confirmed | Evidence::Heard if self.is_core() => is_slow_turn,
            Evidence::Confirmed => false,
            Evidence::Heard if self.was_confirmed => self.age >= SLOW_DIVISOR - 1,
            Evidence::Heard => is_slow_turn && self.age >= HEARD_ROUNDS / 3,
            Evidence::Unverified | Evidence::Lost => is_turn || self.may_be_silent(round),
            Evidence::Silent => is_slow_turn,
        };
        self.questions = if self.may_be_silent(round) { self.questions + 1 } else { 0 };
        Actions { frames, asks }
    }

    /// Returns whether unanswered questions would make the port silent. In a network that isolates the nodes, they mean
    /// only that the subscribers are switched off.
    fn may_be_silent(&self, round: &Round) -> bool {
        let has_never_worked = self.evidence == Evidence::Unverified && !self.was_heard;
        round.expects_answer && (self.evidence == Evidence::Lost || has_never_worked)
    }

    fn judge(&mut self, is_answered: bool, is_heard: bool) {
        self.was_heard |= is_heard;
        self.was_confirmed |= is_answered;
        let is_strict = self.is_core() || self.was_confirmed;
        let next = match self.evidence {
            _ if is_answered => Evidence::Confirmed,
            Evidence::Confirmed if !is_heard => Evidence::Lost,
            _ if is_heard => Evidence::Heard,
            Evidence::Heard if is_strict && self.age >= STRICT_HEARD_ROUNDS => Evidence::Lost,
            Evidence::Heard if self.age >= HEARD_ROUNDS => Evidence::Unverified,
            Evidence::Unverified | Evidence::Lost if self.questions >= MISSES_MAX => {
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
