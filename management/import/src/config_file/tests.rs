mod access;
mod administration;
mod l2tp;
mod libreqos;
mod nat;
mod rules;
mod singled_out;

use super::*;
use crate::customer_file::tests::variants;
use api::types::convert::SkippedSetting;
use serde_json::json;

const ACCEL_PPP: &str = include_str!("samples/accel-ppp.conf");
const VYOS: &str = include_str!("samples/vyos.txt");
const ROUTEROS: &str = include_str!("samples/routeros.rsc");
const SAMPLES: [&str; 3] = [ACCEL_PPP, VYOS, ROUTEROS];

fn group(vrid: u8) -> Value {
    let core_address = format!("10.254.0.{vrid}/24");
    json!({ "vrid": vrid, "core_address": core_address, "ac_name": "ac", "services": ["pppoe"] })
}

/// Returns the candidate after an import, and the report.
fn import(
    mut tree: Value,
    bytes: &[u8],
    query: &ConvertQuery,
) -> Result<(Value, ConvertReport), ApiError> {
    let Conversion { values, report } =
        convert(bytes, query, &Configuration::parse_lenient(tree.clone()).0)?;
    for (keys, value) in values {
        let (last, parents) = keys.split_last().unwrap();
        let section = parents.iter().fold(&mut tree, |at, key| &mut at[key]);
        section[last] = value;
        section.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
    Ok((tree, report))
}

fn try_import(bytes: impl AsRef<[u8]>) -> Result<(Value, ConvertReport), ApiError> {
    import(json!({ "groups": { "south": group(1) } }), bytes.as_ref(), &ConvertQuery::default())
}

/// Imports a file that must give a valid candidate.
fn valid(text: &str) -> (Value, ConvertReport) {
    let (tree, report) = try_import(text).unwrap();
    assert_eq!(Configuration::check(&tree).err(), None, "{text}");
    (tree, report)
}

fn refusal(text: &str) -> String {
    format!("{:?}", try_import(text).unwrap_err())
}

#[track_caller]
fn assert_skipped(report: &ConvertReport, want: &[(&str, &str)]) {
    for (setting, reason) in want {
        let is_it = |one: &SkippedSetting| one.setting == *setting && one.reason.contains(reason);
        assert!(report.skipped.iter().any(is_it), "{setting}: {reason}: {:#?}", report.skipped);
    }
}

#[test]
fn accel_ppp_gives_pools_radius_and_ppp_settings() {
    let (tree, report) = valid(ACCEL_PPP);
    let pool = |service: &str, range: &str, prefix_len: u8, gateway: &str, more: Value| {
        let mut pool = json!({
            "group": "south", "service": service, "range": range, "prefix_len": prefix_len, "gateway": gateway,
            "dns": ["192.0.2.53", "192.0.2.54"], "rate_down": "2048kbit", "rate_up": "1024kbit",
        });
        pool.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        pool
    };
    let ipv6 = json!({
        "links": "2001:db8:100::/40", "delegated": "2001:db8:7000::/36", "delegated_len": 56, "dns": ["2001:db8::53"],
    });
    let pools = json!({
        "default": pool("pppoe", "100.64.0.2-100.64.0.255", 24, "100.64.0.1", json!({ "next": "more", "ipv6": ipv6 })),
        "more": pool("pppoe", "100.64.1.2-100.64.1.254", 32, "100.64.0.1", json!({ "on_request": true })),
        "debtors": pool("pppoe", "100.64.2.0-100.64.2.255", 24, "100.64.0.1", json!({ "on_request": true })),
        "cable": pool("dhcp", "100.65.0.2-100.65.3.254", 22, "100.65.0.1", json!({ "lease_s": 600 })),
    });
    assert_eq!(tree["pools"], pools);
    let host = |address: &str, secret: &str| json!({ "address": address, "secret": secret });
    let radius = json!({
        "login": "radius", "dhcp": "mac", "nas_address": "10.254.0.1", "formats": { "dhcp_password": "s3cret-dhcp" },
        "attributes": { "import-rate-down-up": { "attribute": "Filter-Id", "meaning": "rate-down-up", "unit": "mbit" } },
        "authentication": { "servers": {
            "import-01": { "address": "192.0.2.10", "secret": "s3cret=one", "port": 1645 },
            "import-02": host("192.0.2.11", "s3cret-two"),
        } },
        "accounting": { "interim_s": 300, "servers": { "import-01": host("192.0.2.10", "s3cret=one") } },
        "coa": { "port": 1700, "senders": {
            "import-01": host("192.0.2.11", "s3cret-coa"), "import-02": host("192.0.2.10", "s3cret-coa"),
        } },
    });
    assert_eq!(tree["radius"], radius);
    let pppoe = json!({
        "auth": ["ms-chapv2", "pap"], "mtu": 1480, "lcp_echo_interval": 20, "services": ["internet"],
        "sessions": { "per_user": 1, "beyond": "deny", "per_group": 4000 },
        "pado_delay": [{ "sessions": 0, "delay_ms": 0 }, { "sessions": 500, "delay_ms": 100 }],
    });
    assert_eq!(tree["pppoe"], pppoe);
    let group = &tree["groups"]["south"];
    assert_eq!(
        (&group["ac_name"], &group["services"]),
        (&json!("Südstadt"), &json!(["pppoe", "dhcp"]))
    );
    let skipped = [
        ("[radius] server", "host name"),
        ("[radius] timeout", "must be at most 10"),
        ("[ip-pool]", "PPTP"),
        ("[ipv6-pool] delegate", "one IPv6 network"),
        ("[chap-secrets]", "not loaded"),
    ];
    assert_skipped(&report, &skipped);
}

#[test]
fn vyos_gives_both_servers_and_their_nat() {
    let (tree, report) = valid(VYOS);
    let pools = json!({
        "home": {
            "group": "south", "service": "pppoe", "range": "100.64.0.10-100.64.3.250", "prefix_len": 32,
            "gateway": "100.64.0.1", "dns": ["192.0.2.53"],
            "ipv6": { "delegated": "2001:db8:7000::/36", "delegated_len": 60 },
            "nat": { "public": "203.0.113.16-203.0.113.31", "ports_per_block": 800 },
        },
        // Its server admits only the listed hosts.
        "ipoe-10.20.0.0": {
            "group": "south", "service": "dhcp", "range": "10.20.0.2-10.20.0.254", "prefix_len": 24,
            "gateway": "10.20.0.1", "dns": ["10.20.0.1"], "on_request": true,
        },
    });
    assert_eq!(tree["pools"], pools);
    let masquerade = json!({ "nat_type": "masquerade", "src_addr": "10.20.0.0/16" });
    assert_eq!(tree["firewall"], json!({ "nat": { "import-10-20-0-0-16": masquerade } }));
    let servers =
        json!({ "servers": { "import-01": { "address": "192.0.2.10", "secret": "s3cret, one" } } });
    let radius = json!({
        "login": "radius", "nas_address": "10.254.0.1", "authentication": servers, "accounting": servers,
        "coa": { "port": 1700, "senders": { "import-01": { "address": "192.0.2.10", "secret": "s3cret-coa" } } },
    });
    assert_eq!(tree["radius"], radius);
    assert_eq!(
        tree["pppoe"],
        json!({ "auth": ["pap"], "sessions": { "per_user": 1, "beyond": "replace" } })
    );
    assert_skipped(
        &report,
        &[("nat source rule", "condition"), ("pppoe-server ppp-options mppe", "no equivalent")],
    );
    assert_eq!(report.customers, 2);
}

#[test]
fn smaller_port_blocks_get_a_note_and_too_few_need_an_acknowledgement() {
    let notes = valid(&VYOS.replace("'800'", "'1024'")).1.notes;
    assert!(notes.iter().any(|note| note.contains("992 ports instead of 1024")), "{notes:?}");
    let (_, report) = valid(&VYOS.replace("203.0.113.16/28", "203.0.113.16/31"));
    assert!(report.skipped_access()[0].reason.contains("only 158 of 1009"), "{report:?}");
}

#[test]
fn a_vyos_tree_gives_the_same_as_its_commands() {
    // Each command becomes a branch of its own, which is as valid as a merged tree.
    let branch = |command: &str| {
        let (keys, value) =
            command["set ".len()..].split_once(" '").unwrap_or((&command["set ".len()..], ""));
        let (nodes, leaf) = keys.rsplit_once(' ').unwrap();
        let value =
            value.strip_suffix('\'').map(|value| format!(" \"{value}\"")).unwrap_or_default();
        let open = Vec::from_iter(nodes.split(' ').map(|key| format!("{key} {{\n")));
        format!("{}/* Ann's */\n{leaf}{value}\n{}", open.concat(), "}\n".repeat(open.len()))
    };
    let (tree, report) = valid(&Vec::from_iter(VYOS.lines().map(branch)).concat());
    let (want, of_commands) = valid(VYOS);
    let names = |report: ConvertReport| {
        Vec::from_iter(report.skipped.into_iter().map(|one| (one.setting, one.count)))
    };
    assert_eq!((tree, names(report)), (want, names(of_commands)));
}

#[test]
fn the_pools_of_older_vyos_releases_are_defaults() {
    let rows = [
        (&["stop 10.1.1.111", "start 10.1.1.100"][..], "default", "10.1.1.100-10.1.1.111"),
        (
            &["name one gateway-address 10.1.1.1", "name one subnet 10.1.1.0/25"],
            "one",
            "10.1.1.2-10.1.1.127",
        ),
    ];
    for (settings, name, range) in rows {
        let lines = settings
            .iter()
            .map(|setting| format!("set service pppoe-server client-ip-pool {setting}\n"));
        let (tree, _) = valid(&format!(
            "set service pppoe-server local-ip 10.9.9.9\n{}",
            String::from_iter(lines)
        ));
        let pool = &tree["pools"][name];
        assert_eq!((&pool["range"], &pool["on_request"]), (&json!(range), &Value::Null));
    }
}

#[test]
fn routeros_gives_plans_pools_and_cgnat() {
    let (tree, report) = valid(ROUTEROS);
    let pools = json!({
        "home-pool": {
            "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.254", "prefix_len": 24,
            "extra_ranges": ["100.64.1.2-100.64.1.254"], "gateway": "100.64.0.1", "dns": ["192.0.2.53"],
            "next": "more", "plan": "default", "ipv6": { "delegated": "2001:db8:7000::/36", "delegated_len": 56 },
            "nat": { "public": "203.0.113.16-203.0.113.31", "ports_per_block": 500 },
        },
        "more": {
            "group": "south", "service": "pppoe", "range": "100.64.4.0-100.64.4.255", "prefix_len": 24,
            "gateway": "100.64.0.1", "dns": ["192.0.2.53"], "on_request": true, "plan": "default",
        },
        "cable": {
            "group": "south", "service": "dhcp", "range": "198.51.100.10-198.51.100.250", "prefix_len": 24,
            "gateway": "198.51.100.1", "dns": ["192.0.2.54"], "lease_s": 93_600, "vlans": "300",
        },
        "office": {
            "group": "south", "service": "dhcp", "range": "192.168.88.10-192.168.88.254", "prefix_len": 24,
            "gateway": "192.168.88.1", "dns": ["192.0.2.54"], "on_request": true,
        },
    });
    assert_eq!(tree["pools"], pools);
    let plans = json!({
        "default": { "rate_down": "10mbit", "rate_up": "2mbit", "pools": ["home-pool"] },
        "gold": { "rate_down": "100mbit", "rate_up": "20mbit", "burst": { "rate_down": "200mbit", "seconds": 12 } },
        "unpaid": { "rate_down": "64kbit", "rate_up": "64kbit", "restricted": true },
    });
    assert_eq!(
        (&tree["plans"], &tree["walled_garden"]),
        (&plans, &json!({ "filters": ["debtors"] }))
    );
    let masqueraded = Vec::from_iter(
        tree["firewall"]["nat"].as_object().unwrap().values().map(|rule| &rule["src_addr"]),
    );
    assert_eq!(
        masqueraded,
        ["100.64.0.0/10", "192.168.0.0/16"],
        "public addresses stay untranslated"
    );
    let servers = json!({ "import-01": { "address": "192.0.2.10", "secret": "s3cret-one" } });
    let radius = json!({
        "login": "local-then-radius", "dhcp": "mac", "nas_address": "10.254.0.1",
        "formats": { "dhcp_username": "{mac:upper}", "calling_station_id": "{mac:upper}" },
        "authentication": { "servers": servers }, "accounting": { "servers": servers, "interim_s": 300 },
        "coa": { "port": 1700, "senders": servers },
    });
    assert_eq!(tree["radius"], radius);
    assert_eq!(
        tree["pppoe"],
        json!({ "auth": ["ms-chapv2", "chap-md5", "pap"], "mtu": 1480, "services": ["internet"] })
    );
    assert_skipped(
        &report,
        &[("/ppp profile on-up", "scripts"), ("/interface pppoe-server server", "disabled")],
    );
    let queues = report.skipped.iter().find(|one| one.setting == "/queue simple").unwrap();
    assert_eq!((queues.lines_text().as_str(), report.customers), ("45-46", 1));
}

#[test]
fn encodings_line_endings_and_a_second_import_change_nothing() {
    for text in SAMPLES {
        let (tree, report) = valid(text);
        for bytes in variants(text).into_iter().chain([text.replace('\n', " \t\n").into_bytes()]) {
            assert_eq!(try_import(bytes).unwrap(), (tree.clone(), report.clone()));
        }
        assert_eq!(
            import(tree.clone(), text.as_bytes(), &ConvertQuery::default()).unwrap().0,
            tree
        );
    }
}

#[test]
fn every_line_has_an_effect_or_is_listed() {
    // These repeat a default, or belong to a setting that is listed by its first line.
    let redundant = ["attr=Filter-Id", "192.0.2.11 key"];
    for text in SAMPLES {
        let (tree, report) = valid(text);
        for (number, line) in (1..).zip(text.lines()) {
            let is_setting = !line.is_empty() && !line.starts_with(['#', '[', '/', ' ']);
            let is_listed = report.skipped.iter().any(|one| one.lines.contains(&number));
            if !is_setting || is_listed || redundant.iter().any(|part| line.contains(part)) {
                continue;
            }
            let others = (1..)
                .zip(text.lines())
                .map(|(other, line)| if other == number { "" } else { line });
            let without = try_import(Vec::from_iter(others).join("\n")).ok();
            assert!(
                without.is_none_or(|(other, of_other)| (other, of_other.customers)
                    != (tree.clone(), report.customers)),
                "{line}"
            );
        }
    }
}

#[test]
fn a_damaged_file_shows_no_secret_and_gives_no_invalid_value() {
    let mut seed = 1_usize;
    let mut below = |limit: usize| {
        seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345) % (1 << 31);
        (seed >> 8) % limit
    };
    for round in 0..450 {
        let mut bytes = SAMPLES[round % SAMPLES.len()].as_bytes().to_vec();
        for _ in 0..round % 7 {
            let at = below(bytes.len());
            match below(3) {
                0 => drop(bytes.remove(at)),
                1 => bytes[at] = b"0129/-.,= \n"[below(11)],
                _ => drop(bytes.drain(at..bytes.len().min(at + below(60)))),
            }
        }
        let (text, result) = (String::from_utf8_lossy(&bytes), try_import(&bytes));
        let shown = format!("{:?}", result.as_ref().map(|(_, report)| report));
        assert!(!shown.contains("s3cret"), "round {round}: {shown}\n{text}");
        let errors = result.ok().and_then(|(tree, _)| Configuration::check(&tree).err());
        for error in errors.unwrap_or_default() {
            assert!(error.message.contains("needs a server"), "round {round}: {error:?}\n{text}");
        }
    }
}

