//! Listener of the AiFw-compatible API, which follows the running configuration.

use crate::tls::ApiTls;
use api::types::config::AifwConfig;
use axum::Router;
use axum::extract::connect_info::IntoMakeServiceWithConnectInfo;
use axum_server::Handle;
use context::clock;
use context::settings::running;
use management::auth::connections;
use management::system::process::Process;
use raft_store::Store;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// Interval between checks of the configuration.
const CONFIG_POLL: Duration = Duration::from_millis(250);
/// Interval between attempts to bind the address.
const RETRY: Duration = Duration::from_secs(5);

type Service = IntoMakeServiceWithConnectInfo<Router, SocketAddr>;

/// Returns the listener's settings in the running configuration.
fn configured(store: &Store) -> AifwConfig {
    running(&store.state()).config.api.aifw.clone()
}

/// Serves `router` at the configured address, and rebinds when the configuration changes. Never returns.
pub(super) async fn follow(process: Arc<Process>, tls: ApiTls, router: Router) {
    let store = &process.member.wait().await.context.store;
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    loop {
        let config = configured(store);
        let changed = async {
            while configured(store) == config {
                clock::until(Some(clock::now() + CONFIG_POLL)).await;
            }
        };
        let Some(address) = config.listen() else {
            // No listener is configured, so an earlier failure to listen no longer matters.
            process.aifw_fault.send_replace(None);
            changed.await;
            continue;
        };

        let handle = Handle::new();
        let mut server = pin!(serve(&process, &tls, &config, address, &handle, service.clone()));
        let mut changed = pin!(changed);
        let opened = async {
            // `None` means that binding failed; the server future then ends with the error.
            if handle.listening().await.is_some() {
                info!(event = "TANDEM-AIFW-OPEN", %address, tls = config.uses_tls(), "AiFw API listening");
                process.aifw_fault.send_replace(None);
            }
            // This future only reports the opening, and must not end the `select!` below.
            std::future::pending::<()>().await;
        };
        let ended = tokio::select! {
            ended = &mut server => ended,
            () = &mut changed => {
                handle.graceful_shutdown(Some(super::RESTART_GRACE));
                let _ = server.await;
                continue;
            }
            () = opened => Ok(()),
        };

        // The listener ended by itself. Try again after a pause, or as soon as the settings change.
        let cause = match ended {
            Ok(()) => "the listener stopped".to_owned(),
            Err(error) => error.to_string(),
        };
        report_failure(&process, address, &cause);
        tokio::select! {
            () = changed => {}
            () = clock::until(Some(clock::now() + RETRY)) => {}
        }
    }
}

/// Runs the listener, with or without TLS, until it fails or `handle` shuts it down.
async fn serve(
    process: &Process,
    tls: &ApiTls,
    config: &AifwConfig,
    address: SocketAddr,
    handle: &Handle<SocketAddr>,
    service: Service,
) -> io::Result<()> {
    let connections = process.connections.clone();
    let handle = handle.clone();
    if config.uses_tls() {
        connections::server(address, tls.config(), connections).handle(handle).serve(service).await
    } else {
        connections::plain_server(address, connections).handle(handle).serve(service).await
    }
}

/// Reports a listener failure, once per distinct cause.
fn report_failure(process: &Process, address: SocketAddr, cause: &str) {
    let why = format!("the AiFw API cannot listen on {address}: {cause}");
    if process.aifw_fault.borrow().as_ref() != Some(&why) {
        warn!(event = "TANDEM-AIFW-CLOSED", %address, cause, "the AiFw API cannot listen; retrying");
        process.aifw_fault.send_replace(Some(why));
    }
}
