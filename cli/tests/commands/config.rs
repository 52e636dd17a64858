//! Configuration commands, the editor and the firewall tables.

use crate::site::{Site, assert_output, assert_table};

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_is_shown_edited_and_committed() {
    let site = Site::start().await;
    let set = site.ok(&["config", "set", "system.name", "north"]);
    assert_output(&set, "+ system.name \"north\"");
    let (_, shown, notice) = site.run(&["config", "show", "pools.ipoe.range"]);
    assert_eq!(shown, "\"10.64.0.2-10.64.255.254\"\n", "the output is plain JSON");
    assert!(notice.contains("uncommitted changes"), "{notice}");
    assert!(
        site.fails(5, &["config", "show", "system.nothing"]).contains("there is no system.nothing")
    );
    site.fails(5, &["config", "delete", "nothing"]);
    let wrong = site.ok(&["config", "set", "pools.home", "{}"]);
    assert!(wrong.contains("\n! pools.home"), "{wrong}");
    site.ok(&["config", "delete", "pools.home"]);
    assert_output(&site.ok(&["config", "compare"]), "+ system.name \"north\"");
    let done = site.ok(&["config", "commit"]);
    assert!(
        done.starts_with("version ") && done.ends_with(" committed, 1 values changed\n"),
        "{done}"
    );

    site.ok(&["config", "set", "system.name", "west"]);
    let confirm = site.ok(&["config", "commit-confirm", "--within", "60"]);
    assert!(confirm.contains("rolls back in 60 s"), "{confirm}");
    assert!(site.ok(&["config", "commit"]).contains("confirmed: version "));
    site.fails(2, &["config", "commit-confirm", "--within", "5"]);
    let history = site.ok(&["config", "history"]);
    let version = history.lines().nth(2).unwrap().split_whitespace().next().unwrap();
    let back = site.ok(&["config", "rollback", version]);
    assert_output(&back, "- system.name \"west\"\n+ system.name \"north\"");
    assert_eq!(site.ok(&["config", "discard"]), "1 changes discarded\n");

    let edit = |editor: &str| site.command(&["config", "edit"]).env("EDITOR", editor).output();
    let compare = || site.ok(&["config", "compare"]);
    let none = "no difference to the running configuration\n";
    assert_eq!(edit("true").unwrap().stdout, b"nothing was changed\n");
    assert_eq!((edit("false").unwrap().status.code(), compare().as_str()), (Some(2), none));
    let changed = edit("sed -i s/west/east/").unwrap();
    assert!(changed.status.success(), "{changed:?}");
    assert!(compare().contains("east"));
    firewall_rules_are_shown(&site);
}

