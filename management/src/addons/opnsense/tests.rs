use super::*;

const SAMPLE: &str = include_str!("sample.xml");

fn import(xml: &str, config: Value) -> Result<OpnsenseImport, ApiError> {
    let request = OpnsenseRequest { xml: xml.to_owned(), ..OpnsenseRequest::default() };
    convert(&request, &serde_json::from_value(config).unwrap(), &[])
}

#[test]
fn each_object_is_taken_exactly_or_listed_with_the_reason() {
    let found = import(SAMPLE, json!({})).unwrap();
    let want = json!({
        "firewall.aliases.mail": { "alias_type": "port", "entries": ["25", "465-466"] },
        "firewall.aliases.servers": { "alias_type": "network", "entries": ["192.168.1.8", "192.168.2.4/30"] },
        "firewall.aliases.web": { "alias_type": "network", "entries": ["192.168.1.8"] },
        "firewall.nat.opnsense-0001": { "priority": 10, "nat_type": "dnat", "protocol": "tcp", "dst_addr": "203.0.113.2",
            "dst_port": "8080", "redirect_addr": "192.168.1.8", "redirect_port": "80" },
        "firewall.nat.opnsense-0002": { "priority": 20, "nat_type": "binat", "src_addr": "192.168.1.5", "redirect_addr": "203.0.113.5" },
        "firewall.nat.opnsense-0003": { "priority": 30, "nat_type": "masquerade", "src_addr": "192.168.1.0/24" },
        "firewall.rules.opnsense-0001": { "priority": 10, "action": "block", "direction": "out", "interface": "core",
            "ip_version": "inet", "src_addr": "servers", "quick": false, "enabled": false },
        "firewall.rules.opnsense-0002": { "priority": 20, "action": "pass", "direction": "in", "interface": "core",
            "ip_version": "inet6", "protocol": "tcp", "src_addr": "2001:db8::/32", "dst_addr": "self", "dst_port": "443" },
        "firewall.rules.opnsense-0003": { "priority": 30, "action": "blockreturn", "direction": "in", "interface": "access",
            "ip_version": "inet", "protocol": "tcp", "src_addr": "192.168.1.0/24", "dst_port": "mail", "log": true, "label": "Mail & \"more\"" },
    });
    let (firewall, routes): (BTreeMap<_, _>, _) =
        found.changes.into_iter().partition(|(path, _)| path.starts_with("firewall"));
    assert_eq!(json!(firewall), want);
    assert_eq!(Vec::from_iter(routes.values().map(|route| &route["gateway"])), ["203.0.113.1"]);
    let want = [
        "alias names: www.example.net is no address",
        "IPv6 of rule 1 (Mail & \"more\"): the interface lan has no static address",
        "rule 2 (Not <servers>): inverted matches",
        "rule 3: its interface opt1 is not mapped",
        "rule 4: names is no address, and no alias that is taken",
        "the implicit rules",
        "port forward 2: shifting a range",
        "automatic outbound NAT",
        "route 2: its gateway WAN_DHCP has no static address",
    ];
    assert!(
        found.skipped.len() == want.len()
            && found.skipped.iter().zip(want).all(|(line, start)| line.starts_with(start)),
        "{:#?}",
        found.skipped
    );
}

#[test]
fn a_byte_order_mark_and_windows_line_ends_change_nothing() {
    let saved = format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n"));
    assert_eq!(import(&saved, json!({})), import(SAMPLE, json!({})));
}

#[test]
fn existing_objects_are_kept_and_an_earlier_import_is_replaced() {
    let rules = json!({ "own": { "action": "block", "priority": 500 }, "opnsense-0009": { "action": "pass", "priority": 900 } });
    let config = json!({ "firewall": { "rules": rules, "aliases": { "mail": { "alias_type": "port", "entries": ["587"] } } } });
    let changes = import(SAMPLE, config).unwrap().changes;
    let rule = &changes["firewall.rules.opnsense-0003"];
    assert_eq!((&rule["priority"], &rule["dst_port"]), (&json!(530), &json!("opnsense-mail")));
    assert!(
        changes["firewall.rules.opnsense-0009"].is_null()
            && !changes.contains_key("firewall.aliases.mail")
    );
}

#[test]
fn a_damaged_or_oversized_file_is_refused_with_its_cause() {
    let rule = "<rule><type>pass</type></rule>";
    let alias = |name: usize, content: &str| {
        format!(
            "<alias><name>a{name}</name><type>network</type><content>{content}</content></alias>"
        )
    };
    let nested: String = (1..990).map(|name| alias(name, "a0")).collect();
    let ranges = alias(0, &"10.0.0.1-10.0.255.254 ".repeat(290));
    for (xml, why) in [
        (format!("<opnsense><aliases>{ranges}{nested}</aliases></opnsense>"), "300000 entries"),
        (SAMPLE[..900].to_owned(), "at byte|cut off"),
        ("name,password".to_owned(), "is not XML"),
        ("<html/>".to_owned(), "root element is html"),
        ("---- BEGIN config.xml ----\nU2Fs".to_owned(), "encrypted"),
        (
            "<!DOCTYPE a [<!ENTITY b SYSTEM 'file:///x'>]><opnsense>&b;</opnsense>".to_owned(),
            "DOCTYPE",
        ),
        ("<a>".repeat(100_000), "32 elements deep"),
        (" ".repeat(OpnsenseRequest::XML_BYTES_MAX + 1), "larger than 15 MiB"),
        (
            format!("<opnsense><filter>{}</filter></opnsense>", rule.repeat(1001)),
            "takes 1000 in all",
        ),
    ] {
        let error = import(&xml, json!({})).unwrap_err().to_string();
        assert!(why.split('|').any(|why| error.contains(why)), "{error}");
    }
}

#[test]
fn no_missing_line_causes_a_panic_or_an_invalid_rule() {
    let lines: Vec<_> = SAMPLE.lines().collect();
    for missing in 0..lines.len() {
        let Ok(found) =
            import(&[&lines[..missing], &lines[missing + 1..]].concat().join("\n"), json!({}))
        else {
            continue;
        };
        let mut firewall = json!({});
        for (path, value) in found.changes {
            if let ["firewall", kind, id] = path.split('.').collect::<Vec<_>>()[..] {
                firewall[kind][id] = value;
            }
        }
        assert_eq!(serde_json::from_value::<FirewallConfig>(firewall).unwrap().check(&[]), []);
    }
}
