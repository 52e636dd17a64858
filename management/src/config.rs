//! The configuration of the cluster: a running and a candidate tree, an archive, and commits that
//! go back unless confirmed.
//!
//! Groups and pools live in the replicated state, where `apply` checks and uses them; the tree shows
//! them from there, and a commit turns its differences into commands of the same log entry. All else
//! is in the document `running`.

mod affected;
mod amend;
mod archive;
mod commit;
mod companions;
mod compile;
mod confirm;
mod direct;
mod firewall;
mod interfaces;
mod news;
mod pending;
mod secrets;
mod shown;
mod store;
mod stored;
#[cfg(test)]
mod tests;
mod tree;
mod tunnels;
mod uplinks;

pub use amend::Amendment;
pub use commit::{dry_run_changes, dry_run_here, first};
pub use confirm::watch;
pub use direct::Wanted;
pub use store::ConfigStore;
pub use stored::meta_of_running;
pub use stored::unchanged;
