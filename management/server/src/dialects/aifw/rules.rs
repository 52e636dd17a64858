//! Firewall rules, and helpers shared with NAT rules.

mod traffic;

pub(super) use traffic::{
    Endpoints, Port, Ports, address, aifw_address, is_same_or_first_port, ports, protocol,
};

use super::{AifwError, AifwResult, Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::config::configuration;
use crate::operations::firewall;
use api::ApiError;
use api::types::firewall::{
    FirewallConfig, IpVersion, Item, Rule, RuleAction, RuleConfig, RuleDirection, RuleOrder,
    RuleProtocol, RuleRequest, RuleStatus, change_all, item,
};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

/// Converts an empty string to `None`.
pub(super) fn non_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

#[derive(Deserialize)]
pub(super) struct Order {
    rule_ids: Vec<String>,
}

/// Updates an item from a form. `keep` restores the fields that the UI drops when it only enables or disables the item.
pub(super) async fn change_item<I: Item>(
    api: &Api,
    caller: &Caller,
    id: &str,
    request: I::Request,
    keep: fn(I, &mut I),
) -> Result<I::View, ApiError> {
    let edit = |firewall: &mut FirewallConfig| {
        let before = I::all(firewall).get(id).cloned();
        api::types::firewall::change_item::<I>(firewall, id, request.clone())?;
        if let Some(item) = I::all_mut(firewall).get_mut(id)
            && let Some(before) = before
        {
            keep(before, item);
        }
        item::<I>(firewall, id)
    };
    let what = format!("{} {id} changed", I::WHAT);
    Ok(configuration(api)?.change_firewall(&what, &caller.into(), edit).await?.0)
}

/// Returns the full order after reordering `subset` within its own positions. Each UI page lists only some of the
/// rules.
fn full_order(all: impl Iterator<Item = String>, subset: &[String]) -> Vec<String> {
    let mut reordered = subset.iter();
    let mut order = Vec::new();
    for id in all {
        if subset.contains(&id)
            && let Some(next) = reordered.next()
        {
            order.push(next.clone());
        } else {
            order.push(id);
        }
    }
    order
}

pub(super) async fn reorder<I: Item>(
    api: &Api,
    caller: &Caller,
    Order { rule_ids }: &Order,
) -> Result<(), ApiError> {
    let edit = |firewall: &mut FirewallConfig| {
        let all = I::all(firewall).iter();
        let mut all: Vec<_> = all.map(|(id, item)| (item.priority(), id.clone())).collect();
        all.sort();
        let order = full_order(all.into_iter().map(|(_, id)| id), rule_ids);
        api::types::firewall::reorder::<I>(
            firewall,
            &RuleOrder { rule_ids: Some(order), order: None },
        )
    };
    let what = format!("{} order changed", I::WHAT);
    configuration(api)?.change_firewall(&what, &caller.into(), edit).await?;
    Ok(())
}

#[derive(Serialize)]
struct Match {
    src_addr: String,
    src_port: Option<Ports>,
    dst_addr: String,
    dst_port: Option<Ports>,
}

#[derive(Serialize)]
struct Record {
    id: String,
    priority: u32,
    action: RuleAction,
    direction: RuleDirection,
    ip_version: IpVersion,
    interface: Option<String>,
    protocol: RuleProtocol,
    rule_match: Match,
    src_invert: bool,
    dst_invert: bool,
    log: bool,
    quick: bool,
    label: Option<String>,
    description: Option<String>,
    gateway: Option<String>,
    state_options: Value,
    status: RuleStatus,
    schedule_id: Option<String>,
    /// The Unix epoch for a rule with an operator-chosen ID.
    created_at: String,
    updated_at: String,
}

impl From<Rule> for Record {
    fn from(rule: Rule) -> Self {
        let endpoints = rule.rule_match;
        let created = time(rule.created_at.unwrap_or_default());
        Self {
            id: rule.id,
            priority: rule.priority,
            action: rule.action,
            direction: rule.direction,
            ip_version: rule.ip_version,
            interface: rule.interface,
            protocol: rule.protocol,
            rule_match: Match {
                src_addr: aifw_address(endpoints.src_addr),
                src_port: endpoints.src_port.as_deref().map(Ports::of),
                dst_addr: aifw_address(endpoints.dst_addr),
                dst_port: endpoints.dst_port.as_deref().map(Ports::of),
            },
            src_invert: false,
            dst_invert: false,
            log: rule.log,
            quick: rule.quick,
            label: non_empty(rule.label),
            description: None,
            gateway: None,
            // Also set on block rules, so that the UI can turn them into pass rules.
            state_options: json!({
                "tracking": "keep_state", "policy": null, "adaptive_timeouts": null,
                "timeout_tcp": null, "timeout_udp": null, "timeout_icmp": null
            }),
            status: rule.status,
            schedule_id: rule.schedule_id,
            created_at: created.clone(),
            updated_at: created,
        }
    }
}

#[derive(Deserialize)]
struct Form {
    action: String,
    direction: RuleDirection,
    ip_version: Option<String>,
    interface: Option<String>,
    protocol: String,
    #[serde(flatten)]
    endpoints: Endpoints,
    src_invert: Option<bool>,
    dst_invert: Option<bool>,
    priority: Option<u32>,
    log: Option<bool>,
    quick: Option<bool>,
    label: Option<String>,
    description: Option<String>,
    gateway: Option<String>,
    state_tracking: Option<String>,
    status: Option<RuleStatus>,
    schedule_id: Option<String>,
}

impl Form {
    /// Converts the form, which replaces all fields: an omitted interface means any interface.
    fn request(self) -> Result<RuleRequest, AifwError> {
        if self.src_invert == Some(true) || self.dst_invert == Some(true) {
            let why =
                "Inverted matches are not supported: put a rule for the excluded address first";
            return Err(bad_request(why));
        }
        if self.gateway.is_some_and(|gateway| !gateway.is_empty()) {
            return Err(bad_request("A gateway in a rule is not supported: use static routes"));
        }
        let action = action(&self.action)?;
        match self.state_tracking.as_deref() {
            // pf also keeps state by default.
            None | Some("keep_state" | "none") => {}
            Some("modulate_state" | "synproxy_state") if action != RuleAction::Pass => {}
            Some(_) => {
                return Err(bad_request("Pass rules support only keep_state"));
            }
        }
        let ip_version = self.ip_version.as_deref().map(ip_version).transpose()?;
        // We would take `any` for an interface name.
        let interface = self.interface.filter(|name| name != "any");
        Ok(RuleRequest {
            action: Some(action),
            direction: Some(self.direction),
            interface: Some(interface.unwrap_or_default()),
            ip_version,
            protocol: Some(protocol(&self.protocol)?),
            rule_match: Some(self.endpoints.request()),
            priority: self.priority,
            log: self.log,
            quick: self.quick,
            label: Some(self.label.or(self.description).unwrap_or_default()),
            status: self.status,
            schedule_id: Some(self.schedule_id.unwrap_or_default()),
            ..RuleRequest::default()
        })
    }
}

fn action(text: &str) -> Result<RuleAction, AifwError> {
    Ok(match text {
        "pass" => RuleAction::Pass,
        "block" => RuleAction::Block,
        "block_drop" | "block-drop" | "blockdrop" => RuleAction::BlockDrop,
        "block_return" | "block-return" | "blockreturn" => RuleAction::BlockReturn,
        _ => {
            return Err(bad_request(format!(
                "{text:?} is not pass, block, block_drop or block_return"
            )));
        }
    })
}

fn ip_version(text: &str) -> Result<IpVersion, AifwError> {
    Ok(match text {
        "inet" => IpVersion::Inet,
        "inet6" => IpVersion::Inet6,
        "inet46" | "both" | "any" | "" => IpVersion::Both,
        _ => return Err(bad_request(format!("{text:?} is not inet, inet6 or inet46"))),
    })
}

/// Keeps the port ranges of a rule that is only enabled or disabled. For a toggle, the UI sends only the first port of
/// each.
fn keep_ranges(before: RuleConfig, rule: &mut RuleConfig) {
    let ports_match = is_same_or_first_port(before.src_port.as_ref(), rule.src_port.as_ref())
        && is_same_or_first_port(before.dst_port.as_ref(), rule.dst_port.as_ref());
    let toggled = RuleConfig { enabled: rule.enabled, ..before.clone() };
    let with_old_ports =
        RuleConfig { src_port: before.src_port, dst_port: before.dst_port, ..rule.clone() };
    let is_only_toggled = rule.enabled != before.enabled && with_old_ports == toggled;
    if ports_match && is_only_toggled {
        *rule = toggled;
    }
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Record>>> {
    let Enveloped(list, _) = firewall::list_rules(api, read(NoQuery {})).await?;
    Ok(Data(list.rules.into_iter().map(Into::into).collect()))
}

async fn show(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Data<Record>> {
    let Enveloped(rule, _) = firewall::show_rule(api, id, read(NoQuery {})).await?;
    Ok(Data(rule.into()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Record>> {
    let request = Body(form.request()?);
    let (_, Enveloped(rule, _)) = firewall::create_rule(caller, api, request).await?;
    Ok(Created(rule.into()))
}

async fn change(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Record>> {
    let request = form.request()?;
    let rule = change_item::<RuleConfig>(&api, &caller, &id, request, keep_ranges).await?;
    Ok(Data(rule.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    let done = firewall::delete_rule(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

async fn move_rules(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Json(order): Json<Order>,
) -> AifwResult<Done> {
    reorder::<RuleConfig>(&api, &caller, &order).await?;
    Ok(Done("Rules reordered".to_owned()))
}

async fn list_system_rules(api: State<Arc<Api>>) -> AifwResult<Data<Vec<String>>> {
    let Enveloped(rules, _) = firewall::show_system_rules(api, read(NoQuery {})).await?;
    Ok(Data(rules.lines))
}

#[derive(Deserialize)]
struct Logging {
    #[serde(default)]
    enabled: bool,
}

/// Enables or disables logging on every block rule. The UI derives the switch's state from the rules.
async fn log_blocked(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Json(Logging { enabled }): Json<Logging>,
) -> AifwResult<Done> {
    let edit = |firewall: &mut FirewallConfig| {
        // `block_logging` logs for every block rule, so it must be off too when their logging is disabled.
        if !enabled {
            firewall.block_logging = false;
        }
        change_all(firewall, |rule: &mut RuleConfig| {
            if rule.action != RuleAction::Pass {
                rule.log = enabled;
            }
        });
        Ok(())
    };
    let actor = (&caller).into();
    configuration(&api)?.change_firewall("block logging changed", &actor, edit).await?;
    let message = if enabled {
        "Logging enabled on all block rules"
    } else {
        "Logging disabled on all block rules"
    };
    Ok(Done(message.to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/rules", get(list).merge(post(add)))
        .route("/api/v1/rules/{id}", get(show).merge(put(change)).merge(delete(remove)))
        .route("/api/v1/rules/reorder", put(move_rules))
        .route("/api/v1/rules/system", get(list_system_rules))
        .route("/api/v1/rules/block-logging", post(log_blocked))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_fields_mean_any_and_unsupported_options_are_rejected() {
        let form = |more: Value| {
            let mut form = json!({
                "action": "block_return", "direction": "in", "protocol": "tcp", "ip_version": "inet46",
                "src_addr": "any", "src_port_start": null, "src_invert": false, "dst_invert": false,
                "gateway": null, "schedule_id": null, "state_tracking": "keep_state", "quick": true
            });
            form.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            serde_json::from_value::<Form>(form).unwrap().request()
        };
        let mut rule = RuleConfig::new(RuleAction::Pass);
        rule.interface = Some("eth0".to_owned());
        rule.dst_port = Some("22".to_owned());
        rule.apply(form(json!({})).unwrap()).unwrap();
        let tcp =
            RuleConfig { protocol: RuleProtocol::Tcp, ..RuleConfig::new(RuleAction::BlockReturn) };
        assert_eq!(rule, RuleConfig { direction: RuleDirection::In, ..tcp });
        for (more, is_fine) in [
            (json!({ "state_tracking": "synproxy_state" }), true),
            (json!({ "state_tracking": "synproxy_state", "action": "pass" }), false),
            (json!({ "state_tracking": "none", "action": "pass" }), true),
            (json!({ "src_invert": true }), false),
            (json!({ "gateway": "wan2" }), false),
            (json!({ "action": "reject" }), false),
        ] {
            assert_eq!(form(more.clone()).is_ok(), is_fine, "{more}");
        }
    }

    #[test]
    fn a_toggle_keeps_the_port_range_and_an_edit_narrows_it() {
        let text = |text: &str| Some(text.to_owned());
        let before =
            RuleConfig { dst_port: text("8000-8100"), ..RuleConfig::new(RuleAction::Block) };
        for (enabled, label, port, want) in [
            (false, "", text("8000"), text("8000-8100")),
            (true, "", text("8000"), text("8000")),
            (false, "web", text("8000"), text("8000")),
            (false, "", None, None),
            (false, "", text("80"), text("80")),
        ] {
            let (dst_port, label) = (port, label.to_owned());
            let mut rule = RuleConfig { enabled, label, dst_port, ..before.clone() };
            keep_ranges(before.clone(), &mut rule);
            assert_eq!((rule.enabled, rule.dst_port), (enabled, want));
        }
    }

    #[test]
    fn a_subset_is_reordered_within_its_positions() {
        let ids = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        for (subset, want) in [("d b", "a d c b e"), ("e d c b a", "e d c b a"), ("b", "a b c d e")]
        {
            assert_eq!(full_order(ids("a b c d e").into_iter(), &ids(subset)), ids(want));
        }
    }
}
