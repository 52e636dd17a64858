//! Tests that NAT which serves more or fewer subscribers than it did needs an acknowledgement.

use super::access::{lost, with_rules};
use super::*;
use std::assert_matches;

const WITHOUT_POOL: &str = "/ppp profile\nadd local-address=10.20.0.1 name=all\n\
    /interface pppoe-server server\nadd default-profile=all interface=ether2\n";

fn source_nat(rules: &[&str]) -> String {
    let rules = String::from_iter(rules.iter().map(|rule| format!("add chain=srcnat {rule}\n")));
    format!("/ip firewall nat\n{rules}")
}

/// Asserts that exactly one setting needs an acknowledgement, for this reason.
#[track_caller]
fn assert_lost(report: &ConvertReport, reason: &str) {
    let lost = report.skipped_access();
    assert_matches!(lost[..], [one] if one.reason.contains(reason), "{reason}: {lost:?}");
}

#[test]
fn one_address_with_too_few_blocks_becomes_an_snat_rule() {
    let (tree, report) = with_rules(&source_nat(&["action=src-nat to-addresses=203.0.113.2"]));
    let rule =
        json!({ "nat_type": "snat", "src_addr": "10.0.0.0/8", "redirect_addr": "203.0.113.2" });
    assert_eq!(tree["firewall"]["nat"], json!({ "import-10-0-0-0-8": rule }));
    assert_eq!((&tree["pools"]["a"]["nat"], lost(&report)), (&Value::Null, vec![]));
}

#[test]
fn masquerading_becomes_cgnat_if_the_core_address_has_enough_blocks() {
    let file = format!("{TWO_POOLS}{}", source_nat(&["action=masquerade"]));
    let (tree, report) = valid(&file.replace(".254", ".60"));
    for pool in ["a", "b"] {
        assert_eq!(tree["pools"][pool]["nat"]["public"], "10.254.0.1");
    }
    assert_eq!((&tree["firewall"], lost(&report)), (&Value::Null, vec![]));

    let (tree, _) = valid(&file);
    assert_eq!(tree["firewall"]["nat"]["import-10-0-0-0-8"]["nat_type"], "masquerade");
}

#[test]
fn a_wider_rule_leaves_a_pool_its_own_public_address() {
    let (tree, report) = with_rules(&source_nat(&[
        "action=src-nat src-address=10.1.0.0/24 to-addresses=203.0.113.2",
        "action=masquerade",
    ]));
    for rule in tree["firewall"]["nat"].as_object().unwrap().values() {
        let network = if rule["nat_type"] == "snat" { "10.1.0." } else { "10.2.0." };
        assert!(rule["src_addr"].as_str().unwrap().starts_with(network), "{rule}");
    }
    assert_eq!(lost(&report), [""; 0]);
}

#[test]
fn several_addresses_with_too_few_blocks_need_an_acknowledgement() {
    let (_, report) = with_rules(&source_nat(&["action=same to-addresses=203.0.113.2/31"]));
    assert_lost(&report, "only 504 of");
}

#[test]
fn nat_beyond_a_guessed_pool_is_kept_or_needs_an_acknowledgement() {
    let rows = [
        ("action=src-nat src-address=10.20.0.0/16 to-addresses=203.0.113.0/28", true),
        ("action=src-nat to-addresses=203.0.113.0/28", true),
        (
            "action=masquerade src-address=10.20.0.0/24\nadd action=masquerade chain=srcnat src-address=10.30.0.0/16",
            true,
        ),
        ("action=src-nat src-address=10.20.0.0/24 to-addresses=203.0.113.0/28", false),
        ("action=src-nat src-address=10.20.0.0/16 to-addresses=203.0.113.2", false),
        ("action=masquerade src-address=10.20.0.0/16", false),
    ];
    for (rule, is_lost) in rows {
        let (_, report) = valid(&format!("{WITHOUT_POOL}{}", source_nat(&[rule])));
        assert_eq!(lost(&report).len(), usize::from(is_lost), "{rule}");
    }
}

#[test]
fn a_private_pool_without_nat_needs_an_acknowledgement_if_the_gateway_translates() {
    let first = "action=masquerade src-address=10.1.0.0/24";
    let rows: [&[&str]; 4] = [
        &[first],
        &[first, "action=masquerade src-address=10.2.0.7"],
        &["action=accept src-address=10.2.0.0/24", "action=masquerade"],
        &[
            first,
            "action=src-nat src-address=10.2.0.0/25 to-addresses=203.0.113.1",
            "action=src-nat src-address=10.2.0.128/25 to-addresses=203.0.113.9",
        ],
    ];
    for rules in rows {
        let (_, report) = with_rules(&source_nat(rules));
        assert_lost(&report, "the pool b gets no NAT");
        assert!(!report.notes.iter().any(|note| note.contains("set their `nat`")), "{rules:?}");
    }
    let debtors = "set service pppoe-server client-ip-pool due range 10.99.0.0/24\n";
    assert_lost(&valid(&format!("{VYOS}{debtors}")).1, "the pool due gets no NAT");
}

#[test]
fn port_blocks_for_a_part_of_a_pool_need_an_acknowledgement() {
    let (_, report) = with_rules(&source_nat(&[
        "action=netmap src-address=10.1.0.0/25 to-addresses=203.0.113.0/28 to-ports=2000-2999",
        "action=masquerade src-address=10.2.0.0/24",
    ]));
    assert_lost(&report, "decides which subscribers get NAT");
}

#[test]
fn a_restricted_pool_or_a_gateway_without_nat_needs_no_acknowledgement() {
    let first = source_nat(&["action=masquerade src-address=10.1.0.0/24"]);
    let rows = [
        format!("add action=drop chain=forward src-address=10.2.0.0/24\n{first}"),
        source_nat(&["action=masquerade dst-address=192.168.88.0/24"]),
    ];
    for rules in rows {
        assert_eq!(lost(&with_rules(&rules).1), [""; 0], "{rules}");
    }
}

#[test]
fn the_nat_of_the_samples_needs_no_acknowledgement() {
    assert_eq!(lost(&valid(ROUTEROS).1), ["/queue simple"]);
    assert_eq!(lost(&valid(VYOS).1), [""; 0]);
}
