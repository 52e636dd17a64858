//! One WebSocket with everything that a dashboard shows.

mod status;

pub use status::record;
pub(crate) use status::status;

use crate::http::extract::{NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::http::stream::StreamRight;
use api::ApiError;
use api::types::ErrorBody;
use api::types::status::LiveFrame;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Extension, State};
use axum::response::Response;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use management::live::follow;
use std::pin::pin;
use std::time::Duration;

/// How long a client may take to receive one frame. Then it is dropped.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest frame of a client, in octets; they mean nothing.
const CLIENT_FRAME_OCTETS_MAX: usize = 4096;
/// Frames that a client may send between two of ours.
const CLIENT_FRAMES_MAX: u32 = 16;
/// Octets that may wait for the client's socket. A frame has some ten thousand.
const WRITE_BUFFER_OCTETS_MAX: usize = 4 << 20;

/// Follow this node live
///
/// A WebSocket. The first frame is the history of the last ten minutes, then comes a status once a second, and events of the cluster between
/// them with `"channel": "cluster"`. What a client sends is ignored. The socket ends with the login or the key that opened it, and when the client does not
/// keep up.
#[utoipa::path(
    get, path = "/api/v1/ws", tag = "system",
    responses(
        (status = 101, description = "Frames without end", body = LiveFrame),
        (status = 400, description = "Not a WebSocket handshake", body = ErrorBody),
    ),
    security(("jwt" = ["dashboard:view"]), ("ticket" = ["dashboard:view"])),
)]
pub(crate) async fn live_socket(
    State(app): State<App>,
    Extension(right): Extension<StreamRight>,
    _: Read<NoQuery>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    app.api.member()?;
    let frames = follow(&app.api.process.live, &app.api.process.phase);
    let texts = frames.map(|frame| serde_json::to_string(&*frame).unwrap_or_default());
    open(&app, right, upgrade, texts.boxed())
}

/// Opens a socket that sends these texts as long as its user may have them.
pub(crate) fn open(
    app: &App,
    right: StreamRight,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
    texts: BoxStream<'static, String>,
) -> Result<Response, ApiError> {
    let upgrade = upgrade.map_err(|e| ApiError::BadRequest {
        message: format!("This path speaks WebSocket over HTTP/1.1: {}", e.body_text()),
    })?;
    let slot = app.stream_slot()?;
    let lapsed = right.lapsed(app.api.clone());
    let upgrade = upgrade
        .max_message_size(CLIENT_FRAME_OCTETS_MAX)
        .max_frame_size(CLIENT_FRAME_OCTETS_MAX)
        .write_buffer_size(0)
        .max_write_buffer_size(WRITE_BUFFER_OCTETS_MAX);
    Ok(upgrade.on_upgrade(move |socket| async move {
        let _held_while_the_socket_lives = slot;
        serve(socket, texts, lapsed).await;
    }))
}

async fn serve(
    mut socket: WebSocket,
    mut texts: BoxStream<'static, String>,
    lapsed: impl Future<Output = ()>,
) {
    let mut lapsed = pin!(lapsed);
    let mut heard = 0;
    let (code, reason) = loop {
        tokio::select! {
            () = &mut lapsed => break (close_code::POLICY, "the login has ended"),
            text = texts.next() => {
                let Some(text) = text else { break (close_code::AWAY, "the node stops") };
                heard = 0;
                if !send(&mut socket, Message::text(text)).await {
                    return;
                }
            }
            message = socket.recv() => match message {
                // Nothing to answer to: it is gone, or it says goodbye, which the library answers.
                None | Some(Err(_) | Ok(Message::Close(_))) => return,
                Some(Ok(_)) if heard < CLIENT_FRAMES_MAX => heard += 1,
                Some(Ok(_)) => break (close_code::POLICY, "too many frames"),
            },
        }
    };
    send(&mut socket, Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await;
}

/// Whether the client took the message in time.
async fn send(socket: &mut WebSocket, message: Message) -> bool {
    tokio::time::timeout(SEND_TIMEOUT, socket.send(message)).await.is_ok_and(|sent| sent.is_ok())
}

pub(crate) fn routes() -> Routes {
    routes![live_socket]
}
