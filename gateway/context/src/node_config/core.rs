//! The core interfaces in `[dataplane]`.

use super::{Config, InvalidValue};
use dataplane::Core;
use std::collections::BTreeSet;
use toml::Spanned;

impl Config {
    /// Returns how this node is attached to the core.
    #[must_use]
    pub fn core(&self) -> &Core {
        self.dataplane.as_ref().map_or(&Core::None, |plane| &plane.core)
    }
}

pub(super) fn check_core(
    shared: Option<String>,
    routed: Option<Spanned<Vec<String>>>,
) -> Result<Core, InvalidValue> {
    let Some(routed) = routed else { return Ok(shared.map_or(Core::None, Core::Shared)) };
    let names = routed.get_ref();
    let max = Core::INTERFACES_MAX;
    let has_duplicates = BTreeSet::from_iter(names).len() < names.len();
    let problem = if shared.is_some() {
        "replaces `core`; remove one of the two".to_owned()
    } else if !(1..=max).contains(&names.len()) || has_duplicates {
        format!("must list 1 to {max} different interfaces")
    } else {
        return Ok(Core::Routed(routed.into_inner()));
    };
    Err((routed.span().start, "dataplane.routed_core", problem))
}

#[cfg(test)]
mod tests {
    use crate::node_config::tests::{GOOD, error_text};

    #[test]
    fn a_routed_core_lists_different_interfaces_instead_of_core() {
        for (lines, problem) in [
            ("core = \"a\"\nrouted_core = [\"b\"]", "replaces `core`"),
            ("routed_core = []", "must list 1 to 8"),
            ("routed_core = [\"a\", \"a\"]", "must list 1 to 8"),
        ] {
            let error = error_text(&GOOD.replace("core = \"core\"", lines));
            assert!(error.contains(&format!("dataplane.routed_core: {problem}")), "{error}");
        }
    }
}
