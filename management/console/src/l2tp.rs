//! L2TP page: the tunnels, with actions to drain and close them.

use crate::client::{Console, RequestError, User};
use crate::form::Paged;
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::plural;
use api::Permission;
use api::types::l2tp::{L2tpTunnel, L2tpTunnelList, L2tpTunnelState};
use askama::Template;
use axum::extract::Query;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use serde::Deserialize;

#[derive(Template)]
#[template(path = "l2tp.html")]
struct Page {
    layout: Layout,
    tunnels: Paged<L2tpTunnel>,
    /// The error of the last action.
    error: Option<String>,
    /// Set if the role may not end tunnels.
    denied: Option<String>,
    shows_settings: bool,
}

#[derive(Deserialize)]
struct Params {
    page: Option<usize>,
}

#[derive(Deserialize)]
struct Target {
    id: u16,
}

fn summary(list: &L2tpTunnelList) -> String {
    let Some(address) = list.address else { return "L2TP is disabled.".to_owned() };
    let sessions = plural(list.tunnels.iter().map(|tunnel| tunnel.sessions).sum(), "session");
    format!("{} to {address}, with {sessions}.", plural(list.count as u64, "L2TP tunnel"))
}

async fn page(
    user: &User,
    page: Option<usize>,
    error: Option<String>,
) -> Result<Page, RequestError> {
    let (mut layout, list) = tokio::join!(
        Layout::of(user, "/l2tp", ""),
        user.get::<L2tpTunnelList>("/api/v1/l2tp/tunnels")
    );
    let list = list?;
    layout.title = summary(&list);
    let denied = user.missing_customer_permission();
    let shows_settings = user.permissions().contains(Permission::BackupRead);
    Ok(Page { layout, tunnels: Paged::of(list.tunnels, page), error, denied, shows_settings })
}

async fn show(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    Ok(html(&page(&user, params.page, None).await?))
}

async fn end(user: &User, id: u16, action: &str) -> Result<Response, RequestError> {
    let path = format!("/api/v1/l2tp/tunnels/{id}/{action}");
    match user.send::<L2tpTunnel>(Method::POST, &path, None::<&()>).await {
        Ok(_) => Ok(redirect("/l2tp")),
        Err(refused) => {
            let error = Some(format!("Could not {action} tunnel {id}: {refused}."));
            Ok(with_error_status(&refused, &page(user, None, error).await?))
        }
    }
}

async fn drain(user: User, Form(Target { id }): Form<Target>) -> Result<Response, RequestError> {
    end(&user, id, "drain").await
}

async fn close(user: User, Form(Target { id }): Form<Target>) -> Result<Response, RequestError> {
    end(&user, id, "close").await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/l2tp", get(show))
        .route("/l2tp/drain", post(drain))
        .route("/l2tp/close", post(close))
}
