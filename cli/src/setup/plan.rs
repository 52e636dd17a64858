//! Turns the answers into `bngd.toml` and the cluster's first configuration.

use super::error::AnswerError;
use super::host::Host;
use super::prompt::{Prompt, Question, items};
use super::{ADMIN, SetupArgs};
use crate::cluster::Role;
use crate::error::CliError;
use crate::{login, output};
use api::model::{Ipv4Range, Secret};
use api::types::config::{
    Address, CoaSenderConfig, DhcpLogin, GroupConfig, Ipv6Config, LoginOrder, NatConfig,
    PoolConfig, RadiusConfig, RadiusServerConfig, RadiusSource, ServiceName,
};
use api::types::local_user::host_mac;
use api::types::{AdminInit, InitRequest};
use ipnet::{Ipv4Net, Ipv6Net};
use rand::seq::IndexedRandom as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

const GROUP: &str = "main";
pub(super) const API_PORT: u16 = 8443;
/// Quad9, for a machine whose own resolvers subscribers cannot reach.
const PUBLIC_DNS: &str = "9.9.9.9,149.112.112.112";
/// Characters that nobody mistakes for each other.
const PASSWORD_ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz23456789";
/// On an address that the host uses too, it keeps the ports above this one.
const LAST_SHARED_PORT: u16 = 32_767;
const POOL_PREFIX_LEN: u8 = 16;
const IPV6_PREFIX_LEN_MAX: u8 = 48;
const DELEGATED_LEN: u8 = 56;

fn refused<E: Display>(flag: &str) -> impl Fn(E) -> CliError {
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
    address: IpAddr,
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
        let question = Question {
            text: "Interface towards the subscribers",
            flag: "--access",
            given: args.access.as_deref(),
            // Unasked, a script must not start serving whichever network is plugged in.
            default: host.default_access(&uplink).filter(|_| prompt != Prompt::Script),
        };
        let access = prompt.ask(question, |answer| {
            let names = Vec::from_iter(items(answer).map(str::to_owned));
            names.iter().try_for_each(|name| host.check_access(name, &uplink))?;
            match names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
                Some((_, name)) => Err(AnswerError::DuplicateInterface(name.clone())),
                None if names.is_empty() => Err(AnswerError::NoInterface),
                None => Ok(names),
            }
        })?;
        Ok(Self { uplink, own, access })
    }
}

impl NodePlan {
    /// `towards_cluster` is a joining node's address on the way to the members.
    pub(super) fn ask(
        args: &SetupArgs,
        host: &Host,
        towards_cluster: Option<IpAddr>,
        prompt: Prompt,
    ) -> Result<Self, CliError> {
        args.address
            .map(|address| host.check_address(address))
            .transpose()
            .map_err(refused("--address"))?;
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
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let role = if self.ports.is_some() { "data" } else { "witness" };
        let mut text = format!(
            "# Written by `bngctl setup`. All keys: /usr/share/doc/tandem/reference/bngd-toml.md\n\n\
             [node]\nname = {}\nrole = \"{role}\"\n\n[cluster]\naddress = \"{}\"\nprofile = {}\n\n[api]\nlisten = \"{}\"\n",
            quoted(&self.name),
            self.address,
            quoted(&self.profile),
            SocketAddr::new(self.address, API_PORT),
        );
        if let Some(ports) = &self.ports {
            text += &format!(
                "\n[dataplane]\ncore = {}\nisolate_management = true\n",
                quoted(&ports.uplink)
            );
            for (port, name) in (1..).zip(&ports.access) {
                let (name, group) = (quoted(name), quoted(&self.group));
                text += &format!(
                    "\n[[dataplane.access]]\ninterface = {name}\ngroup = {group}\nport = {port}\n"
                );
            }
        }
        text
    }
}

/// A first customer.
pub(super) struct Customer {
    pub(super) name: String,
    /// `None` for a DHCP client.
    pub(super) password: Option<Secret>,
    pub(super) is_generated: bool,
}

/// Returns a password of groups of four characters, each group worth 19 bits.
fn generate_password(groups: usize) -> Secret {
    let group = |_| {
        String::from_iter(
            (0..4)
                .filter_map(|_| PASSWORD_ALPHABET.choose(&mut rand::rng()).map(|c| char::from(*c))),
        )
    };
    Secret::new(Vec::from_iter((0..groups).map(group)).join("-"))
}

