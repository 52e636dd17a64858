//! Operators: their identity, passwords, connections and single sign-on.

pub mod caller;
pub mod connections;
pub mod oauth;
pub mod password;
pub mod secret;
