//! Checks that every command prints JSON with `--json`.

use crate::cluster::add;
use crate::customers::batch;
use crate::site::Site;
use serde_json::Value;

/// Commands not run here: they print a script, or need an outside server, Suricata, a GeoIP database, a real host, a new or damaged
/// node, or a dead letter.
const SKIPPED: [&str; 36] = [
    "acme publish",
    "acme renew",
    "acme test",
    "completions",
    "help",
    "cluster init",
    "cluster recover",
    "cluster restore",
    "firewall country",
    // A warning makes it fail, so it is tested in `answers`.
    "doctor",
    // These two need a hold, and are tested in `answers`.
    "group hold end",
    "group hold extend",
    "ids analyze",
    "ids reload",
    "ids review",
    // These three need a tunnel, and are tested in `answers`.
    "l2tp close",
    "l2tp drain",
    "l2tp show",
    "machine reboot",
    "mail test",
    "node rejoin",
    // These two need a warning, and are tested in `answers`.
    "problem acknowledge",
    "problem withdraw",
    // These two need a server's sockets, and are tested in `shortcuts`.
    "radius add",
    "radius remove-server",
    // This needs a capture, and `lab migrate` reads its JSON.
    "radius rehearse",
    "radius test",
    "s3 backup",
    "s3 import",
    "s3 list",
    "s3 test",
    "setup",
    "time restart",
    "time start",
    // It needs the node's data directory, and is tested in `access`.
    "user reset",
    "webhook dismiss",
];

/// Commands that add the second node.
const JOIN_COMMANDS: [&str; 2] = ["cluster add", "cluster join"];