#[test]
fn without_a_usable_radius_server_the_candidate_cannot_be_committed() {
    let rows = [
        (ROUTEROS.replace("secret=s3cret-one ", ""), "show-sensitive"),
        (VYOS.replace("s3cret, one", "****************"), "show configuration commands"),
        (VYOS.replace("s3cret, one", "xxxxxx"), "show configuration commands"),
        (ACCEL_PPP.replace("server=192.0.2.1", "server=aaa"), "host name"),
    ];
    for (text, advice) in rows {
        let (tree, report) = try_import(text).unwrap();
        assert_eq!(Configuration::check(&tree).unwrap_err()[0].path, "radius.login", "{advice}");
        assert!(report.skipped.iter().any(|one| one.reason.contains(advice)), "{advice}");
    }
}

#[test]
fn ranges_lose_gateways_and_the_addresses_of_other_pools() {
    let pools = |lines: &str| valid(&format!("[modules]\npppoe\nippool\n[ip-pool]\n{lines}"));
    let (tree, report) =
        pools("gw-ip-address=10.0.0.100\n10.0.0.0/25,name=a,next=b\n10.0.0.50-200\n10.0.1.7,b");
    let ranges =
        |name: &str| json!([tree["pools"][name]["range"], tree["pools"][name]["extra_ranges"]]);
    assert_eq!(ranges("default"), json!(["10.0.0.50-10.0.0.99", ["10.0.0.101-10.0.0.200"]]));
    assert_eq!(
        (ranges("a"), ranges("b")),
        (json!(["10.0.0.0-10.0.0.49", null]), json!(["10.0.1.7-10.0.1.7", null]))
    );
    assert_skipped(&report, &[("[ip-pool]", "overlaps the pool default")]);
    let (tree, _) = pools("10.0.0.0/24");
    assert_eq!(
        (&tree["pools"]["default"]["gateway"], &tree["pools"]["default"]["range"]),
        (&json!("10.0.0.1"), &json!("10.0.0.2-10.0.0.255"))
    );
    let (tree, report) = pools("10.0.0.0/24,name=a\n10.0.1.0/24,name=b,next=a\n[pppoe]\nip-pool=a");
    assert_eq!(tree["pools"]["b"]["next"], Value::Null, "a would no longer be the default");
    assert_skipped(&report, &[("[ip-pool]", "is a default")]);
}

