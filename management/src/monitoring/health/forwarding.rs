//! The active check of the path that subscribers' packets take.

use api::types::problem::{CheckResult, CoreRoute, HealthCheck, Problem, ReturnPath};
use context::{NodeContext, clock};
use gateway::probes::return_path;
use std::time::Duration;

/// Time for the routers to follow a failover, before a missing route is reported.
const CONVERGENCE: Duration = Duration::from_secs(2);

/// Returns the results, and the routes that the core router needs.
pub(super) async fn check(context: &NodeContext) -> (Vec<CheckResult>, Vec<CoreRoute>) {
    let mut routes = return_path::check(context).await;
    if routes.iter().any(|route| route_problem(route).is_some()) {
        clock::until(Some(clock::now() + CONVERGENCE)).await;
        routes = return_path::check(context).await;
    }
    (routes.iter().filter_map(route_problem).map(CheckResult::Bad).collect(), routes)
}

fn route_problem(route: &CoreRoute) -> Option<Problem> {
    let network = &route.network;
    let check = match route.via {
        Some(via) => format!("Route it to {via} on the core router"),
        None => "Check the core router's import filters and `bngctl routing status`".to_owned(),
    };
    let next_step = format!(
        "{check}, and let its ACLs and uRPF accept it as a source. If they must drop the test packets, set dataplane.test_routes = false in bngd.toml."
    );
    let (cause, is_critical) = match route.return_path {
        ReturnPath::Works | ReturnPath::NotTested => return None,
        ReturnPath::Missing => {
            (format!("The core router does not send {network} to the gateway"), true)
        }
        ReturnPath::ToOneNode => (
            format!(
                "The core router sends {network} to a node's own address or to another group, so it does not fail over"
            ),
            false,
        ),
    };
    Some(HealthCheck::Forwarding.warning(cause, next_step).critical_if(is_critical))
}