/// Name and arguments of each command, in an order in which all succeed. `DIR` is a temporary directory; `ID` and
/// `VERSION` come from the previous command's response.
const COMMANDS: &[(&str, &str)] = &[
    ("login", "--username ann --password correct\u{a0}horse"),
    ("version", ""),
    ("top", "--once"),
    ("audit", ""),
    ("auth settings", "max_login_attempts=9"),
    ("user add", "oli"),
    ("user passwd", "oli"),
    ("user role", "oli viewer"),
    ("user disable", "oli"),
    ("user enable", "oli"),
    ("user list", ""),
    ("user remove", "oli"),
    ("role list", ""),
    ("role permissions", ""),
    ("role add", "noc --allow dns:read"),
    ("role allow", "noc dns:write"),
    ("role remove", "noc"),
    ("key list", ""),
    ("key create", "portal --allow subscribers:read"),
    ("key revoke", "ID"),
    ("cluster clock", ""),
    ("cluster status", ""),
    ("status", ""),
    ("problem acknowledgements", ""),
    ("cluster members", ""),
    ("cluster paths", ""),
    ("cluster token", ""),
    ("cluster revoke-token", "ID"),
    ("cluster tokens", ""),
    ("cluster promote", "bng2"),
    ("cluster transfer-leader", "--to bng1"),
    ("cluster backup", "DIR/backup --key-file DIR/backup.key"),
    ("cluster restore-assignments", "DIR/backup.assignments --key-file DIR/backup.key"),
    ("plan set", "basic --down 10M --up 2M"),
    ("group set-address", "south 10.0.0.2"),
    ("plan list", ""),
    ("plan delete", "basic"),
    ("limit set", "tower --down 100M --user user0@dev"),
    ("limit list", ""),
    ("limit show", "tower"),
    ("limit members", "tower"),
    ("limit delete", "tower"),
    ("routing neighbors", ""),
    ("routing announced", ""),
    ("node ports", "bng1"),
    ("node drain", "bng1"),
    ("node undrain", "bng1"),
    ("group list", ""),
    ("group show", "south"),
    ("group failover", "south --to bng1 --wait"),
    ("group takeovers", "south"),
    ("cluster remove", "bng2"),
    ("events follow", "--after 1 --count 2"),
    ("session list", ""),
    ("session show", "user0@dev"),
    ("session rate", "user0@dev --down 5M --up 5M"),
    ("session disconnect", "user0@dev"),
    ("session past", "user0@dev"),
    ("session line", "user0@dev"),
    ("session quality", ""),
    ("session disturbances", ""),
    ("l2tp list", ""),
    ("session trace", "user0@dev --seconds 1"),
    ("session capture", "user0@dev --seconds 1 -w DIR/user0.pcapng"),
    ("subscriber list", ""),
    ("subscriber show", "u1"),
    ("subscriber set", "u1 --down 5M --up 5M"),
    ("subscriber disable", "u1"),
    ("subscriber restrict", "u1"),
    ("subscriber enable", "u1"),
    ("subscriber import", "DIR/customers.csv"),
    ("subscriber export", ""),
    ("subscriber usage", ""),
    ("subscriber refused", ""),
    ("subscriber remove", "u1"),
    ("lease list", ""),
    ("lease end", "10.64.0.2"),
    ("pool list", ""),
    ("pool show", "res"),
    ("pool add", "homes 100.70.0.0/22 --on-request --down 50M --up 10M"),
    ("pool delete", "homes"),
    ("nat list", ""),
    ("nat lookup", "203.0.113.0"),
    ("policy allow", "10.64.9.4"),
    ("policy list", ""),
    ("policy bind", "10.64.9.4 02:00:00:00:00:99"),
    ("policy unbind", "10.64.9.4"),
    ("policy shape", "10.64.9.4 --down 5M --up 5M"),
    ("policy disallow", "10.64.9.4"),
    ("policy remove", "10.64.9.4"),
    ("policy ban", "198.51.100.7"),
    ("policy bans", ""),
    ("policy unban", "198.51.100.7"),
    ("policy waiting", ""),
    ("radius status", ""),
    ("radius map", "paid ignore"),
    ("radius users", ""),
    ("radius disable", "wifi1"),
    ("radius enable", "wifi1"),
    ("radius remove", "wifi1"),
    ("radius batches", ""),
    ("radius remove-batch", "wifi"),
    ("radius accounting", ""),
    ("radius post-auth", ""),
    ("service list", ""),
    ("service start", "dns"),
    ("service restart", "dns"),
    ("service logs", "dns"),
    ("service stop", "dns"),
    ("machine updates", ""),
    ("machine history", ""),
    ("uplink status", ""),
    ("uplink flows", ""),
    ("config set", "uplinks.gateways.fibre.next_hop 192.0.2.9"),
    ("config set", "uplinks.policies.all.target_id fibre"),
    ("config commit", ""),
    ("uplink migrate", "all"),
    ("snmp status", ""),
    ("time status", ""),
    ("time sources", ""),
    ("time stop", ""),
    ("time logs", ""),
    ("dns status", ""),
    ("dns blocklists", ""),
    ("dns refresh", ""),
    ("dns start", ""),
    ("dns restart", ""),
    ("dns stop", ""),
    ("dns logs", ""),
    ("firewall rules", ""),
    ("firewall nat", ""),
    ("firewall log", ""),
    ("firewall hits", "--nat"),
    ("firewall aliases", ""),
    ("firewall schedules", ""),
    ("config set", "vpn.address 203.0.113.250"),
    ("config commit", ""),
    ("vpn add", "10.10.0.1/24"),
    ("vpn list", ""),
    ("vpn status", "wg0"),
    ("vpn peers", "wg0"),
    ("vpn allow", "wg0 laptop"),
    ("vpn file", "wg0 ID"),
    ("vpn allow", "wg0 phone"),
    ("vpn revoke", "wg0 ID"),
    ("vpn add-site", "198.51.100.7"),
    ("vpn site-file", "ID"),
    ("vpn sites", ""),
    ("config set", "system.name south"),
    ("config compare", ""),
    ("config commit", ""),
    ("config diff", "VERSION"),
    ("config show", "system.name"),
    ("config explain", "system.name"),
    ("config delete", "system.name"),
    ("config commit-confirm", ""),
    ("config history", ""),
    ("config rollback", ""),
    ("config load", "DIR/tree.json"),
    ("config import", "DIR/accel-ppp.conf"),
    ("config edit", ""),
    ("config discard", ""),
    ("flow-export status", ""),
    ("acme list", ""),
    ("ids status", ""),
    ("ids alerts", "--new"),
    ("ids rules", "x"),
    ("plugin list", ""),
    ("plugin enable", "logging"),
    ("plugin log", "logging"),
    ("plugin disable", "logging"),
    ("firewall import", "DIR/config.xml"),
    ("s3 key", "DIR/s3.key"),
    ("s3 status", ""),
    ("ca init", ""),
    ("ca show", ""),
    ("ca cert", ""),
    ("ca issue", "bng.example.net --cert-file DIR/bng.crt --key-file DIR/bng.key"),
    ("ca revoke", "ID"),
    ("ca remove", "ID"),
    ("ca list", ""),
    ("ca crl", ""),
    // Nothing listens on this port.
    ("webhook add", "http://127.0.0.1:1/x --event session.up"),
    ("webhook remove", "ID"),
    ("webhook list", ""),
    ("webhook dead-letters", ""),
    ("support-bundle", "--no-local --output DIR/bundle.tar.gz"),
    ("logout", ""),
];