/// A RouterOS export with a PPPoE server, whose default profile has the pool `a`. The profile `late` has the pool `b`.
const TWO_POOLS: &str = "/ip pool\nadd name=a ranges=10.1.0.2-10.1.0.254\nadd name=b ranges=10.2.0.2-10.2.0.254\n\
    /ppp profile\nset *0 local-address=10.1.0.1 remote-address=a rate-limit=1M\nadd name=late local-address=10.1.0.1 remote-address=b\n\
    /interface pppoe-server server\nadd disabled=no interface=ether2\n";

#[test]
fn imported_networks_are_withheld_until_the_cut_over_and_not_again() {
    let (mut tree, _) = valid(ROUTEROS);
    let migration = Configuration::check(&tree).unwrap().migration;
    for (network, want) in [
        ("198.51.100.0/24", true),
        ("203.0.113.16/28", true),
        ("2001:db8:7000::/36", true),
        ("10.254.0.1/32", false),
    ] {
        assert_eq!(migration.withholds(network.parse().unwrap()), want, "{network}");
    }
    tree.as_object_mut().unwrap().remove("migration");
    let (tree, _) = import(tree, ROUTEROS.as_bytes(), &ConvertQuery::default()).unwrap();
    assert_eq!(tree["migration"], Value::Null);
}

