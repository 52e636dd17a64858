//! Shows which uplink each flow on this node uses, and previews the effect of other policies.
//!
//! A flow is a conntrack entry. A policy sends matching packets to a gateway, a group of gateways or a routing
//! instance, which has a table of its own. A session is one subscriber's connection. Every node knows all sessions, but
//! only the owner of a session's redundancy group forwards for it. Access ports are those that face the subscribers.

use super::rules::{PolicyRule, RuleTarget, compile};
use super::{Uplinks, access, exempt_networks};
use config::DEFAULT_INSTANCE;
use context::NodeContext;
use context::node_config::AccessConfig;
use context::settings::running;
use dataplane::{DataplaneError, Flow};
use model::{PortId, StaticRoute};
use raft_store::State;
use status::firewall::protocol_name;
use status::uplinks::{FlowWay, PreviewRequest, UplinkFlow, UplinkFlowList};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use tokio::task::JoinError;

/// Maximum number of flows examined.
const EXAMINED_MAX: usize = 20_000;
/// Maximum number of flows returned.
const LISTED_MAX: usize = 1000;
/// Maximum number of a node's flows at which a migration is possible. It holds all of them in memory.
const MIGRATION_FLOWS_MAX: usize = 500_000;

/// A model of the routing tables.
struct Tables {
    /// The table number of each routing instance.
    instances: BTreeMap<String, u32>,
    routes: Vec<StaticRoute>,
    /// The IPv4 gateways of each target that has any.
    gateways: BTreeMap<String, Vec<String>>,
}

impl Tables {
    /// Resolves a flow as the kernel does: by the first matching rule whose table has a route.
    fn resolve<'a>(&self, matching: impl Iterator<Item = &'a PolicyRule>, to: Ipv4Addr) -> FlowWay {
        for rule in matching {
            // A rule without a target leaves the flow to the host's own routing.
            let Some(RuleTarget { origin, target }) = &rule.to else { return FlowWay::default() };
            let fib_number = self.instances.get(target).copied();
            let has_static_route = self.routes.iter().any(|route| {
                Some(route.table) == fib_number && route.destination.contains(&IpAddr::V4(to))
            });
            let gateways = if target == DEFAULT_INSTANCE || has_static_route {
                Vec::new()
            } else if let Some(gateways) = self.gateways.get(target) {
                gateways.clone()
            } else {
                // The table has no route, so the lookup falls through to the next rule.
                continue;
            };
            return FlowWay { by: Some(origin.clone()), gateways, fib_number };
        }
        FlowWay::default()
    }
}

/// A failure to list or migrate flows.
#[derive(Debug, thiserror::Error)]
pub enum FlowError {
    /// The conntrack table could not be read or changed.
    #[error(transparent)]
    Dataplane(#[from] DataplaneError),
    /// The conntrack table exceeds the limit of a migration.
    #[error(
        "the node has more than {MIGRATION_FLOWS_MAX} flows, so none was restarted; \
         try again when there is less traffic"
    )]
    TooManyFlows,
    /// A blocking task panicked or was cancelled.
    #[error(transparent)]
    Task(#[from] JoinError),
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
    ) -> Result<UplinkFlowList, FlowError> {
        let Some(plane) = &context.dataplane else { return Ok(UplinkFlowList::default()) };
        let flows = plane.flows(0, EXAMINED_MAX).await?;
        let gateways = self.lock().ipv4_gateways();
        let context = context.clone();
        let list = platform::spawn_blocking(move || {
            let state = context.store.state();
            let examined = flows.len();
            let describe = describer(&context, &state, gateways, preview);
            let flows: Vec<_> = flows.iter().filter_map(describe).take(LISTED_MAX).collect();
            let is_partial = examined == EXAMINED_MAX || flows.len() == LISTED_MAX;
            UplinkFlowList { count: flows.len(), flows, is_partial }
        });
        list.await.map_err(FlowError::Task)
    }

    /// Forgets all flows of each subscriber with a flow that `policy` routes, so that source NAT chooses the address of
    /// the current uplink. Returns the number of the policy's flows.
    ///
    /// # Errors
    /// The conntrack table cannot be read, or the node has too many flows.
    pub async fn migrate(&self, context: &NodeContext, policy: &str) -> Result<usize, FlowError> {
        let Some(plane) = &context.dataplane else { return Ok(0) };
        let flows = plane.flows(0, MIGRATION_FLOWS_MAX + 1).await?;
        if flows.len() > MIGRATION_FLOWS_MAX {
            return Err(FlowError::TooManyFlows);
        }
        let gateways = self.lock().ipv4_gateways();
        let context = context.clone();
        let origin = Some(format!("policies.{policy}"));
        let sessions = platform::spawn_blocking(move || {
            let state = context.store.state();
            let describe = describer(&context, &state, gateways, None);
            let routed = flows
                .iter()
                .filter(|flow| describe(flow).is_some_and(|flow| flow.way.by == origin));
            let sessions = routed.filter_map(|flow| state.session_by_address(flow.source.0?));
            sessions.map(|session| session.id).collect::<Vec<_>>()
        });
        let sessions = sessions.await?;
        let count = sessions.len();
        if count > 0 {
            let sessions = BTreeSet::from_iter(sessions);
            plane.forget_flows(sessions).await?;
        }
        Ok(count)
    }
}

