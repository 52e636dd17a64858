//! Who may pass, who is banned, and why was something dropped?

mod drops;
mod rules;

use crate::client::{Console, Refused, User};
use crate::form::{Forms, Part, Sent, Wanted, answer, invalid};
use crate::layout::{Frame, back_to, html};
use crate::text::{count, encoded, is, things};
use api::Permission;
use api::types::SessionType;
use api::types::policy::{
    AllowedRequest, BanInfo, BanList, BindLineRequest, BindRequest, IpoeSubscriber,
    IpoeSubscriberList,
};
use askama::Template;
use axum::extract::Query;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use drops::Dropped;
use model::{BanScope, Ipv4Net, MacAddr};
use rules::{Kind, Line};
use serde_json::Value;
use std::net::Ipv4Addr;

/// A subscriber of whom an operator has decided something.
struct Subscriber {
    address: Ipv4Addr,
    session: Option<u64>,
    is_static: bool,
    allowed: bool,
    state: &'static str,
    class: &'static str,
    mac: Option<MacAddr>,
    line: Option<String>,
    heard: String,
}

struct Ban {
    network: Ipv4Net,
    scope: &'static str,
    what: &'static str,
    since: String,
}

/// A list of rules.
struct Rules {
    lines: Part<Line>,
    keeps: Option<String>,
}

/// All lists. Those that the role may not see are absent.
#[derive(Template)]
#[template(path = "firewall.html")]
struct Page {
    frame: Frame,
    forms: Forms,
    subscribers: Option<Part<Subscriber>>,
    bans: Option<Part<Ban>>,
    rules: Option<Rules>,
    nat: Option<Rules>,
    drops: Option<Vec<Dropped>>,
    sentence: String,
    keeps: Option<String>,
    may_configure: bool,
}

const SCOPES: &[(&str, &str)] = &[("all", "Everything"), ("icmp", "Only ping and other ICMP")];

impl From<IpoeSubscriber> for Subscriber {
    fn from(known: IpoeSubscriber) -> Self {
        let (state, class) = match (known.allowed, known.state.as_str()) {
            (false, _) => ("kept out", "bad"),
            (true, "unseen") => ("may pass, not heard yet", "warn"),
            (true, _) => ("passes", "good"),
        };
        let heard = [known.mac_address.map(|mac| mac.to_string()), known.interface];
        let is_static = known.session_type == SessionType::Static;
        Self {
            address: known.ip_address,
            session: known.id.map(|id| id.0),
            is_static,
            allowed: known.allowed,
            state,
            class,
            // A lease binds its address by itself.
            mac: known.bound_mac.filter(|_| is_static),
            line: known.bound_interface.filter(|_| is_static),
            heard: heard.into_iter().flatten().collect::<Vec<_>>().join(" on "),
        }
    }
}

/// Whom the lists concern, in numbers.
fn sentence(
    subscribers: Option<&[IpoeSubscriber]>,
    bans: Option<usize>,
    rules: Option<&[Line]>,
) -> String {
    let mut told = Vec::new();
    if let Some(all) = subscribers {
        let fixed = all.iter().filter(|one| one.session_type == SessionType::Static && one.allowed);
        let fixed = things(fixed.count() as u64, "subscriber");
        let out = all.iter().filter(|one| !one.allowed).count() as u64;
        let (out, are) = (count(out), is(out));
        told.push(format!("{fixed} may pass with a fixed address, {out} {are} kept out."));
    }
    if let Some(bans) = bans {
        let bans = bans as u64;
        told.push(format!("{} {} banned.", things(bans, "network"), is(bans)));
    }
    if let Some(rules) = rules {
        let on = rules.iter().filter(|rule| rule.is_on).count() as u64;
        told.push(format!("{} {} in force.", things(on, "firewall rule"), is(on)));
    }
    told.join(" ")
}

fn ban(ban: &BanInfo, frame: &Frame) -> Ban {
    let (scope, what) = match ban.scope {
        BanScope::All => ("all", "everything"),
        BanScope::Icmp => ("icmp", "ping and other ICMP"),
    };
    Ban { network: ban.network, scope, what, since: frame.clock.when(ban.since) }
}

async fn page(user: &User, wanted: &Wanted, forms: Forms) -> Result<Page, Refused> {
    let (frame, subscribers, bans, rules, nat, drops) = tokio::join!(
        Frame::of(user, "/access", "Access"),
        user.get::<IpoeSubscriberList>("/api/v1/policy/subscribers"),
        user.get::<BanList>("/api/v1/policy/bans"),
        rules::counted(user, Kind::Rules),
        rules::counted(user, Kind::Nat),
        drops::drops(user),
    );
    // Whoever may see no list at all is told so.
    let subscribers = match (subscribers, rules.is_ok() || nat.is_ok()) {
        (Err(refused), false) => return Err(refused),
        (subscribers, _) => subscribers.ok().map(|list| list.subscribers),
    };
    let (bans, rules) = (bans.ok().map(|list| list.bans), rules.ok());
    let sentence = sentence(subscribers.as_deref(), bans.as_ref().map(Vec::len), rules.as_deref());
    let list = |kind: Kind, name, lines| Rules {
        lines: Part::of(lines, wanted.page(name)),
        keeps: user.lacks(kind.needs()),
    };
    let subscribers = subscribers.map(|all| all.into_iter().map(Into::into).collect());
    let bans = bans.map(|bans| bans.iter().map(|one| ban(one, &frame)).collect());
    Ok(Page {
        forms,
        subscribers: subscribers.map(|all| Part::of(all, wanted.page("subscribers"))),
        bans: bans.map(|bans| Part::of(bans, wanted.page("bans"))),
        rules: rules.map(|lines| list(Kind::Rules, "rules", lines)),
        nat: nat.ok().map(|lines| list(Kind::Nat, "nat", lines)),
        drops,
        sentence,
        keeps: user.lacks(Permission::PolicyWrite),
        may_configure: user.may().contains(Permission::BackupRead),
        frame,
    })
}

