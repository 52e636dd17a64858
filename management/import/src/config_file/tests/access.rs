//! Tests of what opens or shuts access: it is converted, or reported as such.

use super::*;

const RADIUS: &str =
    "/ppp aaa\nset use-radius=yes\n/radius\nadd address=192.0.2.10 secret=s3cret service=ppp\n";

/// Returns the settings that need an acknowledgement.
pub(super) fn lost(report: &ConvertReport) -> Vec<&str> {
    report.skipped_access().into_iter().map(|one| one.setting.as_str()).collect()
}

/// Imports a gateway with two pools and RADIUS. `rules` begin in the filter table.
pub(super) fn with_rules(rules: &str) -> (Value, ConvertReport) {
    valid(&format!("{TWO_POOLS}{RADIUS}/ip firewall filter\n{rules}"))
}

#[test]
fn a_list_that_the_firewall_drops_or_redirects_becomes_a_filter() {
    let rows = [
        "add action=drop chain=forward src-address-list=late",
        "add action=reject chain=forward connection-state=new in-interface=all-ppp src-address-list=late",
        "add action=jump chain=forward jump-target=cut src-address-list=late\n\
         add action=accept chain=cut dst-limit=2,0,src-address/1m40s dst-port=53 protocol=udp\nadd action=drop chain=cut",
        "add action=jump chain=forward jump-target=billing\nadd action=drop chain=billing src-address-list=late",
        "add action=drop chain=forward out-interface=wan src-address-list=late\n\
         /ip firewall nat\nadd action=masquerade chain=srcnat out-interface=wan",
        "add action=drop chain=forward dst-port=!80 protocol=tcp src-address-list=late\n\
         /ip firewall nat\nadd action=redirect chain=dstnat dst-port=80 protocol=tcp src-address-list=late to-ports=8080",
        "/ip firewall raw\nadd action=drop chain=prerouting src-address-list=late\n\
         /ip firewall address-list\nadd address=0.0.0.0 list=late",
    ];
    for rules in rows {
        let (tree, report) = with_rules(rules);
        assert_eq!(tree["walled_garden"], json!({ "filters": ["late"] }), "{rules}");
        assert_eq!(lost(&report), [""; 0], "{rules}");
        assert!(report.access.iter().any(|note| note.ends_with("filters: late.")), "{rules}");
    }
}

#[test]
fn a_list_that_no_rule_blocks_is_ignored_when_radius_names_it() {
    let (tree, report) = with_rules(
        "add action=accept chain=forward dst-port=25 protocol=tcp src-address-list=business\n\
         add action=accept chain=forward dst-address=192.0.2.53 src-address-list=late\n\
         add action=drop chain=forward src-address-list=late",
    );
    assert_eq!(tree["radius"]["ignored"], json!(["business"]));
    assert_eq!(tree["walled_garden"]["filters"], json!(["late"]));
    assert!(report.notes.iter().any(|note| note.ends_with("without effect: business.")));
}

#[test]
fn the_exceptions_and_the_payment_page_join_the_existing_garden() {
    let file = format!(
        "{TWO_POOLS}{RADIUS}/ip firewall address-list\nadd address=198.51.100.0/28 list=banks\n/ip firewall filter\n\
         add action=accept chain=forward dst-address=10.1.0.0/24\n\
         add action=accept chain=forward dst-address=192.0.2.53 dst-port=53 protocol=udp src-address-list=late\n\
         add action=accept chain=forward dst-address=203.0.113.9 src-address-list=late\n\
         add action=drop chain=forward dst-address-list=!banks src-address-list=late\n\
         add action=accept chain=forward dst-address=203.0.113.77\n/ip firewall nat\n\
         add action=dst-nat chain=dstnat dst-port=80 protocol=tcp src-address-list=late to-addresses=192.0.2.80 to-ports=81"
    );
    let garden = json!({ "filters": ["other"], "allowed": ["192.0.2.1"] });
    let candidate = json!({ "groups": { "south": group(1) }, "walled_garden": garden });
    let (tree, report) = import(candidate, file.as_bytes(), &ConvertQuery::default()).unwrap();
    let want = json!({
        "filters": ["other", "late"], "url": "http://192.0.2.80:81/",
        "allowed": ["192.0.2.1", "192.0.2.80/32", "198.51.100.0/28", "203.0.113.9/32"],
    });
    assert_eq!((&tree["walled_garden"], lost(&report)), (&want, vec![]));
    assert_eq!(Configuration::check(&tree).err(), None);
}

