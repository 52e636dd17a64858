//! Keeps the host record when the data plane opens, and gives the host back.

use context::node_config::Config;
use dataplane::DataplaneError;
use dataplane::host_record::{self, HostRecord, KernelSettings, Released};
use std::path::Path;
use tracing::warn;

/// Returns the data plane's settings, without the management interface. A witness has no ports.
pub(crate) fn plane_config(config: &Config) -> dataplane::Config {
    let plane = config.dataplane.as_ref();
    dataplane::Config {
        access: plane.map(|plane| plane.access_ports()).unwrap_or_default(),
        core: config.core().clone(),
        management: None,
        xdp: plane.map(|plane| plane.xdp).unwrap_or_default(),
        fast: plane.is_some_and(|plane| plane.fast),
        shaper: plane.map(|plane| plane.shaper).unwrap_or_default(),
        pin_dir: Path::new("/sys/fs/bpf/tandem").join(&config.name),
    }
}

/// Records the kernel's settings before the data plane changes them.
pub(crate) async fn before_open(config: &Config) -> Result<(), DataplaneError> {
    let recorded = HostRecord::load(&config.data_dir).settings;
    let settings = KernelSettings::before_open(&plane_config(config), recorded).await?;
    let saved = HostRecord::change(&config.data_dir, |record| record.settings = Some(settings));
    // Subscribers do not depend on the record.
    if let Err(error) = saved {
        warn!(%error, "cannot record the host's settings, so a purge will not restore all of them");
    }
    Ok(())
}

/// Removes this node from the kernel, and restores the host's settings. The daemon must not run.
///
/// # Errors
/// The first failure, after all steps were attempted.
pub async fn release(config: &Config) -> Result<Released, DataplaneError> {
    let recorded = HostRecord::load(&config.data_dir).settings;
    host_record::release(&plane_config(config), recorded).await
}
