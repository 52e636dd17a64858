//! Turns the answers into `bngd.toml` and the cluster's first configuration.

use super::error::AnswerError;
use super::first_settings::{NewCluster, Suggested, customer_password};
use super::host::Host;
use super::prompt::{Prompt, Question, items};
use super::{ADMIN, SetupArgs, console_access};
use crate::cluster::Role;
use crate::error::CliError;
use crate::{login, output};
use api::model::{Ipv4Range, Secret};
use api::types::config::{
    Address, CoaSenderConfig, DhcpLogin, GroupConfig, Ipv6Config, LoginOrder, NatConfig,
    PoolConfig, RadiusConfig, RadiusServerConfig, RadiusSource, ServeConfig, ServiceName,
    SubscriberPrefix,
};
use api::types::local_user::host_mac;
use api::types::{AdminInit, InitRequest};
use ipnet::{Ipv4Net, Ipv6Net};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};

const GROUP: &str = "main";
/// Quad9, for a machine whose own resolvers subscribers cannot reach.
const PUBLIC_DNS: &str = "9.9.9.9,149.112.112.112";
/// On an address that the host uses too, it keeps the ports above this one.
const LAST_SHARED_PORT: u16 = 32_767;
const POOL_PREFIX_LEN: u8 = 16;

pub(super) fn refused<E: Display>(flag: &str) -> impl Fn(E) -> CliError {
    move |why| CliError::Usage(format!("{flag}: {why}. Nothing was changed."))
}

/// The interfaces of a data node.
struct Ports {
    uplink: String,
    /// The machine's address on the uplink.
    own: Ipv4Net,
    access: Vec<String>,
}

/// The settings of this node.
pub(super) struct NodePlan {
    pub(super) name: String,
    pub(super) address: IpAddr,
    profile: String,
    group: String,
    /// `None` for a witness.
    ports: Option<Ports>,
}

/// Returns the node name that is closest to a host name.
fn node_name(host_name: &str) -> String {
    let label = host_name.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let name: String =
        label.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(32).collect();
    if name.is_empty() { "bng1".to_owned() } else { name }
}

impl Ports {
    fn ask(args: &SetupArgs, host: &Host, prompt: Prompt) -> Result<Self, CliError> {
        let question = Question {
            text: "Interface towards the Internet",
            flag: "--uplink",
            given: args.uplink.as_deref(),
            default: host.default_uplink(),
        };
        if question.default.is_none() {
            return Err(refused("--uplink")(AnswerError::NoDefaultRoute));
        }
        let (uplink, own) =
            prompt.ask(question, |name| Ok((name.to_owned(), host.check_uplink(name)?)))?;
        // A script gets no default, so that it does not start serving whichever network is plugged in.
        let default = if prompt == Prompt::Script { None } else { host.default_access(&uplink) };
        let question = Question {
            text: "Interface towards the subscribers",
            flag: "--access",
            given: args.access.as_deref(),
            default,
        };
        let access = prompt.ask(question, |answer| parse_access(host, &uplink, answer))?;
        Ok(Self { uplink, own, access })
    }
}

/// Parses a list of access interfaces, and checks that each can serve subscribers. `none` is the empty list.
pub(super) fn parse_access(
    host: &Host,
    uplink: &str,
    answer: &str,
) -> Result<Vec<String>, AnswerError> {
    if answer.trim() == "none" {
        return Ok(Vec::new());
    }
    let names = Vec::from_iter(items(answer).map(str::to_owned));
    if names.is_empty() {
        return Err(AnswerError::NoInterface);
    }
    for name in &names {
        match host.check_access(name, uplink) {
            // The program that has brought a learned address is the cause, so its cure comes first.
            result @ (Ok(()) | Err(AnswerError::HasLearnedAddress { .. })) => {
                host.managers.check(name).and(result)?;
            }
            Err(error) => return Err(error),
        }
    }
    for (at, name) in names.iter().enumerate() {
        if names[..at].contains(name) {
            return Err(AnswerError::DuplicateInterface(name.clone()));
        }
    }
    Ok(names)
}