/// Parses `NAME`, `NAME=PASSWORD` and MAC addresses.
pub(super) fn customers(items: &[impl AsRef<str>]) -> Result<Vec<Customer>, AnswerError> {
    let customer = |item: &str| {
        let (name, password) =
            item.split_once('=').map_or((item, None), |(name, password)| (name, Some(password)));
        if !(1..=253).contains(&name.len()) || name.contains(char::is_control) {
            return Err(AnswerError::CustomerName);
        }
        if password.is_some_and(|password| !(1..=255).contains(&password.len())) {
            return Err(AnswerError::CustomerPassword(name.to_owned()));
        }
        let mac = host_mac(name).filter(|_| password.is_none());
        if mac.is_none() && password.is_none() && name.matches(':').count() > 2 {
            return Err(AnswerError::CustomerMac(name.to_owned()));
        }
        let is_generated = mac.is_none() && password.is_none();
        let password =
            password.map(Secret::new).or_else(|| is_generated.then(|| generate_password(3)));
        Ok(Customer {
            name: mac.map_or_else(|| name.to_owned(), |mac| mac.to_string()),
            password,
            is_generated,
        })
    };
    items.iter().map(|item| customer(item.as_ref())).collect()
}

/// Refuses a core address that the router cannot reach on the uplink, or that another host has.
fn check_core_address(host: &Host, own: Ipv4Net, address: Ipv4Addr) -> Result<(), AnswerError> {
    if !own.contains(&address) {
        return Err(AnswerError::OutsideUplink { address, network: own.trunc() });
    }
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
    given
        .map(|address| check_core_address(host, own, address))
        .transpose()
        .map_err(refused("--core-address"))?;
    let default = given.unwrap_or(own.addr()).to_string();
    let question = Question {
        text: "Public addresses for CGNAT",
        flag: "--nat",
        given: args.gateway.nat.as_deref(),
        default: Some(&default),
    };
    prompt.ask(question, |answer| {
        let mut nat = NatConfig::new(answer.to_owned(), 1024);
        let public = nat.public_range().ok_or_else(|| AnswerError::NatRange(answer.to_owned()))?;
        if !(1..224).contains(&public.first.octets()[0])
            || public.last.octets()[0] >= 224
            || public.first.is_loopback()
        {
            return Err(AnswerError::NatNotUnicast(answer.to_owned()));
        }
        if let Some(used) = host.address_in(public).filter(|used| *used != own.addr()) {
            return Err(AnswerError::NatHasLocalAddress(used));
        }
        let is_spare = given.is_none() && public.count() == 1 && own.contains(&public.first);
        if is_spare {
            check_core_address(host, own, public.first)?;
        }
        let core = if is_spare { public.first } else { given.unwrap_or(own.addr()) };
        if public != core.into() && public.overlaps(Ipv4Range::around(own.addr(), own.prefix_len()))
        {
            return Err(AnswerError::NatOverlapsUplink(own.trunc()));
        }
        nat.extra_blocks = 1;
        if public.contains(core) {
            // One address is all there is, so a subscriber starts small.
            (nat.ports_per_block, nat.extra_blocks) = (256, 3);
            nat.last_port = Some(LAST_SHARED_PORT);
        }
        Ok((core, nat))
    })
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
    prompt.ask(question, |answer| {
        let server = |text: &str| match text.parse::<Ipv4Addr>() {
            Ok(server) if !server.is_loopback() && host.is_behind(uplink, server) => Ok(server),
            Ok(server) => Err(AnswerError::DnsUnreachable { server, uplink: uplink.to_owned() }),
            Err(_) => Err(AnswerError::NotIpv4(text.to_owned())),
        };
        let servers: Vec<_> = items(answer).map(server).collect::<Result<_, _>>()?;
        if (1..=4).contains(&servers.len()) { Ok(servers) } else { Err(AnswerError::DnsCount) }
    })
}

/// Returns the password of `admin`, and whether it is generated.
fn ask_password(args: &SetupArgs, prompt: Prompt) -> Result<(Secret, bool), CliError> {
    const LENGTH: &str = "the password must have 8 to 128 characters";
    let fits = |password: &str| (8..=128).contains(&password.chars().count());
    if let Some(given) = &args.admin_password {
        return if fits(given) {
            Ok((Secret::new(given.as_str()), false))
        } else {
            Err(refused("--admin-password")(LENGTH))
        };
    }
    while prompt.is_interactive() {
        match login::read_secret("password", &format!("Password of {ADMIN} [generate one]: "))? {
            typed if typed.is_empty() => break,
            typed if !fits(&typed) => output::notice(format!("  {LENGTH}")),
            typed if login::read_secret("password", "Repeat it: ")? == typed => {
                return Ok((Secret::new(typed), false));
            }
            _ => output::notice("  the passwords do not match"),
        }
    }
    Ok((generate_password(4), true))
}

