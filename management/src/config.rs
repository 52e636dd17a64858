//! Cluster configuration: running and candidate trees, version archive, and confirmed commits with automatic rollback.
//!
//! Groups and pools live in the replicated state, where `apply` validates and uses them. The tree reads them from
//! there, and a commit turns their changes into commands in the same Raft log entry. Everything else is stored in the
//! document `running`.

pub(crate) mod affected;
mod amend;
mod archive;
mod commit;

mod compile;
mod confirm;
mod convert;
mod defaults;
mod delta;
mod direct;
mod emptied_lists;
mod firewall;
mod interfaces;
mod l2tp;
mod levels;
pub(crate) mod limits;
mod missing_rates;
pub(crate) mod mistakes;
mod pending;
mod permissions;
mod pool_order;
mod recipients;
mod references;
pub mod rehearsal;
mod running;
mod secrets;
mod services;
mod simulation;
mod store;
mod stored;
#[cfg(test)]
pub(crate) mod tests;
mod tree;
pub(crate) mod upgrade;
mod uplinks;
mod urls;
mod vpn;

pub use amend::{Amendment, Planner};
pub use api::url_mask::MASK;
pub use commit::{dry_run_changes, dry_run_here, first};
pub use compile::groups_and_pools;
pub use confirm::watch;
pub(crate) use confirm::{problem as rollback_problem, unconfirmed};
pub use direct::TreeSource;
pub(crate) use missing_rates::pool_without_rate;
pub use recipients::unmasked;
pub use secrets::masked;
pub use store::ConfigStore;
pub use stored::meta_of_running;
pub use stored::unchanged;
pub use urls::{UrlVisibility, shown_url, unmasked_url};
