//! Router advertisement state machine.
//!
//! Each subscriber has an advertiser of its own, on the node that serves the subscriber. At a *takeover* another node
//! of the cluster continues with the same router address, and with a new advertiser.

use super::wire::{ALL_NODES, Advertisement, Message, Packet, Prefix};
use super::{DropReason, RouterConfig};
use crate::backoff;
use model::{Ipv6Net, Tick};
use std::net::Ipv6Addr;
use std::time::Duration;

/// Number of initial advertisements after a start or a change. RFC 4861 §10.
const INITIAL_ADVERTISEMENTS: u8 = 3;
/// Maximum interval between initial advertisements. RFC 4861 §10.
const INITIAL_INTERVAL: Duration = Duration::from_secs(16);
/// Minimum interval between replies to a subscriber's solicitations.
const REPLY_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Time for which a withdrawn prefix is advertised as deprecated; hosts keep it at least this long. RFC 4862 §5.5.3.
const WITHDRAWN_VALID: Duration = Duration::from_secs(7200);
/// Maximum withdrawn prefixes advertised at once. Older ones are left to expire.
const WITHDRAWN_MAX: usize = 4;
/// Maximum Router Lifetime in seconds. RFC 4861 §6.2.1.
const LIFETIME_S_MAX: u16 = 9000;

/// An input to the advertiser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The link came up: start advertising.
    Start,
    /// This node took over the link. The router address is unchanged, so no immediate advertisement is needed. The next
    /// one is sent at a phase of the interval derived from the seed, so repeated failovers cannot postpone it
    /// indefinitely.
    Resume,
    /// A packet from the subscriber, starting at the IPv6 header.
    Packet(&'a [u8]),
    /// [`Advertiser::deadline`] was reached.
    Deadline,
    /// The subscriber's prefix was changed or removed.
    Prefix(Option<Ipv6Net>),
    /// IPv6 is being stopped: withdraw the default route and the prefix, best effort.
    Stop,
}

/// An output for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this IPv6 packet to the subscriber.
    Send(Vec<u8>),
    /// Count a dropped packet.
    Drop(DropReason),
}

/// Sends router advertisements and answers solicitations for one subscriber.
#[derive(Clone, Debug)]
pub struct Advertiser {
    prefix: Option<Ipv6Net>,
    /// Withdrawn prefixes, oldest first, with the time until which they are advertised.
    withdrawn: Vec<(Ipv6Net, Tick)>,
    /// Time of the next advertisement; `None` while stopped.
    next_at: Option<Tick>,
    /// Initial advertisements still to send.
    initial_left: u8,
    answered_at: Option<Tick>,
    random: u64,
}

impl Advertiser {
    /// An engine that waits for [`Event::Start`] or [`Event::Resume`]. Its jitter comes from `seed`.
    #[must_use]
    pub fn new(prefix: Option<Ipv6Net>, seed: u64) -> Self {
        Self {
            prefix,
            withdrawn: vec![],
            next_at: None,
            initial_left: 0,
            answered_at: None,
            random: seed,
        }
    }

    /// Returns when [`Event::Deadline`] is due. Early or repeated events are harmless.
    #[must_use]
    pub fn deadline(&self) -> Option<Tick> {
        self.next_at
    }

    /// Consumes one event; the only place where the engine changes.
    #[must_use]
    pub fn step(&mut self, event: Event<'_>, now: Tick, cfg: &RouterConfig) -> Vec<Action> {
        match event {
            Event::Start => self.start_advertising(now, cfg),
            Event::Resume => {
                // The hosts know the router already, so the quick initial advertisements are not repeated.
                self.initial_left = 0;
                // The next advertisement is due at a random phase of the interval. The phase is fixed on the clock,
                // not counted from now, so that repeated takeovers cannot postpone the advertisement.
                let ms = u64::try_from(cfg.interval.as_millis()).unwrap_or(u64::MAX).max(1);
                let phase = (now.as_ms() + backoff::next(&mut self.random) % ms) % ms;
                self.next_at = Some(now + Duration::from_millis(ms - phase));
                vec![]
            }
            Event::Packet(octets) => {
                vec![self.on_packet(octets, now, cfg).unwrap_or_else(Action::Drop)]
            }
            // The advertiser is stopped, or the driver's timer fired early.
            Event::Deadline if self.next_at.is_none_or(|at| now < at) => vec![],
            Event::Deadline => {
                self.initial_left = self.initial_left.saturating_sub(1);
                self.schedule(now, cfg);
                vec![self.advertisement(now, cfg)]
            }
            // An unchanged prefix must not restart the initial advertisements.
            Event::Prefix(prefix) if prefix == self.prefix => vec![],
            Event::Prefix(prefix) => {
                self.replace_prefix(prefix, now, cfg);
                // Unless the advertiser is stopped, hosts learn of the change at once.
                if self.next_at.is_none() { vec![] } else { self.start_advertising(now, cfg) }
            }
            Event::Stop if self.next_at.is_none() => vec![],
            Event::Stop => {
                self.replace_prefix(None, now, cfg);
                self.next_at = None;
                // A Router Lifetime of zero withdraws the default route.
                let cfg = RouterConfig { lifetime: Duration::ZERO, ..cfg.clone() };
                vec![self.advertisement(now, &cfg)]
            }
        }
    }

