//! unbound: names, for subscribers at their gateway.

use super::blocked;
use super::daemon::{Daemon, Places, Plan, Reads};
use super::site::Site;
use api::types::Configuration;
use api::types::config::{
    DnsAclAction, DnsConfig, DnsHostConfig, DnsRecordType, Upstream, network,
};
use dataplane::Tool;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const MAIN: &str = "unbound.conf";
const BLOCKED: &str = "blocked.conf";
/// The root's keys, which Debian keeps up to date.
const ROOT_KEYS: &str = "/usr/share/dns/root.key";
/// Where addresses are that no name from elsewhere should lead to. RFC 1918, RFC 3927, RFC 6598, RFC 4193, RFC 4291 §2.5.6.
const PRIVATE: [&str; 7] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "169.254.0.0/16",
    "100.64.0.0/10",
    "fc00::/7",
    "fe80::/10",
];
/// Seconds for which a name of our own may be remembered.
const TTL_S: u32 = 300;
/// Seconds for which an old answer is better than none, and milliseconds that a client waits for a new one. RFC 8767 §5, §6.
const EXPIRED_S: u32 = 86_400;
const PATIENCE_MS: u32 = 1800;
const CONTROL: Tool = Tool { program: "unbound-control", package: "unbound" };

/// The name service.
pub static DNS: Daemon = Daemon {
    name: "dns",
    section: "dns",
    tool: Tool { program: "unbound", package: "unbound" },
    version: Some("-V"),
    checker: Some((Tool { program: "unbound-checkconf", package: "unbound" }, &["/dev/stdin"])),
    unit: "tandem-dns.service",
    other_unit: "unbound.service",
    user: "tandem-dns",
    main_file: MAIN,
    reads: Reads::Argument,
    arguments: &["-d", "-c"],
    reload: Some((CONTROL, |places| {
        vec!["-c".into(), places.main_file(&DNS).display().to_string(), "reload".into()]
    })),
    plan,
};

fn plan(config: &Configuration, site: &Site, places: &Places) -> Option<Plan> {
    let dns = Some(&config.dns).filter(|dns| dns.enabled)?;
    let (listen, rest) = (listen(dns, site), text(dns, site, places));
    let judged = format!("{listen}{rest}");
    // The daemon's folder is made at its first start, so the checker would miss it.
    let (state, now) = (places.state.display(), places.in_force());
    let paths = format!(
        "server:\n  directory: \"{state}\"\n  pidfile: \"{state}/pid\"\n  include: \"{}/{BLOCKED}\"\n",
        now.display()
    );
    let files = BTreeMap::from([
        (MAIN, format!("{judged}{paths}")),
        (BLOCKED, blocked::zones(dns, &site.blocklists)),
    ]);
    Some(Plan { files, options: Vec::new(), judged, firm: listen })
}

/// What a running unbound does not take over: its sockets and threads.
fn listen(dns: &DnsConfig, site: &Site) -> String {
    let mut lines = vec![
        "# Written by bngd from the section `dns` of the configuration.".to_owned(),
        "server:".to_owned(),
        format!("  num-threads: {}", dns.num_threads),
        "  interface: 127.0.0.1".to_owned(),
    ];
    lines.extend(site.gateways.iter().map(|address| format!("  interface: {address}")));
    // A gateway may come to the kernel after its configuration.
    lines.push("  ip-freebind: yes".to_owned());
    lines.join("\n") + "\n"
}

/// The rest of the file. See unbound.conf(5).
fn text(dns: &DnsConfig, site: &Site, places: &Places) -> String {
    let state = places.state.display();
    let mut lines = vec![
        "  username: \"tandem-dns\"".to_owned(),
        "  chroot: \"\"".to_owned(),
        "  use-syslog: no".to_owned(),
        "  log-time-ascii: yes".to_owned(),
        "  hide-identity: yes".to_owned(),
        "  hide-version: yes".to_owned(),
        "  extended-statistics: yes".to_owned(),
        "  statistics-cumulative: yes".to_owned(),
        "  serve-expired: yes".to_owned(),
        format!("  serve-expired-ttl: {EXPIRED_S}"),
        format!("  serve-expired-client-timeout: {PATIENCE_MS}"),
        "  edns-buffer-size: 1232".to_owned(),
        format!("  msg-cache-size: {}", dns.msg_cache_size),
        format!("  rrset-cache-size: {}", dns.rrset_cache_size),
        format!("  cache-max-ttl: {}", dns.cache_max_ttl),
        format!("  cache-min-ttl: {}", dns.cache_min_ttl),
        format!("  prefetch: {}", yes(dns.prefetch)),
        format!("  log-queries: {}", yes(dns.log_queries)),
        format!("  log-local-actions: {}", yes(dns.log_blocked)),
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
    }
    lines.extend(allowed(dns, site));
    // Apart from blocked domains above them.
    let ours: BTreeSet<String> = hosts(dns).map(DnsHostConfig::full_name).collect();
    lines.extend(ours.iter().map(|name| format!("  local-zone: \"{name}.\" transparent")));
    lines
        .extend(dns.hosts.values().filter(|host| host.enabled).flat_map(|host| records(dns, host)));
    lines.extend([
        "remote-control:".to_owned(),
        "  control-enable: yes".to_owned(),
        format!("  control-interface: \"{state}/control\""),
        "  control-use-cert: no".to_owned(),
    ]);
    let (inside, zones) = domains(dns);
    lines.push("server:".to_owned());
    lines.extend(inside);
    lines.extend(zones);
    lines.join("\n") + "\n"
}

