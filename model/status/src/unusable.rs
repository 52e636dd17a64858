//! Proposes the command that gives an unusable value from RADIUS a meaning.

use model::{UnusableKind, UnusableValue};

/// Returns a text as one word of a shell command.
#[must_use]
pub fn shell_word(text: &str) -> String {
    // A NUL cannot be quoted, and other control characters would act on the operator's terminal.
    let text = text.replace(char::is_control, "?");
    shlex::try_quote(&text).map(Into::into).unwrap_or_default()
}

/// Says what the operator can do about a value, without a full stop.
#[must_use]
pub fn advice(unusable: &UnusableValue) -> String {
    let value = shell_word(&unusable.value);
    let define = match unusable.kind {
        UnusableKind::Plan => {
            format!("For a tariff, run `bngctl plan set {value} --down RATE --up RATE`. ")
        }
        UnusableKind::Pool => format!("For addresses, run `bngctl pool add {value} NETWORK`. "),
        UnusableKind::Limit => {
            format!("For a shared limit, run `bngctl limit set {value} --down RATE --up RATE`. ")
        }
        UnusableKind::Filter | UnusableKind::Other => String::new(),
        UnusableKind::Rate => {
            return format!(
                "Correct the rate in billing, or define it in radius.attributes. To give the rate of the plan or pool instead, even if that is unlimited, run `bngctl radius map {value} ignore`"
            );
        }
    };
    format!(
        "{define}If it blocks a subscriber, run `bngctl radius map {value} walled-garden`. If it is harmless, run `bngctl radius map {value} ignore`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_one_word_of_the_command() {
        for text in ["Reject_1", "Gold 100", "$(reboot); 'x'", ""] {
            assert_eq!(shlex::split(&shell_word(text)), Some(vec![text.to_owned()]));
        }
        assert!(!shell_word("a\nb\u{1b}").contains(char::is_control));
    }
}
