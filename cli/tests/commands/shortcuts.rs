//! The commands that add or delete a pool, a plan or a RADIUS server in one commit.

use crate::site::{Site, assert_table};
use serde_json::{Value, json};
use std::net::UdpSocket;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn configured(site: &Site, path: &str) -> Value {
    serde_json::from_str(&site.ok(&["config", "show", path, "--json"])).unwrap()
}

/// Checks that each command fails with its exit code and message, and leaves nothing in the candidate.
fn assert_refused(site: &Site, rows: &[(i32, &str, &str)]) {
    for (code, line, part) in rows {
        let error = site.fails(*code, &words(line));
        assert!(error.contains(part), "{line}: {error}");
    }
    assert!(site.ok(&["config", "compare"]).starts_with("no difference"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_is_added_from_its_network_and_deleted() {
    let site = Site::start().await;
    site.ok(&words("config set pools.ipoe.dns 10.64.0.1,192.0.2.53"));
    site.ok(&words("config commit"));
    let added = site.ok(&words("pool add homes 100.70.0.0/22 --no-nat --down 50M --up unlimited"));
    let want = "
group  south
service  DHCP and PPPoE
range  100.70.0.2-100.70.3.254
gateway  100.70.0.1/22
dns  100.70.0.1, 192.0.2.53
rate  50M down, unlimited up";
    assert_table(added.split_once("\n\n").unwrap().0, &[], want);
    assert_eq!(configured(&site, "pools.homes.pppoe"), true);

    site.ok(&words("plan set gold --down 100M --up 20M"));
    site.ok(&words(
        "pool add shared 100.71.0.10-100.71.0.200 --service PPPoE --dns 192.0.2.9 --nat 203.0.113.0/26 --plan gold --on-request",
    ));
    let pool = configured(&site, "pools.shared");
    assert_eq!(pool["service"], "pppoe");
    assert_eq!(pool["prefix_len"], 24);
    assert_eq!(pool["dns"], json!(["192.0.2.9"]));
    assert_eq!(pool["nat"], configured(&site, "pools.res.nat"));

    assert_refused(
        &site,
        &[
            (2, "pool add x 100.72.1.0/22", "type 100.72.0.0/22"),
            (5, "pool add x 100.72.0.0/22 --group north", "there is no group north"),
            (6, "pool add homes 100.72.0.0/22", "exists already"),
            (6, "pool add x 100.70.1.0/24 --on-request --plan gold", "overlap"),
            (6, "pool add x 100.72.0.0/22 --on-request --plan tin", "there is no plan"),
            (5, "pool delete x", "there is no pool x"),
            (6, "pool delete res", "session"),
            (6, "plan delete gold", "pools.shared.plan"),
        ],
    );
    site.ok(&words("pool delete homes"));
    site.fails(5, &words("pool show homes"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_pool_inherits_from_the_one_that_it_continues() {
    let site = Site::start().await;
    site.ok(&words("pool add more 100.66.0.0/16 --service pppoe"));
    for key in ["nat", "rate_down", "rate_up"] {
        let inherited = configured(&site, &format!("pools.more.{key}"));
        assert_eq!(inherited, configured(&site, &format!("pools.res.{key}")));
    }
    site.ok(&words("config set pools.res.ipv6.links 2001:db8:100::/40"));
    site.ok(&words("config commit"));
    assert_refused(
        &site,
        &[
            (2, "pool add x 100.72.0.0/22 --service pppoe", "--ipv6 or --no-ipv6: pool res has"),
            (2, "pool add x 100.72.0.0/22 --no-ipv6", "--nat or --no-nat: the pools ipoe and more"),
        ],
    );
    site.ok(&words("pool add x 100.72.0.0/22 --service pppoe --no-nat --ipv6 2001:db8:200::/40"));
    let pool = configured(&site, "pools.x");
    assert_eq!((&pool["nat"], &pool["ipv6"]["links"]), (&json!(null), &json!("2001:db8:200::/42")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_for_both_services_shows_its_rank_for_each() {
    let site = Site::start().await;
    site.ok(&words("pool add more 100.69.0.0/255.255.255.0 --service pppoe"));
    site.ok(&words("pool add homes 100.70.0.0/22 --no-nat --down 50M --up 10M"));
    let list = site.ok(&words("pool list --columns pool,use"));
    assert!(list.contains("dhcp default 2, pppoe default 3"), "{list}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_whose_name_differs_only_in_case_gets_a_warning() {
    let site = Site::start().await;
    site.ok(&words("plan set gold --down 100M --up 20M"));
    let added = site.bash("bngctl plan set Gold --down 50M --up 5M 2>&1", &[]);
    assert!(added.contains("and Gold are two plans"), "{added}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_deleted_only_when_no_customer_has_it() {
    let site = Site::start().await;
    site.ok(&words("plan set gold --down 100M --up 20M"));
    site.ok(&words("subscriber set u1 --plan gold"));
    assert_refused(
        &site,
        &[
            (6, "plan delete gold", "for example by u1"),
            (5, "plan delete tin", "there is no plan tin"),
        ],
    );
    site.ok(&words("subscriber set u1 --without plan"));
    site.ok(&words("plan delete gold"));
    assert!(!site.ok(&words("plan list")).contains("gold"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_radius_server_is_added_and_removed_in_one_commit_each() {
    let site = Site::start().await;
    // The node's requests go to these sockets, which never answer.
    let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let [first, accounting, second] = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
    // The history is empty until the first commit.
    site.ok(&words("plan set gold --down 100M --up 20M"));
    let versions = || site.ok(&words("config history")).lines().count();
    let before = versions();
    let add = format!("radius add {first} --accounting-port {}", accounting.port());
    site.with_stdin(&words(&add), "a shared secret\n");
    assert_eq!(versions(), before + 1);
    let radius = configured(&site, "radius");
    assert_eq!(radius["authentication"]["servers"]["radius1"]["port"], first.port());
    assert_eq!(radius["accounting"]["servers"]["radius1"]["port"], accounting.port());
    assert_eq!(radius["coa"]["senders"]["radius1"]["address"], "127.0.0.1");
    assert_eq!(radius["login"], "local-then-radius");
    assert_eq!(radius["nas_address"], "10.0.0.1");
    assert_eq!(radius["source"], "nas-address");

    let add_second = format!("radius add {second} --no-accounting --no-coa --dhcp mac --json");
    let empty_secret = add_second.trim_end_matches(" --json");
    assert_refused(&site, &[(2, empty_secret, "the secret is empty")]);
    let answer = site.with_stdin(&words(&add_second), "another secret\n");
    serde_json::from_str::<Value>(&answer).unwrap();
    assert_refused(
        &site,
        &[
            (6, &add, "radius1 exists already"),
            (2, "radius add localhost", "is not an IP address"),
            (2, "radius add ::1", "--no-accounting"),
            (2, "radius remove-server 127.0.0.1", "radius1, radius2"),
            (5, "radius remove-server radius3", "there is no RADIUS server"),
        ],
    );

    let answer = site.ok(&["radius", "remove-server", &second.to_string(), "--json"]);
    serde_json::from_str::<Value>(&answer).unwrap();
    assert_eq!(configured(&site, "radius.login"), "local-then-radius");
    assert_refused(&site, &[(6, "radius remove-server radius1", "set radius.dhcp to open")]);
    site.ok(&words("config set radius.dhcp open"));
    site.ok(&words("config commit"));
    site.ok(&words("radius remove-server radius1"));
    let left = site.ok(&words("config show"));
    assert!(!left.contains("radius1") && !left.contains("local-then-radius"), "{left}");
}