/// Returns the IPv6 settings of the PPPoE and the DHCP pool. A quarter of the prefix is for their links, another for DHCP
/// clients' networks, and half for those of PPPoE clients.
fn split_ipv6(host: &Host, prefix: Ipv6Net) -> Result<[Ipv6Config; 2], CliError> {
    host.check_unused(prefix.into()).map_err(refused("--ipv6"))?;
    let len = prefix.prefix_len();
    if prefix.trunc() != prefix || !(20..=IPV6_PREFIX_LEN_MAX).contains(&len) {
        let why = format!("{prefix} is not a network of /20 to /{IPV6_PREFIX_LEN_MAX}");
        return Err(refused("--ipv6")(why));
    }
    let part =
        |bits: u8, n: usize| Some(prefix.subnets(len + bits).ok()?.nth(n)?.to_string().into());
    let of = |links, delegated| Ipv6Config {
        links,
        addresses: None,
        delegated,
        delegated_len: DELEGATED_LEN,
        dns: Vec::new(),
    };
    Ok([of(part(3, 0), part(1, 1)), of(part(3, 1), part(2, 1))])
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
    (radius.login, radius.dhcp) = (LoginOrder::LocalThenRadius, DhcpLogin::Mac);
    radius.nas_address = Some(IpAddr::from(core).into());
    radius.source = if is_own { RadiusSource::Node } else { RadiusSource::NasAddress };
    for (n, address) in (1..).zip(&args.gateway.radius) {
        let (name, address) = (format!("radius{n}"), Address::from(address.to_string()));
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
    free.next().zip(free.next()).map(Into::into).ok_or_else(|| {
        CliError::Host("this machine has routes to all of 100.64.0.0/10 and 10.64.0.0/10; choose the pools by hand, as the install guide shows".to_owned())
    })
}

/// Returns a VRID that differs between most machines, and from the low ones that examples use.
fn vrid_of(mac: &str) -> u8 {
    128 + mac.bytes().fold(0_u8, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte)) % 127
}

/// A new cluster.
pub(super) struct GatewayPlan {
    pub(super) request: InitRequest,
    pub(super) is_password_generated: bool,
    pub(super) customers: Vec<Customer>,
    /// The choices that were made for the operator.
    pub(super) notes: Vec<String>,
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
        let (password, is_password_generated) = ask_password(args, prompt)?;

        let servers =
            args.gateway.radius.iter().filter_map(|server| server.to_string().parse().ok());
        let mut used = Vec::from_iter(dns.iter().copied().chain(servers).map(Ipv4Range::from));
        used.extend(nat.public_range());
        let networks = pool_networks(host, &used)?;
        let services = [("pppoe", ServiceName::Pppoe), ("dhcp", ServiceName::Dhcp)];
        let pools = services.into_iter().zip(networks).enumerate().map(
            |(n, ((name, service), network))| {
                let (first, last) = (network.network().to_bits(), network.broadcast().to_bits());
                let range = Ipv4Range { first: (first + 2).into(), last: (last - 1).into() }.into();
                let gateway = Ipv4Addr::from(first + 1).into();
                let pool = PoolConfig {
                    dns: dns.iter().copied().map(Into::into).collect(),
                    nat: Some(nat.clone()),
                    ipv6: ipv6.as_ref().map(|both| both[n].clone()),
                    ..PoolConfig::new(node.group.clone(), service, range, POOL_PREFIX_LEN, gateway)
                };
                (name, pool)
            },
        );
        let link = host.link(uplink).map_err(refused("--uplink"))?;
        let vrid = args.gateway.vrid.unwrap_or_else(|| vrid_of(&link.mac));
        let core_address = format!("{core}/{}", own.prefix_len().clamp(8, 31));
        let group = GroupConfig::new(
            vrid,
            core_address.into(),
            "tandem".to_owned(),
            services.map(|(_, service)| service).into(),
        );
        let config = json!({
            "groups": { &node.group: group }, "pools": BTreeMap::from_iter(pools), "radius": radius,
            "dhcp": { "customers_only": true }, "firewall": { "isolate_nat": true },
        });
        let admin = AdminInit { username: ADMIN.to_owned(), password };
        let (cluster_name, config) = ("tandem".to_owned(), Some(config));
        let request = InitRequest {
            cluster_name,
            admin,
            config,
            groups: Vec::new(),
            pools: Vec::new(),
            subscribers: Vec::new(),
        };
        let mut notes = vec![summary(&request, networks)?];
        notes.extend((core == own.addr() && link.is_leased(core)).then(|| {
            format!(
                "{core} comes from a DHCP server. Reserve it there, since subscribers depend on it."
            )
        }));
        notes.extend((node.address == own.addr()).then(|| {
            format!("The console listens on the uplink. If {} is public, restrict TCP {API_PORT} as /usr/share/doc/tandem/operate/security.md shows.", node.address)
        }));
        notes.extend(radius_note(args, &customers));
        Ok(Self { request, is_password_generated, customers, notes })
    }
}

fn radius_note(args: &SetupArgs, customers: &[Customer]) -> Option<String> {
    let has_dhcp_client = customers.iter().any(|customer| customer.password.is_none());
    (has_dhcp_client && !args.gateway.radius.is_empty()).then(|| {
        "RADIUS decides about DHCP clients, so add their MAC addresses there too.".to_owned()
    })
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
    let room = nat.map_or(0, |nat| nat.public.count() * nat.blocks_per_address());
    Ok(format!(
        "PPPoE subscribers get addresses from {pppoe}, DHCP clients from {dhcp}. CGNAT has room for {room} of them."
    ))
}
