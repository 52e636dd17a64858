//! Firewall and NAT rules: table rows and the edit form.

use super::finish;
use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::url_encode;
use api::Permission;
use api::types::firewall::{
    IpVersion, NatItem, NatList, NatType, Rule, RuleAction, RuleDirection, RuleHitList, RuleList,
    RuleOrder, RuleProtocol, RuleStatus, ScheduleList,
};
use askama::Template;
use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The rule list. Both lists have the same operations, under different API paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Rules,
    Nat,
}

impl Kind {
    /// Returns the path segment, which also names the form and its anchor on the page.
    fn path(self) -> &'static str {
        match self {
            Self::Rules => "rules",
            Self::Nat => "nat",
        }
    }

    fn api(self) -> String {
        format!("/api/v1/{}", self.path())
    }

    pub(super) fn write_permission(self) -> Permission {
        match self {
            Self::Rules => Permission::RulesWrite,
            Self::Nat => Permission::NatWrite,
        }
    }
}

/// Table row for a rule.
pub(super) struct RuleRow {
    pub(super) id: String,
    pub(super) action: String,
    /// CSS class of the action.
    pub(super) class: &'static str,
    pub(super) packets: String,
    pub(super) label: String,
    pub(super) is_enabled: bool,
    /// Options shown next to the status: schedule, logging, not quick.
    pub(super) options: String,
    /// Packets matched; `None` if no node has a counter for the rule.
    pub(super) hits: Option<u64>,
}

