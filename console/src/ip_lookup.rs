//! Who had a public address and port at some time? An answer may go to a court, so it says how sure it is.

use crate::client::{Console, Refused, User};
use crate::clock::Clock;
use crate::form::{Sent, invalid};
use crate::layout::{Frame, again, html};
use crate::text;
use api::types::address::{NatHolder, NatHolders};
use api::types::clock::ClockInfo;
use api::types::zone::parse_time;
use api::types::{AuditEntry, AuditList, SubscriberList, SubscriberSummary};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::UnixMs;
use std::net::{IpAddr, SocketAddr};

/// A cluster whose time is that far off is told of, in seconds.
const OFFSET_MIN_S: u64 = 5;
/// How far in the future a question may lie: the clocks of nodes differ.
const FUTURE_MS: u64 = 60_000;
const HOUR_MS: u64 = 3_600_000;
/// How the audit trail calls a question.
const ASK: &str = "address.ask";
/// Questions of others on the page.
const ASKED: usize = 20;

/// What somebody wants to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Question {
    address: IpAddr,
    port: Option<u16>,
    at: Option<UnixMs>,
    /// Whether the time was read on a clock that is set back in autumn.
    is_local: bool,
}

/// Whoever had the address.
#[derive(Debug)]
struct Holder {
    name: String,
    session: u64,
    mac: String,
    /// The address behind the public one.
    inner: String,
    ports: String,
    from: UnixMs,
    until: Option<UnixMs>,
}

/// What is known.
struct Answer {
    sentence: String,
    holders: Vec<Holder>,
    /// What may make it wrong, or incomplete.
    doubts: Vec<String>,
}

#[derive(Template)]
#[template(path = "ip_lookup.html")]
struct Page {
    frame: Frame,
    form: Sent,
    clocks: Vec<(String, String)>,
    answer: Option<Answer>,
    /// Who has asked before; None for a role that may not see what others did.
    asked: Option<Vec<Asked>>,
}

/// A question that somebody has asked.
struct Asked {
    when: String,
    who: String,
    about: String,
}

/// Reads the form. An address may have its port behind it, as in log files.
fn question(form: &Sent, now: UnixMs) -> Result<Question, Refused> {
    let address = form.text("address");
    let (address, port) = match (address.parse::<IpAddr>(), address.parse::<SocketAddr>()) {
        (Ok(address), _) => (address, None),
        (_, Ok(both)) => (both.ip(), Some(both.port())),
        (Err(_), Err(_)) => return Err(invalid("address", "is no address such as 203.0.113.7")),
    };
    let port = match form.text("port") {
        "" => port,
        text => Some(text.parse().map_err(|_| invalid("port", "is a number from 0 to 65535"))?),
    };
    let at = match form.text("at") {
        "" => None,
        text => {
            let at = parse_time(&format!("{text} {}", form.text("clock")));
            Some(at.ok_or_else(|| invalid("at", "is no time such as 2026-12-24 14:03:07"))?)
        }
    };
    if at.is_some_and(|at| at.0 > now.0 + FUTURE_MS) {
        return Err(invalid("at", "has not come yet"));
    }
    Ok(Question { address, port, at, is_local: !form.has("clock", "UTC") })
}

/// What was asked, in words.
fn words(question: &Question, clock: &Clock) -> String {
    let port = question.port.map(|port| format!(" port {port}")).unwrap_or_default();
    let at = question.at.map(|at| format!(" at {} ({})", clock.exact(at), clock.zone()));
    format!("{}{port}{}", question.address, at.unwrap_or_default())
}

/// Questions of the audit trail; about one address alone if there is one.
fn questions(audit: &[AuditEntry], about: Option<IpAddr>, clock: &Clock) -> Vec<Asked> {
    let read = |entry: &AuditEntry| {
        let address = entry.object.strip_prefix("address/")?.parse().ok()?;
        let after = |name: &str| entry.after[name].as_u64();
        let at = after("at").map(|s| UnixMs(s.saturating_mul(1000)));
        let port = after("port").and_then(|port| port.try_into().ok());
        let question = Question { address, port, at, is_local: true };
        let is_wanted = entry.action == ASK && about.is_none_or(|about| about == address);
        is_wanted.then(|| Asked {
            when: clock.when(entry.created_at),
            who: entry.user_id.clone(),
            about: words(&question, clock),
        })
    };
    audit.iter().filter_map(read).take(ASKED).collect()
}

/// The answer in a sentence.
fn sentence(question: &Question, holders: &[Holder], clock: &Clock) -> String {
    let asked = words(question, clock);
    match holders {
        [] => format!("Nobody is known to have had {asked}."),
        [one] => {
            let has = if question.at.is_none() && one.until.is_none() { "has" } else { "had" };
            format!("{} {has} {asked}.", one.name)
        }
        _ => {
            let what = match (question.port, question.at) {
                (None, _) => "The port tells them apart.",
                (Some(_), None) => "The time tells them apart.",
                (Some(_), Some(_)) => "It changed hands in that second.",
            };
            format!("{} holders of {asked} are known. {what}", text::count(holders.len() as u64))
        }
    }
}