#[test]
fn ordinary_rules_restrict_nobody_and_need_no_acknowledgement() {
    let (tree, report) = with_rules(
        "add action=accept chain=input connection-state=established,related\n\
         add action=drop chain=input src-address-list=!staff\nadd action=drop chain=input\n\
         add action=fasttrack-connection chain=forward connection-state=established,related\n\
         add action=drop chain=forward connection-state=invalid\n\
         add action=drop chain=forward connection-nat-state=!dstnat connection-state=new in-interface-list=WAN\n\
         add action=drop chain=forward dst-port=25 protocol=tcp src-address=10.1.0.0/24\n\
         add action=drop chain=forward dst-address=10.200.0.0/16 src-address=10.1.0.0/24\n\
         add action=drop chain=forward dst-address-list=gambling\n\
         add action=drop chain=forward connection-limit=200,32 protocol=tcp src-address=10.1.0.0/24\n\
         add action=add-src-to-address-list address-list=scanners chain=input protocol=tcp psd=21,3s,3,1\n\
         add action=drop chain=forward src-address-list=scanners\n\
         add action=drop chain=forward src-address-list=bogons\n\
         add action=drop chain=forward src-address-list=attackers\n\
         add action=drop chain=forward src-address-list=!ours\n\
         add action=drop chain=forward in-interface-list=WAN src-address=10.1.0.0/24\n\
         add action=jump chain=forward connection-state=new jump-target=flood src-address=10.1.0.0/24\n\
         add action=return chain=flood dst-limit=32,32,src-address/10s\nadd action=drop chain=flood\n\
         add action=jump chain=forward jump-target=icmp protocol=icmp\nadd action=drop chain=icmp\n\
         add action=accept chain=forward src-address=10.0.0.0/14\nadd action=drop chain=forward\n\
         /ip firewall nat\nadd action=masquerade chain=srcnat out-interface-list=WAN\n\
         add action=redirect chain=dstnat dst-port=53 protocol=udp src-address=10.1.0.0/24\n\
         add action=dst-nat chain=dstnat dst-port=80 in-interface-list=WAN protocol=tcp to-addresses=10.1.0.9\n\
         /ip firewall address-list\nadd address=10.0.0.0/8 list=bogons\nadd address=192.168.7.0/24 list=bogons\n\
         add address=casino.example.net list=gambling\n\
         add address=203.0.113.0/24 list=attackers\nadd address=10.0.0.0/14 list=ours\n\
         /ip hotspot profile\nset [ find default=yes ] html-directory=hotspot\n\
         /system scheduler\nadd name=backup on-event=\"/system backup save\"",
    );
    assert_eq!(report.skipped_access(), [] as [&SkippedSetting; 0]);
    assert_eq!([&tree["walled_garden"], &tree["pools"]["a"]["restricted"]], [&Value::Null; 2]);
}

#[test]
fn a_block_that_is_not_converted_comes_first_and_restricts_no_pool() {
    let rows = [
        ("add action=drop chain=forward src-address=10.1.0.7", "no whole pool"),
        ("add action=drop chain=forward src-address=10.250.0.0/24", "no whole pool"),
        (
            "add action=drop chain=forward src-address-list=l\n/ip firewall address-list\nadd address=10.1.0.7 list=l",
            "no whole pool",
        ),
        ("add action=drop chain=forward src-mac-address=02:00:00:00:00:07", "blocks a subscriber"),
        ("add action=drop chain=forward dst-address=10.1.0.7", "blocks a subscriber"),
        ("add action=drop chain=forward in-interface=<pppoe-ann>", "blocks a subscriber"),
        (
            "/interface bridge filter\nadd action=drop chain=input src-mac-address=02:00:00:00:00:07",
            "blocks a subscriber",
        ),
        ("add action=drop chain=forward src-address-list=!paid", "let only some"),
        (
            "add action=accept chain=forward src-address-list=paid\nadd action=drop chain=forward",
            "let only some",
        ),
        ("add action=drop chain=forward protocol=tcp src-address-list=late", "a part of"),
        ("add action=drop chain=forward out-interface=ether5 src-address-list=late", "a part of"),
        (
            "/ip firewall nat\nadd action=redirect chain=dstnat dst-port=80 protocol=tcp src-address=10.1.0.0/24",
            "a part of",
        ),
        ("add action=jump chain=forward jump-target=ppp", "Filter-Id"),
        (
            "add action=drop chain=forward dst-address-list=!bank src-address-list=late\n\
          /ip firewall address-list\nadd address=pay.example.net list=bank",
            "host names",
        ),
        ("/ppp profile\nadd incoming-filter=cut name=cut", "its chain"),
        ("/system scheduler\nadd name=due on-event=\"/ppp secret disable ann\"", "scripts"),
        ("/ip hotspot\nadd interface=lan", "hotspot"),
        ("/radius\nadd address=aaa.example.net secret=s3cret service=ppp", "host name"),
    ];
    for (rules, reason) in rows {
        let (tree, report) = with_rules(rules);
        let first = &report.skipped[0];
        assert!(first.concerns_access && first.reason.contains(reason), "{rules}: {first:?}");
        assert_eq!(tree["pools"]["a"]["restricted"], Value::Null, "{rules}");
    }
    let without_radius = format!(
        "{TWO_POOLS}/ip firewall filter\nadd action=drop chain=forward src-address-list=late"
    );
    assert_eq!(lost(&valid(&without_radius).1), ["/ip firewall filter"]);
}

