//! What a commit must know about each part of the configuration. A section's own file declares it.

use crate::{Configuration, FieldError};
use model::{Permission, Pool};

/// A top-level section, or a key inside one that has its own level or permissions.
#[derive(Clone, Copy)]
pub struct Section {
    /// The path, with dots. For a level it may be a pattern: `*` stands for any name or list item, and a last segment
    /// `=word` for a new choice of an existing key.
    pub key: &'static str,
    /// The cluster level that introduced it. A commit refuses the key below that level, because an older node could not
    /// read it. So a new key must not be serialized while it has its default.
    pub level: u32,
    /// What a change needs besides the permission of the operation, which covers ordinary network settings. List any
    /// permission that a commit could otherwise bypass, such as with a credential.
    pub permissions: &'static [Permission],
    /// Whether each host applies it on its own and skips what it cannot support. A host cannot refuse its rollback.
    pub is_host_specific: bool,
    /// Finds the errors that the schema cannot express. The pools are empty if they have errors themselves.
    pub(crate) errors: fn(&Configuration, &[Pool]) -> Vec<FieldError>,
    /// Finds the values that are valid, but probably not what the operator wants.
    pub(crate) warnings: fn(&Configuration) -> Vec<FieldError>,
}

impl Section {
    /// Returns a section that has been there since the first release, and needs no permission and no check.
    pub(crate) const fn new(key: &'static str) -> Self {
        Self {
            key,
            level: 7,
            permissions: &[],
            is_host_specific: false,
            errors: |_, _| Vec::new(),
            warnings: |_| Vec::new(),
        }
    }

    /// Returns all sections.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        crate::SECTIONS.iter().copied().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_section_of_the_schema_is_declared() {
        let declared: BTreeSet<&str> = Section::all().map(|section| section.key).collect();
        // Each dialect is a section, since each has its own credential.
        for (prefix, name) in [("", "Configuration"), ("api.", "ApiConfig")] {
            let schema = &Configuration::schema()["components"]["schemas"][name];
            for key in schema["properties"].as_object().unwrap().keys() {
                let key = format!("{prefix}{key}");
                assert!(
                    declared.contains(&*key),
                    "declare {key}, and add it to SECTIONS in lib.rs"
                );
            }
        }
    }
}