#[test]
fn the_note_about_the_cut_over_names_every_dhcp_pool() {
    let (_, report) = valid(&format!(
        "{TWO_POOLS}/ip pool\nadd name=d ranges=10.5.0.9-10.5.0.99\n/ip dhcp-server\nadd address-pool=d interface=lan name=lan\n\
         /ip dhcp-server network\nadd address=10.5.0.0/24 gateway=10.5.0.1\n\
         /ip dhcp-server lease\nadd address=10.5.0.200 mac-address=02:00:00:00:00:07 server=lan"
    ));
    let note = report.notes.iter().find(|note| note.contains("`first_packet`")).unwrap();
    assert!(note.ends_with(": d, fixed-d."), "{note}");
}

#[test]
fn dhcp_without_a_login_is_open_only_where_there_is_no_other_login() {
    let routeros = "/ip pool\nadd name=d ranges=10.5.0.9-10.5.0.99\n/ip dhcp-server\nadd address-pool=d interface=lan\n\
        /ip dhcp-server network\nadd address=10.5.0.0/24 gateway=10.5.0.1\n";
    let accel_ppp = "[ipoe]\nnoauth=1\nip-pool=d\ngw-ip-address=10.5.0.1/24\n[ip-pool]\n10.5.0.9-99,d\n[modules]\nipoe\nippool\n";
    let vyos = [
        "authentication mode noauth",
        "client-ip-pool d range 10.5.0.0/24",
        "default-pool d",
        "gateway-address 10.5.0.1/24",
    ];
    let vyos = vyos.map(|setting| format!("set service ipoe-server {setting}\n")).concat();
    let rows = [
        (routeros, TWO_POOLS),
        (routeros, "/ip hotspot\nadd interface=lan"),
        (routeros, "/ip dhcp-server\nadd address-pool=static-only interface=ether3"),
        (accel_ppp, "pppoe # for the south"),
        (&vyos, "set service pppoe-server interface eth1"),
    ];
    for (open, login) in rows {
        for (text, on_request, note) in [
            (open.to_owned(), Value::Null, "set `dhcp.customers_only` to false"),
            (format!("{open}{login}"), json!(true), "only known customers"),
        ] {
            let (tree, report) = valid(&text);
            assert_eq!(tree["pools"]["d"]["on_request"], on_request, "{text}");
            assert!(report.notes.iter().any(|text| text.contains(note)), "{text}");
        }
    }
}

