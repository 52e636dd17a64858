//! Output of `bngctl cluster clock`.

use crate::format::{time, yes_no};
use crate::output;
use api::types::clock::ClockInfo;

/// Formats a clock offset: `in sync`, `7200 s ahead`, `12 s behind` or `unknown`.
pub(crate) fn offset_text(offset_s: Option<i64>) -> String {
    match offset_s {
        None => "unknown".to_owned(),
        Some(0) => "in sync".to_owned(),
        Some(s) if s > 0 => format!("{s} s ahead"),
        Some(s) => format!("{} s behind", s.unsigned_abs()),
    }
}

pub(super) fn text(clock: &ClockInfo) -> String {
    // The API reports the clocks' offset from the cluster time; show the cluster time's offset from the clocks.
    let cluster = offset_text(clock.offset_s.map(|s| -s));
    let mut pairs = vec![
        ("time", time(clock.time)),
        ("offset", cluster),
        ("being corrected", yes_no(clock.is_being_set).to_owned()),
        ("node synchronised", yes_no(clock.synchronised).to_owned()),
    ];
    if clock.leases_longer_s > 0 {
        pairs.push(("leases extended by", format!("{} s", clock.leases_longer_s)));
    }
    let mut table = output::table(&["NODE", "OFFSET"]).csv_title("OFFSET", "ITS CLOCK");
    for node in &clock.nodes {
        table.add_row([node.name.clone(), offset_text(node.offset_s)]);
    }
    format!("{}\n\n{}", output::pairs(&pairs), output::rows(&table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_shows_its_direction() {
        let rows = [
            (None, "unknown"),
            (Some(0), "in sync"),
            (Some(7200), "7200 s ahead"),
            (Some(-9), "9 s behind"),
        ];
        for (offset_s, want) in rows {
            assert_eq!(offset_text(offset_s), want);
        }
    }
}
