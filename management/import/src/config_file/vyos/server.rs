//! VyOS's PPPoE, L2TP and IPoE servers.

use super::super::daemon::{Coa, Daemon, Server};
use super::super::l2tp::{Lns, OLD_ENDPOINT};
use super::super::pools::{Prefixes, range};
use super::super::ppp::one_session;
use super::super::radius::{
    ACCOUNTING_PORT, AUTHENTICATION_PORT, NO_ADDRESS, OLD_ADDRESS, RadiusServer,
};
use super::super::site::Reason::{Access, Other};
use super::super::site::{
    DISABLED, INVALID, Origin, PORT, Reason, SCRIPT, Site, UNSEEN_SCRIPT, UNSUPPORTED, parse,
};
use super::{origin, words};
use crate::syntax::is_masked;
use crate::syntax::vyos::{LNS, Statement};
use api::types::config::{AttributeMeaning, LoginOrder, ServiceName};
use model::Ipv4Range;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The nodes whose members are named by keywords, not by the operator.
const SECTIONS: [&str; 6] =
    ["authentication", "radius", "radius-settings", "ppp-options", "limits", "lns"];

struct Reader<'a> {
    site: &'a mut Site,
    service: ServiceName,
    daemon: Daemon,
    server: Server,
    origin: Origin,
    /// The first address of the one range that releases before 1.4 have.
    start: Option<Ipv4Addr>,
    /// In those releases, the default pool if there is no unnamed one.
    first_named_pool: Option<String>,
    /// By address, each with whether it is disabled.
    radius_servers: BTreeMap<String, (RadiusServer, bool)>,
    /// Whether the settings of the rate attribute apply.
    has_rate_limit: bool,
    has_session_control: bool,
}