fn yes(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

/// Who may ask; the smallest network that holds an address decides, and of two that are the same the operators'.
fn allowed(dns: &DnsConfig, site: &Site) -> Vec<String> {
    let members = site.members.iter().map(|address| IpNet::from(*address));
    let all = site.subscribers.iter().copied().chain(members);
    let mut actions: BTreeMap<IpNet, DnsAclAction> =
        all.map(|net| (net, DnsAclAction::Allow)).collect();
    let acls = dns.acls.values();
    actions.extend(acls.filter_map(|acl| Some((network(&acl.network)?.trunc(), acl.action))));
    let line = |(net, action): (IpNet, DnsAclAction)| {
        format!("  access-control: {net} {}", action.as_str())
    };
    actions.into_iter().map(line).collect()
}

/// What is said of a name of our own. Clients do not look for what another name leads to, so that is said in its place.
fn records(dns: &DnsConfig, host: &DnsHostConfig) -> Vec<String> {
    let (name, value) = (host.full_name(), host.value.trim_end_matches('.'));
    let data = |record: &str| format!("  local-data: \"{name}. {TTL_S} {record}\"");
    match host.record_type {
        DnsRecordType::A => vec![data(&format!("A {value}")), pointer(value, &name)],
        DnsRecordType::Aaaa => vec![data(&format!("AAAA {value}")), pointer(value, &name)],
        DnsRecordType::Mx => {
            vec![data(&format!("MX {} {value}.", host.mx_priority.unwrap_or(10)))]
        }
        DnsRecordType::Cname => {
            let is_it = |other: &&DnsHostConfig| {
                let has_address =
                    matches!(other.record_type, DnsRecordType::A | DnsRecordType::Aaaa);
                other.enabled && has_address && other.full_name().eq_ignore_ascii_case(value)
            };
            let ours: Vec<String> = dns
                .hosts
                .values()
                .filter(is_it)
                .map(|other| {
                    let kind = if other.record_type == DnsRecordType::A { "A" } else { "AAAA" };
                    data(&format!("{kind} {}", other.value))
                })
                .collect();
            if !ours.is_empty() {
                return ours;
            }
            // Only in such a zone unbound looks for it.
            vec![format!("  local-zone: \"{name}.\" redirect"), data(&format!("CNAME {value}."))]
        }
    }
}

/// Names of our own that have records here.
fn hosts(dns: &DnsConfig) -> impl Iterator<Item = &DnsHostConfig> {
    let is_alias = |host: &&DnsHostConfig| host.record_type == DnsRecordType::Cname;
    dns.hosts.values().filter(move |host| host.enabled && !is_alias(host))
}

/// The way back from an address to its name.
fn pointer(address: &str, name: &str) -> String {
    format!("  local-data-ptr: \"{address} {TTL_S} {name}.\"")
}

/// Domains with servers of their own, and the servers of all others: what the section of the server says of them, and their own sections.
fn domains(dns: &DnsConfig) -> (Vec<String>, Vec<String>) {
    let (mut inside, mut zones) = (Vec::new(), Vec::new());
    for domain in dns.domains.values().filter(|domain| domain.enabled) {
        let name = domain.domain.trim_end_matches('.');
        // They are our own: unsigned, and with private addresses.
        inside.push(format!("  domain-insecure: \"{name}.\""));
        inside.push(format!("  private-domain: \"{name}.\""));
        inside.push(format!("  local-zone: \"{name}.\" transparent"));
        let server: Option<Upstream> = domain.server.parse().ok();
        zones.extend(forward(name, server.as_slice()));
    }
    let servers: Vec<Upstream> =
        dns.forwarding_servers.iter().filter_map(|text| text.parse().ok()).collect();
    if !servers.is_empty() {
        zones.extend(forward("", &servers));
    }
    (inside, zones)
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

/// What a running unbound has counted since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Questions.
    pub queries: u64,
    /// Those that were answered without asking anybody.
    pub hits: u64,
    /// Those for which others were asked.
    pub misses: u64,
    /// Answers that are remembered now.
    pub entries: u64,
    /// Answers that a name does not exist, what is blocked among them.
    pub nxdomain: u64,
    /// Questions that had no answer.
    pub failed: u64,
    /// Questions of clients that asked too much.
    pub limited: u64,
}

/// Asks the unbound of a node; `None` when it does not answer.
pub(super) async fn statistics(main_file: &Path) -> Option<Statistics> {
    let file = main_file.to_str()?;
    Some(read_statistics(&CONTROL.run(&["-c", file, "stats_noreset"], "").await.ok()?))
}

fn read_statistics(text: &str) -> Statistics {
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
        let places = Places { files: "/run/tandem/dns".into(), state: "/var/lib/d".into() };
        plan(&config, &site, &places)
    }

    #[test]
    fn the_file_has_what_the_configuration_says() {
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
        let has = |lines: &str| assert!(plan.judged.contains(lines), "{lines}\n{}", plan.judged);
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
    fn only_another_place_to_listen_needs_a_new_start() {
        let firm = |dns| planned(dns).unwrap().firm;
        let plain = firm(json!({ "enabled": true }));
        assert_eq!(
            firm(json!({ "enabled": true, "dnssec": false, "whitelist": { "a.b": "" } })),
            plain
        );
        assert_ne!(firm(json!({ "enabled": true, "num_threads": 4 })), plain);
    }

    #[test]
    fn what_unbound_has_counted_is_read() {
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
        assert_eq!(read_statistics(text), want);
    }
}
