//! Local users, RADIUS batch users and static subscribers.

use crate::site::{Site, assert_output, assert_table};
use serde_json::{Value, json};

const TOKEN: &str = "165f9a790787fc38e5cc12c1640db230";

/// Sends a request to the FreeRADIUS API and returns the response body.
async fn post(site: &Site, path: &str, body: &Value) -> Value {
    let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let request = http.post(format!("{}/api/v1/{path}/", site.url)).bearer_auth(TOKEN).json(body);
    request.send().await.unwrap().json().await.unwrap()
}

/// Enables the FreeRADIUS API and creates a batch with one user, `wifi1`.
pub(crate) async fn batch(site: &Site) {
    site.ok(&["config", "set", "api.freeradius.token", TOKEN]);
    site.ok(&["config", "commit"]);
    let batch = json!({
        "name": "wifi", "strategy": "prefix", "prefix": "wifi", "number_of_users": 1,
        "expiration_date": "2099-12-31"
    });
    assert_eq!(post(site, "batch", &batch).await["users"][0]["username"], "wifi1");
}

#[tokio::test(flavor = "multi_thread")]
async fn customers_are_added_updated_disabled_and_removed() {
    let site = Site::start().await;
    batch(&site).await;
    let eve = ["subscriber", "set", "eve", "--down", "unlimited", "--up", "1.5G"];
    assert_output(
        &site.with_stdin(&eve, "a password\n"),
        "
user     eve
state    active
rate     unlimited down, 1.5G up
address  -
pool     -

A plan, rates and routes apply at once, other changes from the next login.",
    );
    site.ok(&["subscriber", "set", "u2", "--pool", "res"]);
    assert_output(
        &site.ok(&["subscriber", "list"]),
        "
USER   STATE   DOWN       UP         ADDRESS      POOL  PLAN  NOTE
eve    active  unlimited  1.5G       -            -
u1     active  -          -          -            -
u2     active  1M         unlimited  100.64.0.77  res
wifi1  active  -          -          -            -",
    );
    site.ok(&["subscriber", "set", "u2", "--without", "rate,address"]);
    assert_output(
        &site.ok(&["subscriber", "show", "u2"]),
        "
user     u2
state    active
rate     pool default
address  -
pool     res",
    );
    let login = post(&site, "authorize", &json!({ "username": "u2", "password": "p2" })).await;
    assert_eq!(login["control:Auth-Type"], "Accept", "the password is unchanged: {login}");
    site.fails(6, &["subscriber", "set", "u2", "--pool", "none"]);
    let one_rate = site.fails(2, &["subscriber", "set", "u2", "--down", "5M"]);
    assert!(one_rate.contains("give both --down and --up"), "{one_rate}");
    assert_output(&site.ok(&["subscriber", "remove", "eve"]), "subscriber eve removed");
    site.fails(5, &["subscriber", "show", "eve"]);

    let rows: &[(&[&str], &str)] = &[
        (&["status"], "NODE  PURPOSE  SERVER  STATE\nno accounting records queued"),
        (&["users"], "USER  ACTIVE  LAST DAY  BATCH  EMAIL\nwifi1  yes  2099-12-31  wifi"),
        (&["disable", "wifi1"], "wifi1 is disabled"),
        (&["enable", "wifi1"], "wifi1 is enabled"),
        (&["remove", "wifi1"], "wifi1 removed"),
        (
            &["batches"],
            "
BATCH  STRATEGY  USERS  LAST DAY  CREATED  COMPLETE
wifi  prefix  1  2099-12-31  *  yes",
        ),
        (&["remove-batch", "wifi"], "wifi removed"),
        (&["accounting", "--open"], "SESSION  USER  ADDRESS  NAS  START  STOP  SECONDS  IN  OUT"),
        (&["post-auth"], "WHEN  USER  OUTCOME  CALLED  CALLING"),
    ];
    for (args, want) in rows {
        assert_table(&site.ok(&[&["radius"], *args].concat()), &[], want);
    }
    site.fails(5, &["radius", "disable", "nobody"]);
    for verb in ["remove", "delete"] {
        let error = site.fails(5, &["radius", verb, "192.0.2.10"]);
        assert!(error.contains("For a server, use `bngctl radius remove-server`"), "{error}");
    }
    fixed_addresses_and_bans_are_shown_and_changed(&site);
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_customer_ends_its_sessions() {
    let site = Site::start().await;
    for name in ["user0@dev", "user2@dev"] {
        site.with_stdin(&["subscriber", "set", name], "a password\n");
    }
    site.ok(&["subscriber", "remove", "user0@dev"]);
    site.ok(&["subscriber", "remove", "user2@dev", "--disconnect"]);
    let sessions = site.ok(&["session", "list"]);
    assert!(!sessions.contains("@dev") && sessions.contains("DHCP"), "{sessions}");

    site.fails(5, &["subscriber", "remove", "misspelt", "--disconnect"]);
    let customers = site.ok(&["subscriber", "list"]);
    assert!(!customers.contains("@dev") && !customers.contains("misspelt"), "{customers}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fixed_address_that_another_subscriber_has_is_reported_until_that_session_ends() {
    let site = Site::start().await;
    let warning = "user0@dev has this address now";
    let added = site.ok(&["subscriber", "set", "u1", "--address", "100.64.0.2"]);
    assert!(added.contains(warning), "{added}");
    assert!(site.ok(&["subscriber", "show", "u1"]).contains(warning));
    site.ok(&["subscriber", "disable", "user0@dev"]);
    assert!(!site.ok(&["subscriber", "show", "u1"]).contains("warning"));

    let own = ["subscriber", "set", "user2@dev", "--address", "100.64.0.3"];
    assert!(!site.with_stdin(&own, "a password\n").contains("warning"));
}

fn fixed_addresses_and_bans_are_shown_and_changed(site: &Site) {
    let rows: &[(&[&str], &str)] = &[
        (&["allow", "10.64.9.4"], "10.64.9.4: unseen"),
        (
            &["bind", "10.64.9.4", "02:00:00:00:00:99"],
            "10.64.9.4: unseen, bound to 02:00:00:00:00:99",
        ),
        (
            &["bind", "10.64.9.4", "--line", "port1.200"],
            "10.64.9.4: active, bound to 02:00:00:00:00:99 and port1.200",
        ),
        (&["shape", "10.64.9.4", "--down", "100M", "--up", "20M"], "10.64.9.4: 100M down, 20M up"),
        (&["unbind", "10.64.9.4", "--line"], "10.64.9.4: active, bound to 02:00:00:00:00:99"),
        (&["disallow", "10.64.9.4"], "10.64.9.4: disallowed, bound to 02:00:00:00:00:99"),
        (
            &["list"],
            "
ADDRESS  TYPE  ALLOWED  STATE  MAC  BOUND  INTERFACE  GROUP  DOWN  UP
10.64.9.4  Static  no  disallowed  02:00:00:00:00:99  yes  port1.200  south  100M  20M",
        ),
        (&["unbind", "10.64.9.4"], "10.64.9.4: disallowed"),
        (&["remove", "10.64.9.4"], "10.64.9.4 removed"),
        (&["ban", "198.51.100.0/24"], "198.51.100.0/24 (all) banned"),
        (&["ban", "198.51.100.7", "--icmp"], "198.51.100.7/32 (icmp) banned"),
        (&["unban", "198.51.100.0/24"], "198.51.100.0/24 (all) unbanned"),
        (&["bans"], "NETWORK  SCOPE  SINCE\n198.51.100.7/32  icmp  *"),
        (&["waiting"], "ADDRESS  MAC  INTERFACE  GROUP  FIRST SEEN  LAST SEEN"),
    ];
    for (args, want) in rows {
        assert_table(&site.ok(&[&["policy"], *args].concat()), &[], want);
    }
    let wrong: &[(i32, &[&str])] = &[
        (5, &["disallow", "10.64.9.9"]),               // no such subscriber
        (2, &["unban", "198.51.100.1/24"]),            // host bits are set
        (6, &["ban", "127.0.0.0/8"]),                  // would cut off a cluster member
        (2, &["bind", "10.64.9.4"]),                   // neither MAC address nor line
        (2, &["bind", "10.64.9.4", "--line", "eth1"]), // not an access port
    ];
    for (code, args) in wrong {
        site.fails(*code, &[&["policy"], *args].concat());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn enable_names_a_ban_and_a_disallowed_address() {
    let site = Site::start().await;
    let host = "10.64.9.4";
    site.ok(&["policy", "allow", host]);
    site.ok(&["policy", "disallow", host]);
    site.ok(&["policy", "ban", host]);
    let enabled = site.ok(&["subscriber", "enable", host]);
    assert!(enabled.contains("a ban of its address, and by `policy disallow`"), "{enabled}");
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_from_a_day_that_is_no_longer_kept_is_refused() {
    let site = Site::start().await;
    let refusal = site.fails(6, &["subscriber", "usage", "--from", "2020-01-01", "--total"]);
    let (_, advice) = refusal.split_once("use --from ").unwrap();
    let first_day = advice.split(' ').next().unwrap();
    assert!(site.ok(&["subscriber", "usage", "--from", first_day]).contains("user0@dev"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debtor_is_not_removed_while_something_else_admits_the_host() {
    let site = Site::start().await;
    let host = "10.64.9.4";
    let mac = "02:00:00:00:09:05";
    site.ok(&["policy", "allow", host]);
    let reservation = "pools.ipoe.reservations.\"10.64.9.5\".mac";
    site.ok(&["config", "set", reservation, mac]);
    site.ok(&["config", "commit"]);
    for (name, advice) in [(host, "policy remove"), (mac, "reservation of 10.64.9.5")] {
        site.ok(&["subscriber", "restrict", name]);
        let (code, _, error) = site.run(&["subscriber", "remove", name]);
        assert!(code != 0 && error.contains(advice), "{error}");
    }
    site.ok(&["policy", "remove", host]);
    site.ok(&["subscriber", "remove", host]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_subscriber_needs_no_password_and_a_local_login_keeps_its_own() {
    let site = Site::start().await;
    site.ok(&["subscriber", "set", "10.64.9.4", "--down", "10M", "--up", "2M"]);
    site.fails(2, &["subscriber", "set", "10.64.9.4", "--plan", ""]);
    site.with_stdin(&["subscriber", "set", "ann"], "a password\n");
    let error = site.fails(6, &["subscriber", "set", "ann", "--without", "password"]);
    assert!(error.contains("only if RADIUS checks"), "{error}");
}
