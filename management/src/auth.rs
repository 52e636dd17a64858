//! Operators: their identity, passwords, connections, single sign-on and login by RADIUS.

pub mod allowlist;
pub mod caller;
pub mod connections;
pub mod external;
pub mod oauth;
pub mod password;
pub mod radius;
pub mod secret;
