//! What runs, what would a change do, and how to go back?

mod tree;
mod versions;

use crate::client::{Console, Refused, User};
use crate::form::{Forms, Part, Sent, Wanted, answer, invalid};
use crate::layout::{Frame, go_to, html};
use crate::text::{encoded, is, things};
use api::types::config::{
    ArchiveList, CommitRequest, CommitResponse, CompareResponse, ConfigChange, ConfigView,
    DeleteRequest, DiscardResponse, EditResponse, RollbackRequest, SetRequest, keys, path,
};
use api::types::history::RestoreRequest;
use api::types::{ClusterStatus, FieldError};
use api::{ApiError, Permission};
use askama::Template;
use axum::extract::{DefaultBodyLimit, Query};
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use model::NodeRole;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use tree::Place;
use versions::Former;

/// The largest form: a whole tree, each octet of which a browser may write as three.
const FORM_OCTETS_MAX: usize = 6 << 20;
/// Minutes that a commit waits for its confirmation, unless somebody says otherwise.
const TRIAL_MIN: &str = "5";

/// A value that differs.
struct Change {
    path: String,
    before: Option<String>,
    after: Option<String>,
}

fn changes(all: Vec<ConfigChange>) -> Vec<Change> {
    let text = |value: Option<Value>| value.as_ref().map(tree::shown);
    let change = |ConfigChange { path, before, after }| Change {
        path,
        before: text(before),
        after: text(after),
    };
    all.into_iter().map(change).collect()
}

/// What of the page is wanted.
#[derive(Default, Deserialize)]
struct Asked {
    /// A place in the tree.
    at: Option<String>,
    /// A new name there.
    new: Option<String>,
    /// Whether it is shown as text.
    text: Option<u8>,
}

impl Asked {
    fn place(&self) -> Result<String, Refused> {
        let at = self.at.clone().unwrap_or_default();
        let Some(new) = self.new.as_deref().map(str::trim).filter(|new| !new.is_empty()) else {
            return Ok(at);
        };
        let mut keys = keys(&at).map_err(|error| invalid("at", error.to_string()))?;
        keys.push(new.to_owned());
        Ok(path(&keys))
    }
}

/// A commit that goes back by itself.
struct Trial {
    until: String,
    previous: u64,
    author: String,
}

#[derive(Template)]
#[template(path = "configuration.html")]
struct Page {
    frame: Frame,
    forms: Forms,
    version: u64,
    /// How the running version came, if that is still known.
    running: Option<Former>,
    trial: Option<Trial>,
    changes: Part<Change>,
    errors: Vec<FieldError>,
    warnings: Vec<FieldError>,
    /// What would change, in a sentence.
    news: String,
    /// Stands for the changes that this page shows.
    seen: String,
    commit: Sent,
    /// Data nodes that cannot check a change now.
    silent: Vec<String>,
    place: Place,
    history: Vec<Former>,
    /// How many of them could come back.
    former: Option<String>,
    keeps: Option<String>,
}

