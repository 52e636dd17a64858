//! Rules of the firewall and of address translation: in a list, and one by one.

use super::after;
use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, again, go_to, html};
use crate::text::encoded;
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

/// Both lists work alike, and each has paths of its own in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Rules,
    Nat,
}

impl Kind {
    /// Also the name of its form and of its place on the page.
    fn path(self) -> &'static str {
        match self {
            Self::Rules => "rules",
            Self::Nat => "nat",
        }
    }

    fn api(self) -> String {
        format!("/api/v1/{}", self.path())
    }

    pub(super) fn needs(self) -> Permission {
        match self {
            Self::Rules => Permission::RulesWrite,
            Self::Nat => Permission::NatWrite,
        }
    }
}

/// A rule as a row.
pub(super) struct Line {
    pub(super) id: String,
    pub(super) does: String,
    /// Class of the style sheet for what it does.
    pub(super) class: &'static str,
    pub(super) packets: String,
    pub(super) label: String,
    pub(super) is_on: bool,
    /// Beside the state: a schedule, a log.
    pub(super) also: String,
    /// Packets that it has matched; `None` when no node counts any.
    pub(super) hits: Option<u64>,
}

/// The name of a value, as the API writes it.
fn name(value: impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

fn end(word: &str, address: &str, port: Option<&str>) -> String {
    match (address, port) {
        ("any", None) => String::new(),
        ("any", Some(port)) => format!(" {word} port {port}"),
        (address, None) => format!(" {word} {address}"),
        (address, Some(port)) => format!(" {word} {address} port {port}"),
    }
}

fn protocol(protocol: RuleProtocol) -> String {
    match protocol {
        RuleProtocol::Any => "Everything".to_owned(),
        RuleProtocol::TcpUdp => "TCP and UDP".to_owned(),
        RuleProtocol::Icmp6 => "ICMPv6".to_owned(),
        RuleProtocol::Tcp
        | RuleProtocol::Udp
        | RuleProtocol::Icmp
        | RuleProtocol::Esp
        | RuleProtocol::Ah
        | RuleProtocol::Gre => name(protocol).to_uppercase(),
    }
}

/// Which packets a rule is about, such as `TCP to port 25 that comes in by access`.
fn packets(rule: &Rule) -> String {
    let ends = &rule.rule_match;
    let from = end("from", &ends.src_addr, ends.src_port.as_deref());
    let to = end("to", &ends.dst_addr, ends.dst_port.as_deref());
    let way = match (&rule.interface, rule.direction) {
        (None, RuleDirection::Any) => String::new(),
        (None, RuleDirection::In) => " that comes in".to_owned(),
        (None, RuleDirection::Out) => " that goes out".to_owned(),
        (Some(by), RuleDirection::Any) => format!(" through {by}"),
        (Some(by), RuleDirection::In) => format!(" that comes in by {by}"),
        (Some(by), RuleDirection::Out) => format!(" that goes out by {by}"),
    };
    let version = match rule.ip_version {
        IpVersion::Inet => ", IPv4 only",
        IpVersion::Inet6 => ", IPv6 only",
        IpVersion::Both => "",
    };
    format!("{}{from}{to}{way}{version}", protocol(rule.protocol))
}

impl From<Rule> for Line {
    fn from(rule: Rule) -> Self {
        let (does, class) = match rule.action {
            RuleAction::Pass => ("may pass", "good"),
            RuleAction::Block | RuleAction::BlockDrop => ("is dropped", "bad"),
            RuleAction::BlockReturn => ("is refused", "bad"),
        };
        let mut also = Vec::new();
        also.extend(rule.schedule_id.as_ref().map(|id| format!("at the times of {id}")));
        also.extend(rule.log.then(|| "logged".to_owned()));
        also.extend((!rule.quick).then(|| "unless another rule decides".to_owned()));
        Self {
            packets: packets(&rule),
            does: does.to_owned(),
            class,
            is_on: rule.status == RuleStatus::Active,
            also: also.join(", "),
            hits: None,
            id: rule.id,
            label: rule.label,
        }
    }
}

impl From<NatItem> for Line {
    fn from(rule: NatItem) -> Self {
        let from = end("from", &rule.src_addr, rule.src_port.as_deref());
        let to = end("to", &rule.dst_addr, rule.dst_port.as_deref());
        let target = rule.redirect.address.clone().unwrap_or_default();
        let target = end("", &target, rule.redirect.port.as_deref());
        let by = &rule.interface;
        let (way, does) = match rule.nat_type {
            NatType::Dnat => ("comes in", format!("is sent on to{target}")),
            NatType::Snat => ("goes out", format!("gets the source{target}")),
            NatType::Masquerade => ("goes out", format!("gets the address of {by} as source")),
            NatType::Binat => ("passes", format!("has{target} outside, both ways")),
            NatType::Nat64 | NatType::Nat46 => ("passes", "is not translated".to_owned()),
        };
        Self {
            packets: format!("{}{from}{to} that {way} by {by}", protocol(rule.protocol)),
            does,
            class: "",
            is_on: rule.status == RuleStatus::Active,
            also: String::new(),
            hits: None,
            id: rule.id,
            label: rule.label,
        }
    }
}

/// All rules of a kind, in the order of their evaluation.
async fn list(user: &User, kind: Kind) -> Result<Vec<Line>, Refused> {
    let path = kind.api();
    Ok(match kind {
        Kind::Rules => {
            user.get::<RuleList>(&path).await?.rules.into_iter().map(Into::into).collect()
        }
        Kind::Nat => user.get::<NatList>(&path).await?.nat.into_iter().map(Into::into).collect(),
    })
}

/// The same with what each has matched.
pub(super) async fn counted(user: &User, kind: Kind) -> Result<Vec<Line>, Refused> {
    let path = format!("{}/hits", kind.api());
    let (lines, counted) = tokio::join!(list(user, kind), user.get::<RuleHitList>(&path));
    let (mut lines, counted) = (lines?, counted.unwrap_or_default());
    for line in &mut lines {
        line.hits = counted.hits.get(&line.id).map(|hit| hit.packets);
    }
    Ok(lines)
}

type Choices = &'static [(&'static str, &'static str)];

const ACTIONS: Choices = &[
    ("pass", "May pass"),
    ("blockreturn", "Is refused: the sender is told"),
    ("block", "Is dropped without a word"),
];
const TRANSLATIONS: Choices = &[
    ("dnat", "Port forward: another destination"),
    ("snat", "Another source address"),
    ("masquerade", "The address of the interface as source"),
    ("binat", "One for one: the from address is seen as the new one"),
];
const DIRECTIONS: Choices = &[("any", "Both ways"), ("in", "Coming in"), ("out", "Going out")];
const PROTOCOLS: Choices = &[
    ("any", "Any"),
    ("tcp", "TCP"),
    ("udp", "UDP"),
    ("tcp/udp", "TCP and UDP"),
    ("icmp", "ICMP"),
    ("icmp6", "ICMPv6"),
    ("esp", "ESP"),
    ("ah", "AH"),
    ("gre", "GRE"),
];
const VERSIONS: Choices = &[("both", "IPv4 and IPv6"), ("inet", "IPv4"), ("inet6", "IPv6")];
const LOGS: Choices = &[("no", "No"), ("yes", "Yes, at most 10 lines a second")];
const QUICK: Choices = &[("yes", "At once"), ("no", "Only if no other rule does")];
const STATES: Choices = &[("active", "On"), ("disabled", "Off")];

#[derive(Template)]
#[template(path = "firewall/rule.html")]
struct Page {
    frame: Frame,
    kind: Kind,
    /// Absent for a new one.
    id: Option<String>,
    form: Sent,
    schedules: Vec<(String, String)>,
    keeps: Option<String>,
}

/// A rule as its form shows it.
fn form_of_rule(rule: Rule) -> Sent {
    let ends = rule.rule_match;
    let is_drop = rule.action == RuleAction::BlockDrop;
    let action = if is_drop { RuleAction::Block } else { rule.action };
    let is = |yes| if yes { "yes" } else { "no" }.to_owned();
    Sent::from([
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
        ("log", is(rule.log)),
        ("quick", is(rule.quick)),
        ("label", rule.label),
        ("status", name(rule.status)),
    ])
}

fn form_of_nat(rule: NatItem) -> Sent {
    Sent::from([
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

/// What a form asks the API for. An empty text is none; an address is any then.
fn request(kind: Kind, form: &Sent) -> Value {
    let text = |name: &str| form.text(name).to_owned();
    let address = |name: &str| form.given(name).unwrap_or_else(|| "any".to_owned());
    let mut request = json!({
        "protocol": text("protocol"), "interface": text("interface"),
        "src_addr": address("src_addr"), "src_port": text("src_port"),
        "dst_addr": address("dst_addr"), "dst_port": text("dst_port"),
        "label": text("label"), "status": text("status"),
    });
    let more = match kind {
        Kind::Rules => json!({
            "action": text("action"), "direction": text("direction"), "ip_version": text("ip_version"),
            "schedule_id": text("schedule_id"), "log": form.has("log", "yes"), "quick": form.has("quick", "yes"),
        }),
        Kind::Nat => json!({
            "nat_type": text("nat_type"),
            "redirect": { "address": text("redirect_addr"), "port": text("redirect_port") },
        }),
    };
    if let (Value::Object(all), Value::Object(more)) = (&mut request, more) {
        all.extend(more);
    }
    request
}

async fn page(user: &User, kind: Kind, id: Option<String>, form: Sent) -> Result<Page, Refused> {
    let title = match kind {
        Kind::Rules => "Firewall rule",
        Kind::Nat => "Address translation",
    };
    let (frame, schedules) = tokio::join!(
        Frame::of(user, "/access", title),
        user.get::<ScheduleList>("/api/v1/schedules"),
    );
    let mut choices = vec![(String::new(), "Always".to_owned())];
    let known = schedules.into_iter().flat_map(|list| list.schedules);
    choices.extend(known.map(|schedule| (schedule.id, schedule.name)));
    // A schedule that is gone stays named until somebody takes it out.
    let named = form.text("schedule_id");
    if !choices.iter().any(|(id, _)| id == named) {
        choices.push((named.to_owned(), format!("{named} (there is none: always)")));
    }
    let keeps = user.lacks(kind.needs());
    Ok(Page { frame, kind, id, form, schedules: choices, keeps })
}

async fn show_new(user: User, Path(kind): Path<Kind>) -> Result<Response, Refused> {
    let form = Sent::from([
        ("quick", "yes".to_owned()),
        ("interface", if kind == Kind::Nat { "core" } else { "" }.to_owned()),
    ]);
    Ok(html(&page(&user, kind, None, form).await?))
}

async fn show(user: User, Path((kind, id)): Path<(Kind, String)>) -> Result<Response, Refused> {
    let path = format!("{}/{}", kind.api(), encoded(&id));
    let form = match kind {
        Kind::Rules => form_of_rule(user.get(&path).await?),
        Kind::Nat => form_of_nat(user.get(&path).await?),
    };
    Ok(html(&page(&user, kind, Some(id), form).await?))
}

/// Back to the list, or the form once more.
async fn saved(
    user: &User,
    kind: Kind,
    id: Option<String>,
    form: Sent,
) -> Result<Response, Refused> {
    let request = request(kind, &form);
    let (method, path) = match &id {
        Some(id) => (Method::PUT, format!("{}/{}", kind.api(), encoded(id))),
        None => (Method::POST, kind.api()),
    };
    match user.send::<Value>(method, &path, Some(&request)).await {
        Ok(_) => Ok(go_to(&format!("/access#{}", kind.path()))),
        Err(refused) => Ok(again(&refused, &page(user, kind, id, form.refused(&refused)).await?)),
    }
}

async fn add(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    saved(&user, kind, None, form).await
}

async fn change(
    user: User,
    Path((kind, id)): Path<(Kind, String)>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    saved(&user, kind, Some(id), form).await
}

async fn remove(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    let path = format!("{}/{}", kind.api(), encoded(form.text("id")));
    let done = user.send::<Value>(Method::DELETE, &path, None::<&()>).await;
    after(&user, (kind.path(), Sent::default()), done).await
}

async fn switch(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    let path = format!("{}/{}", kind.api(), encoded(form.text("id")));
    let request = json!({ "status": form.text("status") });
    let done = user.send::<Value>(Method::PUT, &path, Some(&request)).await;
    after(&user, (kind.path(), Sent::default()), done).await
}

/// The ids with one of them at another place, counted from 1.
fn moved(mut ids: Vec<String>, id: &str, place: usize) -> Vec<String> {
    if let Some(at) = ids.iter().position(|known| known == id) {
        let id = ids.remove(at);
        ids.insert(place.saturating_sub(1).min(ids.len()), id);
    }
    ids
}

async fn reorder(user: &User, kind: Kind, form: &Sent) -> Result<Value, Refused> {
    let ids = list(user, kind).await?.into_iter().map(|line| line.id).collect();
    let place = form.text("place").parse().unwrap_or(1);
    let rule_ids = Some(moved(ids, form.text("id"), place));
    let path = format!("{}/reorder", kind.api());
    user.send(Method::PUT, &path, Some(&RuleOrder { rule_ids, order: None })).await
}

async fn order(
    user: User,
    Path(kind): Path<Kind>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    let done = reorder(&user, kind, &form).await;
    after(&user, (kind.path(), Sent::default()), done).await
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

    #[expect(clippy::needless_pass_by_value, reason = "rows are written in place")]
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
    fn a_rule_reads_as_a_sentence() {
        let ends = |from: &str, port: Option<&str>| json!({ "src_addr": from, "src_port": null, "dst_addr": "any", "dst_port": port });
        for (value, want) in [
            (json!({}), "Everything"),
            (
                json!({ "protocol": "tcp", "rule_match": ends("mailers", Some("25")) }),
                "TCP from mailers to port 25",
            ),
            (
                json!({ "protocol": "tcp/udp", "interface": "access", "direction": "in", "ip_version": "inet6" }),
                "TCP and UDP that comes in by access, IPv6 only",
            ),
        ] {
            assert_eq!(packets(&rule(value.clone())), want, "{value}");
        }
    }

    #[test]
    fn a_rule_that_is_saved_as_it_was_shown_stays_as_it_is() {
        let rule = rule(json!({ "action": "blockdrop", "interface": "access", "quick": false }));
        let request = request(Kind::Rules, &form_of_rule(rule));
        let request: api::types::firewall::RuleRequest = serde_json::from_value(request).unwrap();
        assert_eq!(request.action, Some(RuleAction::Block));
        assert_eq!(request.interface.as_deref(), Some("access"));
        assert_eq!((request.quick, request.log), (Some(false), Some(false)));
        assert_eq!(request.src_addr.as_deref(), Some("any"));
    }

    #[test]
    fn a_rule_moves_to_the_place_that_it_is_given() {
        let ids = || ["a", "b", "c"].map(str::to_owned).to_vec();
        for (id, place, want) in
            [("a", 2, "bac"), ("c", 1, "cab"), ("b", 9, "acb"), ("b", 0, "bac"), ("x", 1, "abc")]
        {
            assert_eq!(moved(ids(), id, place).concat(), want, "{id} to {place}");
        }
    }
}
