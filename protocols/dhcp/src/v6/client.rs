//! DHCPv6 client (RFC 8415 §18.2) for simulated subscribers. It accepts the first ADVERTISE that contains a lease and
//! does no duplicate address detection.

use super::wire::{Ia, IaKind, Message, MessageType, Options, code};
use crate::backoff::{self, Backoff};
use model::{Ipv6Net, Tick};
use std::net::Ipv6Addr;
use std::time::Duration;

/// REQUESTs sent for an offer before the client starts over. RFC 8415 §7.6, `REQ_MAX_RC`.
const REQUESTS_MAX: u8 = 10;

/// Client settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Client DUID.
    pub duid: Vec<u8>,
    /// Whether to request an address.
    pub address: bool,
    /// Whether to request a delegated prefix.
    pub prefix: bool,
    /// Whether to request Rapid Commit.
    pub rapid_commit: bool,
    /// Delay before the first retransmission. It doubles up to sixteen times this value. RFC 8415 §7.6 specifies 1 s.
    pub initial_retry: Duration,
    /// Minimum delay between retransmissions of a renewal. RFC 8415 §7.6 specifies 10 s.
    pub renew_retry_min: Duration,
}

impl Config {
    /// Returns the RFC 8415 defaults for a client that requests an address and a prefix.
    #[must_use]
    pub fn new(duid: Vec<u8>) -> Self {
        Self {
            duid,
            address: true,
            prefix: true,
            rapid_commit: false,
            initial_retry: Duration::from_secs(1),
            renew_retry_min: Duration::from_secs(10),
        }
    }
}

/// An input to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// Start or restart.
    Start,
    /// A UDP payload arrived at the client port.
    Message(&'a [u8]),
    /// [`Client::deadline`] was reached.
    Deadline,
    /// Release all leases and stop.
    Release,
}

/// An output for the client's driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this UDP payload from port 546 of the link-local address to all servers.
    Send(Vec<u8>),
    /// Leases were obtained or renewed.
    Bound {
        /// Its address.
        address: Option<Ipv6Addr>,
        /// Its delegated prefix.
        prefix: Option<Ipv6Net>,
        /// DNS servers.
        dns: Vec<Ipv6Addr>,
        /// Valid lifetime in seconds.
        valid_s: u32,
    },
    /// The leases must no longer be used: they were rejected or expired. Not emitted after [`Event::Release`].
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Bound {
    server: Vec<u8>,
    ias: Vec<Ia>,
    t1_at: Tick,
    t2_at: Tick,
    expires_at: Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Stopped, or waiting to restart.
    Idle {
        start_at: Option<Tick>,
    },
    Soliciting {
        retry: Backoff,
    },
    Requesting {
        server: Vec<u8>,
        ias: Vec<Ia>,
        retry: Backoff,
    },
    Bound {
        lease: Bound,
    },
    /// RENEW from T1 on, REBIND from T2 on.
    Extending {
        lease: Bound,
        is_rebinding: bool,
        retry_at: Tick,
    },
}

/// A DHCPv6 client.
#[derive(Clone, Debug)]
pub struct Client {
    cfg: Config,
    state: State,
    /// PRNG state for transaction IDs and jitter.
    random: u64,
    xid: u32,
    began_at: Tick,
}

impl Client {
    /// A client that waits for [`Event::Start`]. All its randomness comes from `seed`.
    #[must_use]
    pub fn new(cfg: Config, seed: u64) -> Self {
        let state = State::Idle { start_at: None };
        Self { cfg, state, random: seed, xid: 0, began_at: Tick::ZERO }
    }

