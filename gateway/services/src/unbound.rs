//! Unbound: the DNS resolver that subscribers reach at their gateway address.

use super::blocklist;
use super::daemon::{Checker, ConfigSource, Daemon, Dirs, Plan};
use super::site::Site;
use config::{Configuration, DnsAclAction, DnsConfig, DnsHostConfig, DnsRecordType, Upstream};
use dataplane::Tool;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const MAIN: &str = "unbound.conf";
const BLOCKED: &str = "blocked.conf";
/// The root trust anchor, maintained by Debian.
const ROOT_KEYS: &str = "/usr/share/dns/root.key";
/// The CAs that Debian trusts.
const CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Private ranges that external names must not resolve to (rebinding protection). RFC 1918, RFC 3927, RFC 6598, RFC
/// 4193, RFC 4291 §2.5.6.
const PRIVATE: [&str; 7] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "169.254.0.0/16",
    "100.64.0.0/10",
    "fc00::/7",
    "fe80::/10",
];
/// Above this, too few ports would be left for queries.
const AVOIDED_PORT_MAX: u16 = 64_511;
/// TTL of locally defined records.
const TTL_S: u32 = 300;
/// How long expired records may be served. RFC 8767 §5, §6.
const SERVE_EXPIRED_S: u32 = 86_400;
/// How long a client waits for a fresh response before it gets an expired one.
const CLIENT_TIMEOUT_MS: u32 = 1800;
const CONTROL: Tool = Tool { program: "unbound-control", package: "unbound" };

/// The DNS resolver.
pub static DNS: Daemon = Daemon {
    name: "dns",
    section: "dns",
    tool: Tool { program: "unbound", package: "unbound" },
    version: Some("-V"),
    checker: Some(Checker::Program(
        Tool { program: "unbound-checkconf", package: "unbound" },
        &["/dev/stdin"],
    )),
    unit: "tandem-dns.service",
    other_unit: "unbound.service",
    user: "tandem-dns",
    main_file: MAIN,
    config_source: ConfigSource::Argument,
    arguments: &["-d", "-c"],
    reload: Some((CONTROL, |daemon, dirs| {
        vec!["-c".into(), dirs.main_file(daemon).display().to_string(), "reload_keep_cache".into()]
    })),
    plan,
};

fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let dns = &config.dns;
    if !dns.enabled {
        return None;
    }
    let listen = listen(dns, site);
    let rest = text(dns, &config.ddns.forward_zone, site, dirs);
    // Names from the lists were validated when they were downloaded.
    let checked = format!("{listen}{rest}server:\n{}", blocklist::zones(dns, &BTreeMap::new()));
    // The state directory is created at the first start, so the checker must not see these paths.
    let state = dirs.state.display();
    let now = dirs.current();
    let paths = format!(
        "server:\n  directory: \"{state}\"\n  pidfile: \"{state}/pid\"\n  include: \"{}/{BLOCKED}\"\n",
        now.display()
    );
    let files = BTreeMap::from([
        (MAIN, format!("{listen}{rest}{paths}")),
        (BLOCKED, blocklist::zones(dns, &site.blocklists)),
    ]);
    Some(Plan { files, checked, restart_settings: listen, ..Plan::default() })
}

/// Generates the settings that a reload cannot change: sockets, threads and CAs.
fn listen(dns: &DnsConfig, site: &Site) -> String {
    let mut lines = vec![
        "# Written by bngd from the section `dns` of the configuration.".to_owned(),
        "server:".to_owned(),
        format!("  num-threads: {}", dns.num_threads),
        "  interface: 127.0.0.1".to_owned(),
    ];
    lines.extend(site.gateways.iter().map(|address| format!("  interface: {address}")));
    // The kernel may get a gateway address after Unbound has started.
    lines.push("  ip-freebind: yes".to_owned());
    // Unbound chooses its source ports itself, so it must be kept away from those that CGNAT uses.
    if let Some(last) = site.cgnat_last_port.filter(|last| *last <= AVOIDED_PORT_MAX) {
        lines.push(format!("  outgoing-port-avoid: {}-{last}", model::NatPool::FIRST_PORT));
    }
    let mut forwarders =
        dns.forwarding_servers.iter().filter_map(|text| text.parse::<Upstream>().ok());
    if forwarders.any(|server| server.tls_name.is_some()) {
        lines.push(format!("  tls-cert-bundle: \"{CA_BUNDLE}\""));
    }
    lines.join("\n") + "\n"
}

