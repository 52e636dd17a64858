//! Reads `accel-ppp.conf`.

use super::daemon::{Coa, Daemon, Server};
use super::l2tp::{Lns, OLD_ENDPOINT};
use super::pools::{Prefixes, range};
use super::radius::{ACCOUNTING_PORT, AUTHENTICATION_PORT, NO_ADDRESS, OLD_ADDRESS, RadiusServer};
use super::site::Reason::{Access, Other};
use super::site::{
    INVALID, OTHER_SUBJECT, Origin, PORT, Reason, SCRIPT, Site, TUNNEL, UNSEEN_SCRIPT, UNSUPPORTED,
    keyword, parse,
};
use api::ApiError;
use api::types::config::{AttributeMeaning, L2tpConfig, OnReject, ServiceName};
use ipnet::Ipv4Net;
use model::Rate;
use radius::AttributeId;
use serde_json::json;
use std::collections::BTreeSet;
use std::net::IpAddr;

const TUNNELS: [&str; 2] = ["pptp", "sstp"];
/// The sections that have an effect only with a module, and its name.
const MODULES: [(&str, &str); 10] = [
    ("l2tp", "l2tp"),
    ("client-ip-range", "l2tp"),
    ("pppoe", "pppoe"),
    ("ipoe", "ipoe"),
    ("radius", "radius"),
    ("chap-secrets", "chap-secrets"),
    ("shaper", "shaper"),
    ("ip-pool", "ippool"),
    ("ipv6-pool", "ipv6pool"),
    ("connlimit", "connlimit"),
];
/// The sections that are reported as a whole.
const OTHER_SECTIONS: [&str; 6] = ["core", "log", "log-pgsql", "cli", "snmp", "metrics"];
const CHANGED_NAME: Reason = Access(
    "RADIUS now gets the user name as the subscriber sends it, and may reject it: add or strip the realm in the RADIUS server",
);

/// A line of a section.
struct Line<'a> {
    number: u64,
    section: &'a str,
    text: &'a str,
}

/// Returns the lines that are neither empty nor comments, each with its section.
fn lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    let mut section = "";
    (1..).zip(text.lines().map(str::trim)).filter_map(move |(number, text)| {
        if let Some(name) = text.strip_prefix('[') {
            section = name.split(']').next().unwrap_or_default();
            return None;
        }
        let text = if section == "modules" { text.split('#').next()?.trim_end() } else { text };
        if text.is_empty() || text.starts_with('#') {
            return None;
        }
        Some(Line { number, section, text })
    })
}

pub(super) fn is_configuration(text: &str) -> bool {
    text.lines().any(|line| line.trim_start().starts_with("[modules]"))
}

/// Returns the value of a `key=value` among comma-separated options.
fn option<'a>(list: &'a str, key: &str) -> Option<&'a str> {
    list.split(',').find_map(|part| part.trim().strip_prefix(key)?.strip_prefix('='))
}

/// Returns the port that a server's option `key` sets, or else the `usual` port.
fn port_option(options: &str, key: &str, usual: u16) -> Result<u16, Reason> {
    match option(options, key) {
        Some(port) => parse(port),
        None => Ok(usual),
    }
}

/// Parses a rate in kbit/s, and returns it in bit/s.
fn kilobits(text: &str) -> Result<u64, Reason> {
    Ok(u64::from(parse::<u32>(text)?) * 1000)
}

fn is_on(value: &str) -> bool {
    parse::<u32>(value).is_ok_and(|number| number > 0)
}

/// Returns why an option of IPoE is not taken, if it decides which clients can log in.
fn unsupported_login(key: &str, value: &str) -> Option<Reason> {
    let why = match (key, value) {
        ("start", "dhcpv4") | ("mode", "L2") => return None,
        ("start", _) => "set a DHCP pool's `first_packet` to radius",
        ("mode", _) => "subscribers behind routers need a pool with `relays`",
        ("username", _) => "use the template `radius.formats.dhcp_username`",
        ("password", "empty") => "set a password in `radius.formats.dhcp_password`",
        ("relay", _) => "there is no relay to another DHCP server",
        _ => return None,
    };
    Some(Access(why))
}

