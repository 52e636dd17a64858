//! The active check of the RADIUS servers for operators.

use super::doctor::TIMEOUT;
use super::node;
use crate::auth::external::{is_local_admin, role_exists};
use crate::auth::radius;
use api::types::config::RadiusServerConfig;
use api::types::problem::{CheckResult, HealthCheck};
use api::types::trace::RadiusTestOutcome;
use context::NodeContext;
use context::settings::{lacks_tunnel_to, running};
use futures::future::join_all;
use subscribers::radius::unknown_user;

async fn check_server(
    context: &NodeContext,
    server: &str,
    config: &RadiusServerConfig,
) -> Option<CheckResult> {
    let test = radius::test(context, &unknown_user(server), TIMEOUT / 2).await.ok()?;
    let what = format!("operators' RADIUS server {server}");
    let remarks = test.remarks.join(" ");
    let fault = match test.outcome {
        RadiusTestOutcome::Rejected => {
            return Some(CheckResult::Good(format!("the {what} answers")));
        }
        RadiusTestOutcome::Accepted => "gives a role to a user that does not exist, when asked by",
        RadiusTestOutcome::NoResponse if lacks_tunnel_to(context, config.address.unicast()?) => {
            return Some(CheckResult::Unknown(node::behind_tunnel(&what)));
        }
        RadiusTestOutcome::NoResponse => "gives no valid response to",
    };
    Some(CheckResult::Bad(
        HealthCheck::OperatorLogin
            .warning(format!("The {what} {fault} {}", context.config.name), remarks),
    ))
}

/// Any member may handle a login, so each runs this.
pub(super) async fn servers(context: &NodeContext) -> Vec<CheckResult> {
    let settings = running(&context.store.state());
    let servers = settings.config.operator_login.servers.iter();
    let checks = servers.map(|(name, config)| check_server(context, name, config));
    join_all(checks).await.into_iter().flatten().collect()
}

/// Checks the replicated settings and users.
pub(super) fn problems(state: &raft_store::State) -> Vec<api::types::problem::Problem> {
    let config = &running(state).config.operator_login;
    if !config.is_enabled() {
        return Vec::new();
    }
    let check = HealthCheck::OperatorLogin;
    let mut all = Vec::from_iter(
        config.roles.iter().filter(|rule| !role_exists(state, &rule.role)).map(|rule| {
            check.warning(
                format!("The role {:?} in operator_login.roles does not exist", rule.role),
                "See `bngctl role list`.",
            )
        }),
    );
    if config.roles.is_empty() {
        all.push(
            check.warning(
                "No operator can log in by RADIUS",
                "Add an entry to operator_login.roles.",
            ),
        );
    }
    if !state.api_users().any(is_local_admin) {
        all.push(check.warning(
            "There is no local administrator",
            "Add one, for when the RADIUS servers are down.",
        ));
    }
    all
}
