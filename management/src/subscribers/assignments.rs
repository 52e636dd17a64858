//! The assignment log: who had which address, prefix and port block, and when.
//!
//! Every node writes the same records to its own disk, from the change feed. One data node sends them from there to the
//! collectors. The design is in docs/internals/adr/0015-assignment-log.md.

pub mod archive;
mod copy;
mod export;
mod files;
mod ipfix;
mod nat_rules;
mod parts;
mod record;
mod retention;
mod room;
mod search;
mod syslog;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use copy::{offer, serve};
pub use record::Resource;
pub(crate) use retention::deletion_warning;
pub use search::{search, search_alone, search_here};
pub use writer::Writer;

use context::NodeContext;
use std::path::PathBuf;

/// Starts the writer, the exporters, and the tasks that delete and copy files.
pub(crate) fn start(context: &NodeContext) {
    context.supervise("assignment log", writer::run);
    context.supervise("assignment retention", retention::run);
    context.supervise("assignment copies", copy::run);
    for format in [export::Format::Syslog, export::Format::Ipfix] {
        context.supervise("assignment export", move |context| export::run(context, format));
    }
}

fn directory(context: &NodeContext) -> PathBuf {
    context.config.data_dir.join("assignments")
}
