//! Tests that a rule is judged by whom it singles out, whatever its table.

use super::access::{lost, with_rules};
use super::*;
use std::assert_matches;

const MASQUERADE: &str = "\n/ip firewall nat\nadd action=masquerade chain=srcnat out-interface=wan";

/// Asserts that the rules restrict nobody, and returns the reasons that need an acknowledgement.
fn reasons(rules: &str) -> Vec<String> {
    let (tree, report) = with_rules(rules);
    assert_eq!(tree["walled_garden"], Value::Null, "{rules}");
    assert_eq!(tree["pools"]["a"]["restricted"], Value::Null, "{rules}");
    report.skipped_access().into_iter().map(|one| one.reason.clone()).collect()
}

#[test]
fn an_unconverted_rule_for_a_list_needs_an_acknowledgement_and_names_the_list() {
    let rows = [
        "add action=drop chain=forward dst-address-list=late",
        "add action=drop chain=forward dst-address-list=late in-interface=wan",
        "add action=drop chain=forward protocol=tcp src-address-list=late",
        "/ip firewall nat\nadd action=accept chain=srcnat src-address-list=late",
        "/ip firewall nat\nadd action=masquerade chain=srcnat src-address-list=!late",
        "/ip firewall nat\nadd action=redirect chain=dstnat dst-port=53 protocol=udp src-address-list=late",
        "/ip firewall nat\nadd action=redirect chain=dstnat dst-port=80 protocol=tcp src-address-list=late",
        "/ip firewall nat\nadd action=dst-nat chain=dstnat dst-port=80 protocol=tcp src-address-list=late to-addresses=192.0.2.9\n\
         /ppp profile\nadd address-list=late name=silver",
        "/ip firewall mangle\nadd action=mark-routing chain=prerouting new-routing-mark=cut src-address-list=late",
        "add action=drop chain=forward packet-mark=p\n/ip firewall mangle\n\
         add action=mark-connection chain=prerouting new-connection-mark=c src-address-list=late\n\
         add action=mark-packet chain=prerouting connection-mark=c new-packet-mark=p",
    ];
    for rules in rows {
        let reasons = reasons(&format!("{rules}{MASQUERADE}"));
        assert_matches!(&reasons[..], [one] if one.contains("\"late\""), "{rules}: {reasons:?}");
    }
}

#[test]
fn a_rule_for_one_pool_or_one_profile_needs_an_acknowledgement() {
    let profile = "\n/ppp profile\nadd interface-list=SOME name=some";
    let rows = [
        "/routing rule\nadd action=drop src-address=10.1.0.0/24",
        "/ip route rule\nadd src-address=10.1.0.0/24 table=cut",
        "add action=drop chain=forward dst-address=10.1.0.0/24",
        "add action=drop chain=forward in-interface-list=SOME",
        "add action=accept chain=forward in-interface-list=SOME\nadd action=drop chain=forward",
        "/ip firewall nat\nadd action=accept chain=srcnat src-address=10.1.0.7",
        "/ip firewall nat\nadd action=masquerade chain=srcnat src-address=!10.1.0.0/24",
        "add action=drop chain=forward out-interface=backup src-address=10.1.0.0/24\n\
         /ip firewall nat\nadd action=masquerade chain=srcnat out-interface=backup",
        "/interface ethernet\nset [ find default-name=ether2 ] arp=reply-only\n\
         /ip arp\nadd address=10.1.0.5 interface=ether2 mac-address=02:00:00:00:00:01",
    ];
    for rules in rows {
        assert_eq!(reasons(&format!("{rules}{MASQUERADE}{profile}")).len(), 1, "{rules}");
    }
}

#[test]
fn a_rule_that_leaves_everybody_the_internet_needs_no_acknowledgement() {
    let to_management = format!(
        "add action=drop chain=forward out-interface=mgmt src-address=10.1.0.0/24{MASQUERADE}"
    );
    let rows = [
        &to_management,
        "add action=drop chain=forward out-interface-list=MGMT src-address=10.0.0.0/14",
        "add action=drop chain=forward in-interface=ether1 src-address=10.1.0.0/24",
        "add action=drop chain=forward connection-state=new dst-address=10.1.0.0/24",
        "/routing rule\nadd action=lookup src-address=10.0.0.0/14 table=second\nadd src-address=198.51.100.2 table=second",
        "/ip firewall mangle\nadd action=mark-packet chain=forward new-packet-mark=queued src-address-list=gold\n\
         add action=change-mss chain=forward new-mss=1400 protocol=tcp src-address-list=gold",
        "/interface vlan\nadd arp=reply-only interface=ether2 name=v vlan-id=7\n\
         /ip arp\nadd address=192.0.2.5 interface=ether1 mac-address=02:00:00:00:00:01",
    ];
    for rules in rows {
        assert_eq!(reasons(rules), [""; 0], "{rules}");
    }
}

