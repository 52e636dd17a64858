//! A former version: what going back to it would change, and what it changed itself.

use super::{Change, changes};
use crate::client::{Refused, User};
use crate::form::{Part, Wanted};
use crate::layout::{Frame, html};
use crate::text::things;
use api::types::config::{ArchiveEntry, ArchiveList, CompareResponse};
use api::types::history::DiffResponse;
use api::{ApiError, Permission};
use askama::Template;
use axum::extract::{Path, Query};
use axum::response::Response;

/// A version in the history.
pub(super) struct Former {
    pub(super) version: u64,
    pub(super) when: String,
    pub(super) author: String,
    pub(super) comment: String,
    pub(super) changed: String,
    /// What is special about it.
    pub(super) mark: &'static str,
}

impl Former {
    pub(super) fn of(entry: ArchiveEntry, frame: &Frame) -> Self {
        let mark = match (entry.running, entry.taken_back) {
            (true, _) => "runs now",
            (false, true) => "went back: nobody confirmed it",
            (false, false) => "",
        };
        Self {
            version: entry.version,
            when: frame.clock.when(entry.at),
            changed: things(entry.changed as u64, "value"),
            author: entry.author,
            comment: entry.comment,
            mark,
        }
    }
}

#[derive(Template)]
#[template(path = "configuration/version.html")]
struct Page {
    frame: Frame,
    this: Former,
    is_running: bool,
    sentence: String,
    /// What going back to it would change.
    back: Part<Change>,
    preview: CompareResponse,
    /// What it changed when it came; absent for the oldest one.
    then: Option<Part<Change>>,
    keeps: Option<String>,
}

pub(super) async fn show(
    user: User,
    Path(version): Path<u64>,
    Query(wanted): Query<Wanted>,
) -> Result<Response, Refused> {
    let preview = format!("/api/v1/config/restore-preview?version={version}");
    let (frame, list, preview) = tokio::join!(
        Frame::of(&user, "/configuration", format!("Version {version}")),
        user.get::<ArchiveList>("/api/v1/system/config/archive"),
        user.get::<CompareResponse>(&preview),
    );
    let mut preview = preview?;
    let mut newest_first = list?.versions.into_iter().skip_while(|one| one.version != version);
    let gone = || Refused::from(ApiError::not_found(format!("version {version}")));
    let this = newest_first.next().ok_or_else(gone)?;
    let then = match newest_first.next() {
        Some(before) => {
            let path = format!("/api/v1/config/diff?v1={}&v2={version}", before.version);
            let diff = user.get::<DiffResponse>(&path).await?;
            Some(Part::of(changes(diff.changes), wanted.page("then")))
        }
        None => None,
    };
    let sentence = match (this.running, preview.count) {
        (true, _) => "This version runs.".to_owned(),
        (false, 0) => "What runs has the same values.".to_owned(),
        (false, n) => format!("Going back to it would change {}.", things(n as u64, "value")),
    };
    Ok(html(&Page {
        is_running: this.running,
        this: Former::of(this, &frame),
        sentence,
        back: Part::of(changes(std::mem::take(&mut preview.changes)), wanted.page("back")),
        preview,
        then,
        keeps: user.lacks(Permission::BackupWrite),
        frame,
    }))
}
