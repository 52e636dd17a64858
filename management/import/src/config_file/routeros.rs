//! Reads a RouterOS export.

mod administration;
mod arp;
mod dhcp;
mod firewall;
mod l2tp;
mod nat;
mod pppoe;
mod radius;

use super::pools::{POOLS_MAX, Pool, Prefixes, range};
use super::site::Reason::{Access, Other};
use super::site::{
    DISABLED, FIREWALL, INVALID, OTHER_SUBJECT, Origin, PORT, QUEUE, ROUTING, Reason, SCRIPT, Site,
    TUNNEL, UNSEEN_SCRIPT, UNSUPPORTED, keyword, parse,
};
use crate::syntax::routeros::{
    FILTER, Item, LEASES, LISTS, PPPOE_SERVERS, PROFILES, Properties, RAW, SECRETS, commands,
};
use api::ApiError;
use api::types::config::ServiceName;
use encoding_rs::Encoding;
use firewall::{Firewall, Table};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

const POOLS: &str = "ip pool";
const IPV6_POOLS: &str = "ipv6 pool";
const VLANS: &str = "interface vlan";
const ADDRESSES: &str = "ip address";
const DNS: &str = "ip dns";
const AAA: &str = "ppp aaa";
const DHCP_SERVERS: &str = "ip dhcp-server";
const DHCP_NETWORKS: &str = "ip dhcp-server network";
const DHCPV6_SERVERS: &str = "ipv6 dhcp-server";
const RADIUS: &str = "radius";
const INCOMING: &str = "radius incoming";
const NAT: &str = "ip firewall nat";
const MANGLE: &str = "ip firewall mangle";
const ROUTING_RULES: &str = "routing rule";
/// Before RouterOS 7.
const OLD_ROUTING_RULES: &str = "ip route rule";
const HOTSPOTS: &str = "ip hotspot";
const BRIDGE_FILTER: &str = "interface bridge filter";
const L2TP_SERVER: &str = "interface l2tp-server server";
const L2TP_SECRETS: &str = "ppp l2tp-secret";
const SNMP: &str = "snmp";
const COMMUNITIES: &str = "snmp community";
const USER_AAA: &str = "user aaa";
const WIREGUARD: &str = "interface wireguard";
const PEERS: &str = "interface wireguard peers";
const QUEUES: [&str; 2] = ["queue simple", "queue tree"];
const SCRIPTS: [&str; 2] = ["system script", "system scheduler"];
/// The menus whose commands are `set` in an export.
const SETTINGS: [&str; 8] =
    [PROFILES, DNS, AAA, INCOMING, L2TP_SERVER, SNMP, COMMUNITIES, USER_AAA];
const TUNNELS: [&str; 3] = [
    "interface pptp-server server",
    "interface sstp-server server",
    "interface ovpn-server server",
];
const MENUS: [&str; 29] = [
    MANGLE,
    ROUTING_RULES,
    OLD_ROUTING_RULES,
    BRIDGE_FILTER,
    L2TP_SERVER,
    L2TP_SECRETS,
    SNMP,
    COMMUNITIES,
    USER_AAA,
    WIREGUARD,
    PEERS,
    LISTS,
    HOTSPOTS,
    RAW,
    POOLS,
    IPV6_POOLS,
    VLANS,
    ADDRESSES,
    DNS,
    AAA,
    DHCP_SERVERS,
    DHCP_NETWORKS,
    DHCPV6_SERVERS,
    RADIUS,
    INCOMING,
    NAT,
    FILTER,
    PROFILES,
    PPPOE_SERVERS,
];
const NO_HOTSPOT: Reason = Access("there is no hotspot login");
/// Values that ask for nothing. A verbose export has many.
const NEUTRAL: [&str; 6] = ["no", "none", "default", "auto", "0", "0s"];

pub(super) fn is_export(text: &str) -> bool {
    let has_heading =
        text.lines().take(20).any(|line| line.starts_with('#') && line.contains("by RouterOS"));
    has_heading || commands(text).any(|command| MENUS.contains(&&*command.menu))
}

