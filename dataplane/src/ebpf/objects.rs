//! The compiled eBPF programs.

use aya::include_bytes_aligned;
use std::borrow::Cow;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

static IN_USE: OnceLock<Objects> = OnceLock::new();

/// The object files that `bpf/compile` writes.
pub(super) struct Objects {
    /// The XDP and tc programs.
    pub(super) tandem: Cow<'static, [u8]>,
    /// The tracepoint programs.
    pub(super) trace: Cow<'static, [u8]>,
}

/// Returns the objects that this process loads. They are the built-in ones, unless [`use_ebpf_objects`] came first.
pub(super) fn in_use() -> &'static Objects {
    IN_USE.get_or_init(|| Objects {
        tandem: Cow::Borrowed(include_bytes_aligned!(concat!(env!("OUT_DIR"), "/tandem.bpf.o"))),
        trace: Cow::Borrowed(include_bytes_aligned!(concat!(env!("OUT_DIR"), "/trace.bpf.o"))),
    })
}

/// Makes this process load the eBPF objects in `dir` instead of the built-in ones, so that a benchmark or a test can run
/// edited programs without a Rust build. The daemon never calls this.
///
/// # Errors
/// Fails if a file cannot be read, or if the process has already chosen its objects.
pub fn use_ebpf_objects(dir: &Path) -> io::Result<()> {
    let objects = Objects {
        tandem: Cow::Owned(std::fs::read(dir.join("tandem.bpf.o"))?),
        trace: Cow::Owned(std::fs::read(dir.join("trace.bpf.o"))?),
    };
    IN_USE.set(objects).map_err(|_| io::Error::other("other eBPF objects are already in use"))
}
