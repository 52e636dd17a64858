//! A session's shared limit.

use crate::format::{amount, measured_rate};
use api::types::limits::SessionLimit;

/// Returns the rows of `session show` for a member of a limit.
pub(super) fn rows(limit: &SessionLimit) -> Vec<(&'static str, String)> {
    let above = String::from_iter(limit.parents.iter().map(|parent| format!(", in {parent}")));
    let membership = format!("{} (by {}){above}", limit.name, limit.matched_by.text());
    let mut rows = vec![("shared limit", membership)];
    let down = limit.guaranteed_down_bps;
    let up = limit.guaranteed_up_bps;
    if down > 0 || up > 0 {
        rows.push(("guaranteed", format!("{} down, {} up", amount(down), amount(up))));
    }
    for (direction, by) in [("download", &limit.down_limited_by), ("upload", &limit.up_limited_by)]
    {
        if let Some(by) = by {
            let bps = measured_rate(by.rate_bps);
            rows.push(("slowed", format!("{direction} to {bps}, because {} is full", by.limit)));
        }
    }
    rows
}