/// An enabled item. Its properties are removed as they are converted.
#[derive(Clone, Default)]
struct Entry {
    origin: Origin,
    values: Properties,
    /// Whether it has `disabled=no`.
    says_enabled: bool,
}

impl Entry {
    fn get(&self, property: &str) -> Option<&str> {
        self.values.get(property).map(String::as_str)
    }

    /// Removes a property, and returns it with its origin.
    fn take(&mut self, property: &str) -> Option<(Origin, String)> {
        let value = self.values.remove(property)?;
        Some((self.origin_of(property), value))
    }

    fn text(&mut self, property: &str) -> Option<String> {
        self.values.remove(property)
    }

    fn origin_of(&self, property: &str) -> Origin {
        self.origin.below(property)
    }

    /// Removes and converts a property. If that fails, it is listed.
    fn convert<T>(
        &mut self,
        site: &mut Site,
        property: &str,
        convert: impl FnOnce(&str) -> Result<T, Reason>,
    ) -> Option<T> {
        let (origin, value) = self.take(property)?;
        site.or_skip(&origin, convert(&value))
    }

    /// Lists the properties that are left.
    fn skip_rest(&self, site: &mut Site) {
        for (property, value) in
            self.values.iter().filter(|(_, value)| !NEUTRAL.contains(&&***value))
        {
            let reason = if property.ends_with("script") || property.starts_with("on-") {
                if changes_access(value) { UNSEEN_SCRIPT } else { SCRIPT }
            } else if property == "rate-limit" {
                QUEUE
            } else if property.ends_with("-filter") {
                Access(
                    "its chain is not converted, so whoever it blocks now has access: set the plan's `restricted`",
                )
            } else {
                UNSUPPORTED
            };
            site.skip(&self.origin_of(property), reason);
        }
    }
}

/// Whether a script blocks customers, as those that expire prepaid accounts do.
fn changes_access(script: &str) -> bool {
    let commands = [
        "ppp secret disable",
        "ppp secret set",
        "ppp secret remove",
        "dhcp-server lease disable",
        "block-access=yes",
    ];
    // RouterOS 7 also writes a command as a path.
    let script = script.replace('/', " ");
    commands.iter().any(|command| script.contains(command))
}

/// Parses a time such as `1d2h`, `10m`, `3d00:10:00` or `600`.
fn seconds(text: &str) -> Result<u32, Reason> {
    let mut total = 0_u32;
    let mut rest = text;
    let units =
        [('w', 604_800), ('d', 86_400), ('h', 3600), ('m', 60), (':', 3600), (':', 60), ('s', 1)];
    for (unit, factor) in units {
        if let Some((number, tail)) = rest.split_once(unit) {
            total = total.saturating_add(parse::<u32>(number)?.saturating_mul(factor));
            rest = tail;
        }
    }
    // The loop would take the `m` of milliseconds for minutes.
    if text.ends_with("ms") {
        return Err(INVALID);
    }
    if rest.is_empty() { Ok(total) } else { Ok(total.saturating_add(parse(rest)?)) }
}

fn servers(text: &str) -> Result<Vec<IpAddr>, Reason> {
    text.split(',').take(8).map(super::pools::dns_server).collect()
}

/// The items of an export that the conversion needs.
#[derive(Default)]
struct Router {
    menus: BTreeMap<&'static str, Vec<Entry>>,
    /// By name. A pool is removed when a server or profile uses it.
    pools: BTreeMap<String, Entry>,
    ipv6_pools: BTreeMap<String, Entry>,
    /// The parent and ID of each VLAN interface.
    vlans: BTreeMap<String, (String, u16)>,
    /// The router's own DNS servers, which subscribers get by default.
    dns: Vec<IpAddr>,
    /// The name of each built-in profile that has been renamed.
    renamed: BTreeMap<String, String>,
    /// The default profiles of the other PPP servers.
    tunnel_profiles: BTreeSet<String>,
    /// The pools that any item names, even one that is disabled or not taken.
    named_pools: BTreeSet<String>,
    /// The rules that may block or redirect traffic, in their order.
    rules: Vec<(Table, Entry)>,
    firewall: Firewall,
    /// The PPP secrets that are only for L2TP.
    l2tp_users: Vec<Origin>,
}

