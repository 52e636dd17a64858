//! Runs WireGuard and IPsec tunnels on their group's active node only, because two nodes with the same key would steal
//! each other's peers.
//!
//! Session keys are not replicated. After a failover, a WireGuard peer starts a new handshake after 15 s without a
//! response.
//!
//! A *group* is the unit of failover, and its *owner* is its active node. The group's *fence* is the gate in a node's
//! kernel that lets it forward. It is open only while a quorum confirms that the node is the owner.

use crate::vpn::ipsec::{Ipsec, TunnelMap};
use config::{TunnelConfig, VpnConfig};
use context::lease::LeaseStatus;
use context::settings::{replaced, running, version, vpn_group};
use context::{NodeContext, clock};
use dataplane::VpnEndpoint;
use dataplane::wireguard::{self, Device, MARK};
use model::{GroupId, Secret};
use raft_store::State;
use status::vpn::{IpsecState, PeerState, TunnelStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, info, warn};

/// How often the devices are reconciled. Tunnels survive a fence that closes for less than this.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(3);
/// WireGuard's default MTU, which fits in 1500 bytes over IPv6.
const MTU: u16 = 1420;
/// The key of zeros. Without a key, `wg syncconf` would keep the peer's former one.
const NO_PRESHARED_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
/// RFC 7296 §2, §2.23.
const IKE_PORTS: [u16; 2] = [500, 4500];

/// Returns the VPN endpoint that peers connect to, or `None` if there are no tunnels.
pub fn endpoint(vpn: &VpnConfig, state: &State) -> Option<VpnEndpoint> {
    let mut ports: BTreeSet<_> = vpn.enabled().map(|(_, tunnel)| tunnel.listen_port).collect();
    let mut protected = BTreeSet::new();
    for (_, tunnel) in vpn.ipsec.enabled_tunnels() {
        let [_, theirs] = tunnel.networks(vpn.address?);
        protected.extend(theirs);
        ports.extend(IKE_PORTS);
    }
    if ports.is_empty() {
        return None;
    }
    let address = vpn.address?;
    let open_ports = vpn.open_ports.iter().copied().collect();
    Some(VpnEndpoint { group: vpn_group(vpn, state)?.id, address, ports, protected, open_ports })
}

/// Builds the device of a validated tunnel.
fn device(name: &str, tunnel: &TunnelConfig, endpoint_address: Ipv4Addr) -> Option<Device> {
    let key = tunnel.private_key.as_ref()?.expose().trim();
    let port = tunnel.listen_port;
    let mut text =
        format!("[Interface]\nPrivateKey = {key}\nListenPort = {port}\nFwMark = {MARK}\n");
    for peer in tunnel.peers.values() {
        let networks: Vec<_> = peer.networks().map(|net| net.to_string()).collect();
        let key = peer.public_key.trim();
        let networks = networks.join(", ");
        let _ = writeln!(text, "[Peer]\nPublicKey = {key}\nAllowedIPs = {networks}");
        let _ = writeln!(text, "PersistentKeepalive = {}", peer.keepalive.unwrap_or(0));
        let key = peer.preshared_key.as_ref().map_or(NO_PRESHARED_KEY, |key| key.expose().trim());
        let _ = writeln!(text, "PresharedKey = {key}");
        if let Some(endpoint) = peer.endpoint {
            let _ = writeln!(text, "Endpoint = {endpoint}");
        }
    }
    Some(Device {
        name: name.to_owned(),
        mtu: tunnel.mtu.unwrap_or(MTU),
        addresses: vec![tunnel.interface_address()?, IpAddr::from(endpoint_address).into()],
        routes: tunnel.routes(),
        settings: Secret::new(text),
    })
}

/// Returns whether the fence of `group` is open on this node.
fn is_fence_open(lease: &LeaseStatus, group: Option<GroupId>) -> bool {
    group.is_some_and(|group| lease.open.contains_key(&group))
}

