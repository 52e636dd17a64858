//! The assignment log: who had which address, prefix and port block, and when.
//!
//! Every node writes the same records to its own disk, from the change feed. One data node sends them from there to the
//! collectors. The design is in docs/internals/adr/0015-assignment-log.md.

mod export;
mod files;
mod ipfix;
mod record;
mod search;
mod syslog;
#[cfg(test)]
mod tests;
mod writer;

pub use record::Resource;
pub use search::{search, search_alone, search_here};
pub use writer::Writer;

use gateway::context::NodeContext;
use std::path::PathBuf;

/// Starts the writer and the exporters.
pub(crate) fn start(context: &NodeContext) {
    context.supervise("assignment log", writer::run);
    for format in [export::Format::Syslog, export::Format::Ipfix] {
        context.supervise("assignment export", move |context| export::run(context, format));
    }
}

fn directory(context: &NodeContext) -> PathBuf {
    context.config.data_dir.join("assignments")
}
