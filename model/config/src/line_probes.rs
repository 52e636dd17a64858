//! The probes that measure the latency and loss of each subscriber's line.

use crate::{Configuration, FieldError, Section};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] =
    &[Section { level: 14, errors: |config, _| errors(config), ..Section::new("line_probes") }];

/// A line's next probe must not be sent while the reply to its last is awaited, since ARP replies all look the same.
const INTERVAL_MIN_S: u32 = 4;

/// Measures the latency and loss of every line, by LCP echo, ARP or neighbour solicitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LineProbesConfig {
    /// Seconds between two probes of a line, at least 4; 0 sends none. A node sends at most 2,000
    /// probes a second.
    #[schema(maximum = 300)]
    pub interval_s: u32,
}

impl Default for LineProbesConfig {
    fn default() -> Self {
        Self { interval_s: 10 }
    }
}

fn errors(config: &Configuration) -> Vec<FieldError> {
    if (1..INTERVAL_MIN_S).contains(&config.line_probes.interval_s) {
        let why = format!("must be 0, or at least {INTERVAL_MIN_S}");
        return vec![FieldError::new("line_probes.interval_s", why)];
    }
    Vec::new()
}
