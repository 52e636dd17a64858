//! RADIUS server status as seen from this node.

use super::Radius;
use super::client::Purpose;
use status::radius::RadiusServerStatus;

impl Radius {
    /// Returns the configured servers in failover order, with their reachability from this node.
    #[must_use]
    pub fn status(&self) -> Vec<RadiusServerStatus> {
        let setup = self.setup.borrow().clone();
        let mut all = Vec::new();
        for (purpose, client) in [
            (Purpose::Authentication, &setup.authentication),
            (Purpose::Accounting, &setup.accounting),
        ] {
            let Some(client) = client else { continue };
            for (address, up) in client.health().servers() {
                // A server counts as up until it fails, even if it has never responded.
                let untested = up && !client.health().answered().contains(&address);
                all.push(RadiusServerStatus {
                    purpose: purpose.label().to_owned(),
                    address: address.to_string(),
                    up,
                    untested,
                });
            }
        }
        all
    }
}