impl Router {
    fn take(&mut self, menu: &str) -> Vec<Entry> {
        self.menus.remove(menu).unwrap_or_default()
    }

    fn ppp_uses_radius(&self) -> bool {
        let mut settings = self.menus.get(AAA).into_iter().flatten();
        settings.any(|entry| entry.get("use-radius") == Some("yes"))
    }

    /// Removes the servers of a menu, and returns the enabled ones. If an export marks some servers as enabled, the
    /// others are disabled.
    fn take_servers(&mut self, site: &mut Site, menu: &str) -> Vec<Entry> {
        let mut servers = self.take(menu);
        if servers.iter().any(|server| server.says_enabled) {
            for server in servers.extract_if(.., |server| !server.says_enabled) {
                site.skip(&server.origin, DISABLED);
            }
        }
        servers
    }

    /// Removes the items of a menu that has settings instead of a list.
    fn take_settings(&mut self, menu: &str) -> Entry {
        let mut entries = self.take(menu).into_iter();
        let mut all = entries.next().unwrap_or_default();
        for entry in entries {
            all.values.extend(entry.values);
        }
        all
    }

    /// Keeps an item for the conversion, or reports why it is not taken.
    fn add(&mut self, site: &mut Site, origin: Origin, item: Item) -> Result<(), ApiError> {
        let built_in =
            if item.menu == PROFILES { item.built_in_profile().map(str::to_owned) } else { None };
        let says_enabled = item.values.get("disabled").is_some_and(|disabled| disabled == "no");
        let mut entry = Entry { origin, values: item.values, says_enabled };
        entry.values.retain(|property, value| {
            !value.is_empty() && property != "comment" && property != "default"
        });
        for property in ["address-pool", "local-address", "remote-address", "next-pool"] {
            if let Some(pool) = entry.get(property) {
                self.named_pools.insert(pool.to_owned());
            }
        }
        if entry.text("disabled").is_some_and(|disabled| disabled == "yes") {
            site.skip(&entry.origin, DISABLED);
            return Ok(());
        }
        match item.menu {
            LISTS => {
                self.firewall.lists.add(&entry);
                site.skip(&entry.origin, FIREWALL);
            }
            menu if item.target.is_none()
                && let Some(table) = table_of(menu, &entry) =>
            {
                site.count(1)?;
                self.rules.push((table, entry));
            }
            menu if TUNNELS.contains(&menu) => {
                site.count(1)?;
                if let Some(profile) = entry.text("default-profile") {
                    self.tunnel_profiles.insert(profile);
                }
                site.skip(&entry.origin, TUNNEL);
            }
            menu if item.target.is_some() && !SETTINGS.contains(&menu) => {
                site.skip(
                    &entry.origin,
                    Access("changes an earlier item: import the router's own export"),
                );
            }
            menu => {
                if let Some(built_in) = built_in {
                    let name =
                        entry.values.entry("name".to_owned()).or_insert_with(|| built_in.clone());
                    self.renamed.insert(built_in, name.clone());
                }
                site.count(entry.values.len() + 1)?;
                self.menus.entry(menu).or_default().push(entry);
            }
        }
        Ok(())
    }

    /// Removes the items of a menu, and returns those that have a name, each with that name.
    fn take_named(&mut self, menu: &str) -> Vec<(String, Entry)> {
        let entries = self.take(menu).into_iter();
        entries.filter_map(|mut entry| Some((entry.text("name")?, entry))).collect()
    }

    /// Moves the items that others refer to by name into their maps.
    fn index(&mut self, site: &mut Site) {
        self.pools = self.take_named(POOLS).into_iter().collect();
        self.ipv6_pools = self.take_named(IPV6_POOLS).into_iter().collect();
        for (name, mut vlan) in self.take_named(VLANS) {
            let id = vlan.get("vlan-id").and_then(|id| id.parse::<u16>().ok());
            if let (Some(parent), Some(id)) = (vlan.text("interface"), id) {
                self.vlans.insert(name, (parent, id));
            }
            site.skip(&vlan.origin, PORT);
        }
        let mut dns = self.take_settings(DNS);
        self.dns = dns.convert(site, "servers", servers).unwrap_or_default();
        dns.skip_rest(site);
    }