/// Parses a peer line of `wg show dump`: key, preshared key, endpoint, allowed IPs, handshake, bytes in, bytes out,
/// keepalive. See wg(8).
fn parse_peer(line: &str, now_s: u64) -> Option<PeerState> {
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

/// This node's devices by name: the applied settings, or the error.
type Devices = BTreeMap<String, Result<Device, String>>;

/// The VPN tunnels of this node.
#[derive(Clone, Debug, Default)]
pub struct Tunnels {
    devices: Arc<Mutex<Devices>>,
    ipsec: Arc<Ipsec>,
}

impl Tunnels {
    fn lock(&self) -> MutexGuard<'_, Devices> {
        self.devices.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a WireGuard tunnel's status, or `None` if it does not run on this node.
    pub async fn status(&self, name: &str, context: &NodeContext) -> Option<TunnelStatus> {
        let applied = self.lock().get(name)?.as_ref().map(drop).map_err(Clone::clone);
        let dump = match applied {
            Ok(()) => wireguard::dump(name).await.map_err(|error| error.to_string()),
            Err(why) => Err(why),
        };
        let node = &context.config.name;
        let now_s = clock::wall().as_secs();
        Some(match dump {
            Ok(dump) => {
                let peers =
                    dump.expose().lines().filter_map(|line| parse_peer(line, now_s)).collect();
                TunnelStatus { node: Some(node.clone()), problem: None, peers }
            }
            Err(why) => {
                TunnelStatus { problem: Some(format!("{node}: {why}")), ..TunnelStatus::default() }
            }
        })
    }

    /// Returns the state of this node's IPsec tunnels, by ID.
    pub async fn ipsec(&self, context: &NodeContext) -> BTreeMap<String, IpsecState> {
        self.ipsec.states(&context.config.name).await
    }

    /// Reconciles the devices with `desired`. `may_have_stale` says that the kernel may have devices that are not on
    /// record. Returns the same for the next round.
    async fn set(&self, desired: Vec<Device>, mut may_have_stale: bool) -> bool {
        let mut before = self.lock().clone();
        let names: Vec<_> = desired.iter().map(|device| device.name.as_str()).collect();
        may_have_stale |= before.keys().any(|name| !names.contains(&name.as_str()));
        // `keep_only` runs `ip` to list the devices, so it is called only if there may be one to delete. It is repeated
        // until it succeeds, because a device that stays on a standby takes the peers from the active node.
        if may_have_stale {
            match wireguard::keep_only(&names).await {
                Ok(()) => may_have_stale = false,
                Err(error) => debug!(%error, "cannot remove stale tunnels; retrying"),
            }
        }

        let mut now = Devices::new();
        for device in desired {
            let name = device.name.clone();
            let before = before.remove(&device.name);
            // Another program may have deleted the device since its settings were applied.
            let is_current =
                before.as_ref().is_some_and(|was| was.as_ref() == Ok(&device)) && device.exists();
            let applied = if is_current {
                Ok(())
            } else {
                device.put().await.map_err(|error| error.to_string())
            };
            match &applied {
                Ok(()) if !is_current => info!(device = name, "tunnel configured"),
                // Log an error only when it is new.
                Err(why) if before != Some(Err(why.clone())) => {
                    warn!(
                        event = "TANDEM-TUNNEL-FAILED",
                        device = name,
                        why,
                        "cannot configure a tunnel; retrying"
                    );
                }
                Ok(()) | Err(_) => {}
            }
            now.insert(name, applied.map(|()| device));
        }
        *self.lock() = now;
        may_have_stale
    }

    /// Follows configuration and ownership until the store stops.
    pub async fn run(self, context: NodeContext) {
        // A simulated node must not configure the host.
        if !context.has_kernel() {
            return;
        }
        let mut lease = context.lease.status();
        // The last round in which the fence was open.
        let mut open_at = None;
        // An earlier process may have left devices.
        let mut may_have_stale = true;
        loop {
            let state = context.store.state();
            let running = running(&state);
            let seen = version(&state);
            let vpn = &running.config.vpn;
            let group = vpn_group(vpn, &state).map(|group| group.id);
            let was_open = is_fence_open(&lease.borrow_and_update(), group);
            let owner = group.and_then(|group| state.group(group)?.owner);
            drop(state);
            if was_open {
                open_at = Some(clock::now());
            }
            // The owner keeps its tunnels while its fence is closed only briefly, because deleting them loses the
            // session keys. `open_at` may be one interval older than the closing of the fence, so two intervals leave
            // at least one. Once another node is the owner, the tunnels go at once.
            let is_in_grace = owner == Some(context.me)
                && open_at.is_some_and(|at| clock::now() < at + RECONCILE_INTERVAL * 2);
            // Without an address nothing is desired, so the two calls of `set` remove all tunnels.
            let endpoint_address = if was_open || is_in_grace { vpn.address } else { None };

            let mut sites = TunnelMap::new();
            if let Some(address) = endpoint_address {
                for (id, tunnel) in vpn.ipsec.enabled_tunnels() {
                    sites.insert(id.clone(), (address, tunnel.clone()));
                }
            }
            self.ipsec.set(&context.config.name, &sites).await;

            let mut devices = Vec::new();
            if let Some(address) = endpoint_address {
                devices.extend(
                    vpn.enabled().filter_map(|(name, tunnel)| device(name, tunnel, address)),
                );
            }
            may_have_stale = self.set(devices, may_have_stale).await;

            // Wait for a new configuration, for the fence to open or close, or for the next round. An error means that
            // the store or the lease thread has stopped.
            tokio::select! {
                committed = replaced(&context.store, seen) => if committed.is_err() { return },
                is_alive = async { lease.wait_for(|now| is_fence_open(now, group) != was_open).await.is_ok() } => {
                    if !is_alive {
                        return;
                    }
                }
                () = clock::until(Some(clock::now() + RECONCILE_INTERVAL)) => {}
            }
        }
    }
}
