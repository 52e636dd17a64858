//! The checks of the subscribers' RADIUS servers.

use super::node;
use api::types::config::LoginOrder;
use api::types::problem::{CheckResult, HealthCheck, Problem};
use api::types::radius::RadiusServerStatus;
use api::types::trace::{RadiusTestOutcome, RadiusTestRequest};
use context::settings::running;
use futures::future::{join, join_all};
use gateway::member::Member;
use model::{NodeRole, Secret};

/// The user whose login tests a RADIUS server. It must not exist there.
const RADIUS_USER: &str = "tandem-doctor";

/// Tests all servers.
pub(super) async fn check(member: &Member, is_doctor: bool) -> Vec<CheckResult> {
    let (logins, records) = join(authentication(member), accounting(member, is_doctor)).await;
    [logins, records].concat()
}

/// Returns whether a server has stopped answering this node's logins, or another node has a problem with one.
pub(super) fn needs_test(member: &Member) -> bool {
    let is_down = |server: &RadiusServerStatus| is_authentication(server) && !server.up;
    let problems = member.context.health.cluster_problems().unwrap_or_default();
    member.radius.status().iter().any(is_down)
        || problems
            .iter()
            .any(|problem| problem.check == HealthCheck::Radius && problem.node.is_some())
}

fn is_authentication(server: &RadiusServerStatus) -> bool {
    server.purpose == "authentication"
}

/// Reports the RADIUS servers that do not respond to this node's real requests.
pub(super) fn real_requests(member: &Member, has_failed_logins: bool) -> Vec<Problem> {
    // Only an active node sends requests, so only its view is current.
    if !node::is_active(&member.context) {
        return Vec::new();
    }
    let name = &member.context.config.name;
    let servers = member.radius.status();
    let can_log_in = servers.iter().any(|server| server.up && is_authentication(server));
    let mut all = Vec::new();
    for server in servers.iter().filter(|server| !server.up) {
        // An authentication server counts as down until the next login. Without recent failures, the test login decides.
        if is_authentication(server) && !has_failed_logins {
            continue;
        }
        let cause = format!(
            "The RADIUS {} server {} does not answer {name}",
            server.purpose, server.address
        );
        let next_step = "`bngctl radius test USER` names the cause. Check the server, its list of clients and the secret.";
        let is_critical = is_authentication(server) && !can_log_in;
        all.push(HealthCheck::Radius.warning(cause, next_step).critical_if(is_critical));
    }
    all
}

pub(super) fn test_login(server: &str) -> RadiusTestRequest {
    let password = Secret::new(hex::encode(rand::random::<[u8; 16]>()));
    RadiusTestRequest {
        server: Some(server.to_owned()),
        username: RADIUS_USER.to_owned(),
        password,
    }
}

/// Sends a test login to one authentication server.
async fn radius_server(member: &Member, server: &str) -> CheckResult {
    let why = match member.radius.check_login(&test_login(server)).await {
        Ok(test) => match test.outcome {
            RadiusTestOutcome::Accepted => {
                return CheckResult::Good(format!(
                    "the RADIUS server {server} accepts a user that does not exist; check that this is intended"
                ));
            }
            RadiusTestOutcome::Rejected => {
                return CheckResult::Good(format!("the RADIUS server {server} answers"));
            }
            RadiusTestOutcome::NoResponse => test.remarks.join(" "),
        },
        Err(why) => why,
    };
    let name = &member.context.config.name;
    let cause = format!("The RADIUS server {server} does not answer a test login from {name}");
    CheckResult::Bad(HealthCheck::Radius.warning(cause, why))
}

/// Returns whether an authentication server responds to this node's real logins.
fn has_answered(server: &RadiusServerStatus) -> bool {
    is_authentication(server) && server.up && !server.untested
}

/// Tests the authentication servers on a data node, and records for its eligibility whether all of them fail.
async fn authentication(member: &Member) -> Vec<CheckResult> {
    let settings = running(&member.context.store.state());
    let outcomes = if member.context.config.role == NodeRole::Data {
        let servers = settings.config.radius.authentication.servers.keys();
        join_all(servers.map(|server| radius_server(member, server))).await
    } else {
        Vec::new()
    };
    let lacks_radius = settings.config.radius.login != LoginOrder::Local
        && !outcomes.is_empty()
        && outcomes.iter().all(|result| matches!(result, CheckResult::Bad(_)));
    member.context.eligibility.update_probe_results(|results| results.lacks_radius = lacks_radius);
    // A server may ignore only the test user, so the failure is not critical while real logins get responses.
    let is_critical = lacks_radius
        && node::is_active(&member.context)
        && !member.radius.status().iter().any(has_answered);
    let graded = outcomes.into_iter().map(|result| match result {
        CheckResult::Bad(problem) => CheckResult::Bad(problem.critical_if(is_critical)),
        other @ (CheckResult::Good(_) | CheckResult::Unknown(_)) => other,
    });
    graded.collect()
}

/// Tests the accounting servers on a data node, with Status-Server.
async fn accounting(member: &Member, is_doctor: bool) -> Vec<CheckResult> {
    let name = &member.context.config.name;
    let settings = running(&member.context.store.state());
    let config = &settings.config.radius.accounting;
    // A server that is not known to support Status-Server gets one only on an operator's command.
    let may_send = is_doctor || config.status_server;
    if member.context.config.role != NodeRole::Data || !may_send {
        return Vec::new();
    }
    let tests = config.servers.keys().map(|server| async move {
        let what = format!("RADIUS accounting server {server}");
        match member.radius.test_accounting(server).await {
            Ok(()) => CheckResult::Good(format!("the {what} answers")),
            Err(why) if config.status_server => {
                CheckResult::Bad(HealthCheck::Radius.warning(format!("The {what} does not answer {name}"), why))
            }
            Err(_) => CheckResult::Good(format!(
                "the {what} is down or ignores Status-Server; with radius.accounting.status_server this is a problem"
            )),
        }
    });
    join_all(tests).await
}
