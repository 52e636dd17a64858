//! Shared limits, and their import from LibreQoS.

use crate::mock::MockServer;
use crate::site::{Site, assert_output};
use api::types::limits::{LimitList, LimitStatus, LimitTraffic};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn limits_are_set_shown_and_deleted() {
    let site = Site::start().await;
    let run = |line: &str| site.ok(&Vec::from_iter(line.split(' ')));
    let fails = |code, line: &str| site.fails(code, &Vec::from_iter(line.split(' ')));
    run("limit set tower --down 1G --up 300M");
    run("limit set sector.1 --parent tower --down 200M --user user0@dev");
    run("limit set sector.1 --user user2@dev --user nobody");
    run("limit set sector.1 --mac 02AA.0000.0004 --network 192.0.2.7");
    run("limit set sector.1 --remove --user NOBODY --mac 02:aa:00:00:00:04 --network 192.0.2.7/32");
    let stored: Value = serde_json::from_str(&run("config show --json")).unwrap();
    let want = json!({ "parent": "tower", "rate_down": "200mbit", "usernames": ["user0@dev", "user2@dev"] });
    assert_eq!(stored["data"]["config"]["limits"]["sector.1"], want);
    assert!(run("session show user0@dev").contains("sector.1 (by username), in tower"));
    assert!(run("limit show tower").contains("1G down, 300M up"));
    assert_eq!(
        run("limit members tower --csv --columns limit").trim(),
        "limit\nsector.1\nsector.1"
    );
    assert!(fails(6, "limit set tower --parent sector.1").contains("cycle"));
    assert!(fails(6, "limit set tower --remove --user ann").contains("does not list"));
    assert!(fails(6, "limit delete tower").contains("such as sector.1"));
    assert!(fails(2, "limit show ..").contains("not a valid name"));
    fails(5, "limit delete mast");
    run("limit delete sector.1");
    assert!(!run("session show user0@dev").contains("shared limit"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_named_twice_is_removed() {
    let site = Site::start().await;
    site.ok(&["limit", "set", "tower", "--down", "1G", "--user", "ann", "--user", "bob"]);
    site.ok(&["limit", "set", "tower", "--remove", "--user", "ann", "--user", "ANN"]);
    let stored: Value = serde_json::from_str(&site.ok(&["config", "show", "--json"])).unwrap();
    assert_eq!(stored["data"]["config"]["limits"]["tower"]["usernames"], json!(["bob"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_is_a_tree_with_load_share_and_congestion() {
    let idle = LimitTraffic { share_permille: 1000, ..LimitTraffic::default() };
    let (rate_bps, load_bps) = (200_000_000, 198_700_000);
    let down = LimitTraffic { rate_bps, load_bps, share_permille: 437, congested_s: 9000, ..idle };
    let tower = LimitStatus {
        name: "tower".into(),
        members: 9,
        down: idle,
        up: idle,
        ..LimitStatus::default()
    };
    let (name, parent, warnings) =
        ("north".into(), Some("tower".into()), vec!["it is split".into()]);
    let north = LimitStatus { name, parent, depth: 1, down, warnings, ..tower.clone() };
    let list = LimitList {
        limits: vec![tower, north],
        count: 2,
        unreachable: vec!["bng2".into()],
        ..LimitList::default()
    };
    let (site, _) = MockServer::start([("GET limits", json!(list))]).await;
    let (_, out, warnings) = site.run(&["limit", "list"]);
    assert_output(
        &out,
        "
LIMIT    MEMBERS  DOWN       DOWN NOW  DOWN SHARE  DOWN FULL  UP         UP NOW  UP SHARE  UP FULL
tower    9        unlimited  0         100%        0:00       unlimited  0       100%      0:00
  north  9        200M       200M      43%         2:30       unlimited  0       100%      0:00",
    );
    assert!(warnings.contains("north: it is split") && warnings.contains("bng2 does not respond"));
    let csv = site.ok(&["limit", "list", "--csv"]);
    assert!(csv.contains("\nnorth,tower,9,200000000,198700000,43,9000,0,0,100,0"), "{csv}");
}

#[tokio::test(flavor = "multi_thread")]
async fn libreqos_devices_become_customers_with_their_guarantees() {
    let site = Site::start().await;
    let network = r#"{"Água Fria": {"downloadBandwidthMbps": 99.5, "uploadBandwidthMbps": 20}}"#;
    let devices = "\u{feff}Circuit ID,Parent Node,MAC,Download Min Mbps,Upload Min Mbps,Download Max Mbps,Upload Max Mbps,sqm\n\
        1,Água Fria,02:00:00:00:07:01,2.125,1,50,10,cake\n# moved\n2,Água Fria,02:00:00:00:07:02,2.125,1,50,10,\n\
        3,Água Fria,,2.125,1,50,10,\n4,Água Fria,00:00:00:00:00:00,2.125,1,50,10,\n";
    let (network, devices) =
        (site.file("network.json", network), site.file("devices.csv", devices));
    site.ok(&["plan", "set", "gold", "--down", "100M", "--up", "20M"]);
    site.ok(&["subscriber", "import", &site.file("old.csv", "mac,plan\n02:00:00:00:07:02,gold\n")]);
    let early = site.ok(&["subscriber", "import", &devices, "--dry-run"]);
    assert!(early.contains("`bngctl config import` has yet to add"), "{early}");
    for file in [&network, &devices] {
        site.ok(&["config", "import", file]);
    }
    site.ok(&["config", "commit"]);
    let report = site.ok(&["subscriber", "import", &devices]);
    assert!(report.contains("customers who have another plan"), "{report}");
    for line in [5, 6] {
        assert!(report.contains(&format!("line {line} is left out: it has no MAC")), "{report}");
    }
    let plans = site.ok(&["subscriber", "list", "--csv", "--columns", "user,plan"]);
    assert!(plans.contains("07:01,libreqos-min-2125kbit-1mbit\n02:00:00:00:07:02,gold"), "{plans}");
    let (code, out, warnings) = site.run(&["limit", "set", "Agua-Fria", "--down", "2M"]);
    assert!(
        code == 0 && format!("{out}{warnings}").contains("guaranteed 2125kbit"),
        "{out}{warnings}"
    );

    site.ok(&["limit", "set", "Agua-Fria", "--down", "3M", "--user", "02-00-00-00-07-03"]);
    let more = site.file("more.csv", "mac,plan\n02:00:00:00:07:03,libreqos-min-2125kbit-1mbit\n");
    let excess = "its members are guaranteed 4250kbit";
    let (report, (.., warnings)) =
        (site.ok(&["subscriber", "import", &more]), site.run(&["limit", "list"]));
    assert!(report.contains(excess) && warnings.contains(excess), "{report}\n{warnings}");
}
