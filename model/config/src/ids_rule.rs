//! The header of one of Suricata's rules.

use super::IdsAction;

/// The parts of a rule that Tandem reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleHeader<'a> {
    /// Its action.
    pub action: IdsAction,
    /// Its signature ID.
    pub sid: u32,
    /// Its message, with the rule's escapes.
    pub msg: &'a str,
}

impl<'a> RuleHeader<'a> {
    /// Suricata's limit on the length of a rule.
    const BYTES_MAX: usize = 8191;

    /// Reads a line of a rule file. Returns `None` for a comment and for anything else that is no rule.
    #[must_use]
    pub fn parse(line: &'a str) -> Option<Self> {
        if line.len() > Self::BYTES_MAX {
            return None;
        }
        let (head, options) = line.trim().strip_suffix(')')?.split_once('(')?;
        let action = match head.split_whitespace().next()? {
            "alert" => IdsAction::Alert,
            "drop" => IdsAction::Drop,
            "pass" => IdsAction::Pass,
            "reject" | "rejectsrc" | "rejectdst" | "rejectboth" => IdsAction::Reject,
            _ => return None,
        };
        Some(Self {
            action,
            sid: option_value(options, "sid")?.parse().ok()?,
            msg: option_value(options, "msg").unwrap_or_default().trim_matches('"'),
        })
    }
}

/// Returns the value of the first of a rule's options that has the name `wanted`.
fn option_value<'a>(options: &'a str, wanted: &str) -> Option<&'a str> {
    // A semicolon ends an option unless it is escaped, even inside quotes.
    let mut previous = ' ';
    let all = options.split(move |c: char| {
        let is_end = c == ';' && previous != '\\';
        previous = c;
        is_end
    });
    for option in all {
        if let Some((name, value)) = option.split_once(':')
            && name.trim() == wanted
        {
            return Some(value.trim());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_read_without_confusing_text_with_options() {
        let rule =
            r#"drop tcp any any -> any 80 (msg:"a\; sid:7 (b)"; content:"x"; sid: 9; rev:1;)"#;
        assert_eq!(
            RuleHeader::parse(rule),
            Some(RuleHeader { action: IdsAction::Drop, sid: 9, msg: r"a\; sid:7 (b)" })
        );
        for text in [
            "",
            "# alert ip any any -> any any (sid:1;)",
            "alert ip any any -> any any (msg:\"x\";)",
            "<html>",
        ] {
            assert_eq!(RuleHeader::parse(text), None, "{text}");
        }
    }
}
