//! VRID conflict detection: finds other VRRP routers on the core network that use a group's VRID and so attract part of
//! its traffic.

use context::{NodeContext, clock};
use dataplane::VrrpListener;
use model::{Group, Tick};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, info, warn};
use vrrp::ForeignAdvert;

/// How often silent routers are expired and the interface is rechecked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Buffer size for the longest advertisement (255 addresses).
const FRAME_BYTES_MAX: usize = 2048;

/// The currently conflicting routers.
#[derive(Clone, Debug, Default)]
pub struct VridConflicts(Arc<Mutex<vrrp::VridConflicts>>);

impl VridConflicts {
    fn lock(&self) -> MutexGuard<'_, vrrp::VridConflicts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses of the routers that use the VRID of `group`.
    #[must_use]
    pub fn of(&self, group: &Group) -> Vec<Ipv4Addr> {
        self.lock().with(group.vrid).collect()
    }

    fn on_advert(&self, context: &NodeContext, frame: &[u8], now: Tick) {
        let Some(advert) = ForeignAdvert::parse(frame) else { return };
        let state = context.store.state();
        let mut groups = state.groups();
        // The group's own advertisements come from its virtual address.
        let conflict = groups.find(|g| g.vrid == advert.vrid && g.core_address != advert.address);
        let Some(group) = conflict else { return };
        if self.lock().record(&advert, now) {
            warn!(
                event = "TANDEM-VRID-TAKEN",
                group = group.name,
                vrid = advert.vrid,
                address = %advert.address,
                mac = %advert.mac,
                "another VRRP router on the core network uses this group's VRID, so packets to subscribers are lost; change one of the VRIDs"
            );
        }
    }

    fn expire(&self, now: Tick) {
        for (vrid, address) in self.lock().take_expired(now) {
            info!(event = "TANDEM-VRID-FREE", vrid, %address, "the conflicting VRRP router has stopped advertising");
        }
    }
}

/// Listens on the core port as long as the node runs.
pub async fn watch(context: NodeContext, conflicts: VridConflicts) {
    if !context.has_kernel() {
        return;
    }
    // Only a shared core is watched for VRID conflicts.
    let Some(core) = context.config.core().shared().map(str::to_owned) else { return };
    let mut frame = vec![0; FRAME_BYTES_MAX];
    loop {
        match VrrpListener::open(&core) {
            Ok(adverts) => {
                while adverts.is_current() {
                    listen(&adverts, &context, &conflicts, &mut frame).await;
                    conflicts.expire(clock::now());
                }
            }
            Err(error) => debug!(%error, core, "cannot listen for VRRP on the core port"),
        }
        conflicts.expire(clock::now());
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}

/// Receives advertisements for one poll interval.
async fn listen(
    adverts: &VrrpListener,
    context: &NodeContext,
    conflicts: &VridConflicts,
    frame: &mut [u8],
) {
    let until = clock::now() + POLL_INTERVAL;
    loop {
        tokio::select! {
            () = clock::until(Some(until)) => return,
            received = adverts.recv(frame) => match received {
                Ok(received) => conflicts.on_advert(context, &frame[..received.len], clock::now()),
                Err(error) => {
                    debug!(%error, "an advert could not be read");
                    return clock::until(Some(until)).await;
                }
            }
        }
    }
}
