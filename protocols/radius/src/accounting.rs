//! Accounting records. RFC 2866, RFC 2869.
//!
//! A *service* is a named tariff or add-on that the server has activated within a session. It can have records of its
//! own beside those of the session. A *port block* is the range of ports on a public address that CGNAT gives a
//! session.

use crate::attributes::Attributes;
use crate::dictionary::attr;
use crate::request::Request;
use crate::session::{Addresses, Identity};
use model::{DownReason, Service, UnixMs};
use std::time::Duration;

/// Traffic counters of a session, summed across failovers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Octets from the subscriber, sent as Acct-Input-Octets and Acct-Input-Gigawords.
    pub input_octets: u64,
    /// Octets to the subscriber.
    pub output_octets: u64,
    /// Packets from the subscriber. The attribute has 32 bits, so the count saturates.
    pub input_packets: u64,
    /// Packets to the subscriber.
    pub output_packets: u64,
}

/// Acct-Terminate-Cause. RFC 2866 §5.10.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum TerminateCause {
    /// The subscriber disconnected.
    UserRequest = 1,
    /// The subscriber stopped responding.
    LostCarrier = 2,
    /// Idle-Timeout expired.
    IdleTimeout = 4,
    /// Session-Timeout expired.
    SessionTimeout = 5,
    /// An operator or a Disconnect-Request ended it.
    AdminReset = 6,
    /// The NAS ended the session for a reason other than an error.
    NasRequest = 10,
    /// The NAS restarted and lost its sessions.
    NasReboot = 11,
    /// The NAS cannot provide the requested service.
    ServiceUnavailable = 15,
    /// The subscriber's input was in error.
    UserError = 17,
}

impl From<DownReason> for TerminateCause {
    fn from(reason: DownReason) -> Self {
        match reason {
            DownReason::UserRequest => Self::UserRequest,
            // A lease expires when its client has stopped renewing it.
            DownReason::LostCarrier | DownReason::Expired => Self::LostCarrier,
            DownReason::AdminReset | DownReason::LeaseEnded => Self::AdminReset,
            DownReason::Declined => Self::UserError,
            DownReason::Replaced | DownReason::QuotaUsedUp => Self::NasRequest,
            DownReason::NegotiationFailed => Self::ServiceUnavailable,
            DownReason::SessionTimeout => Self::SessionTimeout,
            DownReason::IdleTimeout => Self::IdleTimeout,
        }
    }
}

/// Acct-Status-Type, with the data that belongs to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The session began.
    Start,
    /// Interim-Update of a running session.
    Interim(Usage),
    /// The session ended.
    Stop(Usage, TerminateCause),
}

impl Status {
    const fn number(self) -> u32 {
        match self {
            Self::Start => 1,
            Self::Stop(..) => 2,
            Self::Interim(_) => 3,
        }
    }
}

/// One accounting record of a session. RFC 2866 §4.1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The session's identity, equal in all of its records.
    pub identity: Identity,
    /// Every Class attribute of the Access-Accept, unmodified.
    pub class: Vec<Vec<u8>>,
    /// The session's addresses and prefixes.
    pub addresses: Addresses,
    /// Start time of the session.
    pub started_at: UnixMs,
    /// Event-Timestamp. It does not change if the record is sent later or by another node.
    pub at: UnixMs,
    /// The record type and its counters.
    pub status: Status,
    /// The service that it is about, with the Acct-Session-Id of the whole session.
    pub service: Option<(Service, String)>,
}

impl Record {
    /// Builds the Accounting-Request. `now` must come from the clock that stamped `at`, because their difference
    /// becomes the Acct-Delay-Time.
    #[must_use]
    pub fn request(&self, now: UnixMs) -> Request {
        let mut attributes = Attributes::default();
        attributes.push(attr::ACCT_STATUS_TYPE, &self.status.number());
        self.identity.push_to(&mut attributes);
        self.addresses.push_to(&mut attributes);

        // A session's record lists its port blocks. A service's record names the service instead, in the attributes of
        // the vendor that activated it.
        match &self.service {
            None => {
                // Each block is marked as allocated or released (RFC 8045), and the end of the session releases them
                // all.
                let is_released = matches!(self.status, Status::Stop(..));
                self.addresses.push_port_blocks(&mut attributes, is_released);
            }
            Some((service, session)) if service.is_cisco => {
                // In Cisco-Service-Info, the prefix `N` marks the service's name.
                attributes.push(attr::CISCO_SERVICE_INFO, &format!("N{}", service.text));
                attributes.push(attr::CISCO_AVPAIR, &format!("parent-session-id={session}"));
            }
            Some((service, _)) => attributes.push(attr::ERX_SERVICE_SESSION, &service.text),
        }

        for class in &self.class {
            attributes.push(attr::CLASS, class);
        }
        push_time(&mut attributes, self.at);
        match self.status {
            Status::Start => {}
            Status::Interim(usage) => self.push_usage(&mut attributes, usage),
            Status::Stop(usage, cause) => {
                self.push_usage(&mut attributes, usage);
                attributes.push(attr::ACCT_TERMINATE_CAUSE, &u32::from(cause as u8));
            }
        }
        Request::accounting(attributes, since(now, self.at))
    }

    fn push_usage(&self, attributes: &mut Attributes, usage: Usage) {
        let time_s = saturate(since(self.at, self.started_at).as_secs());
        attributes.push(attr::ACCT_SESSION_TIME, &time_s);
        let (high, low) = split(usage.input_octets);
        attributes.push(attr::ACCT_INPUT_OCTETS, &low);
        attributes.push(attr::ACCT_INPUT_GIGAWORDS, &high);
        let (high, low) = split(usage.output_octets);
        attributes.push(attr::ACCT_OUTPUT_OCTETS, &low);
        attributes.push(attr::ACCT_OUTPUT_GIGAWORDS, &high);
        attributes.push(attr::ACCT_INPUT_PACKETS, &saturate(usage.input_packets));
        attributes.push(attr::ACCT_OUTPUT_PACKETS, &saturate(usage.output_packets));
    }
}

fn push_time(attributes: &mut Attributes, at: UnixMs) {
    attributes.push(attr::EVENT_TIMESTAMP, &saturate(at.as_secs()));
}

fn since(later: UnixMs, earlier: UnixMs) -> Duration {
    Duration::from_millis(later.0.saturating_sub(earlier.0))
}

fn saturate(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// Splits a counter into its upper and lower 32 bits.
fn split(octets: u64) -> (u32, u32) {
    let [a, b, c, d, rest @ ..] = octets.to_be_bytes();
    (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes(rest))
}
