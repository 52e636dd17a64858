//! Timer profiles.

use super::{JOIN_TIMEOUT, REQUEST_TIMEOUT};
use quorum_lease::Timing;
use std::time::Duration;

/// Timer profile of a lab cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Profile {
    /// 5 / 30 ms; rejected like `fast`.
    Fastest,
    /// 10 / 80 ms; rejected on hosts that cannot meet these timers.
    Fast,
    /// 25 / 200 ms.
    #[default]
    Default,
    /// 200 / 1500 ms.
    Wan,
}

impl Profile {
    /// The name in the daemon's configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fastest => "fastest",
            Self::Fast => "fast",
            Self::Default => "default",
            Self::Wan => "wan",
        }
    }

    /// Timeout of API requests. It is short where a scenario measures how soon another node responds.
    pub(super) fn request_timeout(self) -> Duration {
        match self {
            Self::Fastest | Self::Fast | Self::Default => REQUEST_TIMEOUT,
            Self::Wan => JOIN_TIMEOUT,
        }
    }

    /// The duration of a quorum lease.
    #[must_use]
    pub fn lease(self) -> Duration {
        match self {
            Self::Fastest => Timing::FASTEST.lease,
            Self::Fast => Timing::FAST.lease,
            Self::Default => Timing::DEFAULT.lease,
            Self::Wan => Timing::WAN.lease,
        }
    }
}
