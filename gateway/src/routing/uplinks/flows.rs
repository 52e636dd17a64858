//! Shows which uplink each flow on this node uses, and previews the effect of other policies.

use super::rules::{PolicyRule, RuleTarget, compile};
use super::{Uplinks, access, exempt_networks};
use crate::context::NodeContext;
use crate::settings::running;
use api::types::Configuration;
use api::types::config::DEFAULT_INSTANCE;
use api::types::status::protocol_name;
use api::types::uplinks::{FlowWay, PreviewRequest, UplinkFlow, UplinkFlowList};
use dataplane::Flow;
use model::StaticRoute;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Maximum number of flows examined.
const EXAMINED_MAX: usize = 20_000;
/// Maximum number of flows returned.
const LISTED_MAX: usize = 1000;

/// A model of the routing tables.
struct Tables<'a> {
    config: &'a Configuration,
    routes: Vec<StaticRoute>,
    /// The IPv4 gateways of each target that has any.
    gateways: BTreeMap<String, Vec<String>>,
}

impl Tables<'_> {
    /// Resolves a flow as the kernel does: by the first matching rule whose table has a route.
    fn resolve<'a>(
        &self,
        mut matching: impl Iterator<Item = &'a PolicyRule>,
        to: Ipv4Addr,
    ) -> FlowWay {
        let path = matching.find_map(|rule| {
            let Some(RuleTarget { origin: by, target }) = &rule.to else {
                return Some(FlowWay::default());
            };
            let fib_number =
                self.config.uplinks.instances.get(target).map(|instance| instance.fib_number);
            let covers = |route: &StaticRoute| {
                Some(route.table) == fib_number
                    && route.destination.contains(&std::net::IpAddr::V4(to))
            };
            let is_routed = target == DEFAULT_INSTANCE || self.routes.iter().any(covers);
            let gateways = if is_routed { Vec::new() } else { self.gateways.get(target)?.clone() };
            Some(FlowWay { by: Some(by.clone()), gateways, fib_number })
        });
        path.unwrap_or_default()
    }
}

impl Uplinks {
    /// Lists the flows of this node's subscribers. With `preview`, lists only those whose gateways or table would
    /// change.
    ///
    /// # Errors
    /// The conntrack table cannot be read.
    pub async fn flows(
        &self,
        context: &NodeContext,
        preview: Option<PreviewRequest>,
    ) -> Result<UplinkFlowList, String> {
        let Some(plane) = &context.dataplane else { return Ok(UplinkFlowList::default()) };
        let flows = plane.flows(0, EXAMINED_MAX).await.map_err(|error| error.to_string())?;
        let (gateways, context) = (self.lock().ipv4_gateways(), context.clone());
        let work = move || list_flows(&context, gateways, &flows, preview);
        platform::spawn_blocking(work).await.map_err(|error| error.to_string())
    }

    /// Forgets the flows of each subscriber that has one which `policy` routes, so that source NAT chooses the address
    /// of the current uplink. Returns the number of the policy's flows.
    ///
    /// # Errors
    /// The conntrack table cannot be read.
    pub async fn migrate(&self, context: &NodeContext, policy: &str) -> Result<usize, String> {
        let (origin, mut flows) =
            (format!("policies.{policy}"), self.flows(context, None).await?.flows);
        flows.retain(|flow| flow.way.by.as_ref() == Some(&origin));
        let state = context.store.state();
        let session = |flow: &UplinkFlow| match flow.src.ip() {
            IpAddr::V4(address) => Some(state.session_by_address(address)?.id),
            IpAddr::V6(_) => None,
        };
        if let Some(plane) = context.dataplane.as_ref().filter(|_| !flows.is_empty()) {
            plane
                .forget_flows(flows.iter().filter_map(session).collect())
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(flows.len())
    }
}

fn list_flows(
    context: &NodeContext,
    gateways: BTreeMap<String, Vec<String>>,
    flows: &[Flow],
    preview: Option<PreviewRequest>,
) -> UplinkFlowList {
    let state = context.store.state();
    let running = running(&state);
    let config = &running.config;
    let (access, exempt) = (access(context), exempt_networks(config, &state));
    let current_rules = compile(&config.uplinks, &access, &exempt);
    let preview_rules = preview.map(|PreviewRequest { policies }| {
        compile(
            &api::types::config::UplinksConfig { policies, ..config.uplinks.clone() },
            &access,
            &exempt,
        )
    });
    let tables = Tables { config, routes: config.static_routes(), gateways };
    let ports = context.config.dataplane.iter().flat_map(|plane| &plane.access);
    let ports: BTreeMap<_, _> = ports.map(|port| (port.port, &port.interface)).collect();
    let describe = |flow: &Flow| {
        let (from, to) = flow.source.0.zip(flow.destination.0)?;
        let session = state.session_by_address(from)?;
        state.group(session.group).filter(|group| group.owner == Some(context.me))?;
        let interface = ports.get(&session.attachment.port.0)?;
        let ends = [(from, flow.source.1), (to, flow.destination.1)];
        let ends @ [src, dst] =
            ends.map(|(address, port)| SocketAddr::new(IpAddr::V4(address), port));
        let resolve = |rules: &Vec<PolicyRule>| {
            tables.resolve(
                rules.iter().filter(|rule| rule.matches(interface, flow.protocol, ends)),
                to,
            )
        };
        let (way, future_way) = (resolve(&current_rules), preview_rules.as_ref().map(resolve));
        let is_unchanged = |future: &FlowWay| {
            (&future.gateways, future.fib_number) == (&way.gateways, way.fib_number)
        };
        if future_way.as_ref().is_some_and(is_unchanged) {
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
    let listed: Vec<_> = flows.iter().filter_map(describe).take(LISTED_MAX).collect();
    let is_partial = flows.len() == EXAMINED_MAX || listed.len() == LISTED_MAX;
    UplinkFlowList { count: listed.len(), flows: listed, is_partial }
}
