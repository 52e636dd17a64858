//! Lists of named objects in the configuration.

use serde::{Deserialize, Serialize};

/// All objects of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectList<T> {
    /// Their number.
    pub count: usize,
    /// The objects, in the order of their IDs.
    pub items: Vec<T>,
}
