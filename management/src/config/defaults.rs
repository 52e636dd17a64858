//! Converts trees to and from their stored form, which spells out the settings whose defaults have changed.

use super::tree::{self, Tree};
use api::types::config::former_defaults::{ChangedDefault, read_stored};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

impl Tree {
    /// Returns the settings of this tree whose defaults have changed.
    pub(super) fn changed_defaults(&self) -> Vec<ChangedDefault> {
        let pools = self.at(&["pools"]).and_then(Self::members).into_iter().flatten();
        let with_nat =
            pools.filter(|(_, pool)| pool.at(&["nat"]).and_then(Self::members).is_some());
        ChangedDefault::all(with_nat.map(|(name, _)| name.to_string()))
    }

    /// Returns the stored form.
    pub(super) fn to_stored(&self) -> Self {
        let mut stored = self.clone();
        for setting in self.changed_defaults() {
            let keys = setting.keys();
            if self.at(&keys).is_none() {
                // This fails only in an invalid candidate, which has something else in place of the section.
                let _ = tree::set(&mut stored, &keys, setting.current().into());
            }
        }
        stored
    }

    /// Reads the stored form.
    pub(super) fn from_stored<'de, D: Deserializer<'de>>(stored: D) -> Result<Self, D::Error> {
        let mut tree = Value::deserialize(stored)?;
        read_stored(&mut tree);
        Ok(tree.into())
    }
}
