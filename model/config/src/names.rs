//! The names of nodes and customers, and the message for a name that does not exist.

use model::MacAddr;

/// Returns the canonical name of a customer: MAC addresses are normalised, other names are unchanged.
#[must_use]
pub fn customer_name(name: &str) -> String {
    // Without separators, the name may be a customer number.
    let has_separators = name.contains([':', '-', '.']);
    if has_separators && let Ok(mac) = name.parse::<MacAddr>() {
        return mac.to_string();
    }
    name.to_owned()
}

/// Checks the name of a node.
///
/// # Errors
/// The reason why no node can have it.
pub fn check_node_name(name: &str) -> Result<(), String> {
    let fits = (1..=32).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    if fits {
        Ok(())
    } else {
        Err(format!("{name:?} is not 1 to 32 characters of a-z, 0-9 and '-'"))
    }
}

/// The Jaro similarity from which a name is proposed in place of a mistyped one.
const SIMILARITY_MIN: f64 = 0.75;

/// Says that there is no `noun` of this name, and proposes the nearest of the `existing` names.
#[must_use]
pub fn no_such_name<'a, S: AsRef<str> + ?Sized + 'a>(
    noun: &str,
    name: &str,
    existing: impl IntoIterator<Item = &'a S>,
) -> String {
    let typed = name.to_lowercase();
    let scored = existing.into_iter().map(|other| {
        let other = other.as_ref();
        (strsim::jaro(&typed, &other.to_lowercase()), other)
    });
    match scored.max_by(|(a, _), (b, _)| a.total_cmp(b)) {
        Some((similarity, nearest)) if similarity >= SIMILARITY_MIN => {
            format!("there is no {noun} {name:?}; did you mean {nearest:?}?")
        }
        Some(_) | None => format!("there is no {noun} {name:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_name_is_proposed() {
        let rows = [
            ("GOLD", r#"there is no plan "GOLD"; did you mean "gold"?"#),
            ("Gold 100", r#"there is no plan "Gold 100"; did you mean "gold"?"#),
            ("home50", r#"there is no plan "home50"; did you mean "home-50"?"#),
            ("tin", r#"there is no plan "tin""#),
        ];
        for (name, want) in rows {
            assert_eq!(no_such_name("plan", name, ["gold", "home-50", "home-100"]), want);
        }
    }
}