/// Generates the settings of unbound.conf(5) that a reload can change. The text continues the `server` clause of
/// [`listen`]. `dynamic_zone` is the zone in which dynamic DNS registers subscribers' host names, or empty.
fn text(dns: &DnsConfig, dynamic_zone: &str, site: &Site, dirs: &Dirs) -> String {
    let state = dirs.state.display();
    let mut lines = vec![
        "  username: \"tandem-dns\"".to_owned(),
        "  chroot: \"\"".to_owned(),
        "  use-syslog: no".to_owned(),
        "  log-time-ascii: yes".to_owned(),
        "  hide-identity: yes".to_owned(),
        "  hide-version: yes".to_owned(),
        // `parse_statistics` needs the counts by response code, and totals since the start.
        "  extended-statistics: yes".to_owned(),
        "  statistics-cumulative: yes".to_owned(),
        "  serve-expired: yes".to_owned(),
        format!("  serve-expired-ttl: {SERVE_EXPIRED_S}"),
        format!("  serve-expired-client-timeout: {CLIENT_TIMEOUT_MS}"),
        "  edns-buffer-size: 1232".to_owned(),
        format!("  msg-cache-size: {}", dns.msg_cache_size),
        format!("  rrset-cache-size: {}", dns.rrset_cache_size),
        format!("  cache-max-ttl: {}", dns.cache_max_ttl),
        format!("  cache-min-ttl: {}", dns.cache_min_ttl),
        format!("  prefetch: {}", yes_no(dns.prefetch)),
        format!("  log-queries: {}", yes_no(dns.log_queries)),
        format!("  log-local-actions: {}", yes_no(dns.log_blocked)),
        format!("  ip-ratelimit: {}", dns.client_rate_limit),
    ];

    if dns.dnssec {
        lines.push("  module-config: \"validator iterator\"".to_owned());
        lines.push(format!("  trust-anchor-file: \"{ROOT_KEYS}\""));
    } else {
        lines.push("  module-config: \"iterator\"".to_owned());
    }
    if dns.rebind_protection {
        lines.extend(PRIVATE.iter().map(|net| format!("  private-address: {net}")));
        // These domains may resolve to private addresses all the same: the operator's exceptions, the domains that are
        // never to be blocked, and the zone of the subscribers, whose addresses may be private.
        let exempt = dns
            .rebind_exceptions
            .iter()
            .chain(dns.whitelist.keys())
            .map(String::as_str)
            .chain([dynamic_zone]);
        // An empty name would become the root domain, and exempt every name.
        let exempt = exempt.map(|name| name.trim_end_matches('.')).filter(|name| !name.is_empty());
        lines.extend(exempt.map(|name| format!("  private-domain: \"{name}.\"")));
    }
    lines.extend(allowed(dns, site));

    // A blocklist blocks a domain with a local zone, and the most specific zone applies. So a zone of its own exempts a
    // local name from a blocked parent domain. Aliases get their zones in `records`.
    let ours: BTreeSet<String> = hosts(dns).map(DnsHostConfig::full_name).collect();
    lines.extend(ours.iter().map(|name| format!("  local-zone: \"{name}.\" transparent")));
    lines
        .extend(dns.hosts.values().filter(|host| host.enabled).flat_map(|host| records(dns, host)));

    // `unbound-control` reloads Unbound and reads its statistics. It uses a Unix socket, which needs no certificates.
    lines.extend([
        "remote-control:".to_owned(),
        "  control-enable: yes".to_owned(),
        format!("  control-interface: \"{state}/control\""),
        "  control-use-cert: no".to_owned(),
    ]);
    let (server_lines, zones) = domains(dns);
    lines.push("server:".to_owned());
    lines.extend(server_lines);
    lines.extend(zones);
    lines.join("\n") + "\n"
}

fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

/// Generates the access control list. The longest prefix wins, and an operator's entry overrides an equal automatic
/// one.
fn allowed(dns: &DnsConfig, site: &Site) -> Vec<String> {
    let members = site.members.iter().map(|address| IpNet::from(*address));
    let all = site.subscribers.iter().chain(&site.outside).copied().chain(members);
    let mut actions: BTreeMap<IpNet, DnsAclAction> =
        all.map(|net| (net, DnsAclAction::Allow)).collect();
    let acls = dns.acls.values();
    actions.extend(acls.filter_map(|acl| Some((acl.network.get()?, acl.action))));
    actions
        .into_iter()
        .map(|(net, action)| format!("  access-control: {net} {}", action.as_str()))
        .collect()
}

