//! Webhooks with at-least-once delivery. The Raft leader posts the events, and a new leader resumes from the replicated
//! cursor.
//!
//! The cursor is written after delivery, at most once per second, so a crash may repeat deliveries but loses none.

pub(crate) mod backfill;
mod deliver;
mod post;
mod store;

pub use deliver::run;
pub(crate) use deliver::{Delivery, Failure, Source, Worker};
pub use store::Webhooks;
pub(crate) use store::{Cursor, PLUGIN_ID, cursor, failing};