/// Returns a function that finds a flow's uplink. It returns `None` for a flow that is not from this node's subscribers,
/// or that `preview` would not move.
///
/// `gateways` has the selected IPv4 gateways of each policy target.
fn describer<'a>(
    context: &'a NodeContext,
    state: &'a State,
    gateways: BTreeMap<String, Vec<String>>,
    preview: Option<PreviewRequest>,
) -> impl Fn(&Flow) -> Option<UplinkFlow> + 'a {
    let running = running(state);
    let config = &running.config;
    let access = access(context);
    let exempt = exempt_networks(config, state);
    let current_rules = compile(&config.uplinks, &access, &exempt);
    let preview_rules = preview.map(|PreviewRequest { policies }| {
        compile(&config::UplinksConfig { policies, ..config.uplinks.clone() }, &access, &exempt)
    });
    let instances = config.uplinks.instances.iter();
    let instances = instances.map(|(id, instance)| (id.clone(), instance.fib_number)).collect();
    let tables = Tables { instances, routes: config.static_routes(), gateways };
    let ports: Vec<&AccessConfig> = context.access_ports().collect();

    move |flow| {
        // An endpoint is an IPv4 address and a port. Only flows with IPv4 addresses are described.
        let (from, to) = flow.source.0.zip(flow.destination.0)?;
        let session = state.session_by_address(from)?;
        let group = state.group(session.group)?;
        if group.owner != Some(context.me) {
            return None;
        }
        // The rules match on the incoming interface, which a `Flow` does not record.
        let is_l2tp = session.attachment.l2tp_call().is_some();
        let port = if is_l2tp { None } else { Some(session.attachment.port) };
        let interface = incoming_interface(&ports, &group.name, port)?;
        let ends = [(from, flow.source.1), (to, flow.destination.1)];
        let ends @ [src, dst] =
            ends.map(|(address, port)| SocketAddr::new(IpAddr::V4(address), port));

        // Traffic between subscribers matches no policy: the kernel has rules for it ahead of those from `compile`.
        let is_local = state.session_by_address(to).is_some();
        let resolve = |rules: &Vec<PolicyRule>| {
            tables.resolve(
                rules
                    .iter()
                    .filter(|rule| !is_local && rule.matches(interface, flow.protocol, ends)),
                to,
            )
        };
        let way = resolve(&current_rules);
        let future_way = preview_rules.as_ref().map(resolve);
        // A preview lists only the flows that would move.
        if let Some(future) = &future_way
            && future.gateways == way.gateways
            && future.fib_number == way.fib_number
        {
            return None;
        }

        // The counters are packets and bytes. They are absent while conntrack accounting is off.
        let bytes = flow.sent.zip(flow.received).map(|((_, up), (_, down))| up + down);
        Some(UplinkFlow {
            protocol: protocol_name(flow.protocol),
            src,
            dst,
            bytes,
            way,
            future_way,
        })
    }
}

/// Returns the interface on which the IP stack receives a session's packets, or `None` if this node lacks the port.
///
/// An L2TP session has no `port`. XDP decapsulates its packets and presents them on the first access port of its group
/// (ADR 0018).
fn incoming_interface<'a>(
    ports: &[&'a AccessConfig],
    group: &str,
    port: Option<PortId>,
) -> Option<&'a str> {
    let access: &'a AccessConfig = match port {
        Some(PortId(number)) => ports.iter().copied().find(|access| access.port == number)?,
        None => ports.iter().copied().find(|access| access.group == group)?,
    };
    Some(&access.interface)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_l2tp_flow_arrives_on_the_first_port_of_its_own_group() {
        let ports = [(1, "east"), (3, "west"), (2, "west")].map(|(port, group)| AccessConfig {
            interface: format!("eth{port}"),
            group: group.to_owned(),
            port,
            outer_tpid: None,
            vlans: model::VlanSet::default(),
            probes: true,
        });
        let ports = ports.each_ref();
        assert_eq!(incoming_interface(&ports, "west", None), Some("eth3"));
        assert_eq!(incoming_interface(&ports, "west", Some(PortId(2))), Some("eth2"));
        assert_eq!(incoming_interface(&ports, "north", None), None);
    }
}