/// What a page has shown of the candidate: whoever commits must have seen the changes of others, too.
fn mark(shown: &CompareResponse) -> String {
    let mut hasher = DefaultHasher::new();
    shown.text.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

fn news(shown: &CompareResponse) -> String {
    if shown.count == 0 {
        return "Nothing is being changed.".to_owned();
    }
    let count = shown.count as u64;
    let (what, is) = (things(count, "value"), is(count));
    let who = shown.editors.join(" and ");
    let state = if shown.errors.is_empty() {
        "Nothing of it is in force yet."
    } else {
        "It cannot be put into force yet."
    };
    format!("{what} {is} being changed by {who}. {state}")
}

/// Data nodes that do not answer.
async fn silent(user: &User) -> Vec<String> {
    let status = user.get::<ClusterStatus>("/api/v1/cluster").await.ok();
    let nodes = status.into_iter().flat_map(|status| status.nodes);
    let silent = nodes.filter(|node| node.role == NodeRole::Data && !node.reachable);
    silent.map(|node| node.name).collect()
}

async fn page(user: &User, asked: &Asked, wanted: &Wanted, forms: Forms) -> Result<Page, Refused> {
    let (frame, candidate, compared, list, silent) = tokio::join!(
        Frame::of(user, "/configuration", "Configuration"),
        user.get::<ConfigView>("/api/v1/system/config/candidate"),
        user.get::<CompareResponse>("/api/v1/system/config/compare"),
        user.get::<ArchiveList>("/api/v1/system/config/archive"),
        silent(user),
    );
    let (candidate, compared) = (candidate?, compared?);
    let versions = list?.versions;
    let running = versions.iter().find(|one| one.running).cloned();
    let trial = candidate.confirm.map(|waiting| Trial {
        until: frame.clock.when(waiting.deadline),
        previous: waiting.previous_version,
        author: waiting.author,
    });
    Ok(Page {
        commit: forms.or("commit", [("minutes", TRIAL_MIN.to_owned())]),
        forms,
        version: candidate.version,
        running: running.map(|running| Former::of(running, &frame)),
        trial,
        news: news(&compared),
        seen: mark(&compared),
        changes: Part::of(changes(compared.changes), wanted.page("changes")),
        errors: compared.errors,
        warnings: compared.warnings,
        silent,
        place: Place::of(
            &candidate.config,
            &asked.place()?,
            asked.text.is_some(),
            wanted.page("tree"),
        )?,
        former: versions
            .len()
            .checked_sub(1)
            .filter(|n| *n > 0)
            .map(|n| things(n as u64, "former version")),
        history: versions.into_iter().map(|one| Former::of(one, &frame)).collect(),
        keeps: user.lacks(Permission::BackupWrite),
        frame,
    })
}

async fn show(
    user: User,
    Query(asked): Query<Asked>,
    Query(wanted): Query<Wanted>,
) -> Result<Response, Refused> {
    Ok(html(&page(&user, &asked, &wanted, Forms::default()).await?))
}

/// The way to a place on the page.
fn link(at: &str) -> String {
    format!("/configuration?at={}#tree", encoded(at))
}

/// Another page after something was done, or this one with the reason why it was not.
async fn after<T>(
    user: &User,
    asked: Asked,
    form: (&'static str, Sent),
    done: Result<T, Refused>,
    next: &str,
) -> Result<Response, Refused> {
    let same = async |forms| page(user, &asked, &Wanted::default(), forms).await;
    answer(done, go_to(next), form, same).await
}

/// Sets a value of the candidate, or all of it.
async fn change(user: &User, form: &Sent) -> Result<EditResponse, Refused> {
    let value = tree::read(form)?;
    let Some(path) = form.given("path") else {
        return user.send(Method::POST, "/api/v1/system/config/load", Some(&value)).await;
    };
    let request = SetRequest { path, value };
    user.send(Method::POST, "/api/v1/system/config/set", Some(&request)).await
}

async fn set(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let at = form.text("path").to_owned();
    let is_section = form.has("kind", "section");
    let next = link(&if is_section { at.clone() } else { tree::parent(&at) });
    let done = change(&user, &form).await;
    let asked = Asked { at: Some(at), text: is_section.then_some(1), ..Asked::default() };
    after(&user, asked, ("set", form), done, &next).await
}

async fn delete(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let path = form.text("path").to_owned();
    let next = link(&tree::parent(&path));
    let request = DeleteRequest { path: path.clone() };
    let sent =
        user.send::<EditResponse>(Method::POST, "/api/v1/system/config/delete", Some(&request));
    let asked = Asked { at: Some(path), ..Asked::default() };
    after(&user, asked, ("set", Sent::default()), sent.await, &next).await
}

fn commit_request(form: &Sent) -> Result<CommitRequest, Refused> {
    let comment = form.text("comment").to_owned();
    let Some(minutes) = form.given("minutes") else {
        return Ok(CommitRequest { comment, confirm_s: None });
    };
    let minutes = minutes.parse().ok().filter(|minutes| (1..=1440).contains(minutes));
    let minutes: u32 = minutes.ok_or_else(|| invalid("minutes", "is a number from 1 to 1440"))?;
    Ok(CommitRequest { comment, confirm_s: Some(minutes * 60) })
}

async fn put_into_force(user: &User, form: &Sent) -> Result<CommitResponse, Refused> {
    let request = commit_request(form)?;
    let now = user.get::<CompareResponse>("/api/v1/system/config/compare").await?;
    if mark(&now) != form.text("seen") {
        let why = "The changes are no longer those that you saw. Look at them again.";
        return Err(ApiError::conflict(why).into());
    }
    user.send(Method::POST, "/api/v1/system/config/commit", Some(&request)).await
}

async fn commit(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = put_into_force(&user, &form).await;
    after(&user, Asked::default(), ("commit", form), done, "/configuration").await
}

async fn confirm(user: User) -> Result<Response, Refused> {
    let path = "/api/v1/config/commit-confirm/confirm";
    let done = user.send::<Value>(Method::POST, path, None::<&()>).await;
    after(&user, Asked::default(), ("trial", Sent::default()), done, "/configuration").await
}

fn version(form: &Sent) -> Result<u64, Refused> {
    form.text("version").parse().map_err(|_| invalid("version", "is a number"))
}

/// Ends a trial: the version before it comes back, and stays.
async fn end_trial(user: &User, form: &Sent) -> Result<Value, Refused> {
    let request = RestoreRequest { version: version(form)?, interface_map: BTreeMap::new() };
    user.send::<Value>(Method::POST, "/api/v1/config/restore", Some(&request)).await?;
    user.send(Method::POST, "/api/v1/config/commit-confirm/confirm", None::<&()>).await
}

async fn go_back(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = end_trial(&user, &form).await;
    after(&user, Asked::default(), ("trial", Sent::default()), done, "/configuration").await
}

async fn discard(user: User) -> Result<Response, Refused> {
    let path = "/api/v1/system/config/discard";
    let done = user.send::<DiscardResponse>(Method::POST, path, None::<&()>).await;
    after(&user, Asked::default(), ("commit", Sent::default()), done, "/configuration").await
}

/// Makes a former version the candidate.
async fn load(user: &User, form: &Sent) -> Result<EditResponse, Refused> {
    let request = RollbackRequest { version: Some(version(form)?), back: None };
    user.send(Method::POST, "/api/v1/system/config/rollback", Some(&request)).await
}

async fn roll_back(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = load(&user, &form).await;
    after(&user, Asked::default(), ("commit", Sent::default()), done, "/configuration").await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/configuration", get(show))
        .route("/configuration/set", post(set).layer(DefaultBodyLimit::max(FORM_OCTETS_MAX)))
        .route("/configuration/delete", post(delete))
        .route("/configuration/commit", post(commit))
        .route("/configuration/confirm", post(confirm))
        .route("/configuration/back", post(go_back))
        .route("/configuration/discard", post(discard))
        .route("/configuration/rollback", post(roll_back))
        .route("/configuration/version/{version}", get(versions::show))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(count: usize, text: &str, errors: Vec<FieldError>) -> CompareResponse {
        CompareResponse {
            changes: Vec::new(),
            count,
            text: text.to_owned(),
            errors,
            warnings: Vec::new(),
            editors: vec!["ann".to_owned(), "bob".to_owned()],
        }
    }

    #[test]
    fn the_news_say_whose_changes_wait_and_whether_they_could_be_in_force() {
        assert_eq!(news(&compared(0, "", vec![])), "Nothing is being changed.");
        let good = compared(1, "+ a 1\n", vec![]);
        let want = "1 value is being changed by ann and bob. Nothing of it is in force yet.";
        assert_eq!(news(&good), want);
        let bad = compared(2, "+ a 1\n+ b 1\n", vec![FieldError::new("a", "is wrong")]);
        assert!(news(&bad).ends_with("It cannot be put into force yet."));
        assert_ne!(mark(&good), mark(&bad), "who has seen one has not seen the other");
    }

    #[test]
    fn a_commit_waits_for_minutes_or_stays() {
        let ask = |minutes: &str| commit_request(&Sent::from([("minutes", minutes.to_owned())]));
        assert_eq!(ask("5").unwrap().confirm_s, Some(300));
        assert_eq!(ask("").unwrap().confirm_s, None);
        for bad in ["0", "1441", "soon", "4294967295"] {
            assert_eq!(ask(bad).unwrap_err().body.errors[0].path, "minutes", "{bad}");
        }
    }

    #[test]
    fn a_new_name_is_looked_for_where_it_is_to_be() {
        let asked = |new: &str| {
            let new = Some(new.to_owned());
            Asked { at: Some("pools".to_owned()), new, ..Asked::default() }.place().unwrap()
        };
        assert_eq!(asked(" guests "), "pools.guests");
        assert_eq!(asked("my.home"), "pools.\"my.home\"");
        assert_eq!(asked(""), "pools");
    }
}
