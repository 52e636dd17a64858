//! Sessions, leases, pools and CGNAT lookups.

use crate::site::{Site, assert_output, assert_table};
use serde_json::Value;

const SESSIONS: &str = "
ID  TYPE  USER  ADDRESS  MAC  INTERFACE  GROUP  DOWN  UP  STATE  SINCE  RECEIVED  SENT  DOWN NOW  UP NOW
*  PPPoE  user0@dev  100.64.0.2  02:00:00:00:00:00  port1.100  south  100M  20M  active  *  0 B  0 B  0  0
*  DHCP  02:00:00:00:00:01  10.64.0.2  02:00:00:00:00:01  port1.100  south  unlimited  unlimited  active  *  0 B  0 B  0  0
*  PPPoE  user2@dev  100.64.0.3  02:00:00:00:00:02  port1.100  south  100M  20M  active  *  0 B  0 B  0  0
*  DHCP  02:00:00:00:00:03  10.64.0.3  02:00:00:00:00:03  port1.100  south  unlimited  unlimited  active  *  0 B  0 B  0  0";

const SESSION: &str = "
id  *
type  PPPoE
state  active
user  user0@dev
address  100.64.0.2
gateway  100.64.0.1
pool  res
nat  *
mac  02:00:00:00:00:00
interface  port1.100
vlans  100
group  south
node  bng1
rate  100M down, 20M up
shaper  policer
forwarding  stack
from subscriber  0 bytes, 0 packets
to subscriber  0 bytes, 0 packets
since  *
accounting id  *
pppoe session  1
rate from  pool
revision  *";

const LEASES: &str = "
ADDRESS  MAC  HOST NAME  UNTIL  INTERFACE  GROUP  POOL  SESSION
10.64.0.2  02:00:00:00:00:01  cpe1  *  port1.100  south  ipoe  *
10.64.0.3  02:00:00:00:00:03  cpe3  *  port1.100  south  ipoe  *";

const POOLS: &str = "
POOL  GROUP  SERVICE  RANGE  SESSIONS  FREE  TOTAL  USED  NAT BLOCKS USED
ipoe  south  dhcp  10.64.0.2-10.64.255.254  2  65531  65533  1%  -
res  south  pppoe  100.64.0.2-100.64.255.254  2  65530  65533  1%  1%";

