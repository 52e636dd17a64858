//! IP lookup page (`/address`): finds the subscriber who held a public address and port at a given time.
//!
//! A result may be used as legal evidence, so the page lists every caveat.

use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, with_error_status};
use crate::text;
use api::types::address::{LookupPeriod, NatHolder, NatHolders};
use api::types::clock::ClockInfo;
use api::types::{AuditEntry, AuditList};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::UnixMs;
use std::net::{IpAddr, SocketAddr};

/// Smallest cluster clock offset that gets a caveat, in seconds.
const OFFSET_MIN_S: u64 = 5;
/// Audit action of a lookup.
const LOOKUP_ACTION: &str = "address.ask";
/// Number of earlier lookups shown.
const HISTORY_ROWS: usize = 20;

/// What a lookup is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lookup {
    address: IpAddr,
    port: Option<u16>,
    /// The time, as the API has read it.
    at: Option<LookupPeriod>,
}

/// A subscriber who held the address.
#[derive(Debug)]
struct Holder {
    name: String,
    session: u64,
    mac: String,
    /// The inside address behind the public one.
    inside_address: String,
    ports: String,
    from: UnixMs,
    until: Option<UnixMs>,
}

/// The result of a lookup.
struct LookupResult {
    summary: String,
    holders: Vec<Holder>,
    /// Reasons why the result may be wrong or incomplete.
    caveats: Vec<String>,
}

#[derive(Template)]
#[template(path = "ip_lookup.html")]
struct Page {
    layout: Layout,
    form: FormData,
    zones: Vec<(String, String)>,
    result: Option<LookupResult>,
    /// Earlier lookups; `None` if the role may not read the audit log.
    history: Option<Vec<PastLookup>>,
}

/// An earlier lookup, from the audit log.
struct PastLookup {
    when: String,
    who: String,
    about: String,
}

/// Parses the form's address and port. The address may have the form `address:port`, as in log files.
fn lookup(form: &FormData) -> Result<Lookup, RequestError> {
    let address = form.text("address");
    let (address, port) = match (address.parse::<IpAddr>(), address.parse::<SocketAddr>()) {
        (Ok(address), _) => (address, None),
        (_, Ok(both)) => (both.ip(), Some(both.port())),
        (Err(_), Err(_)) => {
            return Err(invalid("address", "must be an IP address such as 203.0.113.7"));
        }
    };
    let port = match form.text("port") {
        "" => port,
        text => {
            Some(text.parse().map_err(|_| invalid("port", "must be a number from 0 to 65535"))?)
        }
    };
    Ok(Lookup { address, port, at: None })
}

/// Formats a lookup as address, port and time.
fn describe(lookup: &Lookup, clock: &Clock) -> String {
    let port = lookup.port.map(|port| format!(" port {port}")).unwrap_or_default();
    let at = lookup.at.map(|period| {
        let preposition = if period.first == period.last { "at" } else { "in the time from" };
        let time = period.text(|s| clock.exact(UnixMs(s.saturating_mul(1000))));
        format!(" {preposition} {time} ({})", clock.zone())
    });
    format!("{}{port}{}", lookup.address, at.unwrap_or_default())
}

/// Reads an audit record; `None` if it is not a lookup, or if `about` is set to another address.
fn past_lookup(entry: &AuditEntry, about: Option<IpAddr>, clock: &Clock) -> Option<PastLookup> {
    let address: IpAddr = entry.object.strip_prefix("address/")?.parse().ok()?;
    let is_other_address = about.is_some_and(|about| about != address);
    if entry.action != LOOKUP_ACTION || is_other_address {
        return None;
    }
    let last = entry.after["last"].as_u64();
    let at =
        entry.after["at"].as_u64().map(|first| LookupPeriod { first, last: last.unwrap_or(first) });
    let port = entry.after["port"].as_u64().and_then(|port| u16::try_from(port).ok());
    let lookup = Lookup { address, port, at };
    Some(PastLookup {
        when: clock.when(entry.created_at),
        who: entry.user_id.clone(),
        about: describe(&lookup, clock),
    })
}

/// Extracts lookups from audit records, optionally only those for one address.
fn past_lookups(audit: &[AuditEntry], about: Option<IpAddr>, clock: &Clock) -> Vec<PastLookup> {
    audit.iter().filter_map(|entry| past_lookup(entry, about, clock)).take(HISTORY_ROWS).collect()
}

/// Summarises the result in one sentence.
fn summary(lookup: &Lookup, holders: &[Holder], clock: &Clock) -> String {
    let requested = describe(lookup, clock);
    match holders {
        [] => format!("No subscriber found for {requested}."),
        [one] => {
            let has = if lookup.at.is_none() && one.until.is_none() { "has" } else { "had" };
            format!("{} {has} {requested}.", one.name)
        }
        _ => {
            let what = match (lookup.port, lookup.at) {
                (None, _) => "Enter the port to narrow the result.",
                (Some(_), None) => "Enter the time to narrow the result.",
                (Some(_), Some(_)) => "It was reassigned during that time.",
            };
            format!("{} subscribers match {requested}. {what}", text::count(holders.len() as u64))
        }
    }
}