/// Returns the API's name for an enum value.
fn name(value: impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

fn endpoint(preposition: &str, address: &str, port: Option<&str>) -> String {
    match (address, port) {
        ("any", None) => String::new(),
        ("any", Some(port)) => format!(" {preposition} port {port}"),
        (address, None) => format!(" {preposition} {address}"),
        (address, Some(port)) => format!(" {preposition} {address} port {port}"),
    }
}

fn protocol(protocol: RuleProtocol) -> String {
    match protocol {
        RuleProtocol::Any => "Any protocol".to_owned(),
        RuleProtocol::TcpUdp => "TCP/UDP".to_owned(),
        RuleProtocol::Icmp6 => "ICMPv6".to_owned(),
        RuleProtocol::Tcp
        | RuleProtocol::Udp
        | RuleProtocol::Icmp
        | RuleProtocol::Esp
        | RuleProtocol::Ah
        | RuleProtocol::Gre => name(protocol).to_uppercase(),
    }
}

/// Describes what a rule matches, such as `TCP to port 25 in on access`.
fn packets(rule: &Rule) -> String {
    let ends = &rule.rule_match;
    let from = endpoint("from", &ends.src_addr, ends.src_port.as_deref());
    let to = endpoint("to", &ends.dst_addr, ends.dst_port.as_deref());
    let direction = match (&rule.interface, rule.direction) {
        (None, RuleDirection::Any) => String::new(),
        (None, RuleDirection::In) => " inbound".to_owned(),
        (None, RuleDirection::Out) => " outbound".to_owned(),
        (Some(interface), RuleDirection::Any) => format!(" on {interface}"),
        (Some(interface), RuleDirection::In) => format!(" in on {interface}"),
        (Some(interface), RuleDirection::Out) => format!(" out on {interface}"),
    };
    let version = match rule.ip_version {
        IpVersion::Inet => ", IPv4 only",
        IpVersion::Inet6 => ", IPv6 only",
        IpVersion::Both => "",
    };
    format!("{}{from}{to}{direction}{version}", protocol(rule.protocol))
}

impl From<Rule> for RuleRow {
    fn from(rule: Rule) -> Self {
        let (action, class) = match rule.action {
            RuleAction::Pass => ("accept", "good"),
            RuleAction::Block | RuleAction::BlockDrop => ("drop", "bad"),
            RuleAction::BlockReturn => ("reject", "bad"),
        };
        let mut options = Vec::new();
        if let Some(id) = &rule.schedule_id {
            options.push(format!("schedule {id}"));
        }
        if rule.log {
            options.push("logged".to_owned());
        }
        if !rule.quick {
            options.push("not quick".to_owned());
        }
        Self {
            packets: packets(&rule),
            action: action.to_owned(),
            class,
            is_enabled: rule.status == RuleStatus::Active,
            options: options.join(", "),
            hits: None,
            id: rule.id,
            label: rule.label,
        }
    }
}

impl From<NatItem> for RuleRow {
    fn from(rule: NatItem) -> Self {
        let from = endpoint("from", &rule.src_addr, rule.src_port.as_deref());
        let to = endpoint("to", &rule.dst_addr, rule.dst_port.as_deref());
        let target = rule.redirect.address.clone().unwrap_or_default();
        let target = endpoint("", &target, rule.redirect.port.as_deref());
        let interface = &rule.interface;
        let (direction, action) = match rule.nat_type {
            NatType::Dnat => ("in on", format!("DNAT to{target}")),
            NatType::Snat => ("out on", format!("SNAT to{target}")),
            NatType::Masquerade => ("out on", format!("masquerade as {interface}")),
            NatType::Binat => ("on", format!("1:1 NAT to{target}")),
            NatType::Nat64 | NatType::Nat46 => ("on", "not translated".to_owned()),
        };
        Self {
            packets: format!("{}{from}{to} {direction} {interface}", protocol(rule.protocol)),
            action,
            class: "",
            is_enabled: rule.status == RuleStatus::Active,
            options: String::new(),
            hits: None,
            id: rule.id,
            label: rule.label,
        }
    }
}

/// Fetches the rules in evaluation order.
async fn list(user: &User, kind: Kind) -> Result<Vec<RuleRow>, RequestError> {
    let path = kind.api();
    Ok(match kind {
        Kind::Rules => {
            user.get::<RuleList>(&path).await?.rules.into_iter().map(Into::into).collect()
        }
        Kind::Nat => user.get::<NatList>(&path).await?.nat.into_iter().map(Into::into).collect(),
    })
}

/// Fetches the rules with their hit counters.
pub(super) async fn list_with_hits(user: &User, kind: Kind) -> Result<Vec<RuleRow>, RequestError> {
    let path = format!("{}/hits", kind.api());
    let (lines, counted) = tokio::join!(list(user, kind), user.get::<RuleHitList>(&path));
    let mut lines = lines?;
    let counted = counted.unwrap_or_default();
    for line in &mut lines {
        line.hits = counted.hits.get(&line.id).map(|hit| hit.packets);
    }
    Ok(lines)
}

type Choices = &'static [(&'static str, &'static str)];

const ACTIONS: Choices = &[
    ("pass", "Accept"),
    ("blockreturn", "Reject (notify the sender)"),
    ("block", "Drop (silently)"),
];
const TRANSLATIONS: Choices = &[
    ("dnat", "Port forward (DNAT)"),
    ("snat", "Source NAT (SNAT)"),
    ("masquerade", "Masquerade (interface address)"),
    ("binat", "1:1 NAT (source address to translation address)"),
];
const DIRECTIONS: Choices = &[("any", "Both"), ("in", "In"), ("out", "Out")];
const PROTOCOLS: Choices = &[
    ("any", "Any"),
    ("tcp", "TCP"),
    ("udp", "UDP"),
    ("tcp/udp", "TCP/UDP"),
    ("icmp", "ICMP"),
    ("icmp6", "ICMPv6"),
    ("esp", "ESP"),
    ("ah", "AH"),
    ("gre", "GRE"),
];
const VERSIONS: Choices = &[("both", "IPv4 and IPv6"), ("inet", "IPv4"), ("inet6", "IPv6")];
const LOGS: Choices = &[("no", "No"), ("yes", "Yes, at most 10 entries per second")];
const QUICK: Choices =
    &[("yes", "Yes: apply on match"), ("no", "No: apply only if no other rule matches")];
const STATES: Choices = &[("active", "Enabled"), ("disabled", "Disabled")];

#[derive(Template)]
#[template(path = "firewall/rule.html")]
struct Page {
    layout: Layout,
    kind: Kind,
    /// `None` for a new rule.
    id: Option<String>,
    form: FormData,
    schedules: Vec<(String, String)>,
    denied: Option<String>,
}

fn yes_no(is_yes: bool) -> String {
    String::from(if is_yes { "yes" } else { "no" })
}

/// Fills the edit form from a rule.
fn form_of_rule(rule: Rule) -> FormData {
    let ends = rule.rule_match;
    // Both actions drop silently, and the form has only one option for that.
    let is_drop = rule.action == RuleAction::BlockDrop;
    let action = if is_drop { RuleAction::Block } else { rule.action };
    FormData::from([
        ("action", name(action)),
        ("protocol", name(rule.protocol)),
        ("src_addr", ends.src_addr),
        ("src_port", ends.src_port.unwrap_or_default()),
        ("dst_addr", ends.dst_addr),
        ("dst_port", ends.dst_port.unwrap_or_default()),
        ("interface", rule.interface.unwrap_or_default()),
        ("direction", name(rule.direction)),
        ("ip_version", name(rule.ip_version)),
        ("schedule_id", rule.schedule_id.unwrap_or_default()),
        ("log", yes_no(rule.log)),
        ("quick", yes_no(rule.quick)),
        ("label", rule.label),
        ("status", name(rule.status)),
    ])
}

fn form_of_nat(rule: NatItem) -> FormData {
    FormData::from([
        ("nat_type", name(rule.nat_type)),
        ("protocol", name(rule.protocol)),
        ("src_addr", rule.src_addr),
        ("src_port", rule.src_port.unwrap_or_default()),
        ("dst_addr", rule.dst_addr),
        ("dst_port", rule.dst_port.unwrap_or_default()),
        ("redirect_addr", rule.redirect.address.unwrap_or_default()),
        ("redirect_port", rule.redirect.port.unwrap_or_default()),
        ("interface", rule.interface),
        ("label", rule.label),
        ("status", name(rule.status)),
    ])
}

/// Builds the API request from the form. An empty field is unset; an empty address means `any`.
fn request(kind: Kind, form: &FormData) -> Value {
    let mut request = json!({
        "protocol": form.text("protocol"),
        "interface": form.text("interface"),
        "src_addr": form.given("src_addr").unwrap_or_else(|| "any".to_owned()),
        "src_port": form.text("src_port"),
        "dst_addr": form.given("dst_addr").unwrap_or_else(|| "any".to_owned()),
        "dst_port": form.text("dst_port"),
        "label": form.text("label"),
        "status": form.text("status"),
    });
    match kind {
        Kind::Rules => {
            request["action"] = json!(form.text("action"));
            request["direction"] = json!(form.text("direction"));
            request["ip_version"] = json!(form.text("ip_version"));
            request["schedule_id"] = json!(form.text("schedule_id"));
            request["log"] = json!(form.has("log", "yes"));
            request["quick"] = json!(form.has("quick", "yes"));
        }
        Kind::Nat => {
            request["nat_type"] = json!(form.text("nat_type"));
            request["redirect"] = json!({
                "address": form.text("redirect_addr"),
                "port": form.text("redirect_port"),
            });
        }
    }
    request
}

async fn page(
    user: &User,
    kind: Kind,
    id: Option<String>,
    form: FormData,
) -> Result<Page, RequestError> {
    let title = match kind {
        Kind::Rules => "Firewall rule",
        Kind::Nat => "NAT rule",
    };
    let (layout, schedules) = tokio::join!(
        Layout::of(user, "/access", title),
        user.get::<ScheduleList>("/api/v1/schedules"),
    );
    let mut choices = vec![(String::new(), "Always".to_owned())];
    if let Ok(list) = schedules {
        choices.extend(list.schedules.into_iter().map(|schedule| (schedule.id, schedule.name)));
    }
    // Keep a deleted schedule selectable while the rule still refers to it.
    let named = form.text("schedule_id");
    if !choices.iter().any(|(id, _)| id == named) {
        choices.push((named.to_owned(), format!("{named} (not defined)")));
    }
    let denied = user.missing_permission(kind.write_permission());
    Ok(Page { layout, kind, id, form, schedules: choices, denied })
}

async fn show_new(user: User, Path(kind): Path<Kind>) -> Result<Response, RequestError> {
    let form = FormData::from([
        ("quick", "yes".to_owned()),
        ("interface", if kind == Kind::Nat { "core" } else { "" }.to_owned()),
    ]);
    Ok(html(&page(&user, kind, None, form).await?))
}

async fn show(
    user: User,
    Path((kind, id)): Path<(Kind, String)>,
) -> Result<Response, RequestError> {
    let path = format!("{}/{}", kind.api(), url_encode(&id));
    let form = match kind {
        Kind::Rules => form_of_rule(user.get(&path).await?),
        Kind::Nat => form_of_nat(user.get(&path).await?),
    };
    Ok(html(&page(&user, kind, Some(id), form).await?))
}

/// Saves the rule and redirects to the list, or renders the form with the errors.
async fn save(
    user: &User,
    kind: Kind,
    id: Option<String>,
    form: FormData,
) -> Result<Response, RequestError> {
    let request = request(kind, &form);
    let (method, path) = match &id {
        Some(id) => (Method::PUT, format!("{}/{}", kind.api(), url_encode(id))),
        None => (Method::POST, kind.api()),
    };
    match user.send::<Value>(method, &path, Some(&request)).await {
        Ok(_) => Ok(redirect(&format!("/access#{}", kind.path()))),
        Err(refused) => {
            Ok(with_error_status(&refused, &page(user, kind, id, form.refused(&refused)).await?))
        }
    }
}

async fn add(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    save(&user, kind, None, form).await
}

async fn change(
    user: User,
    Path((kind, id)): Path<(Kind, String)>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    save(&user, kind, Some(id), form).await
}

async fn remove(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let path = format!("{}/{}", kind.api(), url_encode(form.text("id")));
    let done = user.send::<Value>(Method::DELETE, &path, None::<&()>).await;
    finish(&user, kind.path(), FormData::default(), done).await
}

async fn switch(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let path = format!("{}/{}", kind.api(), url_encode(form.text("id")));
    let request = json!({ "status": form.text("status") });
    let done = user.send::<Value>(Method::PUT, &path, Some(&request)).await;
    finish(&user, kind.path(), FormData::default(), done).await
}

/// Moves `id` to the 1-based position `position`.
fn moved(mut ids: Vec<String>, id: &str, position: usize) -> Vec<String> {
    if let Some(at) = ids.iter().position(|existing| existing == id) {
        let id = ids.remove(at);
        ids.insert(position.saturating_sub(1).min(ids.len()), id);
    }
    ids
}

async fn reorder(user: &User, kind: Kind, form: &FormData) -> Result<Value, RequestError> {
    let ids = list(user, kind).await?.into_iter().map(|line| line.id).collect();
    let position = form.text("place").parse().unwrap_or(1);
    let rule_ids = Some(moved(ids, form.text("id"), position));
    let path = format!("{}/reorder", kind.api());
    user.send(Method::PUT, &path, Some(&RuleOrder { rule_ids, order: None })).await
}

async fn order(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let done = reorder(&user, kind, &form).await;
    finish(&user, kind.path(), FormData::default(), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/access/{kind}/new", get(show_new).post(add))
        .route("/access/{kind}/rule/{id}", get(show).post(change))
        .route("/access/{kind}/remove", post(remove))
        .route("/access/{kind}/switch", post(switch))
        .route("/access/{kind}/order", post(order))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::needless_pass_by_value, reason = "callers pass literals")]
    fn rule(value: Value) -> Rule {
        let mut rule = json!({
            "id": "mail", "priority": 10, "action": "pass", "direction": "any", "interface": null, "ip_version": "both",
            "protocol": "any", "rule_match": { "src_addr": "any", "src_port": null, "dst_addr": "any", "dst_port": null },
            "state_options": { "tracking": "keep_state" }, "log": false, "quick": true, "label": "", "schedule_id": null,
            "status": "active", "created_at": null
        });
        rule.as_object_mut().unwrap().extend(value.as_object().unwrap().clone());
        serde_json::from_value(rule).unwrap()
    }

    #[test]
    fn a_rule_is_described_by_its_match() {
        let ends = |from: &str, port: Option<&str>| json!({ "src_addr": from, "src_port": null, "dst_addr": "any", "dst_port": port });
        for (value, want) in [
            (json!({}), "Any protocol"),
            (
                json!({ "protocol": "tcp", "rule_match": ends("mailers", Some("25")) }),
                "TCP from mailers to port 25",
            ),
            (
                json!({ "protocol": "tcp/udp", "interface": "access", "direction": "in", "ip_version": "inet6" }),
                "TCP/UDP in on access, IPv6 only",
            ),
        ] {
            assert_eq!(packets(&rule(value.clone())), want, "{value}");
        }
    }

    #[test]
    fn saving_an_unedited_form_leaves_the_rule_unchanged() {
        let rule = rule(json!({ "action": "blockdrop", "interface": "access", "quick": false }));
        let request = request(Kind::Rules, &form_of_rule(rule));
        let request: api::types::firewall::RuleRequest = serde_json::from_value(request).unwrap();
        assert_eq!(request.action, Some(RuleAction::Block));
        assert_eq!(request.interface.as_deref(), Some("access"));
        assert_eq!((request.quick, request.log), (Some(false), Some(false)));
        assert_eq!(request.src_addr.as_deref(), Some("any"));
    }

    #[test]
    fn a_rule_moves_to_the_requested_position() {
        let ids = || ["a", "b", "c"].map(str::to_owned).to_vec();
        for (id, position, want) in
            [("a", 2, "bac"), ("c", 1, "cab"), ("b", 9, "acb"), ("b", 0, "bac"), ("x", 1, "abc")]
        {
            assert_eq!(moved(ids(), id, position).concat(), want, "{id} to {position}");
        }
    }
}