async fn show(user: User, Query(wanted): Query<Wanted>) -> Result<Response, Refused> {
    Ok(html(&page(&user, &wanted, Forms::default()).await?))
}

/// The page after something was done, or with the reason why it was not beside the form of that name.
async fn after<T>(
    user: &User,
    form: (&'static str, Sent),
    done: Result<T, Refused>,
) -> Result<Response, Refused> {
    let next = back_to(user, "/access", form.0);
    let same = async |forms| page(user, &Wanted::default(), forms).await;
    answer(done, next, form, same).await
}

fn address(form: &Sent) -> Result<Ipv4Addr, Refused> {
    let parsed = form.text("address").parse();
    parsed.map_err(|_| invalid("address", "is no address such as 100.64.0.9"))
}

fn subscriber_path(address: Ipv4Addr, what: &str) -> String {
    format!("/api/v1/policy/subscribers/{address}{what}")
}

pub(crate) async fn set_allowed(
    user: &User,
    address: Ipv4Addr,
    allowed: bool,
) -> Result<(), Refused> {
    let path = subscriber_path(address, "/allowed");
    let request = AllowedRequest { allowed };
    user.send::<Value>(Method::PUT, &path, Some(&request)).await.map(drop)
}

/// Lets an address in, from one device or line alone if these are named.
async fn let_in(user: &User, form: &Sent) -> Result<(), Refused> {
    let address = address(form)?;
    let mac = form.given("mac").map(|text| text.parse::<MacAddr>()).transpose();
    let mac = mac.map_err(|error| invalid("mac", error.to_string()))?;
    set_allowed(user, address, true).await?;
    if let Some(mac) = mac {
        let path = subscriber_path(address, "/mac");
        user.send::<Value>(Method::PUT, &path, Some(&BindRequest { mac })).await?;
    }
    if let Some(interface) = form.given("interface") {
        let path = subscriber_path(address, "/line");
        user.send::<Value>(Method::PUT, &path, Some(&BindLineRequest { interface })).await?;
    }
    Ok(())
}

async fn add(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = let_in(&user, &form).await;
    after(&user, ("subscribers", form), done).await
}

async fn allow(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = set_allowed(&user, address(&form)?, form.has("allowed", "true")).await;
    after(&user, ("subscribers", Sent::default()), done).await
}

/// Takes a subscriber away, or what its address is bound to.
async fn remove(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let what = match form.text("what") {
        "mac" => "/mac",
        "line" => "/line",
        _ => "",
    };
    let path = subscriber_path(address(&form)?, what);
    let done = user.send::<Value>(Method::DELETE, &path, None::<&()>).await.map(drop);
    after(&user, ("subscribers", Sent::default()), done).await
}

async fn change_ban(user: &User, method: Method, form: &Sent) -> Result<(), Refused> {
    let network = form.text("network").parse::<Ipv4Net>();
    let network = network.map_err(|error| invalid("network", error.to_string()))?.to_string();
    let scope = encoded(form.text("scope"));
    let path = format!("/api/v1/policy/bans/{scope}/{}", encoded(&network));
    user.send::<Value>(method, &path, None::<&()>).await.map(drop)
}

async fn put_ban(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = change_ban(&user, Method::PUT, &form).await;
    after(&user, ("bans", form), done).await
}

async fn lift_ban(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = change_ban(&user, Method::DELETE, &form).await;
    after(&user, ("bans", Sent::default()), done).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/access", get(show))
        .route("/access/subscribers/add", post(add))
        .route("/access/subscribers/allow", post(allow))
        .route("/access/subscribers/remove", post(remove))
        .route("/access/bans/add", post(put_ban))
        .route("/access/bans/lift", post(lift_ban))
        .merge(rules::routes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_first_line_counts_who_may_pass_and_who_may_not() {
        let one = |kind: &str, allowed: bool| -> IpoeSubscriber {
            let one = json!({
                "ip_address": "100.64.0.9", "type": kind, "id": null, "group": "south", "allowed": allowed,
                "bound_mac": null, "mac_address": null, "interface": null, "rate_down": 0, "rate_up": 0,
                "packets_in": 0, "state": "unseen"
            });
            serde_json::from_value(one).unwrap()
        };
        let all = [one("Static", true), one("Static", false), one("DHCP", false)];
        assert_eq!(
            sentence(Some(&all), Some(1), Some(&[])),
            "1 subscriber may pass with a fixed address, 2 are kept out. 1 network is banned. 0 firewall rules are in force."
        );
        assert_eq!(sentence(None, Some(2), None), "2 networks are banned.");
    }
}
