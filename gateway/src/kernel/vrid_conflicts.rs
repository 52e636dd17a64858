//! Others on the core network who use the VRID of a group, so that part of its packets goes to them.

use crate::clock;
use crate::peer::NodeContext;
use dataplane::Adverts;
use model::{Group, Tick};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, info, warn};
use vrrp::Overheard;

/// How often those are looked for who have fallen silent, and whether the interface is still the same.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Octets of the longest advert: 255 addresses.
const FRAME_OCTETS_MAX: usize = 2048;

/// Who is there now.
#[derive(Clone, Debug, Default)]
pub struct Strangers(Arc<Mutex<vrrp::Strangers>>);

impl Strangers {
    fn there(&self) -> MutexGuard<'_, vrrp::Strangers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The addresses of those who use the VRID of a group.
    #[must_use]
    pub fn of(&self, group: &Group) -> Vec<Ipv4Addr> {
        self.there().with(group.vrid).collect()
    }

    fn hear(&self, local: &NodeContext, octets: &[u8], now: Tick) {
        let Some(heard) = Overheard::parse(octets) else { return };
        let state = local.store.state();
        let mut groups = state.groups();
        // The owner of a group speaks with the address that moves with it.
        let of_ours = |g: &&Group| g.vrid == heard.vrid && g.core_address != heard.address;
        let Some(group) = groups.find(of_ours) else { return };
        if self.there().hear(&heard, now) {
            warn!(
                event = "TANDEM-VRID-TAKEN",
                group = group.name,
                vrid = heard.vrid,
                address = %heard.address,
                mac = %heard.mac,
                "another VRRP router on the core network has the VRID of this group: packets to subscribers get lost. Give it another one"
            );
        }
    }

    fn forget_silent(&self, now: Tick) {
        for (vrid, address) in self.there().take_silent(now) {
            info!(event = "TANDEM-VRID-FREE", vrid, %address, "the other VRRP router is silent");
        }
    }
}

/// Listens on the core port as long as the node runs.
pub async fn watch(local: NodeContext, strangers: Strangers) {
    let core = local.config.dataplane.as_ref().and_then(|cfg| cfg.core.clone());
    let Some(core) = core.filter(|_| local.has_kernel()) else { return };
    let mut octets = vec![0; FRAME_OCTETS_MAX];
    loop {
        match Adverts::open(&core) {
            Ok(adverts) => {
                while adverts.is_there() {
                    listen(&adverts, &local, &strangers, &mut octets).await;
                    strangers.forget_silent(clock::now());
                }
            }
            Err(error) => debug!(%error, core, "nobody listens for VRRP on the core port"),
        }
        strangers.forget_silent(clock::now());
        clock::until(Some(clock::now() + LOOK_EVERY)).await;
    }
}

/// Hears adverts for a while.
async fn listen(adverts: &Adverts, local: &NodeContext, strangers: &Strangers, octets: &mut [u8]) {
    let until = clock::now() + LOOK_EVERY;
    loop {
        tokio::select! {
            () = clock::until(Some(until)) => return,
            received = adverts.recv(octets) => match received {
                Ok(received) => strangers.hear(local, &octets[..received.len], clock::now()),
                Err(error) => {
                    debug!(%error, "an advert could not be read");
                    return clock::until(Some(until)).await;
                }
            }
        }
    }
}