fn firewall_rules_are_shown(site: &Site) {
    let settings = [
        ("schedules.day", r#"{"time_ranges": "08:00-17:00"}"#),
        ("aliases.office", r#"{"alias_type": "network", "entries": ["192.0.2.0/24"]}"#),
        ("rules.smtp", r#"{"action": "block", "protocol": "tcp", "dst_port": "25"}"#),
        ("nat.out", r#"{"nat_type": "masquerade", "interface": "core"}"#),
    ];
    for (name, value) in settings {
        site.ok(&["config", "set", &format!("firewall.{name}"), value]);
    }
    site.ok(&["config", "commit"]);
    let rows = [
        (
            "rules",
            "
ID  PRIORITY  ACTION  ENABLED  INTERFACE  PROTOCOL  FROM  TO  SCHEDULE  LABEL
smtp  100  block  yes  -  tcp  any  any port 25  -",
        ),
        (
            "nat",
            "
ID  PRIORITY  TYPE  ENABLED  INTERFACE  PROTOCOL  FROM  TO  TRANSLATION  LABEL
out  100  masquerade  yes  core  any  any  any  -",
        ),
        ("aliases", "NAME  TYPE  ENABLED  ENTRIES  DESCRIPTION\noffice  network  yes  1"),
        ("schedules", "ID  NAME  ENABLED  TIMES  DAYS\nday  day  yes  08:00-17:00  all"),
    ];
    for (what, want) in rows {
        assert_table(&site.ok(&["firewall", what]), &[], want);
    }
    // Renamed columns keep their old titles in CSV and for `--columns`.
    let csv = site.ok(&["firewall", "nat", "--csv", "--columns", "id,on,becomes"]);
    assert_output(&csv, "id,on,becomes\nout,yes,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_routeros_export_becomes_the_candidate_and_then_gives_its_customers() {
    let site = Site::start().await;
    let text = include_str!("../../../management/import/src/config_file/samples/routeros.rsc");
    let (code, out, _) = site.run(&["config", "import", &site.file("same.rsc", text), "--dry-run"]);
    assert!(
        code != 0 && out.contains("! pools.res.range: overlaps the range of pool home-pool"),
        "{out}"
    );
    let text = &text.replace("100.64.", "100.66.").replace("203.0.113.", "198.18.0.");
    let file = site.file("export.rsc", text);
    let preview = site.ok(&["config", "import", &file, "--dry-run"]);
    assert!(
        preview.contains("  lines 45-46: /queue simple: queues are not converted"),
        "{preview}"
    );
    assert_eq!(site.run(&["config", "import", &file]).0, 6, "the queues need an acknowledgement");
    assert!(site.ok(&["config", "compare"]).starts_with("no difference"));
    let done = site.ok(&["config", "import", &file, "--acknowledge-access"]);
    assert!(
        done.contains("  + plans.gold.rate_down \"100mbit\"")
            && done.contains("Customers in the file: 1."),
        "{done}"
    );
    site.ok(&["config", "commit"]);
    let audit = site.ok(&["audit", "--json"]);
    assert!(audit.contains("config.convert"), "{audit}");
    assert!(![preview, done, audit].concat().contains("s3cret"));

    let customers = site.file("secrets.rsc", "/ppp secret\nadd name=ann password=x profile=gold\n");
    assert!(!site.ok(&["subscriber", "import", &customers]).contains("not configured"));
    let without_secret =
        site.file("hidden.rsc", &text.replace("192.0.2.10 secret=s3cret-one", "192.0.2.10"));
    site.ok(&["config", "delete", "radius"]);
    let (code, out, _) = site.run(&["config", "import", &without_secret, "--acknowledge-access"]);
    assert!(code != 0 && out.contains("! radius.login: needs a server"), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_that_is_not_converted_needs_an_acknowledgement() {
    let site = Site::start().await;
    let text = "/ppp profile\nset *0 local-address=10.71.0.1\n/interface pppoe-server server\nadd interface=ether2\n\
        /ip firewall filter\nadd action=drop chain=forward src-address-list=!paid\n";
    let file = site.file("export.rsc", text);
    site.ok(&["config", "import", &file, "--dry-run"]);
    let (code, out, _) = site.run(&["config", "import", &file]);
    let first = "RouterOS.\n\nAccess, not taken:\n  line 6: /ip firewall filter: the rule for the list \"paid\"";
    assert!(code != 0 && out.contains(first) && out.contains("--acknowledge-access"), "{out}");
    assert!(site.ok(&["config", "compare"]).starts_with("no difference"));
    site.ok(&["config", "import", &file, "--acknowledge-access"]);
    assert!(site.ok(&["config", "compare"]).contains("pools.assigned"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misspelt_key_or_customer_does_not_pass_unnoticed() {
    let site = Site::start().await;
    let (code, _, error) = site.run(&["config", "set", "pppoe.mut", "1480"]);
    assert!(code != 0 && error.contains("bngctl config delete pppoe.mut"), "{error}");
    site.ok(&["config", "set", "system.name", "north"]);
    let (code, _, notice) = site.run(&["subscriber", "disable", "nobdy"]);
    assert!(code == 0 && notice.contains("there was no customer nobdy"), "{notice}");
    assert_eq!(site.run(&["subscriber", "restrict", "nobdy"]).2, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_in_the_old_gateways_networks_are_a_problem() {
    let site = Site::start().await;
    let is_reported = || site.run(&["status"]).1.contains("networks that are not announced");
    for (network, want) in [("198.51.100.0/24", false), ("203.0.113.0/28", true)] {
        site.ok(&["config", "set", "migration.old_networks", network]);
        site.ok(&["config", "commit"]);
        assert_eq!(is_reported(), want, "{network}");
    }
}
