//! Plays an admission sequence on a [`Node`].

use super::network::{DOWN_BPS, Network, fixed_address, fixed_prefix, line};
use super::{Access, CUSTOMERS, ROUTERS, Service, Site, Start, Step};
use crate::node::Node;
use crate::product::billing::{ADDRESS, LEASE_S, SECRET};
use crate::product::site::{GROUP, bootstrap_with, commit_of};
use anyhow::{Result, ensure};
use chaos_tests::lab::cluster::user_name;
use chaos_tests::lab::subscribers::Host;
use dataplane::UnknownSource;
use dhcp::nd::wire::{ALL_ROUTERS, Message, Packet};
use model::{GroupService, Ipv6Net, Pool, PoolIpv6, PoolOptions, Session, SessionId, fold_name};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The stranger is the host after the routers.
const STRANGER: usize = ROUTERS;
/// Time for a router that backs off to get online, in seconds.
const START_S: u32 = 40;
/// Time after which no earlier attempt delays a login, in seconds.
const REST_S: u32 = 31;
/// A static host sends a packet this often, in seconds.
const PACKET_S: u32 = 2;

pub(super) struct Product {
    site: Site,
    node: Node<Network>,
    has_moved: [bool; CUSTOMERS],
}

fn pool(service: GroupService, site: Site) -> Result<Pool> {
    let n = if service == GroupService::Pppoe { 1 } else { 2 };
    let has_static_host = site.customers.iter().any(|customer| customer.access == Access::Static);
    let has_first_packet_login =
        service == GroupService::Dhcp && (has_static_host || site.is_dhcp_open);
    let first_packet =
        if has_first_packet_login { Some(model::FirstPacketLogin::Radius) } else { None };
    Ok(Pool {
        name: service.label().to_owned(),
        group: GROUP,
        service,
        range: format!("100.64.{n}.10-100.64.{n}.99").parse()?,
        prefix_len: 24,
        gateway: Ipv4Addr::new(100, 64, n, 1),
        dns: Vec::new(),
        lease_s: LEASE_S,
        nat: None,
        rate: Default::default(),
        reservations: Default::default(),
        ipv6: Some(Box::new(PoolIpv6 {
            links: Some(format!("2001:db8:{n}00::/56").parse()?),
            addresses: None,
            delegated: Some(format!("2001:db8:{n}10::/48").parse()?),
            delegated_len: 56,
            dns: Vec::new(),
        })),
        relays: Default::default(),
        options: PoolOptions { first_packet, ..PoolOptions::default() },
    })
}

fn configuration(site: Site) -> Value {
    let servers = json!({"aaa": {"address": ADDRESS, "secret": SECRET}});
    let mut config = json!({
        "radius": {
            "login": "radius", "dhcp": if site.is_dhcp_open { "open" } else { "mac" },
            "authentication": {"servers": servers}, "accounting": {"servers": servers},
        },
        // Dead sessions stay for the whole sequence.
        "pppoe": {"lcp_echo_interval": 3600},
    });
    if site.denies_second_session {
        config["pppoe"]["sessions"] = json!({"per_user": 1, "beyond": "deny"});
    }
    config
}

impl Product {
    pub(super) fn new(site: Site) -> Result<Self> {
        let is_tunnelled =
            |host: usize| host != STRANGER && site.customers[host / 2].access == Access::L2tp;
        let tunnelled = (0..=ROUTERS).map(is_tunnelled).collect();
        let pools = vec![pool(GroupService::Pppoe, site)?, pool(GroupService::Dhcp, site)?];
        let node = Node::new(
            (0..=ROUTERS).map(Host::pppoe).collect(),
            tunnelled,
            Network::new(site),
            bootstrap_with(pools)?,
            |now| commit_of(configuration(site), true, now),
        )?;
        Ok(Self { site, node, has_moved: [false; CUSTOMERS] })
    }

    fn access(&self, router: usize) -> Access {
        self.site.customers[router / 2].access
    }

    /// Performs a step, and lets its time pass.
    pub(super) fn apply(&mut self, step: &Step) -> Result<()> {
        let before = self.session_ids();
        let mut leaving = None;
        match step {
            Step::SwitchOn(starts, server) => {
                self.node.surroundings.set_server(*server, self.node.now);
                let returning = self.returning_router(starts);
                for start in starts {
                    self.switch_on(*start)?;
                }
                self.run_with_static_traffic()?;
                self.switch_off_offline_routers();
                if let Some((router, prefix)) = returning
                    && let Some(session) = self.session(router)
                {
                    let now = session.ipv6.as_ref().and_then(|ipv6| ipv6.delegated);
                    ensure!(
                        now == Some(prefix),
                        "router {router} has {now:?}, although {prefix} was free"
                    );
                }
            }
            Step::PowerCut(router) => {
                leaving = Some(*router);
                self.switch_off(*router);
            }
            Step::Logout(router) => {
                leaving = Some(*router);
                self.node.hosts[*router].disconnect(self.node.now);
                self.node.run_for(1)?;
                self.switch_off(*router);
            }
            Step::Move(customer) => self.has_moved[*customer] ^= true,
            Step::Forge(customer) => {
                let stranger = Host::pppoe(STRANGER).with_password("a guess");
                let vlans = line(*customer, self.has_moved[*customer]);
                self.node.hosts[STRANGER] =
                    stranger.with_username(user_name(*customer)).tagged(vlans);
                self.node.hosts[STRANGER].connect(self.node.now);
                self.node.run_for(START_S)?;
                self.node.hosts[STRANGER].vanish();
            }
            Step::Takeover => self.node.take_over()?,
        }
        self.node.run_for(REST_S)?;

        let after = self.session_ids();
        for router in 0..ROUTERS {
            let stays = before[router].is_some() && leaving != Some(router);
            ensure!(!stays || before[router] == after[router], "router {router} lost its session");
        }
        self.node.check()
    }

