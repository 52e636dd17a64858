//! LibreQoS's formats, as far as the imports of configurations and of customers share them.

use api::text::title_key;
use api::types::config::rate_text;
use model::{Rate, parse_rate};

/// The all-zero MAC address, a placeholder for a device that has none.
pub(super) const NO_MAC: model::MacAddr = model::MacAddr([0; 6]);

/// The start of the names of the plans that hold minimum rates.
const PLAN_PREFIX: &str = "libreqos-min-";
/// Number of lines, besides comments, in which the header is searched.
const FIRST_LINES: usize = 20;

/// Returns the name of the plan that guarantees these rates, such as `libreqos-min-5mbit-500kbit`.
#[must_use]
pub fn guarantee_plan(Rate { down_bps, up_bps }: Rate) -> String {
    format!("{PLAN_PREFIX}{}-{}", rate_text(down_bps), rate_text(up_bps))
}

/// Whether [`guarantee_plan`] has made this name.
#[must_use]
pub fn is_guarantee_plan(name: &str) -> bool {
    name.starts_with(PLAN_PREFIX)
}

/// Parses a rate in Mbit/s to bit/s. Integrations compute rates with many decimals, so it is rounded to kbit/s.
pub(super) fn megabits(text: &str) -> Option<u64> {
    let Ok(mbps) = text.trim().parse::<f64>() else {
        // A spreadsheet may have written a decimal comma or a unit.
        return parse_rate(&format!("{text}M")).or_else(|_| parse_rate(text)).ok();
    };
    let bps = parse_rate(&format!("{:.0}k", mbps * 1000.0)).ok()?;
    // A tiny rate must not be rounded to 0, which means that there is none.
    if bps > 0 || mbps == 0.0 { Some(bps) } else { None }
}

/// Whether a line is a comment. A spreadsheet puts one that has the separator in quotes.
fn is_comment(line: &str) -> bool {
    line.trim_start().trim_start_matches('"').starts_with('#')
}

/// Whether a line is the header of a `ShapedDevices.csv`.
fn is_header(line: &str) -> bool {
    let key = title_key(line);
    // Version 1.1 has the column `AP`.
    key.contains("downloadmin") && (key.contains("parentnode") || key.starts_with("idap"))
}

/// Returns a `ShapedDevices.csv` with empty lines in place of its comments, or `None` for another file.
pub(super) fn shaped_devices(text: &str) -> Option<String> {
    let lines = text.lines().filter(|line| !is_comment(line) && !title_key(line).is_empty());
    // The file of a spreadsheet may have the header after `sep=` or a title.
    if !lines.take(FIRST_LINES).any(is_header) {
        return None;
    }

    let mut rows = String::with_capacity(text.len());
    // A line inside a quoted cell is never a comment.
    let mut is_in_quotes = false;
    for line in text.lines() {
        if is_in_quotes || !is_comment(line) {
            rows += line;
            is_in_quotes ^= line.matches('"').count() % 2 == 1;
        }
        rows.push('\n');
    }
    Some(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn megabits_may_have_a_fraction_a_comma_or_a_unit() {
        for (text, want) in [
            ("155", Some(155_000_000)),
            ("0.125", Some(125_000)),
            ("33.333333333", Some(33_333_000)),
            ("1e3", Some(1_000_000_000)),
            ("2,5", Some(2_500_000)),
            ("20 Mbps", Some(20_000_000)),
            ("0", Some(0)),
            ("1,000", None),
            ("0.00001", None),
            ("-5", None),
            ("NaN", None),
            ("1e30", None),
            ("", None),
        ] {
            assert_eq!(megabits(text), want, "{text}");
        }
    }
}