#[test]
fn a_redirect_restricts_a_profile_unless_everybody_has_that_profile() {
    let redirect = "/ip firewall nat\nadd action=redirect chain=dstnat dst-port=80,443 protocol=tcp src-address-list=web\n";
    let (tree, report) =
        valid(&format!("{TWO_POOLS}{redirect}/ppp profile\nadd address-list=web name=due"));
    assert_eq!((&tree["plans"]["due"]["restricted"], lost(&report)), (&json!(true), vec![]));
    let (tree, report) =
        valid(&(TWO_POOLS.replace("set *0", "set *0 address-list=web") + redirect));
    assert_eq!(tree["plans"]["default"]["restricted"], Value::Null);
    assert_eq!(lost(&report), ["/ip firewall nat"]);
}

#[test]
fn a_ppp_server_without_a_pool_gets_one_around_its_address() {
    let routeros = |address: &str| {
        format!(
            "/ppp profile\nadd local-address={address} name=all rate-limit=1M\n\
             /interface pppoe-server server\nadd default-profile=all interface=ether2\n{RADIUS}"
        )
    };
    let accel_ppp =
        "[modules]\npppoe\nradius\n[radius]\ngw-ip-address=10.0.1.1\nserver=192.0.2.10,s3cret";
    let rows = [
        (routeros("10.0.1.1"), "10.0.1.2-10.0.1.254", json!("all")),
        (routeros("198.51.100.1"), "198.51.100.2-198.51.100.2", json!("all")),
        (accel_ppp.to_owned(), "10.0.1.2-10.0.1.254", Value::Null),
    ];
    for (text, range, plan) in rows {
        let (tree, report) = valid(&text);
        let pool = &tree["pools"]["assigned"];
        assert_eq!(
            json!([pool["range"], pool["plan"], pool["on_request"]]),
            json!([range, plan, null])
        );
        assert_eq!(lost(&report), [""; 0], "{text}");
    }
}

#[test]
fn a_pool_that_only_radius_can_name_is_taken_with_its_block() {
    let (tree, report) = with_rules(
        "add action=drop chain=forward src-address=10.3.0.0/24\n/ip pool\nadd name=due ranges=10.3.0.2-10.3.0.254\n\
         add name=lan ranges=10.4.0.2-10.4.0.254\n/ip dhcp-server\nadd address-pool=lan disabled=yes interface=lan",
    );
    let pool = &tree["pools"]["due"];
    assert_eq!(
        json!([pool["on_request"], pool["restricted"], pool["gateway"]]),
        json!([true, true, "10.1.0.1"])
    );
    assert_eq!((&tree["pools"]["lan"], lost(&report)), (&Value::Null, vec![]));
}

#[test]
fn nobody_whom_routeros_admits_is_refused() {
    let servers = (1..=20).map(|n| format!("add interface=vlan{n} service-name=site{n}\n"));
    let file = format!(
        "/ppp profile\nset *0 local-address=10.1.0.1 only-one=yes\n/interface pppoe-server server\n{}",
        String::from_iter(servers)
    );
    let (tree, report) = valid(&format!("{file}{RADIUS}"));
    assert_eq!([&tree["pppoe"]["services"], &tree["pppoe"]["sessions"]], [&Value::Null; 2]);
    assert_eq!(lost(&report), [""; 0]);
    let earlier = json!({ "groups": { "south": group(1) }, "pppoe": { "services": ["site1"] } });
    let (tree, _) = import(earlier, file.as_bytes(), &ConvertQuery::default()).unwrap();
    assert_eq!(tree["pppoe"]["services"], Value::Null);
    assert_eq!(valid(&file).0["pppoe"]["sessions"], json!({ "per_user": 1, "beyond": "deny" }));
}