impl Reader<'_> {
    fn radius_server(&mut self, address: &str, path: &[&str]) -> Result<(), Reason> {
        let new = RadiusServer {
            origin: self.origin.clone(),
            address: parse(address).or(Err(NO_ADDRESS))?,
            secret: String::new(),
            authentication_port: AUTHENTICATION_PORT,
            accounting_port: ACCOUNTING_PORT,
            is_backup: false,
        };
        let (server, is_disabled) =
            self.radius_servers.entry(address.to_owned()).or_insert((new, false));
        match *path {
            [] => {}
            ["key" | "secret", secret] => server.secret = secret.to_owned(),
            ["port", port] => server.authentication_port = parse(port)?,
            ["acct-port", port] if server.accounting_port != 0 => {
                server.accounting_port = parse(port)?
            }
            ["disable-accounting"] => server.accounting_port = 0,
            ["backup"] => server.is_backup = true,
            ["disable"] => *is_disabled = true,
            [key, _] => {
                self.origin = self.origin.below(key);
                return Err(UNSUPPORTED);
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn radius(&mut self, path: &[&str]) -> Result<(), Reason> {
        if !self.daemon.has_radius {
            return Err(Other("the authentication mode is not radius"));
        }
        let origin = self.origin.clone();
        let shaper = &mut self.daemon.shaper;
        match *path {
            ["server", address, ref rest @ ..] => self.radius_server(address, rest)?,
            ["dynamic-author" | "dae-server", "key" | "secret", secret] => {
                self.daemon.coa =
                    Some(Coa { origin, secret: secret.to_owned(), senders: Vec::new() });
            }
            ["dynamic-author" | "dae-server", "port", port] => {
                self.site.set_number(&self.origin, &["radius", "coa", "port"], port)?
            }
            ["dynamic-author" | "dae-server", ..] | ["nas-ip-address" | "source-address", _] => {
                return Err(OLD_ADDRESS);
            }
            ["nas-identifier", name] => self.site.set(&origin, &["radius", "nas_identifier"], name),
            ["accounting-interim-interval", seconds] => self.site.set_number(
                &self.origin,
                &["radius", "accounting", "interim_s"],
                seconds,
            )?,
            ["timeout", seconds] => self.site.set_number(
                &self.origin,
                &["radius", "authentication", "timeout_s"],
                seconds,
            )?,
            ["max-try", count] => {
                self.site.set_number(&self.origin, &["radius", "authentication", "tries"], count)?
            }
            ["rate-limit", ..] if !self.has_rate_limit => return Err(DISABLED),
            ["rate-limit", "enable"] => {}
            ["rate-limit", "attribute", name] => {
                shaper.attributes.push((origin, AttributeMeaning::RateDownUp, name.to_owned()))
            }
            ["rate-limit", "vendor", name] => shaper.vendor = name.to_owned(),
            ["rate-limit", "multiplier", factor] => {
                shaper.multiplier = Some((origin, parse(factor).map_err(Reason::about_access)?))
            }
            ["rate-limit", ..] => return Err(UNSUPPORTED.about_access()),
            ["called-sid-format", _] => return Err(Other("use a template in `radius.formats`")),
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn ip_pool(&mut self, path: &[&str]) -> Result<(), Reason> {
        let (name, key, value) = match *path {
            // `read` has looked up the start already.
            ["start", _] => return Ok(()),
            [key @ ("stop" | "subnet"), value] => ("", key, value),
            ["name", name, key, value] | [name, key, value] => (name, key, value),
            _ => return Err(UNSUPPORTED),
        };
        if path[0] == "name" {
            self.first_named_pool.get_or_insert_with(|| name.to_owned());
        }
        let pool = self.daemon.pool(&self.origin, name);
        match key {
            "stop" => {
                let addresses =
                    Ipv4Range { first: self.start.ok_or(INVALID)?, last: parse(value)? };
                if addresses.first > addresses.last {
                    return Err(INVALID);
                }
                pool.ranges.push(addresses);
            }
            "range" | "subnet" => pool.ranges.push(range(value)?),
            "next-pool" => pool.next = Some(value.to_owned()),
            "gateway-address" => pool.gateway = Some(parse(value)?),
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn ipv6_pool(&mut self, path: &[&str]) -> Result<(), Reason> {
        let (name, rest) = match *path {
            ["prefix" | "delegate" | "delegate-prefix", ..] => ("", path),
            [name, ref rest @ ..] => (name, rest),
            [] => return Ok(()),
        };
        let (is_delegated, network, len) = match *rest {
            [key, network, "mask" | "delegation-prefix", len] => (key != "prefix", network, len),
            [key, value] => {
                let (network, len) = value.split_once(',').unwrap_or((value, "64"));
                (key != "prefix", network, len)
            }
            _ => return Err(UNSUPPORTED),
        };
        let origin = self.origin.clone();
        let prefixes =
            Prefixes { origin, network: parse(network)?, len: parse(len)?, is_delegated };
        self.daemon.prefixes.push((name.to_owned(), prefixes));
        Ok(())
    }

    fn pppoe(&mut self, path: &[&str]) -> Result<(), Reason> {
        let origin = &self.origin;
        let ppp = &mut self.daemon.ppp;
        match *path {
            ["access-concentrator", name] => {
                self.site.ac_name = Some((origin.clone(), name.to_owned()))
            }
            ["service-name", name] => ppp.service(origin, name),
            ["accept-any-service"] => ppp.accepts_any_service = true,
            ["accept-blank-service"] | ["ppp-options", "ipv4", "allow" | "prefer" | "require"] => {}
            ["authentication", "protocols", name] => ppp.protocol(origin, name)?,
            ["mtu", bytes] | ["ppp-options", "mru", bytes] => ppp.mtu(origin, bytes)?,
            ["pado-delay", delay] => ppp.delay(self.site, origin, delay, "0")?,
            ["pado-delay", delay, "sessions", count] => {
                ppp.delay(self.site, origin, delay, count)?
            }
            ["ppp-options", "ipv6", mode] => self.server.has_ipv6 = mode != "deny",
            ["ppp-options", "lcp-echo-interval", seconds] => {
                self.site.set_number(&self.origin, &["pppoe", "lcp_echo_interval"], seconds)?
            }
            ["ppp-options", "lcp-echo-failure", count] => {
                self.site.set_number(&self.origin, &["pppoe", "lcp_echo_failure"], count)?
            }
            ["session-control", action] => {
                self.has_session_control = true;
                if action != "disable" {
                    one_session(self.site, origin, action)?;
                }
            }
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn l2tp(&mut self, path: &[&str]) -> Result<(), Reason> {
        let origin = &self.origin;
        let lns = self.daemon.lns.get_or_insert_default();
        match *path {
            ["outside-address", _] => return Err(OLD_ENDPOINT),
            ["lns", "shared-secret", secret] => {
                lns.secret = Some((origin.clone(), secret.to_owned()))
            }
            ["lns", "host-name", name] => self.site.set(origin, &["l2tp", "host_name"], name),
            ["mtu", bytes] | ["ppp-options", "mru", bytes] => lns.mtu(origin, bytes)?,
            ["authentication", "require", name] => self.daemon.ppp.protocol(origin, name)?,
            _ => self.pppoe(path)?,
        }
        Ok(())
    }

    fn statement(&mut self, path: &[&str]) -> Result<(), Reason> {
        let origin = self.origin.clone();
        let is_pppoe = self.service == ServiceName::Pppoe;
        match *path {
            ["authentication", "mode", "noauth"] if is_pppoe => {
                return Err(Access("PPPoE always needs a known user"));
            }
            [] | ["authentication", "mode", _] => {}
            ["authentication", "radius" | "radius-settings", ref rest @ ..] => self.radius(rest)?,
            ["authentication", "radius-server", ref rest @ ..] => {
                self.radius(&[&["server"][..], rest].concat())?
            }
            ["client-ip-pool", ref rest @ ..] => self.ip_pool(rest)?,
            ["client-ipv6-pool", ref rest @ ..] => self.ipv6_pool(rest)?,
            ["default-pool", name] => self.server.pool = name.to_owned(),
            ["default-ipv6-pool", name] => {
                self.server.ipv6_pool = name.to_owned();
                self.server.delegated_pool = name.to_owned();
            }
            ["gateway-address" | "local-ip", address] if is_pppoe => {
                self.daemon.gateway = Some(parse(address)?);
                self.daemon.gateway_origin = origin;
            }
            ["gateway-address", network] => self.daemon.networks.push((origin, parse(network)?)),
            ["name-server", address]
            | ["dns-servers" | "dns-server" | "dnsv6-servers" | "dnsv6-server", _, address] => {
                self.daemon.add_dns(address)?;
            }
            ["interface", _, "client-subnet", subnet] => {
                self.daemon.subnets.push((origin, parse(subnet)?))
            }
            ["interface", _, "external-dhcp", ..] => {
                return Err(Access("there is no relay to another DHCP server"));
            }
            ["interface", _, "mode" | "network-mode", "l3" | "L3"] => {
                return Err(Access("subscribers behind routers need a pool with `relays`"));
            }
            ["interface", _, "lua-username", ..] => {
                return Err(Access("use the template `radius.formats.dhcp_username`"));
            }
            ["interface", ..] => return Err(PORT),
            ["extended-scripts", "on-down", ..] | ["lua-file", ..] => return Err(SCRIPT),
            ["extended-scripts", ..] => return Err(UNSEEN_SCRIPT),
            _ if self.daemon.lns.is_some() => self.l2tp(path)?,
            _ if is_pppoe => self.pppoe(path)?,
            _ => return Err(UNSUPPORTED),
        }
        Ok(())
    }

    fn finish(mut self, first: &Origin) {
        let mut servers = Vec::from_iter(self.radius_servers.into_values());
        servers.sort_by_key(|(server, _)| server.origin.line);
        for (server, is_disabled) in servers {
            if is_disabled {
                self.site.skip(&server.origin, DISABLED);
            } else if is_masked(&server.secret) {
                // `show configuration` hides secrets.
                self.site.skip(
                    &server.origin,
                    Access("has no secret: use `show configuration commands`"),
                );
            } else {
                self.daemon.radius_servers.push(server);
            }
        }
        if let Some(coa) = self.daemon.coa.take_if(|coa| is_masked(&coa.secret)) {
            self.site.skip(&coa.origin, Access("has no secret: use `show configuration commands`"));
        }

        // VyOS's defaults differ from ours: a new session replaces the user's old one, and CoA uses port 1700.
        let is_beside_pppoe =
            self.daemon.lns.is_some() && self.site.services.contains(&ServiceName::Pppoe);
        if self.service == ServiceName::Pppoe && !self.has_session_control && !is_beside_pppoe {
            let result = one_session(self.site, first, "replace");
            self.site.or_skip(first, result);
        }
        if self.daemon.coa.is_some() && !self.site.has(&["radius", "coa", "port"]) {
            self.site.set(first, &["radius", "coa", "port"], 1700);
        }

        if !self.daemon.pools.contains_key(&self.server.pool)
            && let Some(name) = self.first_named_pool
        {
            self.server.pool = name;
        }
        if let Some(lns) = &mut self.daemon.lns {
            lns.allow_all(first);
            lns.own_pool = if is_beside_pppoe { Some(self.server.pool.clone()) } else { None };
        }

        // L2TP and PPPoE share their logins. If only one of them uses RADIUS, local users must be admitted too.
        let has_both_logins =
            is_beside_pppoe && self.daemon.has_radius != self.site.has(&["radius", "login"]);
        self.daemon.servers.insert(self.service, self.server);
        self.daemon.finish(self.site);
        if has_both_logins {
            self.site.require(&["radius", "login"], LoginOrder::LocalThenRadius);
        }
    }
}

/// Returns the value of the first statement that sets `keys`.
fn value_of<'a>(paths: &[Vec<&'a str>], keys: [&str; 2]) -> Option<&'a str> {
    paths.iter().find(|path| path.len() == 3 && path[..2] == keys).map(|path| path[2])
}

/// Reads the statements of one server.
pub(super) fn read(site: &mut Site, service: ServiceName, statements: &[Statement]) {
    let Some(first) = statements.first() else { return };
    let paths = Vec::from_iter(statements.iter().map(|statement| words(&statement.path[1..])));
    // Settings that change the meaning of other statements are looked up first, since they may come later in the file.
    let mode = value_of(&paths, ["authentication", "mode"]).unwrap_or("local");
    let mut reader = Reader {
        site,
        service,
        daemon: Daemon {
            has_radius: mode == "radius",
            is_open: mode == "noauth",
            lns: if first.path[0] == LNS { Some(Lns::default()) } else { None },
            ..Daemon::default()
        },
        server: Server { has_ipv6: service == ServiceName::Dhcp, ..Server::default() },
        origin: Origin::default(),
        start: value_of(&paths, ["client-ip-pool", "start"])
            .and_then(|address| address.parse().ok()),
        first_named_pool: None,
        radius_servers: BTreeMap::new(),
        has_rate_limit: paths.iter().any(|path| path.ends_with(&["rate-limit", "enable"])),
        has_session_control: false,
    };
    let mut interfaces_with_username = BTreeSet::new();
    for path in &paths {
        if let ["interface", name, "lua-username", ..] = path[..] {
            interfaces_with_username.insert(name);
        }
    }
    for (statement, path) in statements.iter().zip(&paths) {
        let sections = path.iter().take_while(|word| SECTIONS.contains(word)).count();
        reader.origin = origin(statement, sections + 2);
        if let ["interface", name, ..] = path[..]
            && !interfaces_with_username.contains(name)
        {
            reader.daemon.interface_without_username.get_or_insert_with(|| reader.origin.clone());
        }
        let result = reader.statement(path);
        reader.site.or_skip(&reader.origin, result);
    }
    reader.finish(&origin(first, 1));
}
