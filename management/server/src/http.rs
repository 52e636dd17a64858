//! HTTP layer: router, authentication, authorization, OpenAPI document and streams.

pub(crate) mod access;
pub mod extract;
pub(crate) mod lockout;
mod openapi;
pub(crate) mod router;
pub(crate) mod routes;
pub(crate) mod stream;
mod swagger_ui;
mod tokens;

pub use openapi::openapi;
pub use router::{Routers, routers};
