//! What one node knows of the RADIUS servers.

use super::Radius;
use super::client::{Client, Purpose};
use api::types::radius::RadiusServerStatus;

impl Radius {
    /// The servers of the configuration in the order in which they are asked, and whether they answer this node.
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
            };
            all.map(status).collect()
        };
        let authentication = servers(Purpose::Authentication, &setup.authentication);
        let accounting = servers(Purpose::Accounting, &setup.accounting);
        [authentication, accounting].concat()
    }
}
