//! A SLAAC-only host without a DHCP client. Only its presence keeps its session alive.

use super::Site;
use super::checks::Checks;
use super::clients::is_installed;
use super::dhclient6::{ping6, ping6_at};
use crate::lab::cluster::eventually;
use crate::lab::topology::VRID;
use anyhow::{Context as _, Result, ensure};
use api::types::SubscriberQuery;
use model::{MacAddr, SessionId};
use std::time::Duration;

const SECTION: &str = "ipv6";
const NAME: &str = "host6";
const MAC: MacAddr = MacAddr([0x02, 0x75, 0, 0, 0, 6]);
/// Hosts retry router solicitations after 4 s, 8 s and so on.
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);

/// The host, and its session as first seen.
pub(super) struct Host6 {
    ns: String,
    session: Option<SessionId>,
}

impl Site {
    /// Connects the host to the access switch.
    pub(super) fn start_host6(&mut self, checks: &mut Checks) -> Result<()> {
        if is_installed("fping") {
            let ns = self.lab.cluster.topology().add_client(NAME, MAC)?;
            self.host6 = Some(Host6 { ns, session: None });
        } else {
            checks.skip(SECTION, NAME, "package fping is not installed");
        }
        Ok(())
    }

    /// Checks that the host reaches the target and still has its first session.
    pub(super) async fn check_host6(&mut self, checks: &mut Checks, when: &str) {
        let Some(mut host) = self.host6.take() else { return };
        // Customer firewalls monitor the gateway's link-local address.
        let gateway = format!("{}%acc", MacAddr::virtual_router(VRID).link_local());
        let found = eventually("the host has a session and can ping", SESSION_TIMEOUT, || async {
            let query = SubscriberQuery { mac: Some(MAC), ..SubscriberQuery::default() };
            let session = self.find(&query).await?.context("no session")?;
            ping6(&host.ns, &[])?;
            ping6_at(&host.ns, &[], &gateway)?;
            Ok(session)
        });
        let found = found.await.and_then(|session| {
            let had = *host.session.get_or_insert(session.id);
            ensure!(session.id == had, "session {had} changed to {}", session.id);
            let link = session.ipv6.and_then(|ipv6| ipv6.link).context("no link prefix")?;
            Ok(format!("{link} at {}", session.node.unwrap_or_default()))
        });
        checks.note(SECTION, &format!("a host without DHCP pings: {when}"), found);
        self.host6 = Some(host);
    }
}
