//! Who may do what at a node: credentials, permissions, versions, logins, streams.

mod credentials;
mod events;
mod lockout;
mod openapi;
mod permissions;
mod refusals;
mod sockets;
mod stock;
mod two_factor;
mod versions;
