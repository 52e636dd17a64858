//! The dashboard WebSocket.

mod status;

pub use status::record;
pub(crate) use status::status;

use crate::http::extract::{NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::http::stream::StreamGrant;
use api::ApiError;
use api::types::ErrorBody;
use api::types::status::LiveFrame;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Extension, State};
use axum::response::Response;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use management::monitoring::live::follow;
use std::pin::pin;
use std::time::Duration;

/// Timeout for sending one frame, after which the client is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a client's frame. Their content is ignored.
const CLIENT_FRAME_BYTES_MAX: usize = 4096;
/// Maximum number of client frames between two of ours.
const CLIENT_FRAMES_MAX: u32 = 16;
/// Maximum size of the write buffer. A frame is some tens of kilobytes.
const WRITE_BUFFER_BYTES_MAX: usize = 4 << 20;

/// Stream this node's live status
///
/// A WebSocket. The first frame holds the history of the last ten minutes. After that, a status frame follows every
/// second, interleaved with cluster events that have `"channel": "cluster"`. Client messages are ignored. The socket
/// closes when the login or API key that opened it ends, or when the client falls behind.
#[utoipa::path(
    get, path = "/api/v1/ws", tag = "system",
    responses(
        (status = 101, description = "A stream of frames", body = LiveFrame),
        (status = 400, description = "Not a WebSocket handshake", body = ErrorBody),
    ),
    security(("jwt" = ["dashboard:view"]), ("ticket" = ["dashboard:view"])),
)]
pub(crate) async fn live_socket(
    State(app): State<App>,
    Extension(grant): Extension<StreamGrant>,
    _: Read<NoQuery>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    app.api.member()?;
    let frames = follow(&app.api.process.live, &app.api.process.phase);
    let texts = frames.map(|frame| serde_json::to_string(&*frame).unwrap_or_default());
    open(&app, grant, upgrade, texts.boxed())
}

/// Upgrades to a WebSocket that sends `texts` until the authorization is revoked.
pub(crate) fn open(
    app: &App,
    grant: StreamGrant,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
    texts: BoxStream<'static, String>,
) -> Result<Response, ApiError> {
    let upgrade = upgrade.map_err(|e| ApiError::BadRequest {
        message: format!("This path requires a WebSocket over HTTP/1.1: {}", e.body_text()),
    })?;
    let slot = app.stream_slot()?;
    let revoked = grant.revoked(app.api.clone());
    let upgrade = upgrade
        .max_message_size(CLIENT_FRAME_BYTES_MAX)
        .max_frame_size(CLIENT_FRAME_BYTES_MAX)
        .write_buffer_size(0)
        .max_write_buffer_size(WRITE_BUFFER_BYTES_MAX);
    Ok(upgrade.on_upgrade(move |socket| async move {
        let _held_until_the_socket_closes = slot;
        serve(socket, texts, revoked).await;
    }))
}

/// Sends `texts` until they end, the authorization is revoked, or the client leaves or misbehaves.
async fn serve(
    mut socket: WebSocket,
    mut texts: BoxStream<'static, String>,
    revoked: impl Future<Output = ()>,
) {
    let mut revoked = pin!(revoked);
    let mut received = 0;
    let (code, reason) = loop {
        tokio::select! {
            () = &mut revoked => break (close_code::POLICY, "the login has ended"),
            text = texts.next() => {
                let Some(text) = text else { break (close_code::AWAY, "the node is stopping") };
                received = 0;
                if !send(&mut socket, Message::text(text)).await {
                    return;
                }
            }
            message = socket.recv() => match message {
                // The client disconnected or sent a close frame, which the library acknowledges.
                None | Some(Err(_) | Ok(Message::Close(_))) => return,
                Some(Ok(_)) if received < CLIENT_FRAMES_MAX => received += 1,
                Some(Ok(_)) => break (close_code::POLICY, "too many frames"),
            },
        }
    };
    send(&mut socket, Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await;
}

/// Sends a message; returns whether that succeeded in time.
async fn send(socket: &mut WebSocket, message: Message) -> bool {
    tokio::time::timeout(SEND_TIMEOUT, socket.send(message)).await.is_ok_and(|sent| sent.is_ok())
}

pub(crate) fn routes() -> Routes {
    routes![live_socket]
}
