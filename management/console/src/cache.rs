//! Short-lived cache for expensive values, shared by users with the same permissions.

use crate::clock::now;
use api::PermissionSet;
use tokio::sync::Mutex;

#[derive(Debug)]
struct Entry<T> {
    /// The permissions that the value was computed with.
    permissions: PermissionSet,
    /// Unix time in seconds.
    created_s: u64,
    value: T,
}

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
        let now_s = now().as_secs();
        entries.retain(|entry| now_s.abs_diff(entry.created_s) < ttl_s);
        if let Some(cached) = entries.iter().find(|entry| entry.permissions == permissions) {
            return Ok(cached.value.clone());
        }
        // The lock stays held, so that other callers wait for this value instead of computing it too.
        let value = make.await?;
        entries.push(Entry { permissions, created_s: now_s, value: value.clone() });
        Ok(value)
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
