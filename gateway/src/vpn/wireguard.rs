//! Tunnels, on the owner of their group alone: two nodes with one key would take peers away from each other.
//!
//! Keys of sessions stay behind in a takeover. A peer of WireGuard that gets no answer makes new ones after 15 s.

use crate::clock;
use crate::peer::NodeContext;
use crate::settings::{replaced, running, version};
use crate::vpn::ipsec::Ipsec;
use api::types::config::{TunnelConfig, VpnConfig};
use api::types::vpn::{IpsecState, PeerState, TunnelStatus};
use dataplane::Door;
use dataplane::wireguard::{self, Device, MARK};
use model::{GroupId, Secret};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, info, warn};

/// Time between two looks at the devices. A fence that is shut for less does not end the sessions.
const LOOK: Duration = Duration::from_secs(3);
/// What fits into 1500 octets over IPv6, as WireGuard has it.
const MTU: u16 = 1420;
/// RFC 7296 §2, §2.23.
const IKE_PORTS: [u16; 2] = [500, 4500];

/// Where peers come in; `None` without tunnels.
pub(crate) fn door(vpn: &VpnConfig, state: &State) -> Option<Door> {
    let mut ports: BTreeSet<_> = vpn.enabled().map(|(_, tunnel)| tunnel.listen_port).collect();
    let mut protected = BTreeSet::new();
    for (_, tunnel) in vpn.ipsec.in_force() {
        let [_, theirs] = tunnel.networks(vpn.address?);
        protected.extend(theirs);
        ports.extend(IKE_PORTS);
    }
    let address = vpn.address.filter(|_| !ports.is_empty())?;
    Some(Door { group: group_of(vpn, state)?, address, ports, protected })
}

/// The device of a tunnel that was checked.
fn device(name: &str, tunnel: &TunnelConfig, dialled: Ipv4Addr) -> Option<Device> {
    let (key, port) = (tunnel.private_key.as_ref()?.expose().trim(), tunnel.listen_port);
    let mut text =
        format!("[Interface]\nPrivateKey = {key}\nListenPort = {port}\nFwMark = {MARK}\n");
    for peer in tunnel.peers.values() {
        let networks: Vec<_> = peer.networks().map(|net| net.to_string()).collect();
        let (key, networks) = (peer.public_key.trim(), networks.join(", "));
        let _ = writeln!(text, "[Peer]\nPublicKey = {key}\nAllowedIPs = {networks}");
        let _ = writeln!(text, "PersistentKeepalive = {}", peer.keepalive.unwrap_or(0));
        if let Some(key) = &peer.preshared_key {
            let _ = writeln!(text, "PresharedKey = {}", key.expose().trim());
        }
        if let Some(endpoint) = peer.endpoint {
            let _ = writeln!(text, "Endpoint = {endpoint}");
        }
    }
    Some(Device {
        name: name.to_owned(),
        mtu: tunnel.mtu.unwrap_or(MTU),
        addresses: vec![tunnel.own()?, IpAddr::from(dialled).into()],
        routes: tunnel.routes(),
        settings: Secret::new(text),
    })
}

fn group_of(vpn: &VpnConfig, state: &State) -> Option<GroupId> {
    let mut groups = state.groups();
    groups
        .find(|group| vpn.group.as_ref().is_none_or(|name| group.name == *name))
        .map(|group| group.id)
}

/// Reads a line of a peer in a dump: key, preshared key, endpoint, networks, handshake, octets in and out, keepalive. See wg(8).
fn peer(line: &str, now_s: u64) -> Option<PeerState> {
    let fields: Vec<_> = line.split('\t').collect();
    let [key, _, endpoint, networks, handshake, bytes_in, bytes_out, keepalive] = fields[..] else {
        return None;
    };
    let handshake = handshake.parse().ok().filter(|at| *at > 0);
    Some(PeerState {
        public_key: key.to_owned(),
        endpoint: endpoint.parse().ok(),
        allowed_ips: networks.to_owned(),
        handshake_s_ago: handshake.map(|at| now_s.saturating_sub(at)),
        bytes_in: bytes_in.parse().ok()?,
        bytes_out: bytes_out.parse().ok()?,
        keepalive: keepalive.parse().ok(),
    })
}

/// Each device that this node is to have, by name: as it was put, or why it was not.
type Put = BTreeMap<String, Result<Device, String>>;

