//! What costs something to make is made once for all who may see the same, and kept for a while.

use crate::clock::now;
use api::PermissionSet;
use tokio::sync::Mutex;

/// Something with those who may see it, and the second in which it was made.
type One<T> = (PermissionSet, u64, T);

#[derive(Debug)]
pub(crate) struct Kept<T>(Mutex<Vec<One<T>>>);

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Kept<T> {
    /// What was made within the last `for_s` seconds, or now. Whoever comes meanwhile waits, and then has the same.
    pub(crate) async fn get<E>(
        &self,
        may: PermissionSet,
        for_s: u64,
        make: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut all = self.0.lock().await;
        let at_s = now().as_secs();
        all.retain(|(_, made_s, _)| at_s.abs_diff(*made_s) < for_s);
        if let Some((_, _, kept)) = all.iter().find(|(theirs, ..)| *theirs == may) {
            return Ok(kept.clone());
        }
        let made = make.await?;
        all.push((may, at_s, made.clone()));
        Ok(made)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn it_is_made_once_for_all_who_may_see_the_same() {
        let (kept, made) = (Kept::default(), Cell::new(0));
        let get = async |may, for_s| {
            let make = async { Ok::<_, ()>(made.replace(made.get() + 1)) };
            kept.get(may, for_s, make).await
        };
        let all = PermissionSet::all();
        assert_eq!([get(all, 60).await, get(all, 60).await], [Ok(0), Ok(0)]);
        assert_eq!(get(PermissionSet::NONE, 60).await, Ok(1), "another role");
        assert_eq!(get(all, 0).await, Ok(2), "too old");
    }
}