impl NodePlan {
    /// `towards_cluster` is a joining node's address on the way to the members.
    pub(super) fn ask(
        args: &SetupArgs,
        host: &Host,
        towards_cluster: Option<IpAddr>,
        prompt: Prompt,
    ) -> Result<Self, CliError> {
        if let Some(address) = args.address {
            host.check_address(address).map_err(refused("--address"))?;
        }
        let ports = match args.role {
            Some(Role::Witness) if args.uplink.is_some() || args.access.is_some() => {
                return Err(refused("--role")("a witness has no --uplink and no --access"));
            }
            Some(Role::Witness) => None,
            Some(Role::Data) | None => Some(Ports::ask(args, host, prompt)?),
        };
        let own = ports
            .as_ref()
            .map(|ports| host.management_address(&ports.uplink).unwrap_or(ports.own.addr().into()));
        let address = args.address.or(towards_cluster).or(own);
        Ok(Self {
            name: args.name.clone().unwrap_or_else(|| node_name(&host.name)),
            address: address.ok_or_else(|| refused("--address")("is needed"))?,
            profile: args.profile.clone().unwrap_or_else(|| "default".to_owned()),
            group: args.group.clone().unwrap_or_else(|| GROUP.to_owned()),
            ports,
        })
    }

    /// Returns the text of `bngd.toml`.
    pub(super) fn file(&self) -> String {
        let role = if self.ports.is_some() { "data" } else { "witness" };
        let mut text = format!(
            "# Written by `bngctl setup`. All keys: /usr/share/doc/tandem/reference/bngd-toml.md\n\n\
             [node]\nname = {}\nrole = \"{role}\"\n\n[cluster]\naddress = \"{}\"\nprofile = {}\n",
            quoted(&self.name),
            self.address,
            quoted(&self.profile),
        );
        if let Some(ports) = &self.ports {
            text += &format!("\n[dataplane]\ncore = {}\n", quoted(&ports.uplink));
            if ports.access.is_empty() {
                text += &l2tp_entry(&self.group);
            }
            for (port, name) in (1..).zip(&ports.access) {
                text += &access_entry(name, &self.group, port);
            }
        }
        text
    }

    pub(super) fn access(&self) -> &[String] {
        self.ports.as_ref().map_or(&[], |ports| ports.access.as_slice())
    }
}

/// Returns the line of `[dataplane]` for a group without access ports.
pub(super) fn l2tp_entry(group: &str) -> String {
    format!("l2tp_group = {}\n", quoted(group))
}

/// Returns the section of `bngd.toml` for one access port.
pub(super) fn access_entry(interface: &str, group: &str, port: u16) -> String {
    let interface = quoted(interface);
    let group = quoted(group);
    format!("\n[[dataplane.access]]\ninterface = {interface}\ngroup = {group}\nport = {port}\n")
}

/// Formats text as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// A first customer.
pub(super) struct Customer {
    pub(super) name: String,
    /// `None` for a DHCP client.
    pub(super) password: Option<Secret>,
    pub(super) is_generated: bool,
}

/// Parses `NAME`, `NAME=PASSWORD` and MAC addresses.
pub(super) fn customers(items: &[impl AsRef<str>]) -> Result<Vec<Customer>, AnswerError> {
    items.iter().map(|item| parse_customer(item.as_ref())).collect()
}