/// Generates the records of a local name. Stub resolvers do not follow CNAMEs, so an alias of a local host gets that
/// host's addresses.
fn records(dns: &DnsConfig, host: &DnsHostConfig) -> Vec<String> {
    let name = host.full_name();
    let value = host.value.trim_end_matches('.');
    let data = |record: &str| format!("  local-data: \"{name}. {TTL_S} {record}\"");
    match host.record_type {
        DnsRecordType::A => vec![data(&format!("A {value}")), pointer(value, &name)],
        DnsRecordType::Aaaa => vec![data(&format!("AAAA {value}")), pointer(value, &name)],
        DnsRecordType::Mx => {
            vec![data(&format!("MX {} {value}.", host.mx_priority.unwrap_or(10)))]
        }
        DnsRecordType::Cname => {
            let mut addresses = Vec::new();
            for other in dns.hosts.values() {
                let kind = match other.record_type {
                    DnsRecordType::A => "A",
                    DnsRecordType::Aaaa => "AAAA",
                    // An alias of an alias is not followed here, and becomes a CNAME record below.
                    DnsRecordType::Mx | DnsRecordType::Cname => continue,
                };
                if other.enabled && other.full_name().eq_ignore_ascii_case(value) {
                    addresses.push(data(&format!("{kind} {}", other.value)));
                }
            }
            // The target is a local host. The zone exempts the alias from a blocked parent domain.
            if !addresses.is_empty() {
                return [vec![format!("  local-zone: \"{name}.\" transparent")], addresses]
                    .concat();
            }
            // Unbound resolves a local CNAME's target only in a redirect zone.
            vec![format!("  local-zone: \"{name}.\" redirect"), data(&format!("CNAME {value}."))]
        }
    }
}

/// Returns the enabled local hosts, except aliases.
fn hosts(dns: &DnsConfig) -> impl Iterator<Item = &DnsHostConfig> {
    dns.hosts.values().filter(|host| host.enabled && host.record_type != DnsRecordType::Cname)
}

/// Generates a PTR record.
fn pointer(address: &str, name: &str) -> String {
    format!("  local-data-ptr: \"{address} {TTL_S} {name}.\"")
}

/// Generates domain overrides and default forwarders. Returns the lines for the `server` clause and the `forward-zone`
/// clauses.
fn domains(dns: &DnsConfig) -> (Vec<String>, Vec<String>) {
    let mut server_lines = Vec::new();
    let mut zones = Vec::new();
    for domain in dns.domains.values().filter(|domain| domain.enabled) {
        let name = domain.domain.trim_end_matches('.');
        // Internal domains are unsigned and may resolve to private addresses.
        server_lines.push(format!("  domain-insecure: \"{name}.\""));
        server_lines.push(format!("  private-domain: \"{name}.\""));
        server_lines.push(format!("  local-zone: \"{name}.\" transparent"));
        let server: Option<Upstream> = domain.server.parse().ok();
        zones.extend(forward(name, server.as_slice()));
    }
    let servers: Vec<Upstream> =
        dns.forwarding_servers.iter().filter_map(|text| text.parse().ok()).collect();
    if !servers.is_empty() {
        zones.extend(forward("", &servers));
    }
    (server_lines, zones)
}

fn forward(name: &str, servers: &[Upstream]) -> Vec<String> {
    let mut lines = vec!["forward-zone:".to_owned(), format!("  name: \"{name}.\"")];
    if servers.iter().any(|server| server.tls_name.is_some()) {
        lines.push("  forward-tls-upstream: yes".to_owned());
    }
    for Upstream { address, port, tls_name } in servers {
        let port = port.map(|port| format!("@{port}")).unwrap_or_default();
        let name = tls_name.as_ref().map(|name| format!("#{name}")).unwrap_or_default();
        lines.push(format!("  forward-addr: {address}{port}{name}"));
    }
    lines
}

/// Unbound's counters since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Queries received.
    pub queries: u64,
    /// Cache hits.
    pub hits: u64,
    /// Cache misses.
    pub misses: u64,
    /// Entries in the message cache.
    pub entries: u64,
    /// NXDOMAIN responses, including blocked names.
    pub nxdomain: u64,
    /// SERVFAIL responses.
    pub failed: u64,
    /// Queries dropped by the per-client rate limit.
    pub limited: u64,
}

/// Queries a node's Unbound. Returns `None` if it does not respond.
pub(super) async fn statistics(main_file: &Path) -> Option<Statistics> {
    let file = main_file.to_str()?;
    Some(parse_statistics(&CONTROL.run(&["-c", file, "stats_noreset"], "").await.ok()?))
}