    /// Returns the outer VLAN of an interface.
    fn outer_vlan(&self, interface: &str) -> Option<u16> {
        let chain =
            std::iter::successors(self.vlans.get(interface), |(parent, _)| self.vlans.get(parent));
        chain.take(2).last().map(|(_, id)| *id)
    }

    /// Removes a pool and those that continue it, and returns them for a service.
    fn take_pools(&mut self, site: &mut Site, name: &str, service: ServiceName) -> Vec<Pool> {
        let mut pools = Vec::new();
        let mut next = Some(name.to_owned());
        while let Some((name, mut entry)) =
            next.take().and_then(|name| self.pools.remove_entry(&name))
        {
            let ranges = entry.convert(site, "ranges", |text| {
                text.split(',').map(range).collect::<Result<_, _>>().map_err(Reason::about_access)
            });
            next = entry.text("next-pool").filter(|name| name != "none");
            entry.skip_rest(site);
            let pool = Pool::new(&entry.origin, &name, service);
            pools.push(Pool { ranges: ranges.unwrap_or_default(), next: next.clone(), ..pool });
        }
        pools
    }

    /// Removes an IPv6 pool, and returns its prefixes.
    fn take_prefixes(&mut self, name: &str, is_delegated: bool) -> Result<Prefixes, Reason> {
        let entry = self
            .ipv6_pools
            .remove(name)
            .ok_or(Other("its IPv6 pool is missing, or belongs to another pool"))?;
        let network = parse(entry.get("prefix").unwrap_or_default())?;
        let len = parse(entry.get("prefix-length").unwrap_or_default())?;
        Ok(Prefixes { origin: entry.origin.clone(), network, len, is_delegated })
    }
}

/// Returns the table of a rule that may block or redirect traffic.
fn table_of(menu: &str, rule: &Entry) -> Option<Table> {
    let is_destination_nat = rule.get("chain") == Some("dstnat")
        || matches!(rule.get("action"), Some("dst-nat" | "redirect"));
    match menu {
        FILTER => Some(Table::Filter),
        RAW => Some(Table::Raw),
        MANGLE => Some(Table::Mangle),
        ROUTING_RULES | OLD_ROUTING_RULES => Some(Table::Routing),
        BRIDGE_FILTER => Some(Table::Bridge),
        NAT if is_destination_nat => Some(Table::Nat),
        _ => None,
    }
}

/// Makes the pool of this name the default in a VLAN, or everywhere.
fn make_default(pools: &mut [Pool], name: &str, vlan: Option<u16>) {
    let Some(pool) = pools.iter_mut().take(POOLS_MAX).find(|pool| pool.name == name) else {
        return;
    };
    match vlan {
        // The pool is the default in all VLANs already.
        Some(_) if pool.is_default && pool.vlans.is_empty() => {}
        Some(vlan) => {
            pool.vlans.insert(vlan);
        }
        None => pool.vlans.clear(),
    }
    pool.is_default = true;
}

/// Returns why the commands of a menu are not taken.
fn reason(menu: &str) -> Reason {
    match *Vec::from_iter(menu.split(' ').take(3)) {
        [_, "firewall", ..] => FIREWALL,
        ["routing" | "mpls", ..] | [_, "route" | "vrf", ..] => ROUTING,
        ["interface", ..] => PORT,
        // These define kinds of queue, and limit nobody by themselves.
        ["queue", "type" | "interface", ..] => UNSUPPORTED,
        ["queue", ..] => QUEUE,
        // Every export has a hotspot profile. Only a server of `/ip hotspot` makes anybody log in.
        [_, "hotspot", ..] => UNSUPPORTED,
        ["user-manager", ..] | ["tool", "user-manager", ..] => {
            Other("keep it as a RADIUS server, or import its users as CSV")
        }
        ["ip" | "ipv6", "dhcp-server" | "dhcp-relay" | "nd", ..] | ["ppp", ..] => UNSUPPORTED,
        _ => OTHER_SUBJECT,
    }
}

