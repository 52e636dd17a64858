//! RADIUS server status as seen from this node.

use super::client::{Client, Purpose};
use super::evidence::{Evidence, Reachability};
use super::{ACCOUNTING_PORT, AUTHENTICATION_PORT, Radius, Setup};
use status::radius::RadiusServerStatus;
use std::net::SocketAddr;

/// A configured server, and what this node knows about it.
#[derive(Clone, Debug)]
pub struct ServerState {
    /// Its name in the configuration.
    pub name: String,
    /// The requests that it gets.
    pub purpose: Purpose,
    /// Its address and port.
    pub address: SocketAddr,
    /// The results of real requests and of tests.
    pub evidence: Evidence,
}

impl Setup {
    fn client(&self, purpose: Purpose) -> Option<&Client> {
        match purpose {
            Purpose::Authentication => self.authentication.as_ref(),
            Purpose::Accounting => self.accounting.as_ref(),
        }
    }

    pub(super) fn servers(&self, purpose: Purpose) -> Vec<ServerState> {
        let Some(client) = self.client(purpose) else { return Vec::new() };
        let (configured, port) = match purpose {
            Purpose::Authentication => (&self.config.authentication.servers, AUTHENTICATION_PORT),
            Purpose::Accounting => (&self.config.accounting.servers, ACCOUNTING_PORT),
        };
        let mut servers = Vec::new();
        for (name, server) in configured {
            let Some(address) = server.socket(port) else { continue };
            let evidence = client.servers().get(address);
            servers.push(ServerState { name: name.clone(), purpose, address, evidence });
        }
        servers
    }

    pub(super) fn update_evidence(&self, server: &ServerState, change: impl FnOnce(&mut Evidence)) {
        if let Some(client) = self.client(server.purpose) {
            client.servers().update(server.address, change);
        }
    }
}

impl Radius {
    /// Returns the servers for one purpose, in failover order.
    #[must_use]
    pub fn servers(&self, purpose: Purpose) -> Vec<ServerState> {
        self.setup.borrow().servers(purpose)
    }

    /// Forgets whether a server responds. That becomes outdated while this node neither uses nor tests the server.
    pub fn forget(&self, server: &ServerState) {
        self.setup.borrow().update_evidence(server, Evidence::forget);
    }

    /// Returns all servers as the API shows them.
    #[must_use]
    pub fn status(&self) -> Vec<RadiusServerStatus> {
        let mut all = Vec::new();
        for purpose in [Purpose::Authentication, Purpose::Accounting] {
            for server in self.servers(purpose) {
                let reachability = server.evidence.reachability();
                all.push(RadiusServerStatus {
                    purpose: purpose.label().to_owned(),
                    address: server.address.to_string(),
                    // A server counts as up until it fails, even if it has never responded.
                    up: !matches!(reachability, Reachability::Silent { .. }),
                    untested: reachability == Reachability::Untested,
                });
            }
        }
        all
    }
}