    /// Returns when [`Event::Deadline`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        match &self.state {
            State::Idle { start_at } => *start_at,
            State::Soliciting { retry } | State::Requesting { retry, .. } => Some(retry.at),
            State::Bound { lease } => Some(lease.t1_at.min(lease.expires_at)),
            State::Extending { lease, is_rebinding, retry_at } => {
                let end = if *is_rebinding { lease.expires_at } else { lease.t2_at };
                Some(end.min(*retry_at))
            }
        }
    }

    /// Whether the client has a valid lease.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        self.lease().is_some()
    }

    /// Consumes one event.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick) -> Vec<Action> {
        match event {
            Event::Start => self.start(now),
            Event::Message(octets) => self.on_message(octets, now),
            // The driver's timer may fire early.
            Event::Deadline if self.deadline().is_none_or(|at| now < at) => vec![],
            Event::Deadline => self.on_deadline(now),
            Event::Release => self.on_release(now),
        }
    }

    fn lease(&self) -> Option<&Bound> {
        match &self.state {
            State::Bound { lease } | State::Extending { lease, .. } => Some(lease),
            State::Idle { .. } | State::Soliciting { .. } | State::Requesting { .. } => None,
        }
    }

    /// Returns `Lost` if the client has a lease.
    fn lost(&self) -> Vec<Action> {
        if self.is_bound() { vec![Action::Lost] } else { vec![] }
    }

    /// Drops any lease and starts soliciting.
    fn start(&mut self, now: Tick) -> Vec<Action> {
        let mut actions = self.lost();
        self.new_exchange(now);
        self.state = State::Soliciting { retry: self.first_retry(now) };
        actions.push(self.solicit(now));
        actions
    }

    fn on_deadline(&mut self, now: Tick) -> Vec<Action> {
        match self.state.clone() {
            State::Idle { .. } => self.start(now),
            State::Soliciting { mut retry } => {
                retry.repeat(self.cfg.initial_retry, &mut self.random, now);
                self.state = State::Soliciting { retry };
                vec![self.solicit(now)]
            }
            State::Requesting { retry, .. } if retry.sent >= REQUESTS_MAX => self.start(now),
            State::Requesting { server, ias, mut retry } => {
                retry.repeat(self.cfg.initial_retry, &mut self.random, now);
                let request = self.message(MessageType::Request, Some(&server), &ias, now);
                self.state = State::Requesting { server, ias, retry };
                vec![request]
            }
            State::Bound { lease } | State::Extending { lease, .. } => self.extend(lease, now),
        }
    }

    /// RENEW to the server that gave the lease, from T2 on REBIND to any. RFC 8415 §18.2.4, §18.2.5.
    fn extend(&mut self, lease: Bound, now: Tick) -> Vec<Action> {
        if now >= lease.expires_at {
            return self.start(now);
        }
        let is_rebinding = now >= lease.t2_at;
        let until = if is_rebinding { lease.expires_at } else { lease.t2_at };
        // A new message type starts a new exchange; retransmissions keep their transaction ID.
        let is_retransmission =
            matches!(self.state, State::Extending { is_rebinding: was, .. } if was == is_rebinding);
        if !is_retransmission {
            self.new_exchange(now);
        }
        let wait = (until.since(now) / 2).max(self.cfg.renew_retry_min);
        let (kind, server) = if is_rebinding {
            (MessageType::Rebind, None)
        } else {
            (MessageType::Renew, Some(lease.server.as_slice()))
        };
        let message = self.message(kind, server, &lease.ias, now);
        self.state = State::Extending { lease, is_rebinding, retry_at: now + wait };
        vec![message]
    }

    /// Handles a message. Malformed ones, and those for another client or exchange, are dropped.
    fn on_message(&mut self, octets: &[u8], now: Tick) -> Vec<Action> {
        let Ok(message) = Message::decode(octets) else { return vec![] };
        let is_ours = message.options.get(code::CLIENT_ID) == Some(&self.cfg.duid[..]);
        if message.xid != self.xid || !is_ours {
            return vec![];
        }
        // Every ADVERTISE and REPLY must name its server, which a later REQUEST, RENEW or RELEASE has to repeat.
        let Some(server) = message.options.get(code::SERVER_ID) else { return vec![] };
        let server = server.to_vec();
        let Ok(mut ias) = message.options.ias() else { return vec![] };

        // A valid lifetime of zero withdraws a lease. Only IAs that still have a lease are of use.
        for ia in &mut ias {
            ia.leases.retain(|lease| lease.valid_s > 0);
        }
        ias.retain(|ia| !ia.leases.is_empty());

        let is_soliciting = matches!(self.state, State::Soliciting { .. });
        match message.kind {
            // An ADVERTISE without a lease is ignored, so the client goes on soliciting. The REQUEST is a new exchange
            // with its own transaction ID, so further ADVERTISEs no longer match.
            MessageType::Advertise if is_soliciting && !ias.is_empty() => {
                self.new_exchange(now);
                let request = self.message(MessageType::Request, Some(&server), &ias, now);
                self.state = State::Requesting { server, ias, retry: self.first_retry(now) };
                vec![request]
            }
            MessageType::Reply => self.on_reply(server, ias, &message.options, now),
            MessageType::Advertise
            | MessageType::Solicit
            | MessageType::Request
            | MessageType::Confirm
            | MessageType::Renew
            | MessageType::Rebind
            | MessageType::Release
            | MessageType::Decline
            | MessageType::Reconfigure
            | MessageType::InformationRequest => vec![],
        }
    }

    fn on_reply(
        &mut self,
        server: Vec<u8>,
        ias: Vec<Ia>,
        options: &Options,
        now: Tick,
    ) -> Vec<Action> {
        match self.state {
            State::Idle { .. } | State::Bound { .. } => vec![],
            // RFC 8415 §18.2.10: a REPLY to a SOLICIT must have the Rapid Commit option.
            State::Soliciting { .. } if options.get(code::RAPID_COMMIT).is_none() => vec![],
            State::Soliciting { .. } | State::Requesting { .. } | State::Extending { .. } => {
                if !ias.is_empty() {
                    return self.bind(server, ias, options);
                }
                let actions = self.lost();
                // The server granted nothing. Pause to avoid a tight request loop.
                self.state = State::Idle { start_at: Some(self.first_retry(now).at) };
                actions
            }
        }
    }

    /// Binds the lease. It counts from the start of the exchange, since a REPLY does not identify which retransmission
    /// it answers.
    fn bind(&mut self, server: Vec<u8>, ias: Vec<Ia>, options: &Options) -> Vec<Action> {
        let leases = ias.iter().flat_map(|ia| &ia.leases);
        let valid_s = leases.clone().map(|lease| lease.valid_s).min().unwrap_or(0);
        let preferred_s = leases.map(|lease| lease.preferred_s).min().unwrap_or(0);

        // A timer of 0 lets the client choose. It takes 1/2 and 4/5 of the preferred lifetime. RFC 8415 §21.4.
        let t1_s = ias.iter().map(|ia| ia.t1_s).filter(|s| *s > 0).min();
        let t2_s = ias.iter().map(|ia| ia.t2_s).filter(|s| *s > 0).min();
        let t1_s = t1_s.unwrap_or(preferred_s / 2);
        let t2_s = t2_s.unwrap_or(preferred_s - preferred_s.div_ceil(5)).max(t1_s);

        let bound = Action::Bound {
            address: first_net(&ias, IaKind::Address).map(Ipv6Net::address),
            prefix: first_net(&ias, IaKind::Prefix),
            dns: options.addresses(code::DNS).unwrap_or_default(),
            valid_s,
        };
        let t1_at = self.began_at + Duration::from_secs(t1_s.into());
        let t2_at = self.began_at + Duration::from_secs(t2_s.into());
        let expires_at = self.began_at + Duration::from_secs(valid_s.into());
        self.state = State::Bound { lease: Bound { server, ias, t1_at, t2_at, expires_at } };
        vec![bound]
    }

    /// RFC 8415 §18.2.7. Sent once, without retransmission.
    fn on_release(&mut self, now: Tick) -> Vec<Action> {
        let lease = self.lease().cloned();
        self.new_exchange(now);
        self.state = State::Idle { start_at: None };
        let Some(Bound { server, ias, .. }) = lease else { return vec![] };
        vec![self.message(MessageType::Release, Some(&server), &ias, now)]
    }

    fn solicit(&self, now: Tick) -> Action {
        let mut ias = Vec::new();
        if self.cfg.address {
            ias.push(Ia::new(IaKind::Address, 1));
        }
        if self.cfg.prefix {
            ias.push(Ia::new(IaKind::Prefix, 1));
        }
        self.message(MessageType::Solicit, None, &ias, now)
    }

    fn message(&self, kind: MessageType, server: Option<&[u8]>, ias: &[Ia], now: Tick) -> Action {
        let mut message = Message::new(kind, self.xid);
        let options = &mut message.options;
        options.push(code::CLIENT_ID, &self.cfg.duid);
        if let Some(server) = server {
            options.push(code::SERVER_ID, server);
        }
        let elapsed = u16::try_from(now.since(self.began_at).as_millis() / 10).unwrap_or(u16::MAX);
        options.push(code::ELAPSED_TIME, &elapsed.to_be_bytes());
        if kind == MessageType::Solicit && self.cfg.rapid_commit {
            options.push(code::RAPID_COMMIT, &[]);
        }
        if kind != MessageType::Release {
            options.push(
                code::OPTION_REQUEST,
                &[code::DNS, code::DOMAINS].map(u16::to_be_bytes).concat(),
            );
        }
        for ia in ias {
            options.push_ia(ia);
        }
        Action::Send(message.encode())
    }

    fn new_exchange(&mut self, now: Tick) {
        let [_, _, _, _, _, x0, x1, x2] = backoff::next(&mut self.random).to_be_bytes();
        self.xid = u32::from_be_bytes([0, x0, x1, x2]);
        self.began_at = now;
    }

    fn first_retry(&mut self, now: Tick) -> Backoff {
        Backoff::first(self.cfg.initial_retry, &mut self.random, now)
    }
}

/// Returns the first address or prefix of a kind. Every IA must contain a lease.
fn first_net(ias: &[Ia], kind: IaKind) -> Option<Ipv6Net> {
    ias.iter().find(|ia| ia.kind == kind).map(|ia| ia.leases[0].net)
}