#[test]
fn a_fixed_address_gets_a_pool_in_its_dhcp_network_or_a_note() {
    let (tree, report) = valid(&format!(
        "{ROUTEROS}/ip dhcp-server lease\nadd address=198.51.100.5\nadd address=198.51.100.20\n\
         /ppp secret\nadd name=b remote-address=192.0.2.77\nadd name=c remote-address=192.0.2.78 service=l2tp"
    ));
    let pool = &tree["pools"]["fixed-cable"];
    assert_eq!(
        (&pool["range"], &pool["on_request"]),
        (&json!("198.51.100.2-198.51.100.9"), &json!(true))
    );
    assert!(
        report.notes.iter().any(|note| note.contains("pools: 1, such as 192.0.2.77")),
        "{:?}",
        report.notes
    );
    assert_eq!(report.customers, 4);
}

#[test]
fn a_corrected_file_removes_the_servers_of_the_first_import() {
    let corrected = ACCEL_PPP.replace("server=192.0.2.11", "#");
    let (again, _) =
        import(valid(ACCEL_PPP).0, corrected.as_bytes(), &ConvertQuery::default()).unwrap();
    assert_eq!(again, valid(&corrected).0);
}

#[test]
fn of_several_groups_one_must_be_named() {
    let candidate = json!({ "groups": { "north": group(1), "south": group(2) } });
    let with = |group: Option<&str>| {
        let query = ConvertQuery { group: group.map(str::to_owned), ..ConvertQuery::default() };
        import(candidate.clone(), VYOS.as_bytes(), &query)
    };
    for wrong in [None, Some("west")] {
        assert!(format!("{:?}", with(wrong).unwrap_err()).contains("--group: north, south"));
    }
    let tree = with(Some("south")).unwrap().0;
    assert_eq!(
        (&tree["pools"]["home"]["group"], &tree["radius"]["nas_address"]),
        (&json!("south"), &json!("10.254.0.2"))
    );
}