fn parse_customer(item: &str) -> Result<Customer, AnswerError> {
    let (name, password) = match item.split_once('=') {
        Some((name, password)) => (name, Some(password)),
        None => (item, None),
    };
    if !(1..=253).contains(&name.len()) || name.contains(char::is_control) {
        return Err(AnswerError::CustomerName);
    }
    // With a password it is a PPPoE customer, even if the name looks like a MAC address.
    if let Some(password) = password {
        if !(1..=255).contains(&password.len()) {
            return Err(AnswerError::CustomerPassword(name.to_owned()));
        }
        let password = Some(Secret::new(password));
        return Ok(Customer { name: name.to_owned(), password, is_generated: false });
    }
    if let Some(mac) = host_mac(name) {
        return Ok(Customer { name: mac.to_string(), password: None, is_generated: false });
    }
    // A mistyped MAC address must not become a PPPoE customer.
    if name.matches(':').count() > 2 {
        return Err(AnswerError::CustomerMac(name.to_owned()));
    }
    Ok(Customer { name: name.to_owned(), password: Some(customer_password()), is_generated: true })
}

/// Refuses a core address that the router cannot reach on the uplink, or that another host has.
fn check_core_address(host: &Host, own: Ipv4Net, address: Ipv4Addr) -> Result<(), AnswerError> {
    if !own.contains(&address) {
        return Err(AnswerError::OutsideUplink { address, network: own.trunc() });
    }
    // A /31 (RFC 3021) or /32 has no network and broadcast addresses.
    if own.prefix_len() < 31 && [own.network(), own.broadcast()].contains(&address) {
        return Err(AnswerError::NotHostAddress { address, network: own.trunc() });
    }
    host.check_spare(address)
}

/// Returns the group's core address and CGNAT.
fn ask_nat(
    args: &SetupArgs,
    host: &Host,
    own: Ipv4Net,
    prompt: Prompt,
) -> Result<(Ipv4Addr, NatConfig), CliError> {
    let given = args.gateway.core_address;
    if let Some(address) = given {
        check_core_address(host, own, address).map_err(refused("--core-address"))?;
    }
    let default = given.unwrap_or(own.addr()).to_string();
    let question = Question {
        text: "Public addresses for CGNAT",
        flag: "--nat",
        given: args.gateway.nat.as_deref(),
        default: Some(&default),
    };
    prompt.ask(question, |answer| parse_nat(host, own, given, answer))
}

/// Parses the public addresses, and returns the group's core address and CGNAT. `own` is the machine's address on the
/// uplink.
fn parse_nat(
    host: &Host,
    own: Ipv4Net,
    given_core: Option<Ipv4Addr>,
    answer: &str,
) -> Result<(Ipv4Addr, NatConfig), AnswerError> {
    let mut nat = NatConfig::new(answer.to_owned(), 1024);
    let public = nat.public_range().ok_or_else(|| AnswerError::NatRange(answer.to_owned()))?;
    let is_unicast = (1..224).contains(&public.first.octets()[0]) && public.last.octets()[0] < 224;
    if !is_unicast || public.first.is_loopback() {
        return Err(AnswerError::NatNotUnicast(answer.to_owned()));
    }
    if let Some(used) = host.address_in(public)
        && used != own.addr()
    {
        return Err(AnswerError::NatHasLocalAddress(used));
    }
    let is_one_on_uplink = public.count() == 1 && own.contains(&public.first);
    let core = match given_core {
        Some(core) => core,
        // In the uplink's network CGNAT can use only the group's address, so the group takes this one.
        None if is_one_on_uplink => {
            check_core_address(host, own, public.first)?;
            public.first
        }
        None => own.addr(),
    };
    let uplink_network = Ipv4Range::around(own.addr(), own.prefix_len());
    if public != core.into() && public.overlaps(uplink_network) {
        return Err(AnswerError::NatOverlapsUplink(own.trunc()));
    }
    if public.contains(core) {
        // All subscribers share one address, so each starts with a small block.
        nat.ports_per_block = 256;
        nat.extra_blocks = 3;
        nat.last_port = Some(LAST_SHARED_PORT);
    }
    Ok((core, nat))
}

