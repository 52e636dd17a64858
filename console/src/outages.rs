//! Is it only her, or the whole street? Who was lost within the last hour, by port, VLAN and line, and whether they are coming back.

mod loss;

use crate::client::{Console, Refused, User};
use crate::clock::Clock;
use crate::form;
use crate::layout::{Frame, html};
use crate::text::{count, encoded, things};
use crate::verdict::{Verdict, Worry};
use api::ApiError;
use api::types::past::{Disturbance, DisturbanceList, PastList, PastSession};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
pub(crate) use loss::lost_and_back;
use loss::{Loss, losses};
use serde::Deserialize;

/// How far back the page looks, in seconds.
pub(crate) const PAST_S: u64 = 3600;
/// Parts of the list of ended sessions that are read for a page, each with a thousand.
const PARTS: usize = 10;

/// Sessions that have ended since a time, the newest first, and whether there are more.
async fn ended(user: &User, since: u64) -> Result<(Vec<PastSession>, bool), Refused> {
    let path = format!("/api/v1/subscribers/past?consistency=local&limit=1000&since={since}");
    let (mut sessions, mut after) = (Vec::new(), String::new());
    for _ in 0..PARTS {
        let list = user.get::<PastList>(&format!("{path}{after}")).await?;
        sessions.extend(list.sessions);
        match list.next {
            Some(next) => after = format!("&after={}", encoded(&next)),
            None => return Ok((sessions, false)),
        }
    }
    Ok((sessions, true))
}

/// All who were lost since a time, and whether some are missing.
async fn read(user: &User, since: u64) -> Result<(Vec<Loss>, bool), Refused> {
    let path = format!("/api/v1/subscribers/disturbances?consistency=local&since={since}");
    let (list, ended) = tokio::join!(user.get::<DisturbanceList>(&path), ended(user, since));
    let (ended, is_cut) = ended?;
    Ok((losses(list?.disturbances, ended), is_cut))
}

/// Whether callers are alone with it, and whether the others are coming back. The newest disturbance comes first.
fn judge(all: &[&Disturbance], clock: &Clock) -> Verdict {
    let lost: usize = all.iter().map(|one| one.lost).sum();
    let back: usize = all.iter().map(|one| one.back).sum();
    let subscribers = things(lost as u64, "subscriber");
    let sentence = match all {
        [] => "No place has lost many subscribers in the last hour.".to_owned(),
        [one] => {
            let at = clock.when(one.started_at);
            format!("{subscribers} were lost on {} at {at}.", one.interface)
        }
        [.., first] => {
            let (times, since) = (all.len(), clock.when(first.started_at));
            format!("{subscribers} were lost in {times} disturbances since {since}.")
        }
    };
    let away = lost.saturating_sub(back);
    let (worry, next) = match (lost, away) {
        (0, _) => (Worry::None, "Whoever calls is alone with it, or nearly so.".to_owned()),
        (_, 0) => (Worry::None, "All of them are back.".to_owned()),
        (_, away) => {
            let worry = if away > back { Worry::Now } else { Worry::Next };
            let (back, away) = (count(back as u64), count(away as u64));
            (worry, format!("Back: {back}. Still away: {away}."))
        }
    };
    Verdict { worry, sentence, next }
}

#[derive(Deserialize)]
struct Asked {
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "outages.html")]
struct Page {
    frame: Frame,
    verdict: Verdict,
    since: u64,
    together: Vec<Loss>,
    few: form::Part<Loss>,
    is_cut: bool,
}

async fn show(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    let mut frame = Frame::of(&user, "/disturbances", "").await;
    let since = frame.clock.now.as_secs().saturating_sub(PAST_S);
    let (losses, is_cut) = read(&user, since).await?;
    let (together, few): (Vec<_>, _) = losses.into_iter().partition(|loss| loss.together.is_some());
    let all: Vec<_> = together.iter().filter_map(|loss| loss.together.as_ref()).collect();
    let verdict = judge(&all, &frame.clock);
    frame.title.clone_from(&verdict.sentence);
    let few = form::Part::of(few, asked.page);
    Ok(html(&Page { frame, verdict, since, together, few, is_cut }))
}

/// Who was lost at which place. `since` is that of the page with the link, so that the same ones belong together.
#[derive(Deserialize)]
struct Wanted {
    since: u64,
    place: String,
    at: Option<u64>,
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "outages/affected.html")]
struct Lost {
    frame: Frame,
    /// What the number of a part is put behind.
    link: String,
    sessions: form::Part<PastSession>,
    is_cut: bool,
}

async fn list(user: User, Query(wanted): Query<Wanted>) -> Result<Response, Refused> {
    let (mut frame, losses) =
        tokio::join!(Frame::of(&user, "/disturbances", ""), read(&user, wanted.since));
    let (losses, is_cut) = losses?;
    let is_wanted = |loss: &Loss| {
        let at = loss.together.as_ref().map(|all| all.started_at);
        loss.place == wanted.place && at == wanted.at
    };
    let Some(loss) = losses.into_iter().find(is_wanted) else {
        return Err(ApiError::not_found("anybody who was lost there and then").into());
    };
    frame.title = loss.sentence(&frame.clock);
    let link = format!("{}&page=", loss.link(wanted.since));
    let sessions = form::Part::of(loss.sessions, wanted.page);
    Ok(html(&Lost { frame, link, sessions, is_cut }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/disturbances", get(show)).route("/disturbances/lost", get(list))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::NOW;

    pub(super) fn clock() -> Clock {
        Clock::new("", NOW)
    }

    /// One that began so many seconds ago, and from which nobody is back.
    pub(super) fn disturbance(interface: &str, ago_s: u64, lost: usize) -> Disturbance {
        let started_at = NOW.as_secs() - ago_s;
        Disturbance { interface: interface.to_owned(), started_at, seconds: 20, lost, back: 0 }
    }

    #[test]
    fn the_first_lines_say_whether_callers_are_alone_and_who_is_back() {
        let told = |all: &[&Disturbance]| {
            let Verdict { worry, sentence, next } = judge(all, &clock());
            (worry, format!("{sentence} {next}"))
        };
        assert_eq!(told(&[]).0, Worry::None);
        let street = Disturbance { back: 290, ..disturbance("port1.100", 600, 312) };
        let want = "312 subscribers were lost on port1.100 at 13:50. Back: 290. Still away: 22.";
        assert_eq!(told(&[&street]), (Worry::Next, want.to_owned()));
        let other = disturbance("port2", 60, 400);
        let (worry, text) = told(&[&other, &street]);
        assert_eq!(worry, Worry::Now);
        assert!(
            text.starts_with("712 subscribers were lost in 2 disturbances since 13:50."),
            "{text}"
        );
        let over = Disturbance { back: 312, ..street };
        assert!(told(&[&over]).1.ends_with("All of them are back."));
    }
}
