//! FRR: the machine runs and configures it itself, so it is only told of.

use super::daemon::version_in;
use api::types::service::ServiceInfo;
use dataplane::{DataplaneError, VTYSH, host};
use std::path::Path;
use std::time::Duration;

/// How long it may take to answer; the others are not kept waiting.
const PATIENCE: Duration = Duration::from_secs(1);

/// How it is on this node, `None` where it is not installed. `socket` is the folder with the sockets of its daemons, when it is another than
/// Debian's.
pub(super) async fn info(socket: Option<&Path>) -> Option<ServiceInfo> {
    let said = tokio::time::timeout(PATIENCE, host::ask_frr("show version", socket)).await;
    let version = match &said {
        Ok(Err(DataplaneError::ToolMissing { .. })) => return None,
        Ok(Ok(text)) => version_in(text),
        Ok(Err(_)) | Err(_) => None,
    };
    Some(ServiceInfo {
        name: "frr".to_owned(),
        program: VTYSH.program.to_owned(),
        package: VTYSH.package.to_owned(),
        installed: true,
        version: version.unwrap_or_default().to_owned(),
        enabled: version.is_some(),
        running: version.is_some(),
        ..ServiceInfo::default()
    })
}
