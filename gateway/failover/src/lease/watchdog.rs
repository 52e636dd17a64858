//! The systemd watchdog, which restarts the daemon if the runtime or the lease thread hangs.

use context::clock;
use context::lease::Handle;
use context::supervisor::notify;
use sd_notify::NotifyState;
use tracing::error;

/// Feeds the systemd watchdog while both the runtime and the lease thread respond. `lease` returns `None` until the
/// node is a member. Returns immediately if no watchdog is set.
pub async fn watchdog(lease: impl Fn() -> Option<Handle>) {
    let Some(timeout) = sd_notify::watchdog_enabled() else { return };
    // Allow one third for the sleep and one third for the lease thread, so that a slow round is still in time.
    let interval = timeout / 3;
    loop {
        notify(&[NotifyState::Watchdog]);
        clock::until(Some(clock::now() + interval)).await;
        if let Some(lease) = lease()
            && tokio::time::timeout(interval, lease.ping()).await.is_err()
        {
            error!(
                event = "TANDEM-LEASE-THREAD-STUCK",
                patience_s = timeout.as_secs(),
                "the lease thread is not responding; the watchdog will end this process"
            );
            return;
        }
    }
}