fn ask_dns(
    args: &SetupArgs,
    host: &Host,
    uplink: &str,
    prompt: Prompt,
) -> Result<Vec<Ipv4Addr>, CliError> {
    let usable = host.resolvers.iter().filter(|server| host.is_behind(uplink, **server));
    let own = Vec::from_iter(usable.take(2).map(ToString::to_string)).join(",");
    let default = Some(if own.is_empty() { PUBLIC_DNS } else { &own });
    let question = Question {
        text: "DNS servers for subscribers",
        flag: "--dns",
        given: args.gateway.dns.as_deref(),
        default,
    };
    prompt.ask(question, |answer| parse_dns(host, uplink, answer))
}

/// Parses one to four DNS servers that subscribers can reach.
fn parse_dns(host: &Host, uplink: &str, answer: &str) -> Result<Vec<Ipv4Addr>, AnswerError> {
    let mut servers = Vec::new();
    for text in items(answer) {
        let server: Ipv4Addr = text.parse().map_err(|_| AnswerError::NotIpv4(text.to_owned()))?;
        if server.is_loopback() || !host.is_behind(uplink, server) {
            return Err(AnswerError::DnsUnreachable { server, uplink: uplink.to_owned() });
        }
        servers.push(server);
    }
    if (1..=4).contains(&servers.len()) { Ok(servers) } else { Err(AnswerError::DnsCount) }
}

fn has_password_length(password: &str) -> bool {
    (8..=128).contains(&password.chars().count())
}

/// Returns the password of `admin`. It is empty if one is to be generated.
fn ask_password(args: &SetupArgs, prompt: Prompt) -> Result<Secret, CliError> {
    const LENGTH: &str = "the password must have 8 to 128 characters";
    if let Some(given) = &args.admin_password {
        if !has_password_length(given) {
            return Err(refused("--admin-password")(LENGTH));
        }
        return Ok(Secret::new(given.as_str()));
    }
    while prompt.is_interactive() {
        let typed =
            login::read_secret("password", &format!("Password of {ADMIN} [generate one]: "))?;
        if typed.is_empty() {
            break;
        }
        if !has_password_length(&typed) {
            output::notice(format!("  {LENGTH}"));
            continue;
        }
        if login::read_secret("password", "Repeat it: ")? == typed {
            return Ok(Secret::new(typed));
        }
        output::notice("  the passwords do not match");
    }
    Ok(Secret::default())
}

/// Returns the IPv6 settings of the PPPoE and the DHCP pool. A quarter of the prefix is for their links, another for DHCP
/// clients' networks, and half for those of PPPoE clients.
fn split_ipv6(host: &Host, prefix: Ipv6Net) -> Result<[Ipv6Config; 2], CliError> {
    host.check_unused(prefix.into()).map_err(refused("--ipv6"))?;
    let prefix = SubscriberPrefix::new(prefix).map_err(refused("--ipv6"))?;
    let pppoe = Ipv6Config::new(prefix.subnet(3, 0), prefix.subnet(1, 1));
    let dhcp = Ipv6Config::new(prefix.subnet(3, 1), prefix.subnet(2, 1));
    Ok([pppoe, dhcp])
}

/// Returns the RADIUS settings. Requests come from the core address, unless that is the node's own.
fn radius(
    args: &SetupArgs,
    core: Ipv4Addr,
    is_own: bool,
    prompt: Prompt,
) -> Result<RadiusConfig, CliError> {
    let mut radius = RadiusConfig::default();
    if args.gateway.radius.is_empty() {
        return Ok(radius);
    }
    let secret = Secret::new(match &args.radius_secret {
        Some(secret) => secret.clone(),
        None if prompt.is_interactive() => login::read_secret("secret", "RADIUS secret: ")?,
        None => return Err(refused("--radius")("needs --radius-secret")),
    });
    radius.login = LoginOrder::LocalThenRadius;
    radius.dhcp = DhcpLogin::Mac;
    radius.nas_address = Some(IpAddr::from(core).into());
    radius.source = if is_own { RadiusSource::Node } else { RadiusSource::NasAddress };
    for (n, address) in (1..).zip(&args.gateway.radius) {
        let name = format!("radius{n}");
        let address = Address::from(address.to_string());
        let server =
            RadiusServerConfig { address: address.clone(), port: None, secret: secret.clone() };
        radius.authentication.servers.insert(name.clone(), server.clone());
        radius.accounting.servers.insert(name.clone(), server);
        radius.coa.senders.insert(name, CoaSenderConfig { address, secret: secret.clone() });
    }
    Ok(radius)
}