const POOL: &str = "
pool  res
group  south
service  pppoe
range  100.64.0.2-100.64.255.254
gateway  100.64.0.1/16
dns  192.0.2.53
lease  3600 s
rate  100M down, 20M up
sessions  2
free  65530 of 65533
use  default
nat  203.0.113.0-203.0.113.63, 1024 ports each
port blocks  2 of 4032 used";

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_listed_changed_and_ended() {
    let site = Site::start().await;
    let [public, port] = addresses_are_shown_and_their_holders_found(&site);
    let ids = site.sessions();
    let ids: Vec<_> = ids.iter().map(|id| &**id).collect();
    assert_table(&site.ok(&["session", "list"]), &ids, SESSIONS);
    let out = site.ok(&["--json", "session", "list", "--type", "pppoe", "--limit", "1"]);
    let begin =
        format!(r#"{{"status":"ok","data":{{"sessions":[{{"id":{},"type":"PPPoE","#, ids[0]);
    let end = format!("\"count\":1,\"next\":{}}}}}\n", ids[0]);
    assert!(out.starts_with(&begin) && out.ends_with(&end), "{out}");

    let (_, out, err) = site.run(&["session", "list", "--limit", "2"]);
    assert_eq!(
        (out.lines().count(), err.as_str()),
        (3, format!("there may be more: --after {}, or --all\n", ids[1]).as_str())
    );
    let rest = site.ok(&["session", "list", "--limit", "2", "--after", ids[1]]);
    assert_eq!(rest.lines().nth(1).unwrap().split_whitespace().next(), Some(ids[2]));
    let all = ["session", "list", "--limit", "1", "--all"];
    assert_table(&site.ok(&all), &ids, SESSIONS);
    let pages = site.ok(&[&all[..], &["--json", "--local"]].concat());
    let counts = pages.lines().map(|line| json(line)["data"]["count"].clone());
    assert_eq!(counts.collect::<Vec<_>>(), [1, 1, 1, 1, 0]);

    let rate = ["session", "rate", "user0@dev", "--down", "1.5G", "--up", "unlimited"];
    assert_output(&site.ok(&rate), &format!("session {}: 1.5G down, unlimited up", ids[0]));
    let fast = site.ok(&["session", "list", "user0", "--columns", "id,down,up"]);
    assert_table(&fast, &ids, "ID  DOWN  UP\n*  1.5G  unlimited");
    assert_output(
        &site.ok(&["session", "disconnect", ids[0]]),
        &format!("session {} ended", ids[0]),
    );
    let (_, holder, since) =
        site.run(&["nat", "lookup", &public, &port, "--columns", "user,until"]);
    assert_table(&holder, &[], "USER  UNTIL\nuser0@dev  *");
    assert!(since.starts_with("sessions that ended before "), "{since}");
    assert_output(&site.ok(&["lease", "end", "10.64.0.2"]), "lease of 10.64.0.2 ended");
    let gone = site.fails(5, &["session", "show", ids[0]]);
    assert_eq!(gone, format!("bngctl: subscriber {} not found\n", ids[0]));
    site.fails(5, &["lease", "end", "100.64.0.3"]);
    history_is_recorded(&site);

    let since = ["events", "follow", "--after", "1"];
    assert_table(
        &site.ok(&[&since[..], &["--count", "5"]].concat()),
        &ids,
        "
*  session.up  *  PPPoE  user0@dev  100.64.0.2  port1.100  south
*  session.up  *  DHCP  02:00:00:00:00:01  10.64.0.2  port1.100  south
*  session.up  *  PPPoE  user2@dev  100.64.0.3  port1.100  south
*  session.up  *  DHCP  02:00:00:00:00:03  10.64.0.3  port1.100  south
*  session.changed  *  PPPoE  user0@dev  100.64.0.2  port1.100  south",
    );
    let ended = [&since[..], &["--count", "1", "--event", "session.down"]].concat();
    assert_table(
        &site.ok(&ended),
        &ids,
        "*  session.down  *  PPPoE  user0@dev  100.64.0.2  port1.100  south  admin_reset  received 0 B, sent 0 B",
    );
    assert_eq!(json(&site.ok(&[&ended[..], &["--json"]].concat()))["event"], "session.down");
    site.fails(2, &["events", "follow", "--event", "nothing"]);
}

/// Checks the history after one PPPoE disconnect and one lease termination, with no failover since the bootstrap.
fn history_is_recorded(site: &Site) {
    let past = "
ENDED  REASON  USER  SINCE  ADDRESS  INTERFACE
*  lease_ended  02:00:00:00:00:01  *  10.64.0.2  port1.100
*  admin_reset  user0@dev  *  100.64.0.2  port1.100";
    let columns = ["--columns", "ended,why,user,since,address,interface"];
    assert_table(&site.ok(&[&["session", "past"], &columns[..]].concat()), &[], past);
    let host = site.ok(&["session", "past", "02-00-00-00-00-01", "--columns", "address,circuit"]);
    assert_table(&host, &[], "ADDRESS  CIRCUIT\n10.64.0.2  -");
    let none = site.ok(&["session", "disturbances"]);
    assert_table(&none, &[], "SINCE  INTERFACE  LOST  WITHIN  RECONNECTED");
    let first = site.ok(&["group", "takeovers", "--columns", "group,from,to,planned,why"]);
    assert_table(first.lines().last().unwrap(), &[], "south  -  bng1  no  no_owner");
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// Returns the public address and a port of the first session.
fn addresses_are_shown_and_their_holders_found(site: &Site) -> [String; 2] {
    let session = json(&site.ok(&["session", "show", "user0@dev", "--json"]))["data"].take();
    let text = |key: &str| session[key].to_string().replace('"', "");
    let block = &session["nat"];
    let ports = format!("{}-{}", block["first_port"], block["last_port"]);
    let public = block["public"].as_str().unwrap();
    let nat = format!("{public} ports {ports}");
    let revision = format!("{} (created at {0})", session["created_revision"]);
    let dynamic = [text("id"), text("acct_session_id"), nat, revision, ports, public.to_owned()];
    let mut dynamic: Vec<_> = dynamic.iter().map(|dynamic| &**dynamic).collect();
    let others = site.sessions();
    dynamic.extend(others.iter().map(|id| &**id));

    let port = block["first_port"].to_string();
    let lookup = ["nat", "lookup", public, &port];
    // The line's verdict appears only after the first probes.
    let shown = site.ok(&["session", "show", "user0@dev"]);
    let settled = Vec::from_iter(shown.lines().filter(|row| !row.starts_with("line ")));
    assert_table(&settled.join("\n"), &dynamic, SESSION);
    let rows: &[(&[&str], &str)] = &[
        (&["lease", "list"], LEASES),
        (&["pool", "list"], POOLS),
        (&["pool", "show", "res"], POOL),
        (
            &["nat", "list", "--limit", "1"],
            "SESSION  USER  PRIVATE  PUBLIC  PORTS  POOL\n*  user0@dev  100.64.0.2  *  *  res",
        ),
        (
            &lookup,
            "
USER  MAC  PRIVATE  PORTS  FROM  UNTIL  SESSION  CIRCUIT ID
user0@dev  02:00:00:00:00:00  100.64.0.2  *  *  -  *  -",
        ),
    ];
    for (args, want) in rows {
        assert_table(&site.ok(args), &dynamic, want);
    }
    site.fails(5, &["pool", "show", "none"]);
    // This port is in no block.
    assert_eq!(site.run(&["nat", "lookup", public, "1023"]).0, 5);
    assert_eq!(site.run(&["nat", "lookup", &format!("{public}:1023")]).0, 5);
    assert_eq!(site.run(&["nat", "lookup", &format!("{public}:{port}")]).0, 0);

    // An error response is printed as JSON too.
    let (code, out, err) = site.run(&["--json", "session", "show", "9"]);
    assert_eq!((code, err.as_str()), (5, "bngctl: subscriber 9 not found\n"));
    assert_eq!(json(&out)["code"], "not_found");
    [public.to_owned(), port]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_session_is_listed_as_such_and_enable_names_what_remains() {
    let site = Site::start().await;
    site.ok(&["config", "set", "plans.due.restricted", "true"]);
    site.ok(&["config", "set", "pools.res.plan", "due"]);
    site.ok(&["config", "commit"]);
    let list = site.ok(&["session", "list", "--type", "pppoe", "--columns", "user,state", "--csv"]);
    let (user, state) = list.lines().nth(1).unwrap().split_once(',').unwrap();
    assert_eq!(state, "restricted");
    let enabled = site.ok(&["subscriber", "enable", user]);
    assert_output(
        &enabled,
        &format!("{user} is enabled, but still restricted by a restricted plan"),
    );
    site.ok(&["config", "delete", "pools.res.plan"]);
    site.ok(&["config", "commit"]);
    assert_output(&site.ok(&["subscriber", "enable", user]), &format!("{user} is active"));
}
