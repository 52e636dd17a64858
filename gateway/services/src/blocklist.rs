//! DNS blocklists: parses the common list formats and generates Unbound's local zones.

use config::{
    Address, BlockAction, BlocklistConfig, BlocklistFormat, DnsConfig, DnsHostConfig, is_domain,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

/// Local names found in every hosts file, which must not be blocked.
const LOCAL_NAMES: [&str; 6] = [
    "localhost",
    "localhost.localdomain",
    "local",
    "broadcasthost",
    "ip6-localhost",
    "ip6-loopback",
];

/// Precedes a name that a list exempts from blocking. Nodes before cluster level 9 do not know it.
pub const EXCEPTION: char = '@';

/// Returns the key of the document that stores a list's names, one per line.
#[must_use]
pub fn names_key(id: &str) -> String {
    format!("blocklist/{id}")
}

/// Parses a blocklist into sorted, lower-case, unique names, with [`EXCEPTION`] before the exempt ones.
#[must_use]
pub fn names_of(text: &str, format: BlocklistFormat) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for line in text.lines() {
        let mut line = line.trim();
        let mut is_exception = false;
        if format == BlocklistFormat::Adblock
            && let Some(rule) = line.strip_prefix("@@")
        {
            line = rule;
            is_exception = true;
        }
        let found: Vec<&str> = match format {
            BlocklistFormat::Hosts => strip_comment(line).split_whitespace().skip(1).collect(),
            BlocklistFormat::Domains => strip_comment(line).split_whitespace().take(1).collect(),
            BlocklistFormat::Adblock => adblock(line).into_iter().collect(),
            BlocklistFormat::Rpz => rpz(line).into_iter().collect(),
        };
        for name in found {
            let name = normalize(name.trim_start_matches("*."));
            let is_blockable =
                name.contains('.') && !LOCAL_NAMES.contains(&&*name) && is_domain(&name);
            if is_blockable {
                names.insert(if is_exception { format!("{EXCEPTION}{name}") } else { name });
            }
        }
    }
    names
}

/// Strips a line's comment.
fn strip_comment(line: &str) -> &str {
    line.split('#').next().unwrap_or_default()
}

/// Parses `||name^`. Ignores rules with page-dependent options.
fn adblock(line: &str) -> Option<&str> {
    line.strip_circumfix("||", '^')
}

/// Parses an RPZ CNAME record that blocks. Ignores passthru records.
fn rpz(line: &str) -> Option<&str> {
    let mut words = line.split(';').next()?.split_whitespace();
    let name = words.next()?;
    let rest: Vec<&str> = words.collect();
    let at = rest.iter().position(|word| word.eq_ignore_ascii_case("CNAME"))?;
    // These targets stand for NXDOMAIN, NODATA and no response.
    let is_block = matches!(*rest.get(at + 1)?, "." | "*." | "rpz-drop.");
    if is_block { Some(name) } else { None }
}

