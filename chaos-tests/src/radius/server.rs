//! FreeRADIUS configured as described in `docs/api/freeradius.md`.

use crate::lab::freeradius::FreeRadius;
use crate::lab::topology::mgmt;
use anyhow::{Context as _, Result};
use std::fs;
use std::path::Path;

/// Destination paths and contents of the files in `deploy/freeradius`.
const SAMPLE: [(&str, &str); 4] = [
    ("mods-enabled/tandem", include_str!("../../../deploy/freeradius/mods-available/tandem")),
    (
        "mods-config/tandem/rest.conf",
        include_str!("../../../deploy/freeradius/mods-config/tandem/rest.conf"),
    ),
    ("policy.d/tandem", include_str!("../../../deploy/freeradius/policy.d/tandem")),
    ("sites-enabled/tandem", include_str!("../../../deploy/freeradius/sites-available/tandem")),
];
/// Placeholders for the token and the node addresses in the sample.
const TOKEN: &str = "CHANGE-THIS-TOKEN";
const NODES: [&str; 3] = ["192.0.2.11", "192.0.2.12", "192.0.2.13"];
/// Shared secret of the client `localhost` in Debian's `clients.conf`.
pub(super) const SECRET: &str = "testing123";

/// Configures FreeRADIUS for a cluster and starts it.
///
/// # Errors
/// Fails if the configuration cannot be written or the process does not start.
pub(super) fn start(token: &str, ca_pem: &str) -> Result<FreeRadius> {
    FreeRadius::start(|dir: &Path| {
        for (to, text) in SAMPLE {
            let mut text = text.replace(TOKEN, token);
            for (node, address) in NODES.iter().enumerate() {
                text = text.replace(address, &mgmt(node).to_string());
            }
            let to = dir.join(to);
            fs::create_dir_all(to.parent().context("the path has no parent")?)?;
            fs::write(to, text)?;
        }
        fs::write(dir.join("certs/tandem-ca.pem"), ca_pem)?;
        Ok(())
    })
}