#[test]
fn other_and_oversized_files_are_refused_with_the_cause() {
    assert!(refusal("{\"pools\": {}}").contains("bngctl config load"));
    assert!(refusal("\0\0\0\0binary").contains("is not an accel-ppp.conf"));
    assert!(refusal("[modules]\npptp\n").contains("no enabled PPPoE"));
    assert!(
        refusal(&format!("[modules]\npppoe\n{}", "a\n".repeat(200_000)))
            .contains("more than 200000 settings")
    );
    let queues = "add target=10.0.0.1\n\n".repeat(3000);
    let (_, report) =
        valid(&format!("/interface pppoe-server server\nadd interface=a\n/queue simple\n{queues}"));
    assert_eq!(
        report.skipped_access()[0].lines_text(),
        "4, 6, 8, 10, 12, 14, 16, 18 and 2992 more"
    );
}

#[test]
fn a_routeros_profile_keeps_its_guaranteed_rates() {
    let profile = "/ppp profile\nadd name=sla rate-limit=\"10M/50M 0/0 0/0 0/0 3 20M/5M\"\n";
    let (tree, report) = valid(&format!("{ROUTEROS}{profile}"));
    let plan = &tree["plans"]["sla"];
    assert_eq!([&plan["guaranteed_down"], &plan["guaranteed_up"]], ["5mbit", "10mbit"]);
    assert!(report.skipped.iter().any(|one| one.reason == "its priority has no equivalent"));
}