    /// Returns a router that starts alone and must get its customer's last prefix, which is free.
    fn returning_router(&self, starts: &[Start]) -> Option<(usize, Ipv6Net)> {
        let [Start { router, .. }] = *starts else { return None };
        let state = &self.node.state;
        let name = user_name(router / 2);
        let has_session = state.sessions().any(|session| fold_name(session.account()) == name);
        if has_session || self.site.customers[router / 2].has_fixed_prefix {
            return None;
        }
        let last = state.past_sessions_of_user(&name).iter().find_map(|(_, past)| past.prefix)?;
        if state.session_by_ipv6(last.address()).is_none() { Some((router, last)) } else { None }
    }

    fn switch_on(&mut self, Start { router, spelling, solicits_first }: Start) -> Result<()> {
        let customer = router / 2;
        let access = self.access(router);
        let vlans = line(customer, self.has_moved[customer]);
        self.node.hosts[router] = match access {
            Access::Pppoe => Host::pppoe(router).tagged(vlans),
            Access::L2tp => Host::pppoe(router),
            Access::Dhcp | Access::Static => Host::dhcp(router).tagged(vlans),
        }
        .with_username(spelling.of(user_name(customer)))
        .with_ipv6();

        if access == Access::Static {
            let host = (self.node.attachment(router), fixed_address(customer, access));
            self.node.surroundings.static_hosts.push(host);
            return Ok(());
        }
        let host = &mut self.node.hosts[router];
        if access == Access::Dhcp && solicits_first {
            let message = Message::RouterSolicitation { mac: Some(host.mac) };
            let packet = Packet { src: host.mac.link_local(), dst: ALL_ROUTERS, message };
            let frame = host.wrap_ipv6(&packet.encode());
            host.out.extend(frame);
            self.node.run_for(1)?;
        }
        self.node.hosts[router].connect(self.node.now);
        Ok(())
    }

    fn run_with_static_traffic(&mut self) -> Result<()> {
        for _ in 0..START_S / PACKET_S {
            let node = &mut self.node;
            for &(attachment, address) in &node.surroundings.static_hosts {
                let wall = node.wall();
                let source = UnknownSource { address, attachment };
                node.engine.on_unknown(&[source], &node.state, node.now, wall);
            }
            node.run_for(PACKET_S)?;
        }
        Ok(())
    }

    fn switch_off(&mut self, router: usize) {
        let host = &mut self.node.hosts[router];
        self.node.surroundings.static_hosts.retain(|(other, _)| other.mac != host.mac);
        host.vanish();
    }

    /// The LAC keeps their calls, as it does until its own echoes fail.
    fn switch_off_offline_routers(&mut self) {
        for router in 0..ROUTERS {
            if self.session(router).is_none() {
                self.switch_off(router);
            }
        }
    }

    /// Returns the session that a living router uses.
    fn session(&self, router: usize) -> Option<&Arc<Session>> {
        if self.access(router) != Access::Static {
            return self.node.session(router);
        }
        let attachment = self.node.attachment(router);
        let hosts = &self.node.surroundings.static_hosts;
        let (_, address) = hosts.iter().find(|(host, _)| *host == attachment)?;
        let session = self.node.state.session_by_address(*address)?;
        if session.attachment == attachment { Some(session) } else { None }
    }

    fn session_ids(&self) -> [Option<SessionId>; ROUTERS] {
        std::array::from_fn(|router| Some(self.session(router)?.id))
    }

    pub(super) fn service(&self, router: usize) -> Option<Service> {
        let customer = router / 2;
        let session = self.session(router)?;
        let delegated = self.node.hosts[router].delegated_address();
        Some(Service {
            is_customers: fold_name(session.account()) == user_name(customer)
                && session.effective.rate.down_bps == u64::from(DOWN_BPS),
            has_fixed_address: session.address == fixed_address(customer, self.access(router)),
            has_fixed_prefix: delegated.is_some_and(|own| fixed_prefix(customer).contains(own)),
        })
    }
}
