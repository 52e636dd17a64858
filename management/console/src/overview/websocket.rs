//! WebSocket for live updates of the overview.

use super::latest;
use crate::client::User;
use crate::live::Viewer;
use axum::extract::WebSocketUpgrade;
use axum::extract::ws::WebSocket;
use axum::response::Response;
use std::time::Duration;

/// Interval between frames.
const FRAME_INTERVAL: Duration = Duration::from_secs(1);

/// Sends frames until the browser disconnects, the login expires or the API fails. The script then reconnects, possibly
/// to another node.
async fn watch(socket: WebSocket, user: User) {
    let mut viewer = Viewer::new(socket, FRAME_INTERVAL);
    while viewer.is_due().await {
        let Ok(user) = user.revalidate().await else { return };
        let Ok(now) = latest(&user).await else { return };
        if !viewer.show(now).await {
            return;
        }
    }
}

pub(super) async fn open(user: User, upgrade: WebSocketUpgrade) -> Response {
    upgrade.on_upgrade(|socket| watch(socket, user))
}
