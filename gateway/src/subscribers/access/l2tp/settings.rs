//! The parameters of the L2TP network server, from the configuration.

use crate::settings::running;
use dataplane::LnsEndpoint;
use model::{Group, IpNet};
use raft_store::State;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// Returns the endpoint, if L2TP is enabled.
pub(crate) fn endpoint(state: &State) -> Option<LnsEndpoint> {
    let running = running(state);
    let config = &running.config.l2tp;
    let address = config.address?;
    let group = state
        .groups()
        .find(|group| config.group.as_ref().is_none_or(|name| *name == group.name))?;
    let lacs = config.lacs.values().filter_map(|lac| lac.network()).collect();
    Some(LnsEndpoint { address, group: group.id, lacs })
}

pub(super) struct Settings {
    /// Unspecified if the group does not have the endpoint.
    pub(super) address: Ipv4Addr,
    pub(super) server: l2tp::Config,
    pub(super) mtu: u16,
    service_names: Vec<(IpNet, String)>,
}

impl Settings {
    pub(super) fn of(group: &Group, state: &State) -> Self {
        let running = running(state);
        let config = &running.config.l2tp;
        let address = endpoint(state).filter(|lns| lns.group == group.id).map(|lns| lns.address);
        let lacs = config.lacs.values().filter(|_| address.is_some()).filter_map(|lac| {
            let (network, secret) = (lac.network()?, lac.secret.clone());
            let limits = l2tp::Lac {
                network,
                secret,
                tunnels_max: lac.max_tunnels,
                sessions_max: lac.max_sessions,
            };
            Some((limits, (network, lac.service_name.clone().unwrap_or_default())))
        });
        let (lacs, service_names) = lacs.unzip();
        let host_name = config.host_name.as_ref().unwrap_or(&group.ac_name).clone();
        let server = l2tp::Config {
            host_name,
            lacs,
            hello_interval: Duration::from_secs(config.hello_interval.into()),
        };
        Self {
            address: address.unwrap_or(Ipv4Addr::UNSPECIFIED),
            server,
            mtu: config.mtu,
            service_names,
        }
    }

    /// Returns the name by which pools select a LAC's subscribers.
    pub(super) fn service_name(&self, lac: IpAddr) -> &str {
        let matching = self.service_names.iter().filter(|(network, _)| network.contains(&lac));
        matching.max_by_key(|(network, _)| network.prefix_len()).map_or("", |(_, name)| name)
    }
}