struct Reader<'a> {
    site: &'a mut Site,
    daemon: Daemon,
    modules: BTreeSet<&'a str>,
    /// Whether the attributes that IPoE names are a vendor's.
    has_ipoe_vendor: bool,
    /// Whether IPoE has a `username` for all interfaces.
    has_ipoe_username: bool,
    origin: Origin,
}

impl Reader<'_> {
    fn server(&mut self, service: ServiceName) -> Result<&mut Server, Reason> {
        self.daemon
            .servers
            .get_mut(&service)
            .ok_or(Other("applies only to PPPoE and L2TP, whose modules are not loaded"))
    }

    fn module(&mut self, name: &str) -> Result<(), Reason> {
        match name.strip_prefix("auth_") {
            Some(protocol) => self.daemon.ppp.protocol(&self.origin, protocol),
            None if TUNNELS.contains(&name) => {
                Err(Access("PPTP and SSTP are not supported, so their users cannot log in"))
            }
            None if name.starts_with("ipv6_")
                || MODULES.iter().any(|(_, module)| *module == name) =>
            {
                Ok(())
            }
            None => Err(OTHER_SUBJECT),
        }
    }

    fn ppp(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        // Without a PPPoE or L2TP server, the whole section is skipped.
        self.server(ServiceName::Pppoe)?;
        match key {
            "mtu" | "mru" | "max-mtu" => {
                if self.modules.contains("pppoe") {
                    self.daemon.ppp.mtu(&self.origin, value)?;
                }
                // A larger MTU needs `ppp-max-mtu`, since it does not fit a tunnel on Ethernet.
                if let Some(lns) = &mut self.daemon.lns
                    && parse::<u16>(value)? <= L2tpConfig::default().mtu
                {
                    lns.mtu(&self.origin, value)?;
                }
            }
            "lcp-echo-interval" => {
                self.site.set_number(&self.origin, &["pppoe", "lcp_echo_interval"], value)?
            }
            "lcp-echo-failure" => {
                self.site.set_number(&self.origin, &["pppoe", "lcp_echo_failure"], value)?
            }
            "lcp-echo-timeout" => {
                return Err(Other(
                    "the timeout is `pppoe.lcp_echo_interval` times `lcp_echo_failure`",
                ));
            }
            "ipv6" => self.server(ServiceName::Pppoe)?.has_ipv6 = !value.starts_with(['d', '0']),
            "ipv4" if !value.starts_with("deny") => {}
            "single-session" => {
                super::ppp::one_session(self.site, &self.origin, &parse::<String>(value)?)?
            }
            "max-sessions" if is_on(value) => {
                self.site.set_number(&self.origin, &["pppoe", "sessions", "per_group"], value)?
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    /// Reads the options that the sections of both servers have.
    fn access(&mut self, service: ServiceName, key: &str, value: &str) -> Result<(), Reason> {
        let server = self.server(service)?;
        match key {
            "ip-pool" => server.pool = value.to_owned(),
            "ipv6-pool" => server.ipv6_pool = value.to_owned(),
            "ipv6-pool-delegate" => server.delegated_pool = value.to_owned(),
            "interface" if value.contains('=') => {
                return Err(Other(
                    "access ports are set in bngd.toml; for this one's options, see a pool's `vlans`, `first_packet` and `relays`",
                ));
            }
            "interface" | "vlan-mon" | "vlan-name" | "vlan-timeout" => return Err(PORT),
            "called-sid" | "calling-sid" => {
                return Err(Other("use a template in `radius.formats`"));
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn pppoe(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        let origin = &self.origin;
        let ppp = &mut self.daemon.ppp;
        match &*key.to_ascii_lowercase() {
            "ac-name" => self.site.ac_name = Some((origin.clone(), value.to_owned())),
            "service-name" => {
                for name in value.split(',') {
                    ppp.service(origin, name);
                }
            }
            "accept-any-service" => ppp.accepts_any_service = is_on(value),
            "accept-blank-service" => {
                self.site.set(origin, &["pppoe", "refuse_blank_service"], !is_on(value))
            }
            "pado-delay" => {
                for step in value.split(',') {
                    let (delay, sessions) = step.split_once(':').unwrap_or((step, "0"));
                    ppp.delay(self.site, origin, delay, sessions)?;
                }
            }
            "mac-filter" => {
                return Err(Access("is in another file, so nobody is filtered: see `pppoe.hosts`"));
            }
            _ => self.access(ServiceName::Pppoe, key, value)?,
        }
        Ok(())
    }

    fn l2tp(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        let origin = &self.origin;
        let has_pppoe = self.modules.contains("pppoe");
        let lns = self.daemon.lns.get_or_insert_default();
        match key {
            "bind" => return Err(OLD_ENDPOINT),
            "port" if parse(value) == Ok(model::l2tp::PORT) => {}
            "port" => return Err(Access("the port is always 1701")),
            "secret" => lns.secret = Some((origin.clone(), value.to_owned())),
            "host-name" => self.site.set(origin, &["l2tp", "host_name"], value),
            "hello-interval" => self.site.set_number(origin, &["l2tp", "hello_interval"], value)?,
            "ppp-max-mtu" => lns.mtu(origin, value)?,
            "dataseq" => return Err(Access("calls that require data sequencing are refused")),
            "ip-pool" if has_pppoe => lns.own_pool = Some(value.to_owned()),
            "ipv6-pool" | "ipv6-pool-delegate" if has_pppoe => {
                return Err(Other("set the `ipv6` of L2TP's pool"));
            }
            _ => self.access(ServiceName::Pppoe, key, value)?,
        }
        Ok(())
    }

    fn client_ip_range(&mut self, text: &str) -> Result<(), Reason> {
        let lns = self.daemon.lns.get_or_insert_default();
        match text {
            "disable" => lns.allow_all(&self.origin),
            _ => lns.allow(&self.origin, text).map_err(Reason::about_access)?,
        }
        Ok(())
    }

    fn ipoe(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        let origin = self.origin.clone();
        match (key, value) {
            ("gw-ip-address", _) => self.daemon.networks.push((origin, parse(value)?)),
            ("netmask", _) => self.daemon.netmask = Some(parse(value)?),
            ("lease-time", _) => self.daemon.lease_s = Some(parse(value)?),
            ("noauth", _) => self.daemon.is_open = is_on(value),
            ("ipv6", _) => self.server(ServiceName::Dhcp)?.has_ipv6 |= is_on(value),
            ("interface", _) => {
                self.server(ServiceName::Dhcp)?.has_ipv6 |=
                    option(value, "ipv6").is_some_and(is_on);
                if !self.has_ipoe_username && option(value, "username").is_none() {
                    self.daemon.interface_without_username.get_or_insert_with(|| origin.clone());
                }
                if let Some(subnet) = option(value, "range") {
                    self.daemon.subnets.push((origin, parse(subnet)?));
                }
                let mut options =
                    value.split(',').skip(1).filter_map(|option| option.split_once('='));
                if let Some(reason) =
                    options.find_map(|(key, value)| unsupported_login(key.trim(), value.trim()))
                {
                    return Err(reason);
                }
                // The line is still reported, since the interface itself is not taken.
                return Err(PORT);
            }
            _ if let Some(reason) = unsupported_login(key, value) => return Err(reason),
            ("start" | "mode", _) | ("password", "username") => {}
            ("lua-file", _) => return Err(SCRIPT),
            ("password", _) => {
                let template = if value == "csid" { "{mac}" } else { value };
                self.site.set(&origin, &["radius", "formats", "dhcp_password"], template);
            }
            _ if key.contains("l4-redirect") => self.redirect(key, value)?,
            _ if key.starts_with("attr-") => {
                return Err(Other("map the attribute in `radius.attributes`"));
            }
            _ => self.access(ServiceName::Dhcp, key, value)?,
        }
        Ok(())
    }

    /// Converts L4-Redirect, by which accel-ppp hands a debtor's traffic to rules outside this file.
    fn redirect(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        match key {
            _ if !self.daemon.has_radius => {
                return Err(Other("applies only to RADIUS, whose module is not loaded"));
            }
            "attr-l4-redirect" => {
                // With a vendor, the name or number is one of that vendor's dictionary.
                if self.has_ipoe_vendor || AttributeId::parse(value).is_none() {
                    return Err(Access(
                        "is not a known attribute, so debtors have access: map it to `filter` in `radius.attributes`, and add 1 to `walled_garden.filters`",
                    ));
                }
                let mapping = json!({ "attribute": value, "meaning": AttributeMeaning::Filter });
                self.site.require(&["radius", "attributes", "import-l4-redirect"], mapping);
                self.site.garden.filters.insert("1".to_owned());
                self.site.garden.labels.insert("0".to_owned());
                self.site.note_access(
                    "L4-Redirect = 1 is now the filter 1. If RADIUS blocks with other values too, add them to `walled_garden.filters`.",
                );
            }
            "attr-l4-redirect-ipset" | "attr-l4-redirect-table" => {
                return Err(Access(
                    "lets RADIUS single out subscribers, who now have access: map it to `filter` in `radius.attributes`, and add the values that block to `walled_garden.filters`",
                ));
            }
            "l4-redirect-on-reject" if is_on(value) => {
                self.site.require(&["radius", "on_reject"], OnReject::Restrict);
                self.site.garden.has_other_members = true;
                self.site.note_access(
                    "A subscriber whom RADIUS rejects gets the walled garden, also with PPPoE.",
                );
            }
            _ => return Err(Other("`walled_garden` decides what a restricted subscriber reaches")),
        }
        Ok(())
    }

    fn radius_server(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        let (host, rest) = value.split_once(',').ok_or(Access("has no secret"))?;
        let (secret, options) = rest.split_once(',').unwrap_or((rest, ""));
        // `auth-server` and `acct-server` have the port after the host, and no options after the secret.
        let (host, authentication_port, accounting_port) = match (key, host.rsplit_once(':')) {
            ("auth-server", Some((host, port))) => (host, parse::<u16>(port)?, 0),
            ("auth-server", None) => (host, AUTHENTICATION_PORT, 0),
            ("acct-server", Some((host, port))) => (host, 0, parse::<u16>(port)?),
            ("acct-server", None) => (host, 0, ACCOUNTING_PORT),
            _ => (
                host,
                port_option(options, "auth-port", AUTHENTICATION_PORT)?,
                port_option(options, "acct-port", ACCOUNTING_PORT)?,
            ),
        };
        self.daemon.radius_servers.push(RadiusServer {
            origin: self.origin.clone(),
            address: parse(host).or(Err(NO_ADDRESS))?,
            secret: if key == "server" { secret } else { rest }.to_owned(),
            authentication_port,
            accounting_port,
            is_backup: options.split(',').any(|option| option.trim() == "backup"),
        });
        Ok(())
    }

    fn coa(&mut self) -> &mut Coa {
        self.daemon.coa.get_or_insert_with(|| Coa { origin: self.origin.clone(), ..Coa::default() })
    }

    fn radius(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        match key {
            "server" | "auth-server" => {
                self.radius_server(key, value).map_err(Reason::about_access)?
            }
            "acct-server" => self.radius_server(key, value)?,
            "dae-server" => {
                let (listen, secret) = value.split_once(',').ok_or(Access("has no secret"))?;
                self.coa().secret =
                    secret.split(",bind-device=").next().unwrap_or_default().to_owned();
                if let Some((_, port)) = listen.rsplit_once(':') {
                    self.site.set_number(&self.origin, &["radius", "coa", "port"], port)?;
                }
            }
            "dm_coa_secret" => self.coa().secret = value.to_owned(),
            "dae-allowed" => {
                let host = |text: &str| parse::<IpAddr>(text.trim().trim_end_matches("/32"));
                let hosts: Result<_, _> = value.split(',').map(host).collect();
                self.coa().senders = hosts.or(Err(Access(
                    "CoA clients are single addresses: the RADIUS servers are taken instead",
                )))?;
            }
            "default-realm" if !value.is_empty() => return Err(CHANGED_NAME),
            "strip-realm" if is_on(value) => return Err(CHANGED_NAME),
            "nas-identifier" => self.site.set(&self.origin, &["radius", "nas_identifier"], value),
            "nas-ip-address" | "bind" => return Err(OLD_ADDRESS),
            "gw-ip-address" => self.daemon.gateway = self.daemon.gateway.or(Some(parse(value)?)),
            "acct-interim-interval" => {
                self.site.set_number(&self.origin, &["radius", "accounting", "interim_s"], value)?
            }
            "timeout" => self.site.set_number(
                &self.origin,
                &["radius", "authentication", "timeout_s"],
                value,
            )?,
            "max-try" => {
                self.site.set_number(&self.origin, &["radius", "authentication", "tries"], value)?
            }
            "sid-in-auth" => self.site.set(
                &self.origin,
                &["radius", "formats", "session_id_in_request"],
                is_on(value),
            ),
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn chap_secrets(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        match key {
            "gw-ip-address" => {
                if self.modules.contains("ipoe")
                    && let Ok(network) = parse::<Ipv4Net>(value)
                {
                    self.daemon.networks.push((self.origin.clone(), network));
                }
                let address = parse(value.split('/').next().unwrap_or_default())?;
                self.daemon.gateway.get_or_insert(address);
                Ok(())
            }
            "chap-secrets" => Err(Other("import that file with `bngctl subscriber import`")),
            "encrypted" if is_on(value) => Err(Access("hashed secrets cannot be imported")),
            _ => Err(UNSUPPORTED),
        }
    }

    fn ip_pool(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        match key {
            "gw-ip-address" => self.daemon.gateway = Some(parse(value)?),
            "attr" if ["Framed-Pool", "Cisco-AVPair"].contains(&value) => {}
            "attr" | "vendor" => {
                return Err(Access("map the attribute to `pool` in `radius.attributes`"));
            }
            "" | "tunnel" => {
                let mut parts = value.split(',').map(str::trim);
                let addresses =
                    range(parts.next().unwrap_or_default()).map_err(Reason::about_access)?;
                let name =
                    option(value, "name").or(parts.next().filter(|name| !name.contains('=')));
                let pool = self.daemon.pool(&self.origin, name.unwrap_or_default());
                pool.ranges.push(addresses);
                if let Some(next) = option(value, "next") {
                    pool.next = Some(next.to_owned());
                }
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn ipv6_pool(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        if !["", "delegate"].contains(&key) {
            return Err(UNSUPPORTED);
        }
        let mut parts = value.split(',');
        let (network, len) = parts.next().zip(parts.next()).ok_or(INVALID)?;
        let prefixes = Prefixes {
            origin: self.origin.clone(),
            network: parse(network)?,
            len: parse(len)?,
            is_delegated: key == "delegate",
        };
        self.daemon.prefixes.push((option(value, "name").unwrap_or_default().to_owned(), prefixes));
        Ok(())
    }

    fn shaper(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        match key {
            "attr" | "attr-down" | "attr-up" | "vendor" | "rate-multiplier"
                if !self.daemon.has_radius =>
            {
                Err(Other("applies only to RADIUS, whose module is not loaded"))
            }
            "rate-limit" | "attr" | "attr-down" | "attr-up" | "vendor" | "rate-multiplier" => {
                self.rate_setting(key, value).map_err(Reason::about_access)
            }
            "time-range" => Err(Access("use a plan's `schedules`")),
            _ => Err(Other("the shaper is chosen in bngd.toml, and bursts belong to plans")),
        }
    }

    /// Reads a setting of the shaper that decides the subscribers' rates.
    fn rate_setting(&mut self, key: &str, value: &str) -> Result<(), Reason> {
        let origin = self.origin.clone();
        let shaper = &mut self.daemon.shaper;
        match key {
            "rate-limit" => {
                let (down, up) = value.split_once('/').unwrap_or((value, value));
                self.daemon.rate = Some(Rate { down_bps: kilobits(down)?, up_bps: kilobits(up)? });
            }
            "attr" => shaper.attributes.push((origin, AttributeMeaning::RateDownUp, parse(value)?)),
            "attr-down" => {
                shaper.attributes.push((origin, AttributeMeaning::RateDown, parse(value)?))
            }
            "attr-up" => shaper.attributes.push((origin, AttributeMeaning::RateUp, parse(value)?)),
            "vendor" => shaper.vendor = parse(value)?,
            _ => shaper.multiplier = Some((origin, parse(value)?)),
        }
        Ok(())
    }

    fn line(&mut self, &Line { number, section, text }: &Line<'_>) -> Result<(), Reason> {
        let (key, value) = match text.split_once('=') {
            Some((key, value)) if !key.contains(',') => (key.trim_end(), value.trim_start()),
            // Ranges and addresses stand alone, and may have options of their own.
            Some(_) | None => ("", text),
        };

        // These refusals are reported for the section as a whole.
        self.origin = Origin { line: number, setting: format!("[{}]", keyword(section)) };
        if text.starts_with("$include") {
            return Err(Access("includes another file: put that file's text in its place"));
        }
        if TUNNELS.contains(&section) {
            if key == "ip-pool" {
                self.daemon.tunnel_pools.insert(value.to_owned());
            }
            return Err(TUNNEL);
        }
        if MODULES.iter().any(|(name, module)| *name == section && !self.modules.contains(module)) {
            return Err(Other("its module is not loaded"));
        }
        if OTHER_SECTIONS.contains(&section) || key == "verbose" {
            return Err(OTHER_SUBJECT);
        }

        let name = if section == "modules" { text } else { key };
        self.origin.setting =
            format!("[{}] {}", keyword(section), keyword(name)).trim_end().to_owned();
        if key == "gw-ip-address" && section != "ipoe" {
            self.daemon.gateway_origin = self.origin.clone();
        }
        match (section, key) {
            ("modules", _) => self.module(text),
            ("ppp" | "common", _) => self.ppp(key, value),
            ("pppoe", _) => self.pppoe(key, value),
            ("l2tp", _) => self.l2tp(key, value),
            ("client-ip-range", _) => self.client_ip_range(text),
            ("ipoe", _) => self.ipoe(key, value),
            ("radius", _) => self.radius(key, value),
            ("chap-secrets", _) => self.chap_secrets(key, value),
            ("ip-pool", _) => self.ip_pool(key, value),
            ("ipv6-pool", _) => self.ipv6_pool(key, value),
            ("shaper", _) => self.shaper(key, value),
            ("dns", "dns1" | "dns2") | ("ipv6-dns", "" | "dns") => self.daemon.add_dns(value),
            ("auth", "noauth" | "any-login") if is_on(value) => {
                self.daemon.is_open |= key == "noauth";
                Err(Access("PPPoE always needs a known user"))
            }
            ("connlimit", _) => Err(Other("the limits are `pppoe.calls` and `policing`")),
            // Such scripts often block debtors, and their text is not in this file.
            ("pppd-compat", "ip-up" | "ip-pre-up" | "ip-change")
                if self.modules.contains("pppd_compat") =>
            {
                Err(UNSEEN_SCRIPT)
            }
            ("pppd-compat", _) => Err(SCRIPT),
            _ => Err(UNSUPPORTED),
        }
    }
}

pub(super) fn read(text: &str, site: &mut Site) -> Result<(), ApiError> {
    site.count(lines(text).count())?;
    let modules = lines(text).filter(|line| line.section == "modules").map(|line| line.text);
    let modules = BTreeSet::from_iter(modules);
    let mut daemon = Daemon {
        has_radius: modules.contains("radius"),
        has_local_users: modules.contains("chap-secrets"),
        ..Daemon::default()
    };
    // L2TP shares the settings of the PPPoE server.
    for (module, service) in
        [("pppoe", ServiceName::Pppoe), ("l2tp", ServiceName::Pppoe), ("ipoe", ServiceName::Dhcp)]
    {
        if modules.contains(module) {
            daemon.servers.insert(service, Server::default());
        }
    }
    if modules.contains("l2tp") {
        let lns = daemon.lns.insert(Lns::default());
        // Beside PPPoE, L2TP uses the unnamed pool unless its section names another.
        if modules.contains("pppoe") {
            lns.own_pool = Some(String::new());
        }
    }
    if daemon.has_local_users {
        site.note("The customers are in chap-secrets. After the commit, import that with `bngctl subscriber import`.");
    }

    let has_ipoe_vendor =
        lines(text).any(|line| line.section == "ipoe" && line.text.starts_with("vendor"));
    let has_ipoe_username =
        lines(text).any(|line| line.section == "ipoe" && line.text.starts_with("username"));
    let mut reader = Reader {
        site,
        daemon,
        modules,
        has_ipoe_vendor,
        has_ipoe_username,
        origin: Origin::default(),
    };
    for line in lines(text) {
        let result = reader.line(&line);
        reader.site.or_skip(&reader.origin, result);
    }

    // A pool that PPPoE uses too is not L2TP's own.
    if let Some(mut lns) = reader.daemon.lns.take() {
        lns.own_pool.take_if(|pool| reader.daemon.uses(ServiceName::Pppoe, pool));
        reader.daemon.lns = Some(lns);
    }
    reader.daemon.finish(reader.site);
    Ok(())
}
