//! RADIUS server status as seen from this node.

use super::Radius;
use super::client::{Client, Purpose};
use status::radius::RadiusServerStatus;

impl Radius {
    /// Returns the configured servers in failover order, with their reachability from this node.
    #[must_use]
    pub fn status(&self) -> Vec<RadiusServerStatus> {
        let setup = self.setup.borrow().clone();
        let servers = |purpose: Purpose, client: &Option<Client>| -> Vec<RadiusServerStatus> {
            let all = client.iter().flat_map(|client| client.health().servers());
            let purpose = purpose.label();
            let status = |(address, up): (std::net::SocketAddr, bool)| RadiusServerStatus {
                purpose: purpose.to_owned(),
                address: address.to_string(),
                up,
                untested: up
                    && client
                        .as_ref()
                        .is_some_and(|client| !client.health().answered().contains(&address)),
            };
            all.map(status).collect()
        };
        let authentication = servers(Purpose::Authentication, &setup.authentication);
        let accounting = servers(Purpose::Accounting, &setup.accounting);
        [authentication, accounting].concat()
    }
}