fn parse_statistics(text: &str) -> Statistics {
    let all: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
    let count = |name: &str| all.get(name).and_then(|n| n.parse().ok()).unwrap_or(0);
    Statistics {
        queries: count("total.num.queries"),
        hits: count("total.num.cachehits"),
        misses: count("total.num.cachemiss"),
        entries: count("msg.cache.count"),
        nxdomain: count("num.answer.rcode.NXDOMAIN"),
        failed: count("num.answer.rcode.SERVFAIL"),
        limited: count("total.num.queries_ip_ratelimited"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::Arc;

    #[expect(clippy::needless_pass_by_value, reason = "rows are written in place")]
    fn planned(dns: serde_json::Value) -> Option<Plan> {
        let config = Configuration::check(&json!({ "dns": dns })).unwrap();
        let site = Site {
            gateways: ["100.64.0.1".parse().unwrap()].into(),
            subscribers: ["100.64.0.0/16".parse().unwrap()].into(),
            members: ["10.255.0.1".parse().unwrap()].into(),
            blocklists: BTreeMap::from([("a".to_owned(), Arc::from(&b"ads.example"[..]))]),
            ..Site::default()
        };
        let dirs = Dirs { files: "/run/tandem/dns".into(), state: "/var/lib/d".into() };
        plan(&config, &site, &dirs)
    }

    #[test]
    fn generated_file_matches_the_configuration() {
        assert_eq!(planned(json!({})), None);
        let host = |name: &str, kind: &str, value: &str| json!({ "hostname": name, "domain": "isp.example", "record_type": kind, "value": value });
        let plan = planned(json!({
            "enabled": true,
            "hosts": {
                "1": host("www", "A", "192.0.2.80"), "2": host("", "MX", "www.isp.example"),
                "3": host("web", "CNAME", "www.isp.example"), "4": host("out", "CNAME", "x.example"),
            },
            "domains": { "1": { "domain": "corp.example", "server": "192.0.2.5@54" } },
            "acls": {
                "1": { "network": "198.51.100.0/24", "action": "allow" },
                "2": { "network": "100.64.9.9", "action": "refuse" },
            },
            "forwarding_servers": ["192.0.2.53@853#dns.example"],
        }));
        let plan = plan.unwrap();
        let has = |lines: &str| assert!(plan.checked.contains(lines), "{lines}\n{}", plan.checked);
        has(
            "server:\n  num-threads: 2\n  interface: 127.0.0.1\n  interface: 100.64.0.1\n  ip-freebind: yes\n",
        );
        has("\
  access-control: 10.255.0.1/32 allow
  access-control: 100.64.0.0/16 allow
  access-control: 100.64.9.9/32 refuse
  access-control: 198.51.100.0/24 allow
  local-zone: \"isp.example.\" transparent
  local-zone: \"www.isp.example.\" transparent
  local-data: \"www.isp.example. 300 A 192.0.2.80\"
  local-data-ptr: \"192.0.2.80 300 www.isp.example.\"
  local-data: \"isp.example. 300 MX 10 www.isp.example.\"
  local-zone: \"web.isp.example.\" transparent
  local-data: \"web.isp.example. 300 A 192.0.2.80\"
  local-zone: \"out.isp.example.\" redirect
  local-data: \"out.isp.example. 300 CNAME x.example.\"
");
        has("\
  domain-insecure: \"corp.example.\"
  private-domain: \"corp.example.\"
  local-zone: \"corp.example.\" transparent
forward-zone:
  name: \"corp.example.\"
  forward-addr: 192.0.2.5@54
forward-zone:
  name: \".\"
  forward-tls-upstream: yes
  forward-addr: 192.0.2.53@853#dns.example
");
        assert!(plan.restart_settings.contains("tls-cert-bundle"));
        let main = &plan.files[MAIN];
        assert!(
            main.ends_with(
                "  pidfile: \"/var/lib/d/pid\"\n  include: \"/run/tandem/dns/now/blocked.conf\"\n"
            ),
            "{main}"
        );
        assert_eq!(plan.files[BLOCKED], "");
    }

    #[test]
    fn only_socket_and_thread_changes_need_a_restart() {
        let restart_settings = |dns| planned(dns).unwrap().restart_settings;
        let plain = restart_settings(json!({ "enabled": true }));
        assert_eq!(
            restart_settings(
                json!({ "enabled": true, "dnssec": false, "whitelist": { "a.b": "" } })
            ),
            plain
        );
        assert_ne!(restart_settings(json!({ "enabled": true, "num_threads": 4 })), plain);
    }

    #[test]
    fn allowed_domains_are_exempt_from_rebinding_protection() {
        let dns = json!({ "enabled": true, "rebind_protection": true, "rebind_exceptions": ["home.example."], "whitelist": { "mesh.example": "" } });
        let text = planned(dns).unwrap().checked;
        assert!(
            text.contains("private-domain: \"home.example.\"\n  private-domain: \"mesh.example.\""),
            "{text}"
        );
    }

    #[test]
    fn statistics_are_parsed() {
        let text = "total.num.queries=12\ntotal.num.cachehits=11\ntotal.num.cachemiss=1\nmsg.cache.count=3\n\
                    num.answer.rcode.NXDOMAIN=2\nnum.answer.rcode.SERVFAIL=1\ntime.up=1.7\n";
        let want = Statistics {
            queries: 12,
            hits: 11,
            misses: 1,
            entries: 3,
            nxdomain: 2,
            failed: 1,
            limited: 0,
        };
        assert_eq!(parse_statistics(text), want);
    }
}
