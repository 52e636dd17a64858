//! Fixtures and mock servers that the test modules share.

pub(crate) mod accounting;
pub(crate) mod acme;
pub(crate) mod call;
pub(crate) mod l2tp;
pub(crate) mod mock;
pub(crate) mod operations;
pub(crate) mod ports;
pub(crate) mod receiver;
pub(crate) mod s3;
pub(crate) mod site;
pub(crate) mod smtp;
pub(crate) mod snapshot;
pub(crate) mod totp;
pub(crate) mod trio;
