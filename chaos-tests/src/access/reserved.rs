//! DHCP reservation check with a third-party client.

use super::Site;
use super::checks::Checks;
use super::clients::{Program, RealClient, is_installed};
use crate::lab::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use api::types::SubscriberQuery;
use api::types::dhcp::DhcpReservationRequest;
use model::MacAddr;
use std::net::Ipv4Addr;
use std::time::Duration;

const SECTION: &str = "reserved";
/// udhcpc releases and renews on signals.
const PROGRAM: Program = Program::Udhcpc;
const NAME: &str = "reserved";
const MAC: MacAddr = MacAddr([0x02, 0x75, 0, 0, 0, 9]);
/// In the middle of the pool, so dynamic allocation would not pick it.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 65, 77, 7);
const BIND: Duration = Duration::from_secs(15);

impl Site {
    /// Reserves an address and starts the client that it is for.
    pub(super) async fn start_reserved(&mut self, checks: &mut Checks) -> Result<()> {
        for (program, package) in [(PROGRAM.name(), PROGRAM.package()), ("fping", "fping")] {
            if !is_installed(program) {
                checks.skip(SECTION, NAME, &format!("package {package} is not installed"));
                return Ok(());
            }
        }
        let request = DhcpReservationRequest {
            subnet_id: None,
            ip_address: ADDRESS,
            mac_address: Some(MAC),
            client_id: None,
            circuit_id: None,
            hostname: NAME.to_owned(),
            description: String::new(),
        };
        let made = self.lab.cluster.request(async |c| c.reserve(&request).await).await;
        let made = made.map(|r| format!("{} in pool {}", r.ip_address, r.subnet_id));
        checks.note(SECTION, "an address is reserved", made);
        let topology = self.lab.cluster.topology();
        self.reserved = Some(RealClient::start_as(topology, PROGRAM, NAME, MAC)?);
        Ok(())
    }

    /// Checks that the client has the reserved address and gets it again after a release.
    pub(super) async fn check_reserved(&mut self, checks: &mut Checks, when: &str) {
        let Some(mut client) = self.reserved.take() else { return };
        let bound = self.has_reserved(&client).await;
        checks.note(SECTION, &format!("udhcpc has it: {when}"), bound);
        let again = async {
            client.release()?;
            eventually("the lease ends", BIND, || async {
                let query = SubscriberQuery { mac: Some(MAC), ..SubscriberQuery::default() };
                ensure!(self.find(&query).await?.is_none(), "session still exists");
                Ok(())
            })
            .await?;
            client.renew()?;
            self.has_reserved(&client).await
        };
        checks.note(SECTION, &format!("udhcpc gets it again after a release: {when}"), again.await);
        self.reserved = Some(client);
    }

    async fn has_reserved(&self, client: &RealClient) -> Result<String> {
        eventually("the client has the reserved address and can ping", BIND, || async {
            let query = SubscriberQuery { mac: Some(MAC), ..SubscriberQuery::default() };
            let lease = self.find(&query).await?;
            let lease = lease.with_context(|| format!("no lease; events {:?}", client.events()))?;
            ensure!(lease.ip_address == ADDRESS, "got {}", lease.ip_address);
            client.ping()?;
            Ok(format!("{ADDRESS} at {}", lease.node.unwrap_or_default()))
        })
        .await
    }
}
