//! The sections of the configuration by topic, each with what it is for.

/// A heading of the Settings page, and the key and purpose of each section under it.
pub(super) type Topic = (&'static str, &'static [(&'static str, &'static str)]);

/// All top-level sections. Within a topic, those that most sites need come first.
#[rustfmt::skip]
pub(super) const TOPICS: &[Topic] = &[
    ("Subscribers", &[
        ("plans", "The rates and quotas that you sell."),
        ("pools", "The addresses that subscribers get, with or without CGNAT."),
        ("radius", "Let your billing system check logins, count usage and change sessions."),
        ("walled_garden", "What restricted subscribers can still reach, such as your payment page."),
        ("limits", "Rates that several subscribers share, such as a tower's or a PON's."),
        ("rate_exempt", "Traffic that no rate limit slows, such as your own IPTV."),
    ]),
    ("Access network", &[
        ("pppoe", "How routers log in, and how a dead line is noticed."),
        ("dhcp", "The options that DHCP clients get."),
        ("l2tp", "Take wholesale lines that arrive in tunnels."),
        ("line_probes", "Measure the latency and loss of every line."),
        ("policing", "Keep floods from the access ports away from the control plane."),
    ]),
    ("Cluster", &[
        ("system", "The site's name, location and time zone."),
        ("groups", "A group is a set of access ports that fails over as a whole."),
        ("nodes", "The interfaces and VLANs of each node."),
        ("time", "Where the nodes get their time, and who may ask them for it."),
        ("updates", "When the nodes update their operating system."),
        ("s3_backup", "Send encrypted backups to a bucket on a schedule."),
        ("archive", "The earlier configurations that are kept for a rollback."),
    ]),
    ("Routing", &[
        ("bgp", "Announce the subscribers' networks to the core by BGP."),
        ("ospf", "Announce the subscribers' networks to the core by OSPF."),
        ("bfd", "Notice a dead routing neighbour quickly."),
        ("migration", "The networks that your old gateway keeps until the cut-over."),
        ("routes", "Static routes on every data node."),
        ("uplinks", "Fail over or balance between several upstream providers."),
        ("vpn", "WireGuard and IPsec tunnels that end on the gateway."),
    ]),
    ("Monitoring and records", &[
        ("mail", "Get email about failovers, alerts and backups."),
        ("snmp", "Let a monitoring system poll the nodes and receive traps."),
        ("webhooks", "How events are delivered to other systems."),
        ("assignment_log", "The record of who had which address, for abuse reports."),
        ("flow_export", "Send sampled flows to an IPFIX or NetFlow collector."),
        ("dashboard", "How much history the live dashboards keep."),
    ]),
    ("Security", &[
        ("firewall", "Rules, NAT rules, aliases and schedules."),
        ("api", "Who may reach the API and this console, and the APIs of other products."),
        ("oauth", "Let staff log in through your OpenID Connect provider."),
        ("operator_login", "Let staff log in through a RADIUS server."),
        ("acme", "Order certificates from Let's Encrypt or another ACME CA."),
    ]),
    ("Add-ons", &[
        ("dns", "Run a resolver for subscribers, with block lists."),
        ("ddns", "Keep records on your own name server up to date."),
        ("proxy", "Publish internal services through the gateway."),
        ("ids", "Inspect traffic for known attacks."),
        ("ai", "Have a language model classify intrusion alerts."),
        ("plugins", "Logging, IP reputation and webhook plugins."),
    ]),
];

/// Returns what a top-level section is for.
pub(super) fn purpose(section: &str) -> Option<&'static str> {
    let mut sections = TOPICS.iter().flat_map(|(_, sections)| *sections);
    sections.find(|(key, _)| *key == section).map(|(_, purpose)| *purpose)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::config::{SettingKind, setting};

    #[test]
    fn every_section_is_under_exactly_one_topic() {
        let SettingKind::Section { keys: mut all, .. } = setting(&[]).unwrap().kind else {
            panic!("the configuration is a section");
        };
        let sections = TOPICS.iter().flat_map(|(_, sections)| *sections);
        let mut listed: Vec<&str> = sections.map(|(key, _)| *key).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }
}
