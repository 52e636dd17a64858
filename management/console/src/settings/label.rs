//! Turns configuration keys into labels.

use super::is_entry;

/// Keys whose words alone make a poor label.
const LABELS: &[(&str, &str)] = &[
    ("ac_name", "AC-Name"),
    ("ai", "Language model"),
    ("archive", "Configuration archive"),
    ("asn", "AS number"),
    ("auth_password", "Authentication password"),
    ("circuit_ids", "Circuit ID prefixes"),
    ("ddns", "Dynamic DNS"),
    ("delegated_len", "Delegated prefix length"),
    ("custom6", "Custom (OSPFv3)"),
    ("guaranteed_down", "Guaranteed download rate"),
    ("guaranteed_up", "Guaranteed upload rate"),
    ("ids", "Intrusion detection"),
    ("macs", "MAC addresses"),
    ("neighbors", "Neighbours"),
    ("oauth", "Single sign-on"),
    ("operator_login", "Operator login by RADIUS"),
    ("nat_exempt", "Networks exempt from CGNAT"),
    ("prefix_len", "Prefix length"),
    ("proxy", "Reverse proxy"),
    ("rate_down", "Download rate"),
    ("rate_exempt", "Destinations exempt from rates"),
    ("rate_up", "Upload rate"),
    ("s3_backup", "Backup to S3"),
];

/// Words that are not written in lower case.
const SPELLINGS: &[&str] = &[
    "ACME",
    "API",
    "BFD",
    "BGP",
    "CoA",
    "DHCP",
    "DNS",
    "HTTP",
    "ID",
    "IP",
    "IPsec",
    "IPv4",
    "IPv6",
    "L2TP",
    "LAC",
    "LACs",
    "LCP",
    "MAC",
    "MRU",
    "MTU",
    "NAS",
    "NAT",
    "NTP",
    "OSPF",
    "PADO",
    "PPPoE",
    "RADIUS",
    "SNMP",
    "TCP",
    "TLS",
    "TTL",
    "UDP",
    "URL",
    "VLAN",
    "VLANs",
    "VPN",
    "VRID",
    "WireGuard",
];

/// Returns how one word of a key is written in a label.
fn spelling(word: &str) -> &str {
    match word {
        "s" => "(seconds)",
        "ms" => "(ms)",
        _ => {
            SPELLINGS.iter().copied().find(|known| known.eq_ignore_ascii_case(word)).unwrap_or(word)
        }
    }
}

/// Returns a key's label, such as `Hold down (seconds)` for `hold_down_s`.
pub(super) fn of(key: &str) -> String {
    if let Some((_, label)) = LABELS.iter().find(|(known, _)| *known == key) {
        return (*label).to_owned();
    }
    let mut label = key.split('_').map(spelling).collect::<Vec<_>>().join(" ");
    if let Some(first) = label.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    label
}

/// Returns the label of nested keys, such as `Authentication servers`.
pub(super) fn of_path(keys: &[String]) -> String {
    let labels = keys
        .iter()
        .enumerate()
        .map(|(at, key)| if at == 0 { of(key) } else { in_sentence(&of(key)) });
    labels.collect::<Vec<_>>().join(" ")
}

/// Removes the capital of a label, unless its first word is always written with one.
fn in_sentence(label: &str) -> String {
    let first = label.split(' ').next().unwrap_or_default();
    if SPELLINGS.contains(&first) {
        label.to_owned()
    } else {
        label.replacen(first, &first.to_lowercase(), 1)
    }
}

/// Returns what one entry of the map at `keys` is called, such as `pool` or `RADIUS authentication server`.
pub(super) fn entry(keys: &[String]) -> String {
    let start = (1..=keys.len()).rev().find(|length| is_entry(&keys[..*length])).unwrap_or(0);
    let plural = in_sentence(&of_path(&keys[start..]));
    if let Some(stem) = plural.strip_suffix("ies") {
        return format!("{stem}y");
    }
    if let Some(stem) = plural.strip_suffix("ses") {
        return format!("{stem}s");
    }
    plural.trim_suffix('s').to_owned()
}

/// Returns the title of the page for `keys`.
pub(super) fn title(keys: &[String], is_new: bool) -> String {
    match keys.split_last() {
        Some((_, map)) if is_entry(keys) && is_new => format!("New {}", entry(map)),
        Some((name, map)) if is_entry(keys) => format!("Edit {} {name}", entry(map)),
        _ => of_path(keys),
    }
}

/// Removes the markup of a description.
pub(super) fn plain(description: &str) -> String {
    description.replace('`', "")
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::config::keys;

    #[test]
    fn keys_become_words() {
        assert_eq!(
            ["hold_down_s", "dns_servers", "rate_up"].map(of),
            ["Hold down (seconds)", "DNS servers", "Upload rate"]
        );
        for (path, is_new, want) in [
            ("walled_garden", false, "Walled garden"),
            ("pools.home", false, "Edit pool home"),
            ("radius.authentication.servers.new", true, "New RADIUS authentication server"),
            ("pools.home.reservations.new", true, "New reservation"),
            ("firewall.aliases.new", true, "New firewall alias"),
            ("uplinks.policies.a", false, "Edit uplinks policy a"),
        ] {
            assert_eq!(title(&keys(path).unwrap(), is_new), want);
        }
    }
}