/// Counts a PPP secret or a static lease, and remembers its fixed address.
fn add_customer(site: &mut Site, values: &Properties) {
    if values.get("service").is_none_or(|service| ["any", "pppoe"].contains(&&**service)) {
        site.customers += 1;
        let address = values.get("remote-address").or(values.get("address"));
        if let Some(address) = address
            && let Ok(address) = address.parse::<Ipv4Addr>()
        {
            site.fixed.insert(address);
        }
    }
}

pub(super) fn read(
    text: &str,
    encoding: Option<&'static Encoding>,
    site: &mut Site,
) -> Result<(), ApiError> {
    let mut router = Router::default();
    let mut arp = arp::Arp::default();
    let menus = [&MENUS[..], &TUNNELS].concat();
    for command in commands(text) {
        if [SECRETS, LEASES].contains(&&*command.menu) {
            // The customer import reports what it cannot read.
            let item =
                command.item(&[SECRETS, LEASES], encoding.or(Some(encoding_rs::WINDOWS_1252)));
            if let Some(Ok(item)) = item {
                add_customer(site, &item.values);
                if item.values.get("service").is_some_and(|service| service == "l2tp") {
                    router
                        .l2tp_users
                        .push(Origin { line: item.line, setting: format!("/{SECRETS}") });
                }
            }
            continue;
        }
        // After an unknown verb, the path continues with the command's arguments.
        let names = command.menu.split(' ').take(3).take_while(|word| keyword(word) == *word);
        let origin =
            Origin { line: command.line, setting: format!("/{}", Vec::from_iter(names).join(" ")) };
        if let Some(Ok(script)) = command.item(&SCRIPTS, Some(encoding_rs::WINDOWS_1252))
            && script.values.get("disabled").is_none_or(|disabled| disabled != "yes")
            && script.values.values().any(|text| changes_access(text))
        {
            site.skip(&origin, UNSEEN_SCRIPT);
            continue;
        }
        if let Some(Ok(queue)) = command.item(&QUEUES, Some(encoding_rs::WINDOWS_1252))
            && queue.values.get("disabled").is_some_and(|disabled| disabled == "yes")
        {
            site.skip(&origin, DISABLED);
            continue;
        }
        if arp.read(&command, &origin, site)? {
            continue;
        }
        // Nothing that subscribers or RADIUS send is compared with the texts of these menus, so any code page will do.
        let is_free_text = [
            LISTS,
            BRIDGE_FILTER,
            MANGLE,
            ROUTING_RULES,
            OLD_ROUTING_RULES,
            SNMP,
            COMMUNITIES,
            WIREGUARD,
            PEERS,
        ]
        .contains(&&*command.menu);
        let guessed = if is_free_text { Some(encoding_rs::WINDOWS_1252) } else { None };
        match command.item(&menus, encoding.or(guessed)) {
            Some(item) => router.add(site, origin, item?)?,
            None if menus.contains(&&*command.menu) => site.skip(&origin, Other("sets nothing")),
            None => site.skip(&origin, reason(&command.menu)),
        }
    }

    arp.finish(site);
    router.index(site);
    let source_nat = router.take(NAT);
    router.firewall.read(&router.rules, &source_nat);
    administration::read_snmp(&mut router, site);
    administration::read_wireguard(&mut router, site);
    pppoe::read(&mut router, site);
    let dhcp_uses_radius = dhcp::read(&mut router, site);
    radius::read(&mut router, site, dhcp_uses_radius);
    router.firewall.finish(site);
    nat::read(source_nat, &router.firewall, text, encoding, site)?;
    for pool in router.pools.values().chain(router.ipv6_pools.values()) {
        site.skip(
            &pool.origin,
            Other("no server or profile that is taken uses it. If RADIUS names it, add it under `pools`"),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_parse_in_the_notations_of_versions_6_and_7() {
        let rows = [
            ("10m", 600),
            ("1d10m", 87_000),
            ("3d00:10:05", 259_805),
            ("1w2h3s", 612_003),
            ("90", 90),
        ];
        for (text, want) in rows {
            assert_eq!(seconds(text), Ok(want), "{text}");
        }
        for text in ["300ms", "soon", "m"] {
            assert_eq!(seconds(text), Err(INVALID), "{text}");
        }
    }
}
