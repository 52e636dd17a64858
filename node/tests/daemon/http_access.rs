//! API access control: credentials, permissions, `If-Match`, logins and streams.

mod credentials;
mod events;
mod fixture;
mod lockout;
mod openapi;
mod permissions;
mod refusals;
mod sockets;
mod two_factor;
mod versions;
