//! The source from which the running daemon was built.

use std::sync::OnceLock;

static CURRENT: OnceLock<BuildInfo> = OnceLock::new();

/// The commit of a build. Only the binary has it compiled in, so that a new commit rebuilds no library.
#[derive(Clone, Copy, Debug, Default)]
pub struct BuildInfo {
    /// Abbreviated hash.
    pub commit: Option<&'static str>,
    /// Time of the last source change in Unix seconds.
    pub source_date_s: Option<u64>,
}

impl BuildInfo {
    /// Makes this the value of [`Self::current`]. Only the first call has an effect.
    pub fn install(self) {
        CURRENT.get_or_init(|| self);
    }

    /// Returns what the binary has installed, or an empty value.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.get().copied().unwrap_or_default()
    }
}