/// Normalises a name: lower case, without the trailing dot.
fn normalize(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Generates the blocking part of Unbound's configuration: one local zone per name, covering its subdomains.
///
/// `lists` has the downloaded names by list ID, one per line, as `names_of` returns them.
pub(super) fn zones(dns: &DnsConfig, lists: &BTreeMap<String, Arc<[u8]>>) -> String {
    let mut all: BTreeMap<&str, (BlockAction, Option<IpAddr>)> = BTreeMap::new();
    if !dns.blocklists_enabled {
        return String::new();
    }

    // The first entry for a name sets its action: the operator's own blocks, and then the lists in order.
    let custom: Vec<String> = dns.customblocks.keys().map(|name| normalize(name)).collect();
    all.extend(custom.iter().map(|name| (name.as_str(), (BlockAction::Nxdomain, None))));
    let mut allowed: BTreeSet<String> = dns.whitelist.keys().map(|name| normalize(name)).collect();
    for (id, list) in dns.blocklists.iter().filter(|(_, list)| list.enabled) {
        let redirect = list.redirect_ip.as_ref().and_then(Address::get);
        // A list that has not been downloaded yet blocks nothing.
        let names = lists.get(id).and_then(|names| std::str::from_utf8(names).ok());
        for name in names.into_iter().flat_map(str::lines) {
            match name.strip_prefix(EXCEPTION) {
                Some(name) => {
                    // A list's exception does not lift the operator's own block.
                    if !custom.iter().any(|own| own == name) {
                        allowed.insert(name.to_owned());
                    }
                }
                None => {
                    all.entry(name).or_insert((list.action, redirect));
                }
            }
        }
    }

    // The operator's own hosts and domains get their zones elsewhere in Unbound's configuration. They get no second
    // zone here, whether a list blocks or allows them.
    let hosts = dns.hosts.values().filter(|host| host.enabled).map(DnsHostConfig::full_name);
    let domains = dns.domains.values().filter(|domain| domain.enabled);
    let domains = domains.map(|domain| domain.domain.clone());
    let defined: BTreeSet<String> = hosts.chain(domains).map(|name| normalize(&name)).collect();
    all.retain(|name, _| !defined.contains(*name));

    let mut text = String::new();
    for name in allowed.difference(&defined) {
        all.remove(name.as_str());
        // An allowed name needs a zone of its own, because it may be a subdomain of a blocked name.
        let _ = writeln!(text, "local-zone: \"{name}.\" always_transparent");
    }
    for (name, (action, address)) in all {
        let kind = match action {
            BlockAction::Nxdomain => "always_nxdomain",
            BlockAction::Nodata => "always_nodata",
            BlockAction::Drop => "always_deny",
            BlockAction::Redirect => "redirect",
        };
        let _ = writeln!(text, "local-zone: \"{name}.\" {kind}");
        // Validation ensures that a list with this action has an address.
        if action == BlockAction::Redirect
            && let Some(address) = address
        {
            let record = if address.is_ipv6() { "AAAA" } else { "A" };
            let _ = writeln!(text, "local-data: \"{name}. 60 {record} {address}\"");
        }
    }
    text
}

/// Returns whether a list is in use and must be downloaded.
#[must_use]
pub fn is_used(dns: &DnsConfig, list: &BlocklistConfig) -> bool {
    dns.enabled && dns.blocklists_enabled && list.enabled
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::Configuration;
    use serde_json::json;

    #[test]
    fn each_format_yields_only_blocked_names() {
        let hosts = "# ads\n127.0.0.1 localhost\n0.0.0.0 Ads.example www.ads.example # x\n::1 ip6-localhost\n";
        let domains = "ads.example.\n*.track.example\n\nbad name here\nx\"y.example\n";
        let adblock =
            "! list\n||ads.example^\n||ads.example^$third-party\n@@||good.example^\n##.ad\n";
        let rpz = "$TTL 60\n@ SOA a. b. 1 1 1 1 1\nads.example CNAME .\n*.ads.example 60 IN CNAME . ; x\n\
                   good.example CNAME rpz-passthru.\ndrop.example CNAME rpz-drop.\n";
        for (text, format, want) in [
            (hosts, BlocklistFormat::Hosts, &["ads.example", "www.ads.example"][..]),
            (domains, BlocklistFormat::Domains, &["ads.example", "track.example"]),
            (adblock, BlocklistFormat::Adblock, &["@good.example", "ads.example"]),
            (rpz, BlocklistFormat::Rpz, &["ads.example", "drop.example"]),
        ] {
            let want: BTreeSet<String> = want.iter().map(|name| (*name).to_owned()).collect();
            assert_eq!(names_of(text, format), want, "{format:?}");
        }
    }

    #[test]
    fn allowlist_wins_and_first_list_sets_the_action() {
        let list = |action: &str| json!({ "name": "x", "url": "http://x", "action": action, "redirect_ip": "192.0.2.80" });
        let config = Configuration::check(&json!({ "dns": {
            "blocklists": { "a": list("nxdomain"), "b": list("redirect"), "c": list("drop") },
            "customblocks": { "own.example": "" },
            "whitelist": { "good.ads.example": "", "fine.example": "", "www.isp.example": "" },
            "hosts": { "1": { "hostname": "WWW", "domain": "isp.example", "value": "192.0.2.1" } },
        } }));
        let lists = BTreeMap::from([
            (
                "a".to_owned(),
                Arc::from(&b"@cdn.ads.example\n@own.example\nads.example\nfine.example"[..]),
            ),
            ("b".to_owned(), Arc::from(&b"ads.example\nmalware.example\nwww.isp.example"[..])),
        ]);
        let want = "\
local-zone: \"cdn.ads.example.\" always_transparent
local-zone: \"fine.example.\" always_transparent
local-zone: \"good.ads.example.\" always_transparent
local-zone: \"ads.example.\" always_nxdomain
local-zone: \"malware.example.\" redirect
local-data: \"malware.example. 60 A 192.0.2.80\"
local-zone: \"own.example.\" always_nxdomain
";
        let mut dns = config.unwrap().dns;
        assert_eq!(zones(&dns, &lists), want);
        dns.blocklists_enabled = false;
        assert_eq!(zones(&dns, &lists), "");
    }
}
