//! The settings of `bngd.toml` for operation without a quorum.

use super::InvalidValue;
use serde::Deserialize;
use std::time::Duration;
use toml::Spanned;

/// Maximum of both settings: a day.
const MAX_S: u32 = 86_400;
/// Minimum duration of a hold, which must outlast a few renewals.
const DURATION_MIN_S: u32 = 5;

/// The behaviour of an active node that loses the quorum and has no hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WithoutQuorum {
    /// It stops forwarding.
    #[default]
    Stop,
    /// It goes on while no other data node replies to its port probes.
    Continue,
}

/// When and for how long an active node holds its groups without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldConfig {
    /// The duration of a hold; 0 disables holds.
    pub duration_s: u32,
    /// How long a voter must be silent before it counts as failed.
    pub after: Duration,
    /// The behaviour without a quorum and without a hold.
    pub without_quorum: WithoutQuorum,
}

impl Default for HoldConfig {
    fn default() -> Self {
        Self {
            duration_s: 600,
            after: Duration::from_secs(60),
            without_quorum: WithoutQuorum::Stop,
        }
    }
}

impl HoldConfig {
    pub(super) fn check(
        duration_s: Option<Spanned<u32>>,
        after_s: Option<Spanned<u32>>,
        without_quorum: WithoutQuorum,
    ) -> Result<Self, InvalidValue> {
        let mut config = Self { without_quorum, ..Self::default() };
        if let Some(set) = duration_s {
            config.duration_s = *set.get_ref();
            if !matches!(config.duration_s, 0 | DURATION_MIN_S..=MAX_S) {
                let problem = format!("must be {DURATION_MIN_S} to {MAX_S}, or 0 for no holds");
                return Err((set.span().start, "cluster.hold_s", problem));
            }
        }
        if let Some(set) = after_s {
            if *set.get_ref() > MAX_S {
                let problem = format!("must be at most {MAX_S}");
                return Err((set.span().start, "cluster.hold_after_s", problem));
            }
            config.after = Duration::from_secs(set.into_inner().into());
        }
        Ok(config)
    }
}