/// Returns two networks of the shared (RFC 6598) or private address space that nothing else uses.
fn pool_networks(host: &Host, used: &[Ipv4Range]) -> Result<[Ipv4Net; 2], CliError> {
    let all = (64..128).map(|n| [100, n, 0, 0]).chain((64..128).map(|n| [10, n, 0, 0]));
    let is_free = |net: &Ipv4Net| {
        let range = Ipv4Range::around(net.addr(), net.prefix_len());
        !host.uses(*net) && used.iter().all(|other| !other.overlaps(range))
    };
    let mut free =
        all.filter_map(|first| Ipv4Net::new(first.into(), POOL_PREFIX_LEN).ok()).filter(is_free);
    let (Some(first), Some(second)) = (free.next(), free.next()) else {
        let why = "this machine has routes to all of 100.64.0.0/10 and 10.64.0.0/10; choose the pools by hand, as the install guide shows";
        return Err(CliError::Host(why.to_owned()));
    };
    Ok([first, second])
}

/// Returns a pool that covers a network. The first host address is the gateway, and subscribers get the others.
fn pool_in(network: Ipv4Net, group: &str, service: ServiceName) -> PoolConfig {
    let base = network.network().to_bits();
    let broadcast = network.broadcast().to_bits();
    let gateway = Ipv4Addr::from(base + 1);
    let range = Ipv4Range { first: (base + 2).into(), last: (broadcast - 1).into() };
    PoolConfig::new(group.to_owned(), service, range.into(), POOL_PREFIX_LEN, gateway.into())
}

/// Returns a VRID that differs between most machines, and from the low ones that examples use.
fn vrid_of(mac: &str) -> u8 {
    128 + mac.bytes().fold(0_u8, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte)) % 127
}

/// A new cluster.
pub(super) struct GatewayPlan {
    pub(super) cluster: NewCluster,
    pub(super) customers: Vec<Customer>,
}