#[test]
fn drops_of_most_tcp_and_udp_together_make_a_filter() {
    let rows = [
        ("", ""),
        ("dst-port=!80,85,443,445", "dst-port=!53"),
        ("dst-port=1-65535", "dst-port=0-52,54-65535"),
    ];
    for (tcp, udp) in rows {
        let (tree, report) = with_rules(&format!(
            "add action=drop chain=forward protocol=udp {udp} src-address-list=late\n\
             add action=drop chain=forward protocol=tcp {tcp} src-address-list=late\n\
             add action=drop chain=forward dst-address-list=late\n\
             /ip firewall nat\nadd action=accept chain=srcnat src-address-list=late"
        ));
        assert_eq!(tree["walled_garden"], json!({ "filters": ["late"] }), "{tcp}");
        assert_eq!(lost(&report), [""; 0], "{tcp}");
    }
}

#[test]
fn a_vyos_rule_concerns_access_if_it_tells_the_pools_apart() {
    // `F` stands for the forward chain, and `N` for a rule of destination NAT.
    let rows = [
        (
            "F default-action drop; F rule 1 action accept; F rule 1 source address 100.64.0.0/16",
            true,
        ),
        (
            "F rule 1 action accept; F rule 1 source address 100.64.0.0/16; F rule 2 action drop",
            true,
        ),
        ("F rule 1 action drop; F rule 1 source address !100.64.0.0/16", true),
        ("F rule 1 action drop; F rule 1 destination address 10.20.0.0/24", true),
        (
            "N source address 10.20.0.0/24; N protocol tcp; N destination port 80; N translation address 192.0.2.80",
            true,
        ),
        (
            "policy route CUT rule 1 source address 10.20.0.0/24; policy route CUT rule 1 set table 9",
            true,
        ),
        ("nat source rule 1 exclude; nat source rule 1 source group address-group late", true),
        ("F rule 1 action accept; F rule 1 source address 100.64.0.0/16", false),
        (
            "F default-action drop; F rule 1 action accept; F rule 1 source address 100.64.0.0/16; \
             F rule 2 action accept; F rule 2 source address 10.20.0.0/24",
            false,
        ),
        (
            "firewall group network-group B network 10.0.0.0/8; F rule 1 action drop; F rule 1 source group network-group B",
            false,
        ),
        (
            "firewall group network-group P network 10.20.0.0/24; firewall group network-group P network 100.64.0.0/16; \
             F rule 1 action drop; F rule 1 source group network-group !P",
            false,
        ),
        (
            "N destination address 192.0.2.7; N destination port 80; N translation address 10.20.0.9",
            false,
        ),
    ];
    for (statements, is_lost) in rows {
        let mut text = VYOS.to_owned();
        for statement in statements.split("; ") {
            let statement = statement
                .replace("F ", "firewall ipv4 forward filter ")
                .replace("N ", "nat destination rule 1 ");
            text += &format!("set {statement}\n");
        }
        assert_eq!(lost(&valid(&text).1).len(), usize::from(is_lost), "{statements}");
    }
}

#[test]
fn a_drop_towards_a_customer_of_the_file_is_left_to_the_customer_import() {
    let (_, report) = with_rules(
        "add action=drop chain=forward dst-address-list=late\n/ip firewall address-list\nadd address=10.1.0.7 list=late\n\
         /ppp secret\nadd name=ann password=s3cret remote-address=10.1.0.7",
    );
    assert!(report.access.iter().any(|note| note.contains("The customer import asks")));
}

#[test]
fn a_drop_after_a_wide_accept_restricts_nobody_and_needs_an_acknowledgement() {
    for source in ["src-address=10.1.0.0/24", "src-address-list=clients"] {
        let drop = format!("add action=drop chain=forward {source}{MASQUERADE}");
        let tcp = format!("protocol=tcp {source}");
        for accepted in ["in-interface=all-ppp out-interface=wan", "out-interface=wan", &tcp] {
            let rules = format!("add action=accept chain=forward {accepted}\n{drop}");
            assert_eq!(reasons(&rules).len(), 1, "{rules}");
        }
        for accepted in ["in-interface=mgmt", "out-interface=mgmt", "dst-port=80 protocol=tcp"] {
            let rules = format!("add action=accept chain=forward {accepted}\n{drop}");
            let (tree, report) = with_rules(&rules);
            let is_blocked =
                tree["pools"]["a"]["restricted"] == true || tree["walled_garden"].is_object();
            assert_eq!((is_blocked, lost(&report)), (true, vec![]), "{rules}");
        }
    }
}
