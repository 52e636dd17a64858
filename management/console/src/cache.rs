//! Short-lived cache for expensive values, shared by users with the same permissions.

use crate::clock::now;
use api::PermissionSet;
use tokio::sync::Mutex;

/// The permissions that a value was computed with, its Unix time in seconds, and the value.
type Entry<T> = (PermissionSet, u64, T);

#[derive(Debug)]
pub(crate) struct Cache<T>(Mutex<Vec<Entry<T>>>);

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Cache<T> {
    /// Returns the cached value if it is younger than `ttl_s` seconds; otherwise awaits `make`. Concurrent callers wait
    /// and share the result.
    pub(crate) async fn get<E>(
        &self,
        permissions: PermissionSet,
        ttl_s: u64,
        make: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut entries = self.0.lock().await;
        let at_s = now().as_secs();
        entries.retain(|(_, created_s, _)| at_s.abs_diff(*created_s) < ttl_s);
        if let Some((_, _, cached)) = entries.iter().find(|(theirs, ..)| *theirs == permissions) {
            return Ok(cached.clone());
        }
        let made = make.await?;
        entries.push((permissions, at_s, made.clone()));
        Ok(made)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn a_value_is_computed_once_per_permission_set() {
        let (cached, made) = (Cache::default(), Cell::new(0));
        let get = async |permissions, ttl_s| {
            let make = async { Ok::<_, ()>(made.replace(made.get() + 1)) };
            cached.get(permissions, ttl_s, make).await
        };
        let admin = PermissionSet::all();
        assert_eq!([get(admin, 60).await, get(admin, 60).await], [Ok(0), Ok(0)]);
        assert_eq!(get(PermissionSet::NONE, 60).await, Ok(1), "other permissions");
        assert_eq!(get(admin, 0).await, Ok(2), "expired");
    }
}
