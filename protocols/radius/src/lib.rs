//! RADIUS for a NAS, sans-IO: authentication (RFC 2865), accounting (RFC 2866, 2869), dynamic
//! authorisation (RFC 5176), and Status-Server (RFC 5997).
//!
//! There are two engines, both without sockets, clock or randomness:
//!
//! - [`Client`] sends requests to servers. A NAS has one for authentication and one for accounting,
//!   each with its own [`Config`].
//! - [`coa::Server`] receives CoA and Disconnect requests.
//!
//! # Driving a client
//!
//! The driver binds [`Config::sockets`] UDP sockets to port 0 (unconnected, so that all servers can be
//! reached from each), then feeds in events and executes the returned actions:
//!
//! | when | event |
//! |---|---|
//! | a subscriber logs in, or an accounting record is due | [`Event::Submit`] with [`Request::access`] or [`Record::request`] |
//! | a datagram arrives | [`Event::Datagram`] |
//! | [`Client::deadline`] is reached | [`Event::Deadline`] |
//! | the subscriber disconnects before the response | [`Event::Cancel`] |
//!
//! ```
//! use model::{Secret, Tick};
//! use radius::{Action, Client, Config, Credentials, Event, Identity, Nas, PortType, Request};
//!
//! let server = radius::Server {
//!     address: "192.0.2.10:1812".parse().unwrap(),
//!     secret: Secret::new("shared with this server"),
//! };
//! let mut client = Client::new(Config::authentication(vec![server]));
//! let identity = Identity {
//!     has_accel_ids: false,
//!     tunnel: None,
//!     line: Vec::new(),
//!     nas: Nas { identifier: "bng".into(), ..Nas::default() },
//!     username: "user1@isp".into(),
//!     session_id: "00000001000000a7".into(),
//!     port: None,
//!     port_id: "access0.100".into(),
//!     port_type: PortType::PppoeVlan,
//!     calling_station: "02:00:00:00:00:c1".into(),
//!     called_station: String::new(),
//!     circuit_id: vec![],
//!     remote_id: vec![],
//! };
//! let request = Request::access(&identity, Credentials::Pap { password: Secret::new("secret1").into() });
//! let random = [7; 16]; // From the operating system.
//! let submit = Event::Submit { token: radius::Token(1), request, random };
//! for action in client.step(submit, Tick::from_ms(0)) {
//!     match action {
//!         // sockets[socket].send_to(&payload, to)
//!         Action::Send { socket, to, payload } => println!("{socket} {to} {}", payload.len()),
//!         // Continue the subscriber's login, or mark the record as delivered.
//!         Action::Answered { token, answer } => println!("{token:?} {answer:?}"),
//!         // Reject the subscriber or fall back to local users. Retry a record later.
//!         Action::GaveUp { token, why } => println!("{token:?} {why}"),
//!         // Log an event.
//!         Action::ServerDown(address) | Action::ServerUp(address) => println!("{address}"),
//!         // Increment a drop counter.
//!         Action::Drop(reason) => println!("{}", reason.label()),
//!     }
//! }
//! assert!(client.deadline().is_some());
//! ```
//!
//! # Failover
//!
//! [`Identity`], [`Accept::username`], every Class and the start time of a session are stored in the
//! Raft log, so any node can build a [`Record`]. The client itself is not replicated: the new active
//! node resubmits every unconfirmed record with its original [`Record::at`], and a server recognises
//! duplicates by Acct-Session-Id, Acct-Status-Type and Event-Timestamp.
//!
//! # Message-Authenticator
//!
//! A response to an Access-Request is dropped if it lacks a Message-Authenticator (CVE-2024-3596),
//! unless [`Config::unsigned`] is set. FreeRADIUS sends the attribute since 3.2.5; older versions
//! do so if the reply list sets `Message-Authenticator`.

mod accounting;
mod answer;
mod attributes;
mod authenticator;
pub mod coa;
mod config;
mod dictionary;
mod error;
mod fsm;
mod health;
mod identifiers;
mod limits;
pub mod operator;
mod random;
mod rates;
mod request;
pub mod server;
mod session;
mod table;
mod unapplied;
mod window;
mod wire;

pub use accounting::{Record, Status, TerminateCause, Usage};
pub use answer::{Accept, Answer, FramedIp, Reject, Route};
pub use attributes::{AttributeId, Attributes, Value};
pub use config::{Config, SERVERS_MAX, Server};
pub use dictionary::{
    DICTIONARY, Definition, ValueType, attr, by_name, definition, describe, vendor,
};
pub use error::{BadValue, DropReason, EncodeError, GiveUp, Problem, WireError};
pub use fsm::{Action, Client, Event, Token};
pub use limits::{INTERIM_S_MIN, Limits, Names};
pub use rates::{RateLimit, is_rate};
pub use request::{Credentials, Request};
pub use session::{Addresses, Identity, Nas, PortType};
pub use table::{Mapping, Meaning, is_allowance, is_name};
pub use unapplied::{Unapplied, unapplied};
pub use window::Overload;
pub use wire::{Authenticator, Code, PACKET_OCTETS_MAX, Packet};
