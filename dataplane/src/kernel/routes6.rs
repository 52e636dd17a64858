//! Keeps the IPv6 pool routes and gateway addresses in sync with the configured groups.

use super::Kernel;
use crate::config::{Drift, Ipv6Route};
use crate::error::DataplaneError;
use crate::interfaces::setup::{self, Links};
use crate::sys::mutex::lock;
use model::{Ipv6Net, PortId};
use std::collections::BTreeSet;
use std::net::Ipv6Addr;

/// Returns the gateway addresses of these routes.
fn routers(routes: &[Ipv6Route]) -> BTreeSet<Ipv6Addr> {
    routes.iter().map(|route| route.router).collect()
}

impl Kernel {
    /// Updates a group's IPv6 addresses and routes from `old` to `new`.
    pub(crate) async fn change_ipv6(
        &self,
        old: &[Ipv6Route],
        new: &[Ipv6Route],
    ) -> Result<(), DataplaneError> {
        let kept: BTreeSet<(Ipv6Net, PortId)> =
            new.iter().map(|route| (route.network, route.port)).collect();
        for route in old.iter().filter(|route| !kept.contains(&(route.network, route.port))) {
            self.routes.remove_ipv6(route.network, self.interface_of(route)?).await?;
        }
        for router in routers(old).difference(&routers(new)) {
            self.routes.remove_router(*router).await?;
        }
        if !new.is_empty() {
            setup::enable_ipv6(self.access.values().map(String::as_str))?;
        }
        for route in new {
            self.routes.put_ipv6(route, self.interface_of(route)?).await?;
        }
        Ok(())
    }

    /// Restores the access ports' IPv6 settings and deleted pool routes.
    pub(crate) async fn repair_ipv6(&self, drift: &mut Drift) -> Result<(), DataplaneError> {
        let groups = lock(&self.groups).clone();
        let routes: Vec<&Ipv6Route> = groups.values().flat_map(|group| &group.ipv6).collect();
        if routes.is_empty() {
            return Ok(());
        }
        // An MTU below 1280 resets the settings.
        if self.access.values().any(|name| setup::has_lost_ipv6(name)) {
            drift.changed += 1;
            setup::enable_ipv6(self.access.values().map(String::as_str))?;
        }
        let installed = self.routes.list_ipv6().await?;
        for route in routes {
            // The kernel takes no route for a port that is down.
            if let Some(name) = self.access.get(&route.port.0)
                && !self.links.is_enabled(name)
            {
                continue;
            }
            let interface = self.interface_of(route)?;
            if !installed.contains(&(route.network, interface)) {
                drift.missing += 1;
                self.routes.put_ipv6(route, interface).await?;
            }
        }
        Ok(())
    }

    fn interface_of(&self, route: &Ipv6Route) -> Result<u32, DataplaneError> {
        let PortId(port) = route.port;
        Links::index(self.access.get(&port).ok_or(DataplaneError::UnknownPort(port))?)
    }
}
