//! The frozen JSON of a pair by direction, in the messages and documents about shared limits.

use model::DownAndUp;
use serde::{Deserialize, Serialize};

/// A [`DownAndUp`] as the array `[upload, download]`. Convert it to read its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UpThenDown<T>([T; 2]);

impl<T> From<DownAndUp<T>> for UpThenDown<T> {
    fn from(pair: DownAndUp<T>) -> Self {
        Self([pair.up, pair.down])
    }
}

impl<T> From<UpThenDown<T>> for DownAndUp<T> {
    fn from(array: UpThenDown<T>) -> Self {
        let [up, down] = array.0;
        Self { down, up }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upload_comes_first() {
        let pair = DownAndUp { down: 100_u64, up: 20 };
        assert_eq!(serde_json::to_string(&UpThenDown::from(pair)).unwrap(), "[20,100]");
        let decoded: UpThenDown<u64> = serde_json::from_str("[20,100]").unwrap();
        assert_eq!(DownAndUp::from(decoded), pair);
    }
}
