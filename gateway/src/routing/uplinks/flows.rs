//! Which way the flows of this node take, and would take with other policies.

use super::ways::{Way, ways};
use super::{Uplinks, access, own_networks};
use crate::peer::NodeContext;
use crate::settings::running;
use api::types::Configuration;
use api::types::config::DEFAULT_INSTANCE;
use api::types::status::protocol_name;
use api::types::uplinks::{FlowWay, PreviewRequest, UplinkFlow, UplinkFlowList};
use dataplane::Flow;
use model::StaticRoute;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Flows that are looked at, and that are told.
const ASKED_MAX: usize = 20_000;
const TOLD_MAX: usize = 1000;

/// What the routing tables hold.
struct Tables<'a> {
    config: &'a Configuration,
    routes: Vec<StaticRoute>,
    /// The IPv4 gateways of each target that has some.
    gateways: BTreeMap<String, Vec<String>>,
}

impl Tables<'_> {
    /// As the kernel does it: the first rule whose table has a route.
    fn way<'a>(&self, mut asked: impl Iterator<Item = &'a Way>, to: Ipv4Addr) -> FlowWay {
        let way = asked.find_map(|way| {
            let Some((by, target)) = &way.to else { return Some(FlowWay::default()) };
            let fib_number = self.config.uplinks.instances.get(target).map(|one| one.fib_number);
            let leads = |route: &StaticRoute| {
                Some(route.table) == fib_number && route.destination.contains(to)
            };
            let is_routed = target == DEFAULT_INSTANCE || self.routes.iter().any(leads);
            let gateways = if is_routed { Vec::new() } else { self.gateways.get(target)?.clone() };
            Some(FlowWay { by: Some(by.clone()), gateways, fib_number })
        });
        way.unwrap_or_default()
    }
}

impl Uplinks {
    /// The flows of subscribers that this node serves; with a preview, those that would take other gateways or another table.
    ///
    /// # Errors
    /// What the kernel says.
    pub async fn flows(
        &self,
        local: &NodeContext,
        preview: Option<PreviewRequest>,
    ) -> Result<UplinkFlowList, String> {
        let Some(plane) = &local.dataplane else { return Ok(UplinkFlowList::default()) };
        let flows = plane.flows(0, ASKED_MAX).await.map_err(|error| error.to_string())?;
        let (gateways, local) = (self.lock().ipv4_gateways(), local.clone());
        let told = move || told(&local, gateways, &flows, preview);
        tokio::task::spawn_blocking(told).await.map_err(|error| error.to_string())
    }
}

fn told(
    local: &NodeContext,
    gateways: BTreeMap<String, Vec<String>>,
    flows: &[Flow],
    preview: Option<PreviewRequest>,
) -> UplinkFlowList {
    let state = local.store.state();
    let running = running(&state);
    let config = &running.config;
    let (access, own) = (access(local), own_networks(config, &state));
    let now = ways(&config.uplinks, &access, &own);
    let then = preview.map(|PreviewRequest { policies }| {
        ways(
            &api::types::config::UplinksConfig { policies, ..config.uplinks.clone() },
            &access,
            &own,
        )
    });
    let tables = Tables { config, routes: config.static_routes(), gateways };
    let ports = local.config.dataplane.iter().flat_map(|plane| &plane.access);
    let ports: BTreeMap<_, _> = ports.map(|port| (port.port, &port.interface)).collect();
    let tell = |flow: &Flow| {
        let (from, to) = flow.source.0.zip(flow.destination.0)?;
        let session = state.session_by_address(from)?;
        state.group(session.group).filter(|group| group.owner == Some(local.me))?;
        let interface = ports.get(&session.attachment.port.0)?;
        let ends = [(from, flow.source.1), (to, flow.destination.1)];
        let ends @ [src, dst] =
            ends.map(|(address, port)| SocketAddr::new(IpAddr::V4(address), port));
        let way = |ways: &Vec<Way>| {
            tables.way(ways.iter().filter(|way| way.matches(interface, flow.protocol, ends)), to)
        };
        let (way, future_way) = (way(&now), then.as_ref().map(way));
        let stays = |future: &FlowWay| {
            (&future.gateways, future.fib_number) == (&way.gateways, way.fib_number)
        };
        if future_way.as_ref().is_some_and(stays) {
            return None;
        }
        let bytes = flow.sent.zip(flow.received).map(|((_, up), (_, down))| up + down);
        Some(UplinkFlow {
            protocol: protocol_name(flow.protocol),
            src,
            dst,
            bytes,
            way,
            future_way,
        })
    };
    let told: Vec<_> = flows.iter().filter_map(tell).take(TOLD_MAX).collect();
    let is_partial = flows.len() == ASKED_MAX || told.len() == TOLD_MAX;
    UplinkFlowList { count: told.len(), flows: told, is_partial }
}
