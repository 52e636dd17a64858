//! Who wants in and was refused, with the reason.

use super::{Listed, given, still_refused};
use crate::client::{Refused, User};
use crate::form::{Part, Sent};
use crate::layout::{Frame, html};
use crate::text::encoded;
use api::types::local_user::{RefusedList, RefusedLogin};
use askama::Template;
use axum::extract::Query;
use axum::response::Response;

#[derive(Template)]
#[template(path = "subscribers/refused.html")]
struct Page {
    frame: Frame,
    form: Sent,
    logins: Part<RefusedLogin>,
}

impl Page {
    /// What the number of a part is put behind.
    fn link(&self) -> String {
        format!("/subscribers/refused?search={}&page=", encoded(self.form.text("search")))
    }
}

pub(super) async fn show(
    user: User,
    Query(Listed { search, page }): Query<Listed>,
) -> Result<Response, Refused> {
    let wanted = given([("search", search.trim())]);
    let list = format!("/api/v1/subscribers/refused?limit=1000{wanted}");
    let (mut frame, list) =
        tokio::join!(Frame::of(&user, "/subscribers", ""), user.get::<RefusedList>(&list));
    let refused = list?.refused;
    let sentence = still_refused(&refused, frame.clock.now).map(|text| format!("{text}."));
    frame.title =
        sentence.unwrap_or_else(|| "Nobody was refused in the last 15 minutes.".to_owned());
    let form = [("search", search)].into();
    Ok(html(&Page { frame, form, logins: Part::of(refused, page) }))
}