/// Returns the caveats about retention and daylight saving time.
fn caveats(lookup: &Lookup, known_since: Option<u64>, clock: &Clock) -> Vec<String> {
    let mut caveats = Vec::new();
    let since = known_since.map(|s| UnixMs(s * 1000));
    if let Some(since) = since
        && lookup.at.is_none_or(|at| at.first < since.as_secs())
    {
        caveats.push(format!(
            "The records begin at {}. Sessions that ended earlier are unknown.",
            clock.exact(since)
        ));
    }
    caveats
}

impl From<NatHolder> for Holder {
    fn from(holder: NatHolder) -> Self {
        Self {
            name: holder.username,
            session: holder.id.0,
            mac: if holder.is_l2tp { "-".to_owned() } else { holder.mac_address.to_string() },
            inside_address: holder.private_ip.to_string(),
            ports: if holder.first_port == 0 {
                "all".to_owned()
            } else {
                format!("{} to {}", holder.first_port, holder.last_port)
            },
            from: UnixMs(holder.from * 1000),
            until: holder.until.map(|s| UnixMs(s * 1000)),
        }
    }
}

/// Fetches the subscribers who held the address, or port blocks of it.
async fn holders(
    user: &User,
    lookup: &Lookup,
    form: &FormData,
) -> Result<NatHolders, RequestError> {
    let mut query = Vec::new();
    if let Some(port) = lookup.port {
        query.push(format!("port={port}"));
    }
    if let Some(at) = form.given("at") {
        query.push(format!("at={}", text::url_encode(&at)));
    }
    if let Some(zone) = form.given("clock") {
        query.push(format!("zone={}", text::url_encode(&zone)));
    }
    let path = format!("/api/v1/cgnat/holders/{}?{}", lookup.address, query.join("&"));
    user.get(&path).await
}

async fn result(
    user: &User,
    lookup: &Lookup,
    form: &FormData,
    clock: &Clock,
) -> Result<LookupResult, RequestError> {
    let found = holders(user, lookup, form).await?;
    let lookup = &Lookup { at: found.searched, ..*lookup };
    let mut caveats = caveats(lookup, found.known_since, clock);
    if lookup.at.is_some() && !found.complete {
        let since = match found.logged_since {
            Some(s) => format!(" The log begins {}.", clock.exact(UnixMs(s * 1000))),
            None => String::new(),
        };
        caveats.push(format!("The records for that time are incomplete.{since}"));
    }
    caveats.extend(found.notes());
    let is_corrected = found.clock_offset_s.is_some();
    for holder in &found.holders {
        if holder.lasted_longer {
            caveats.push(format!("{} may have kept it after the end shown.", holder.username));
        }
    }
    let holders: Vec<Holder> = found.holders.into_iter().map(Into::into).collect();
    // A clock offset could attribute the address to the wrong subscriber.
    let cluster_clock = user.get::<ClockInfo>("/api/v1/cluster/clock").await.ok();
    let offset_s = cluster_clock.and_then(|info| info.offset_s).unwrap_or_default();
    if !is_corrected && offset_s.unsigned_abs() >= OFFSET_MIN_S {
        let direction = if offset_s > 0 { "behind" } else { "ahead" };
        let by = text::plural(offset_s.unsigned_abs(), "second");
        caveats.push(format!(
            "The cluster clock is {by} {direction}, which affects all times shown here."
        ));
    }
    Ok(LookupResult { summary: summary(lookup, &holders, clock), holders, caveats })
}