fn argv(name: &str, arguments: &str, dir: &str, before: &Value) -> Vec<String> {
    let previous_field = |key: &str| before["data"][key].to_string().replace('"', "");
    let all = name.split(' ').chain(arguments.split(' ').filter(|word| !word.is_empty()));
    all.map(|word| match word {
        "ID" => previous_field("id"),
        "VERSION" => previous_field("version"),
        word => word.replace("DIR", dir).replace('\u{a0}', " "),
    })
    .collect()
}

/// Parses each output line of a command as JSON.
fn documents(name: &str, out: &str) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{name}: {line}"));
    let all: Vec<_> = out.lines().map(parse).collect();
    assert!(!all.is_empty(), "{name} printed nothing");
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_prints_json_with_the_json_flag() {
    let mut site = Site::start().await;
    site.env.push(("EDITOR", "true".to_owned()));
    let dir = site.home.path().to_str().unwrap().to_owned();
    site.file("tree.json", &site.ok(&["config", "show", "--json"]));
    site.file("accel-ppp.conf", "[modules]\npppoe\n");
    site.file("config.xml", "<opnsense/>");
    site.file("customers.csv", "user,note\nu1,new\n");
    batch(&site).await;
    let (joined, added) = add(&site, "bng2", &["--json"]).await;
    for (name, out) in JOIN_COMMANDS.into_iter().zip([added, joined]) {
        documents(name, &out);
    }
    let mut before = Value::Null;
    for &(name, arguments) in COMMANDS {
        let argv = argv(name, arguments, &dir, &before);
        let argv: Vec<_> = argv.iter().map(|word| &**word).chain(["--json"]).collect();
        before = documents(name, &site.with_stdin(&argv, "a long password\n")).remove(0);
    }
}

#[test]
fn no_command_is_left_out() {
    let site = Site::new("");
    let dir = site.home.path().join("man");
    std::fs::create_dir(&dir).unwrap();
    site.ok(&["man", dir.to_str().unwrap()]);
    let known = COMMANDS.iter().map(|(name, _)| *name).chain(JOIN_COMMANDS).chain(SKIPPED);
    let known: Vec<_> = known.map(|name| format!("bngctl-{}", name.replace(' ', "-"))).collect();
    let mut pages = 0;
    for page in std::fs::read_dir(&dir).unwrap() {
        let page = page.unwrap().file_name().into_string().unwrap();
        let page = page.trim_end_matches(".1");
        let is_noun = known.iter().any(|name| name.starts_with(&format!("{page}-")));
        assert!(is_noun || known.iter().any(|name| name == page), "{page} is not tested");
        pages += 1;
    }
    assert!(pages > 80, "{pages}");
}
