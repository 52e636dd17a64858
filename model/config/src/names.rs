//! The names of nodes and customers.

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