async fn show(user: User, Query(form): Query<FormData>) -> Result<Response, RequestError> {
    let mut layout = Layout::of(&user, "/address", "IP lookup").await;
    let requested =
        if form.text("address").is_empty() { Ok(None) } else { lookup(&form).map(Some) };
    let found = match &requested {
        Ok(Some(lookup)) => result(&user, lookup, &form, &layout.clock).await.map(Some),
        Ok(None) => Ok(None),
        Err(refused) => Err(refused.clone()),
    };
    // Read the audit log after the lookup, so that it includes this one.
    let audit = user.get::<AuditList>("/api/v1/auth/audit?kind=lookup&limit=1000").await.ok();
    let about = requested.ok().flatten().map(|lookup| lookup.address);
    let history = audit.map(|list| past_lookups(&list.audit, about, &layout.clock));
    // The first choice leaves the zone to the API, which refuses a time if the site has none.
    let site_zone = layout.clock.configured_zone().unwrap_or("Choose, or type it after the time");
    let zones = vec![(String::new(), site_zone.to_owned()), ("UTC".to_owned(), "UTC".to_owned())];
    match found {
        Ok(result) => {
            if let Some(result) = &result {
                layout.title.clone_from(&result.summary);
            }
            Ok(html(&Page { layout, form, zones, result, history }))
        }
        Err(refused) => {
            let form = form.refused(&refused);
            Ok(with_error_status(&refused, &Page { layout, form, zones, result: None, history }))
        }
    }
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/address", get(show))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const ZONE: &str = "Europe/Berlin";

    fn clock() -> Clock {
        Clock::new(ZONE, AT)
    }

    /// 2026-12-24 14:03:07 in Berlin.
    const AT: UnixMs = UnixMs(1_798_117_387_000);

    fn form(address: &str, port: &str) -> FormData {
        FormData::from([("address", address.to_owned()), ("port", port.to_owned())])
    }

    fn holder(name: &str, until: Option<UnixMs>) -> Holder {
        Holder {
            name: name.to_owned(),
            session: 7,
            mac: String::new(),
            inside_address: String::new(),
            ports: String::new(),
            from: UnixMs(0),
            until,
        }
    }

    #[test]
    fn the_form_accepts_common_address_formats() {
        let parse = |address, port| lookup(&form(address, port));
        let want = Lookup { address: [203, 0, 113, 7].into(), port: Some(40213), at: None };
        assert_eq!(parse("203.0.113.7", "40213").unwrap(), want);
        assert_eq!(parse(" 203.0.113.7:40213 ", "").unwrap(), want);
        assert_eq!(parse("203.0.113.7", "").unwrap(), Lookup { port: None, ..want });
        for (address, port, field) in [("home", "", "address"), ("203.0.113.7", "65536", "port")] {
            let refused = parse(address, port).unwrap_err();
            assert_eq!(refused.body.errors[0].path, field, "{address} {port}");
        }
    }

    #[test]
    fn the_summary_names_a_subscriber_only_if_the_match_is_unique() {
        let address = [203, 0, 113, 7].into();
        let all = Lookup { address, port: None, at: None };
        let one = Lookup { port: Some(40213), at: Some(LookupPeriod::second(AT.as_secs())), ..all };
        let summarise = |lookup, holders: &[Holder]| summary(lookup, holders, &clock());
        let then = "203.0.113.7 port 40213 at 2026-12-24 14:03:07 (Europe/Berlin)";
        assert_eq!(summarise(&one, &[holder("ann", None)]), format!("ann had {then}."));
        assert_eq!(summarise(&one, &[]), format!("No subscriber found for {then}."));
        assert_eq!(summarise(&all, &[holder("ann", None)]), "ann has 203.0.113.7.");
        assert_eq!(summarise(&all, &[holder("ann", Some(AT))]), "ann had 203.0.113.7.");
        let two = [holder("ann", None), holder("bob", None)];
        assert!(summarise(&all, &two).ends_with("Enter the port to narrow the result."));
    }

    #[test]
    fn a_time_before_the_first_record_gets_a_caveat() {
        let minute = LookupPeriod { first: AT.as_secs(), last: AT.as_secs() + 59 };
        let lookup = Lookup { address: [203, 0, 113, 7].into(), port: None, at: Some(minute) };
        assert_eq!(caveats(&lookup, Some(AT.as_secs() - 3600), &clock()).len(), 0);
        assert_eq!(caveats(&lookup, Some(AT.as_secs() + 30), &clock()).len(), 1);
    }

    #[test]
    fn the_history_lists_user_and_query_of_each_lookup() {
        let entry = |action: &str, address: &str| -> AuditEntry {
            serde_json::from_value(json!({
                "id": "1", "revision": 1, "created_at": AT.as_secs() - 60, "actor_id": "eve", "user_id": "eve", "role": "admin",
                "credential": "token", "action": action, "object": format!("address/{address}"), "outcome": "done", "details": "",
                "before": null, "after": { "port": 40213, "at": null, "found": 1 }, "ip_addr": null, "request_id": "", "node": "n1"
            }))
            .unwrap()
        };
        let audit = [
            entry(LOOKUP_ACTION, "203.0.113.7"),
            entry(LOOKUP_ACTION, "203.0.113.8"),
            entry("x", "203.0.113.7"),
        ];
        let history = past_lookups(&audit, Some([203, 0, 113, 7].into()), &clock());
        let history: Vec<_> =
            history.iter().map(|one| [&*one.when, &one.who, &one.about]).collect();
        assert_eq!(history, [["14:02", "eve", "203.0.113.7 port 40213"]]);
        assert_eq!(past_lookups(&audit, None, &clock()).len(), 2);
    }
}