/// What whoever asks must know before they name somebody.
fn doubts(question: &Question, known_since: Option<u64>, clock: &Clock) -> Vec<String> {
    let mut doubts = Vec::new();
    let since = known_since.map(|s| UnixMs(s * 1000));
    if let Some(since) = since.filter(|since| question.at.is_none_or(|at| at < *since)) {
        doubts.push(format!(
            "Sessions that ended before {} are not known any more.",
            clock.exact(since)
        ));
    }
    if let Some(at) = question.at.filter(|_| question.is_local)
        && clock.exact(at) == clock.exact(UnixMs(at.0 + HOUR_MS))
    {
        doubts.push(
            "That night the clocks showed this time twice. This is about the first time; for the second one, ask in UTC."
                .to_owned(),
        );
    }
    doubts
}

impl From<NatHolder> for Holder {
    fn from(holder: NatHolder) -> Self {
        Self {
            name: holder.username,
            session: holder.id.0,
            mac: holder.mac_address.to_string(),
            inner: holder.private_ip.to_string(),
            ports: format!("{} to {}", holder.first_port, holder.last_port),
            from: UnixMs(holder.from * 1000),
            until: holder.until.map(|s| UnixMs(s * 1000)),
        }
    }
}

impl From<SubscriberSummary> for Holder {
    fn from(session: SubscriberSummary) -> Self {
        Self {
            name: session.username,
            session: session.id.0,
            mac: session.mac_address.to_string(),
            inner: session.ip_address.to_string(),
            ports: "all".to_owned(),
            from: UnixMs(session.started_at * 1000),
            until: None,
        }
    }
}

/// Those who share the address by their port blocks.
async fn behind_nat(user: &User, question: &Question) -> Result<NatHolders, Refused> {
    let mut query = Vec::new();
    query.extend(question.port.map(|port| format!("port={port}")));
    query.extend(question.at.map(|at| format!("at={}", at.as_secs())));
    let path = format!("/api/v1/cgnat/holders/{}?{}", question.address, query.join("&"));
    user.get(&path).await
}

/// The subscriber who has the whole address now.
async fn whole(user: &User, question: &Question) -> Result<Option<Holder>, Refused> {
    let kind = if question.address.is_ipv4() { "ip" } else { "ipv6" };
    let path = format!("/api/v1/subscribers?{kind}={}", question.address);
    let list = user.get::<SubscriberList>(&path).await?;
    Ok(list.sessions.into_iter().next().map(Into::into))
}

async fn answer(user: &User, question: &Question, clock: &Clock) -> Result<Answer, Refused> {
    let shared = if question.address.is_ipv4() {
        behind_nat(user, question).await?
    } else {
        NatHolders { holders: Vec::new(), count: 0, known_since: None }
    };
    let mut doubts = doubts(question, shared.known_since, clock);
    let mut holders: Vec<Holder> = shared.holders.into_iter().map(Into::into).collect();
    match whole(user, question).await {
        Ok(Some(holder)) if question.at.is_some_and(|at| at < holder.from) => {
            doubts.push(format!(
                "{} has had this address since {}. Who had it before stands in the accounting records of your RADIUS server.",
                holder.name,
                clock.exact(holder.from)
            ));
        }
        Ok(Some(holder)) => holders.insert(0, holder),
        Ok(None) => {}
        Err(refused) => {
            doubts.push(format!("Who has an address of its own was not looked up: {refused}."));
        }
    }
    // A wrong answer here names the wrong person.
    let told = user.get::<ClockInfo>("/api/v1/cluster/clock").await.ok();
    let offset_s = told.and_then(|told| told.offset_s).unwrap_or_default();
    if offset_s.unsigned_abs() >= OFFSET_MIN_S {
        let way = if offset_s > 0 { "behind" } else { "ahead" };
        let by = text::things(offset_s.unsigned_abs(), "second");
        doubts.push(format!("The time of the cluster is {by} {way}, and all times here go by it."));
    }
    Ok(Answer { sentence: sentence(question, &holders, clock), holders, doubts })
}