/// The tunnels of one node.
#[derive(Clone, Debug, Default)]
pub struct Tunnels(Arc<Mutex<Put>>, Arc<Ipsec>);

impl Tunnels {
    fn lock(&self) -> MutexGuard<'_, Put> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How a tunnel is here; `None` when it is not this node's.
    pub async fn status(&self, name: &str, local: &NodeContext) -> Option<TunnelStatus> {
        let put = self.lock().get(name)?.as_ref().map(drop).map_err(Clone::clone);
        let dump = match put {
            Ok(()) => wireguard::dump(name).await.map_err(|error| error.to_string()),
            Err(why) => Err(why),
        };
        let (node, now_s) = (&local.config.name, clock::wall().as_secs());
        Some(match dump {
            Ok(dump) => {
                let peers = dump.expose().lines().filter_map(|line| peer(line, now_s)).collect();
                TunnelStatus { node: Some(node.clone()), problem: None, peers }
            }
            Err(why) => {
                TunnelStatus { problem: Some(format!("{node}: {why}")), ..TunnelStatus::default() }
            }
        })
    }

    /// How the tunnels of IPsec are that are this node's, by id.
    pub async fn ipsec(&self, local: &NodeContext) -> BTreeMap<String, IpsecState> {
        self.1.states(&local.config.name).await
    }

    /// Makes the machine have just these. `is_first` also looks for those of a former process.
    async fn set(&self, wanted: Vec<Device>, is_first: bool) {
        let mut before = self.lock().clone();
        let names: Vec<_> = wanted.iter().map(|device| device.name.as_str()).collect();
        if (is_first || before.keys().any(|name| !names.contains(&name.as_str())))
            && let Err(error) = wireguard::keep_only(&names).await
        {
            debug!(%error, "former tunnels are not removed");
        }
        let mut now = Put::new();
        for device in wanted {
            let (name, before) = (device.name.clone(), before.remove(&device.name));
            let is_there =
                before.as_ref().is_some_and(|was| was.as_ref() == Ok(&device)) && device.exists();
            let put = if is_there {
                Ok(())
            } else {
                device.put().await.map_err(|error| error.to_string())
            };
            match &put {
                Ok(()) if !is_there => info!(device = name, "a tunnel is set up"),
                Err(why) if before != Some(Err(why.clone())) => {
                    warn!(
                        event = "TANDEM-TUNNEL-FAILED",
                        device = name,
                        why,
                        "a tunnel is not set up; trying again"
                    );
                }
                Ok(()) | Err(_) => {}
            }
            now.insert(name, put.map(|()| device));
        }
        *self.lock() = now;
    }

    /// Follows configuration and ownership until the store stops.
    pub(crate) async fn run(self, local: NodeContext) {
        let (mut lease, mut open_at, mut is_first) = (local.lease.status(), None, true);
        while local.has_kernel() {
            let state = local.store.state();
            let (running, seen) = (running(&state), version(&state));
            let vpn = &running.config.vpn;
            let group = group_of(vpn, &state);
            let is_open =
                |open: &BTreeMap<_, _>| group.is_some_and(|group| open.contains_key(&group));
            let was_open = is_open(&lease.borrow_and_update().open);
            let owner = group.and_then(|group| state.group(group)?.owner);
            drop(state);
            if was_open {
                open_at = Some(clock::now());
            }
            let is_mine =
                owner == Some(local.me) && open_at.is_some_and(|at| clock::now() < at + LOOK * 2);
            let sites = vpn.ipsec.in_force().filter(|_| was_open || is_mine);
            let sites =
                sites.filter_map(|(id, tunnel)| Some((id.clone(), (vpn.address?, tunnel.clone()))));
            self.1.set(&local.config.name, &sites.collect()).await;
            let wanted = vpn.enabled().filter(|_| was_open || is_mine);
            let wanted = wanted.filter_map(|(name, tunnel)| device(name, tunnel, vpn.address?));
            self.set(wanted.collect(), std::mem::take(&mut is_first)).await;
            tokio::select! {
                committed = replaced(&local.store, seen) => if committed.is_err() { return },
                is_told = async { lease.wait_for(|now| is_open(&now.open) != was_open).await.is_ok() } => {
                    if !is_told {
                        return;
                    }
                }
                () = clock::until(Some(clock::now() + LOOK)) => {}
            }
        }
    }
}