#[test]
fn l4_redirect_becomes_a_filter_or_needs_an_acknowledgement() {
    let ipoe = |lines: &str| {
        valid(&format!(
            "[modules]\nipoe\nradius\n[radius]\nserver=192.0.2.10,s3cret\n[ipoe]\ngw-ip-address=10.5.0.1/24\n{lines}"
        ))
    };
    let (tree, report) =
        ipoe("attr-l4-redirect=L4-Redirect\nl4-redirect-on-reject=300\nl4-redirect-table=4");
    let mapping =
        json!({ "import-l4-redirect": { "attribute": "L4-Redirect", "meaning": "filter" } });
    assert_eq!(
        (&tree["radius"]["attributes"], &tree["radius"]["on_reject"]),
        (&mapping, &json!("restrict"))
    );
    assert_eq!((&tree["walled_garden"], lost(&report)), (&json!({ "filters": ["1"] }), vec![]));
    assert_eq!(tree["radius"]["ignored"], json!(["0"]));
    for (lines, setting) in [
        ("attr-l4-redirect=Our-Redirect", "[ipoe] attr-l4-redirect"),
        ("attr-l4-redirect=4\nvendor=Ours", "[ipoe] attr-l4-redirect"),
        ("attr-l4-redirect-ipset=L4-Redirect-Ipset", "[ipoe] attr-l4-redirect-ipset"),
        ("[radius]\ndefault-realm=example.net", "[radius] default-realm"),
        ("[radius]\nstrip-realm=1", "[radius] strip-realm"),
        ("username=lua:line", "[ipoe] username"),
        ("interface=eth1,start=up,username=ifname", "[ipoe] interface"),
        ("interface=eth1,mode=L2", "[ipoe] interface"),
        ("interface=eth1,mode=L2\nusername=ifname", "[ipoe] username"),
        ("[pppd-compat]\nip-up=/etc/ppp/ip-up\n[modules]\npppd_compat", "[pppd-compat] ip-up"),
    ] {
        assert_eq!(lost(&ipoe(lines).1), [setting]);
    }
}

#[test]
fn a_vyos_rule_concerns_access_only_if_it_drops_all_that_some_sources_forward() {
    let rows = [
        ("ipv4 forward filter", "source group address-group late", true),
        ("name CUSTOMERS", "source address 100.64.0.77", true),
        ("ipv4 input filter", "source group address-group late", false),
        ("name WAN_LOCAL", "source address 203.0.113.9", false),
        ("ipv4 forward filter", "state invalid", false),
    ];
    for (set, condition, is_lost) in rows {
        let rule = format!("set firewall {set} rule 10");
        let (_, report) = valid(&format!("{VYOS}{rule} action drop\n{rule} {condition}\n"));
        assert_eq!(lost(&report) == ["firewall"], is_lost, "{set} {condition}");
    }
}

#[test]
fn vyos_ipoe_with_radius_logs_in_by_interface_and_needs_an_acknowledgement() {
    for (mode, count) in [("radius", 1), ("noauth", 0), ("local", 0)] {
        let (_, report) = valid(&format!(
            "set service ipoe-server interface eth1 client-subnet 10.20.0.0/24\n\
             set service ipoe-server authentication mode {mode}\n\
             set service ipoe-server authentication radius server 192.0.2.10 key s3cret\n"
        ));
        let lost = report.skipped_access();
        let by_name = lost.iter().filter(|one| one.reason.contains("the interface's name"));
        assert_eq!(by_name.count(), count, "{mode}");
    }
}

#[test]
fn a_rate_that_is_not_taken_needs_an_acknowledgement() {
    let routeros = |lines: &str| format!("{TWO_POOLS}{lines}\n");
    let accel_ppp = |lines: &str| format!("{ACCEL_PPP}\n[shaper]\n{lines}\n");
    let rows = [
        (routeros("/queue simple\nadd max-limit=1M/1M target=10.1.0.9"), Some("/queue simple")),
        (routeros("/queue tree\nadd max-limit=1M parent=global"), Some("/queue tree")),
        (routeros("/queue simple\nadd disabled=yes max-limit=1M/1M target=10.1.0.9"), None),
        (routeros("/queue type\nadd kind=pcq name=fair"), None),
        (routeros("/ppp profile\nadd name=x rate-limit=fast"), Some("/ppp profile rate-limit")),
        (
            routeros("/ppp profile\nadd name=x parent-queue=tower"),
            Some("/ppp profile parent-queue"),
        ),
        (accel_ppp("rate-limit=fast"), Some("[shaper] rate-limit")),
        (accel_ppp("time-range=1,7:00-20:00"), Some("[shaper] time-range")),
        (accel_ppp("down-limiter=htb"), None),
        (format!("{VYOS}set qos policy shaper all bandwidth '1mbit'\n"), Some("qos")),
    ];
    for (text, want) in rows {
        let (_, report) = valid(&text);
        let is_about_rates = |setting: &&str| {
            ["/queue", "/ppp profile", "[shaper]", "qos"]
                .iter()
                .any(|start| setting.starts_with(start))
        };
        assert_eq!(lost(&report).into_iter().find(is_about_rates), want, "{text}");
    }
}
