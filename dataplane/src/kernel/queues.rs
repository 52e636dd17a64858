//! Empties the queues of sessions whose fence has shut.
//!
//! The fence is checked before a packet enters its queue. A slow queue would go on sending from the virtual MAC for
//! seconds, and the switches would then send the whole group's traffic to this node.

use crate::error::DataplaneError;
use crate::qos::{self, Htb};
use crate::sys::clock::boottime_now;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use std::collections::BTreeSet;

impl Dataplane {
    /// Drops the packets that wait in the queues of all groups whose fence is shut. They count as `shaped`.
    ///
    /// # Errors
    /// If the classes cannot be read or replaced.
    pub async fn empty_fenced_queues(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let Some(htb) = kernel.htb else { return Ok(()) };
        let _working = kernel.work.lock().await;
        let waiting =
            qos::backlogged(&kernel.routes.handle, &kernel.interfaces().collect()).await?;
        let indexes: BTreeSet<u32> = waiting.iter().map(|key| key.index).collect();
        let sessions: Vec<_> =
            lock(&kernel.table).iter().filter(|s| indexes.contains(&s.index)).copied().collect();

        let ports = kernel.ports();
        let now = boottime_now();
        let mut script = String::new();
        for session in sessions.iter().filter(|s| kernel.fence(s.entry.group) <= now) {
            for (key, class) in htb.classes(session, &ports) {
                if waiting.contains(&key) {
                    key.empty(&class, &mut script);
                }
            }
        }
        Htb::run(&script).await
    }
}