async fn show(user: User, Query(form): Query<Sent>) -> Result<Response, Refused> {
    let mut frame = Frame::of(&user, "/address", "Who had this address?").await;
    let asked = form.given("address").map(|_| question(&form, frame.clock.now)).transpose();
    let found = match &asked {
        Ok(Some(question)) => answer(&user, question, &frame.clock).await.map(Some),
        Ok(None) => Ok(None),
        Err(refused) => Err(refused.clone()),
    };
    // The question of a moment ago is among them.
    let audit = user.get::<AuditList>("/api/v1/auth/audit?limit=1000").await.ok();
    let about = asked.ok().flatten().map(|question| question.address);
    let asked = audit.map(|list| questions(&list.audit, about, &frame.clock));
    let mut clocks = vec![frame.clock.zone().to_owned(), "UTC".to_owned()];
    clocks.dedup();
    let clocks = clocks.into_iter().map(|zone| (zone.clone(), zone)).collect();
    match found {
        Ok(answer) => {
            if let Some(answer) = &answer {
                frame.title.clone_from(&answer.sentence);
            }
            Ok(html(&Page { frame, form, clocks, answer, asked }))
        }
        Err(refused) => {
            let form = form.refused(&refused);
            Ok(again(&refused, &Page { frame, form, clocks, answer: None, asked }))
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

    fn form(address: &str, port: &str, at: &str) -> Sent {
        let fields = [("address", address), ("port", port), ("at", at), ("clock", ZONE)];
        Sent::from(fields.map(|(name, value)| (name, value.to_owned())))
    }

    fn holder(name: &str, until: Option<UnixMs>) -> Holder {
        Holder {
            name: name.to_owned(),
            session: 7,
            mac: String::new(),
            inner: String::new(),
            ports: String::new(),
            from: UnixMs(0),
            until,
        }
    }

    #[test]
    fn a_question_is_read_as_people_copy_it() {
        let now = UnixMs(AT.0 + 1);
        let ask = |address, port, at| question(&form(address, port, at), now);
        let address = [203, 0, 113, 7].into();
        let want = Question { address, port: Some(40213), at: Some(AT), is_local: true };
        assert_eq!(ask("203.0.113.7", "40213", "2026-12-24T14:03:07").unwrap(), want);
        assert_eq!(ask(" 203.0.113.7:40213 ", "", "2026-12-24 14:03:07").unwrap(), want);
        assert_eq!(ask("203.0.113.7", "", "").unwrap(), Question { port: None, at: None, ..want });
        for (address, port, at, field) in [
            ("home", "", "", "address"),
            ("203.0.113.7", "65536", "", "port"),
            ("203.0.113.7", "", "yesterday", "at"),
            ("203.0.113.7", "", "2026-12-24T15:03", "at"),
        ] {
            let refused = ask(address, port, at).unwrap_err();
            assert_eq!(refused.body.errors[0].path, field, "{address} {port} {at}");
        }
    }

    #[test]
    fn the_answer_names_one_person_only_when_it_can_be_no_other() {
        let address = [203, 0, 113, 7].into();
        let all = Question { address, port: None, at: None, is_local: true };
        let one = Question { port: Some(40213), at: Some(AT), ..all };
        let say = |question, holders: &[Holder]| sentence(question, holders, &clock());
        let then = "203.0.113.7 port 40213 at 2026-12-24 14:03:07 (Europe/Berlin)";
        assert_eq!(say(&one, &[holder("ann", None)]), format!("ann had {then}."));
        assert_eq!(say(&one, &[]), format!("Nobody is known to have had {then}."));
        assert_eq!(say(&all, &[holder("ann", None)]), "ann has 203.0.113.7.");
        assert_eq!(say(&all, &[holder("ann", Some(AT))]), "ann had 203.0.113.7.");
        let two = [holder("ann", None), holder("bob", None)];
        assert!(say(&all, &two).ends_with("The port tells them apart."));
    }

    #[test]
    fn what_may_be_wrong_is_told() {
        let at = |text| Question {
            address: [203, 0, 113, 7].into(),
            port: None,
            at: parse_time(&format!("{text} {ZONE}")),
            is_local: true,
        };
        assert_eq!(doubts(&at("2026-12-24 14:03"), Some(AT.as_secs() - 3600), &clock()).len(), 0);
        assert_eq!(doubts(&at("2026-12-24 14:03"), Some(AT.as_secs() + 3600), &clock()).len(), 1);
        let twice = doubts(&at("2026-10-25 02:30"), None, &clock());
        assert!(twice[0].contains("twice"), "{twice:?}");
        assert_eq!(doubts(&at("2026-10-25 03:30"), None, &clock()).len(), 0);
        let in_utc = Question { is_local: false, ..at("2026-10-25 02:30") };
        assert_eq!(doubts(&in_utc, None, &clock()).len(), 0);
    }

    #[test]
    fn questions_of_the_audit_trail_say_who_asked_what() {
        let entry = |action: &str, address: &str| -> AuditEntry {
            serde_json::from_value(json!({
                "id": "1", "revision": 1, "created_at": AT.as_secs() - 60, "actor_id": "eve", "user_id": "eve", "role": "admin",
                "credential": "token", "action": action, "object": format!("address/{address}"), "outcome": "done", "details": "",
                "before": null, "after": { "port": 40213, "at": null, "found": 1 }, "ip_addr": null, "request_id": "", "node": "n1"
            }))
            .unwrap()
        };
        let audit =
            [entry(ASK, "203.0.113.7"), entry(ASK, "203.0.113.8"), entry("x", "203.0.113.7")];
        let told = questions(&audit, Some([203, 0, 113, 7].into()), &clock());
        let told: Vec<_> = told.iter().map(|one| [&*one.when, &one.who, &one.about]).collect();
        assert_eq!(told, [["14:02", "eve", "203.0.113.7 port 40213"]]);
        assert_eq!(questions(&audit, None, &clock()).len(), 2);
    }
}