    /// Sets the subscriber's prefix. The former prefix is advertised as deprecated for a while.
    fn replace_prefix(&mut self, prefix: Option<Ipv6Net>, now: Tick, cfg: &RouterConfig) {
        if let Some(old) = std::mem::replace(&mut self.prefix, prefix) {
            let valid = WITHDRAWN_VALID.min(Duration::from_secs(cfg.valid_s.into()));
            self.withdrawn.push((old, now + valid));
        }
        self.withdrawn.retain(|(old, _)| Some(*old) != prefix);
        if self.withdrawn.len() > WITHDRAWN_MAX {
            self.withdrawn.remove(0);
        }
    }

    fn start_advertising(&mut self, now: Tick, cfg: &RouterConfig) -> Vec<Action> {
        self.initial_left = INITIAL_ADVERTISEMENTS - 1;
        self.schedule(now, cfg);
        vec![self.advertisement(now, cfg)]
    }

    /// Schedules the next advertisement with jitter, to avoid synchronisation. RFC 4861 §6.2.4.
    fn schedule(&mut self, now: Tick, cfg: &RouterConfig) {
        let max =
            if self.initial_left > 0 { cfg.interval.min(INITIAL_INTERVAL) } else { cfg.interval };
        self.next_at = Some(now + max * 3 / 4 + self.random_up_to(max / 4));
    }

    fn random_up_to(&mut self, max: Duration) -> Duration {
        let ms = u64::try_from(max.as_millis()).unwrap_or(u64::MAX).saturating_add(1);
        Duration::from_millis(backoff::next(&mut self.random) % ms)
    }

    /// Answers a Router Solicitation, or a Neighbor Solicitation for the router's own address.
    fn on_packet(
        &mut self,
        octets: &[u8],
        now: Tick,
        cfg: &RouterConfig,
    ) -> Result<Action, DropReason> {
        let packet = Packet::decode(octets)?.ok_or(DropReason::NotForRouter)?;
        match packet.message {
            // A stopped advertiser does not offer itself as a router.
            Message::RouterSolicitation { .. } if self.next_at.is_none() => {
                Err(DropReason::NotForRouter)
            }
            Message::RouterSolicitation { .. } => {
                // The limit keeps a flood of solicitations from causing a flood of advertisements.
                if self.answered_at.is_some_and(|at| now < at + REPLY_INTERVAL_MIN) {
                    return Err(DropReason::TooSoon);
                }
                self.answered_at = Some(now);
                Ok(self.advertisement(now, cfg))
            }
            // RFC 4861 §7.2.4. An unspecified source means duplicate address detection: the sender has no address to
            // reply to, so the reply goes to all nodes, as an unsolicited one.
            Message::NeighborSolicitation { target, .. } if target == cfg.router => {
                let solicited = !packet.src.is_unspecified();
                let message = Message::NeighborAdvertisement {
                    target,
                    router: true,
                    solicited,
                    overrides: true,
                    mac: cfg.mac,
                };
                let dst = if solicited { packet.src } else { ALL_NODES };
                Ok(send(cfg, dst, message))
            }
            Message::NeighborSolicitation { .. }
            | Message::NeighborAdvertisement { .. }
            | Message::RouterAdvertisement(_) => Err(DropReason::NotForRouter),
        }
    }

    /// Builds an advertisement of the current prefix and the withdrawn ones.
    fn advertisement(&mut self, now: Tick, cfg: &RouterConfig) -> Action {
        self.withdrawn.retain(|(_, until)| *until > now);

        let mut prefixes = Vec::new();
        if let Some(net) = self.prefix {
            prefixes.push(prefix_option(net, cfg.valid_s, cfg.preferred_s.min(cfg.valid_s), cfg));
        }
        for &(net, until) in &self.withdrawn {
            // A preferred lifetime of zero deprecates the prefix.
            let valid_s = u32::try_from(until.since(now).as_secs()).unwrap_or(u32::MAX);
            prefixes.push(prefix_option(net, valid_s, 0, cfg));
        }

        let lifetime_s = u16::try_from(cfg.lifetime.as_secs()).unwrap_or(u16::MAX);
        let lifetime_s = lifetime_s.min(LIFETIME_S_MAX);
        let message = Message::RouterAdvertisement(Advertisement {
            hop_limit: cfg.hop_limit,
            managed: cfg.managed,
            other: cfg.other,
            lifetime_s,
            mac: cfg.mac,
            mtu_octets: cfg.mtu_octets,
            prefixes,
            dns: cfg.dns.iter().take(RouterConfig::DNS_MAX).copied().collect(),
            dns_lifetime_s: lifetime_s.into(),
            captive_portal: cfg.captive_portal.clone(),
        });
        send(cfg, ALL_NODES, message)
    }
}

/// Builds a Prefix Information option.
fn prefix_option(net: Ipv6Net, valid_s: u32, preferred_s: u32, cfg: &RouterConfig) -> Prefix {
    // L is never set: the subscriber's hosts reach each other through their own router or through us.
    Prefix { net, on_link: false, autonomous: cfg.autonomous, valid_s, preferred_s }
}

fn send(cfg: &RouterConfig, dst: Ipv6Addr, message: Message) -> Action {
    Action::Send(Packet { src: cfg.router, dst, message }.encode())
}

#[cfg(test)]
mod tests;
