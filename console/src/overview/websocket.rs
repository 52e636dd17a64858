//! The first page as it moves.

use super::latest;
use crate::client::User;
use crate::live::Viewer;
use axum::extract::WebSocketUpgrade;
use axum::extract::ws::WebSocket;
use axum::response::Response;
use std::time::Duration;

/// Between two frames.
const BEAT: Duration = Duration::from_secs(1);

/// Sends frames until the browser goes away, the login ends, or the API has no answer: the script then looks for another node.
async fn watch(socket: WebSocket, user: User) {
    let mut viewer = Viewer::new(socket, BEAT);
    while viewer.is_due().await {
        let Ok(user) = user.again().await else { return };
        let Ok(now) = latest(&user).await else { return };
        if !viewer.show(now).await {
            return;
        }
    }
}

pub(super) async fn open(user: User, upgrade: WebSocketUpgrade) -> Response {
    upgrade.on_upgrade(|socket| watch(socket, user))
}