impl GatewayPlan {
    pub(super) fn ask(
        args: &SetupArgs,
        host: &Host,
        node: &NodePlan,
        prompt: Prompt,
    ) -> Result<Self, CliError> {
        let Ports { uplink, own, .. } =
            node.ports.as_ref().ok_or_else(|| refused("--role")("needs --join"))?;
        let ipv6 = args.gateway.ipv6.map(|prefix| split_ipv6(host, prefix)).transpose()?;
        let allowed = match &args.gateway.allow {
            Some(answer) => console_access::parse(answer).map_err(refused("--allow"))?,
            None => console_access::default_networks(host, uplink, node.address),
        };
        let (core, nat) = ask_nat(args, host, *own, prompt)?;
        let dns = ask_dns(args, host, uplink, prompt)?;
        let radius = radius(args, core, core == own.addr(), prompt)?;
        let customers = if args.customer.is_empty() && args.gateway.radius.is_empty() {
            let text = "First customers (PPPoE usernames, MAC addresses)";
            let question = Question { text, flag: "--customer", given: None, default: Some("") };
            prompt.ask(question, |answer| customers(&Vec::from_iter(items(answer))))?
        } else {
            customers(&args.customer).map_err(refused("--customer"))?
        };
        let password = ask_password(args, prompt)?;

        // The pools must not overlap the DNS servers, the RADIUS servers or the public addresses.
        let mut used = Vec::from_iter(dns.iter().copied().map(Ipv4Range::from));
        for server in &args.gateway.radius {
            if let IpAddr::V4(server) = server {
                used.push(Ipv4Range::from(*server));
            }
        }
        if let Some(public) = nat.public_range() {
            used.push(public);
        }
        let networks = pool_networks(host, &used)?;
        let services = [("pppoe", ServiceName::Pppoe), ("dhcp", ServiceName::Dhcp)];
        let mut pools = BTreeMap::new();
        for (n, (name, service)) in services.into_iter().enumerate() {
            let pool = PoolConfig {
                dns: dns.iter().copied().map(Into::into).collect(),
                nat: Some(nat.clone()),
                ipv6: ipv6.as_ref().map(|both| both[n].clone()),
                ..pool_in(networks[n], &node.group, service)
            };
            pools.insert(name, pool);
        }
        let link = host.link(uplink).map_err(refused("--uplink"))?;
        let vrid = args.gateway.vrid.unwrap_or_else(|| vrid_of(&link.mac));
        let core_address = format!("{core}/{}", own.prefix_len().clamp(8, 31));
        let mut group = GroupConfig::new(
            vrid,
            core_address.into(),
            "tandem".to_owned(),
            services.map(|(_, service)| service).into(),
        );
        if host.other_gateway.is_some() {
            group.serve = Some(ServeConfig::default());
            // The group would answer ARP for this pool's gateway address, which may be the other gateway's too.
            pools.remove("dhcp");
        }
        let config = json!({
            "groups": { &node.group: group }, "pools": pools, "radius": radius,
        });
        let admin = AdminInit { username: ADMIN.to_owned(), password };
        let request = InitRequest {
            cluster_name: "tandem".to_owned(),
            admin,
            config: Some(config),
            groups: Vec::new(),
            pools: Vec::new(),
            subscribers: Vec::new(),
        };
        let timezone = args.gateway.timezone.clone().or_else(|| host.timezone.clone());
        let mut cluster =
            NewCluster::complete(request, &Suggested { allowed, timezone, ssh: host.ssh });
        let notes = &mut cluster.notes;
        let summary = summary(&cluster.request, networks)?;
        match &host.other_gateway {
            Some(other) => notes.insert(0, waiting_note(other, &node.group, networks)),
            None => notes.insert(0, summary),
        }
        if core == own.addr() && link.is_leased(core) {
            notes.push(format!(
                "{core} comes from a DHCP server. Reserve it there, since subscribers depend on it."
            ));
        }
        let has_dhcp_client = customers.iter().any(|customer| customer.password.is_none());
        if has_dhcp_client && !args.gateway.radius.is_empty() {
            let note = "RADIUS decides about DHCP clients, so add their MAC addresses there too.";
            notes.push(note.to_owned());
        }
        Ok(Self { cluster, customers })
    }
}

/// Says why a new gateway serves nobody, and how to go on.
fn waiting_note(other_gateway: &str, group: &str, [_, dhcp]: [Ipv4Net; 2]) -> String {
    format!(
        "Found {other_gateway}, so this gateway serves nobody yet.\n\
         To move its subscribers here, follow /usr/share/doc/tandem/start/migration.md. To serve every host now, run:\n  \
         bngctl config delete groups.{group}.serve\n  \
         bngctl config commit\n  \
         bngctl pool add dhcp {dhcp} --service dhcp"
    )
}

/// Validates the request, and describes its pools.
fn summary(request: &InitRequest, [pppoe, dhcp]: [Ipv4Net; 2]) -> Result<String, CliError> {
    let plan = request.plan().map_err(|errors| {
        let lines = errors.iter().map(|error| format!("\n  {}: {}", error.path, error.message));
        CliError::Usage(format!(
            "the answers give an invalid configuration. Nothing was changed.{}",
            String::from_iter(lines)
        ))
    })?;
    let nat = plan.pools.first().and_then(|pool| pool.nat.as_ref());
    let room = nat.map_or(0, |nat| nat.blocks());
    let busy = nat.map_or(0, |nat| nat.room_when_busy());
    Ok(format!(
        "PPPoE subscribers get addresses from {pppoe}, DHCP clients from {dhcp}.\n\
         CGNAT has room for {room} of them, or {busy} if all need further port blocks at once."
    ))
}
