//! chrony: NTP client for the nodes and NTP server for subscribers.

use super::daemon::{Checker, ConfigSource, Daemon, Dirs, Plan};
use super::site::Site;
use config::{Configuration, Network, TimeConfig, TimeSourceConfig};
use dataplane::Tool;
use std::collections::{BTreeMap, BTreeSet};

const MAIN: &str = "chrony.conf";
/// Memory for chronyd's per-client rate limiting, enough for about 100,000 clients.
const CLIENT_LOG_BYTES: u32 = 16 << 20;
/// Number of updates after startup that may step the clock.
const INITIAL_UPDATES: u32 = 3;
/// Number of oversized corrections that chronyd ignores before it exits and is restarted.
const IGNORED_CORRECTIONS: u32 = 2;
/// Queries chronyd over loopback, because only its own user can access its Unix socket.
const CHRONYC: Tool = Tool { program: "chronyc", package: "chrony" };
/// Reference ID (hexadecimal) of a chronyd that uses the local clock.
const LOCAL_REFERENCE_ID: &str = "7F7F0101";

/// The NTP daemon.
pub static TIME: Daemon = Daemon {
    name: "time",
    section: "time",
    tool: Tool { program: "chronyd", package: "chrony" },
    version: Some("--version"),
    checker: Some(Checker::Program(
        Tool { program: "chronyd", package: "chrony" },
        &["-p", "-f", "/dev/stdin"],
    )),
    unit: "tandem-time.service",
    other_unit: "chrony.service",
    user: "tandem-time",
    main_file: MAIN,
    config_source: ConfigSource::Argument,
    // Run in the foreground, reload the source history, and allow a start as root or as the service user.
    arguments: &["-d", "-r", "-U", "-u", "tandem-time", "-f"],
    reload: None,
    plan,
};

fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let time = &config.time;
    if !time.enabled {
        return None;
    }
    let text = text(time, site, dirs);
    // `-x` keeps chronyd from adjusting the system clock. It has no equivalent in the file.
    let options = if time.clock_discipline { vec![] } else { vec!["-x".to_owned()] };
    Some(Plan {
        files: BTreeMap::from([(MAIN, text.clone())]),
        options,
        checked: text,
        ..Plan::default()
    })
}

/// Generates chrony.conf(5).
fn text(time: &TimeConfig, site: &Site, dirs: &Dirs) -> String {
    let state = dirs.state.display();
    let mut lines = vec![
        "# Written by bngd from the section `time` of the configuration.".to_owned(),
        format!("driftfile {state}/drift"),
        format!("dumpdir {state}"),
        format!("ntsdumpdir {state}"),
        format!("pidfile {state}/pid"),
        // `/` disables the Unix command socket. `chronyc` is run over loopback instead.
        "bindcmdaddress /".to_owned(),
    ];
    lines.extend(time.enabled_sources().map(server));

    if time.clock_discipline {
        // The clock may be stepped only just after the start. Later, an offset above the panic threshold is ignored. If
        // it persists, chronyd exits, and `bngd` restarts it, which allows a step again.
        lines.push(format!("makestep {} {INITIAL_UPDATES}", seconds(time.clock_step_threshold_ms)));
        let panic = seconds(time.clock_panic_threshold_ms);
        lines.push(format!("maxchange {panic} {INITIAL_UPDATES} {IGNORED_CORRECTIONS}"));
        // Without this, the kernel never reports its clock as synchronised.
        lines.push("rtcsync".to_owned());
    }
    // This serves the local clock while no source is reachable. With 0, clients are told that it is unsynchronised.
    if time.local_stratum > 0 {
        lines.push(format!("local stratum {}", time.local_stratum));
    }

    // `ntp_enabled` turns on the server for other hosts. The client runs in either case.
    if time.ntp_enabled {
        // A configured rate of 0 means no limit.
        if let Some(limit) = rate(time) {
            lines.push(limit);
        }
        lines.push(format!("clientloglimit {CLIENT_LOG_BYTES}"));
        // chronyd answers only the allowed networks: the address pools, subscribers' addresses outside the pools, the
        // cluster's members and the operator's own list.
        let others = time.allowed.iter().filter_map(Network::get);
        let members = site.members.iter().map(|address| (*address).into());
        let all: BTreeSet<_> = site
            .subscribers
            .iter()
            .chain(&site.outside)
            .copied()
            .chain(members)
            .chain(others)
            .collect();
        lines.extend(all.into_iter().map(|net| format!("allow {net}")));
    } else {
        // Port 0 turns off the NTP server.
        lines.push("port 0".to_owned());
    }
    lines.join("\n") + "\n"
}

fn server(source: &TimeSourceConfig) -> String {
    let TimeSourceConfig { address, max_poll, .. } = source;
    let min_poll = source.min_poll.min(*max_poll);
    let nts = if source.nts { " nts" } else { "" };
    format!("server {address} iburst minpoll {min_poll} maxpoll {max_poll}{nts}")
}

fn seconds(ms: u32) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

/// Returns the per-client rate limit. chrony expresses the interval between responses as a power of 2.
fn rate(time: &TimeConfig) -> Option<String> {
    let power = time.ntp_rate_limit.checked_ilog2()?;
    Some(format!("ratelimit interval -{power} burst {}", time.ntp_rate_burst))
}

/// The synchronisation state of chronyd (`chronyc tracking`).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tracking {
    /// The selected source; `None` while it uses the local clock.
    pub reference: Option<String>,
    /// The stratum; `None` while unsynchronised.
    pub stratum: Option<u8>,
    /// Offset of the system clock in seconds; positive if it is ahead.
    pub ahead_s: f64,
}

/// The state of one NTP source (`chronyc sources`).
#[derive(Clone, Debug, PartialEq)]
pub struct NtpSource {
    /// The configured name or address.
    pub address: String,
    /// `selected`, `combined`, `spare`, `wrong`, `unstable` or `silent`.
    pub state: &'static str,
    /// Its stratum; 0 before its first response.
    pub stratum: u8,
    /// Offset of the system clock from this source in seconds; positive if it is ahead.
    pub ahead_s: f64,
}

/// Queries this node's chronyd. Returns `None` if it does not respond.
pub async fn tracking() -> Option<Tracking> {
    parse_tracking(&chronyc("tracking").await?)
}

/// Returns the sources of this node's chronyd; empty if it does not respond.
pub async fn sources() -> Vec<NtpSource> {
    let output = chronyc("sources").await.unwrap_or_default();
    output.lines().filter_map(parse_source).collect()
}

/// Runs a chronyc command with CSV output and source names as configured.
async fn chronyc(command: &str) -> Option<String> {
    CHRONYC.run(&["-h", "127.0.0.1", "-c", "-N", command], "").await.ok()
}

fn parse_tracking(line: &str) -> Option<Tracking> {
    let fields: Vec<&str> = line.trim().split(',').collect();
    let [id, name, stratum, _, slow_s, ..] = fields.as_slice() else { return None };
    let is_synchronised = fields.last().is_some_and(|leap| *leap != "Not synchronised");
    let has_source = is_synchronised && *id != LOCAL_REFERENCE_ID;
    Some(Tracking {
        reference: if has_source { Some((*name).to_owned()) } else { None },
        stratum: if is_synchronised { stratum.parse().ok() } else { None },
        ahead_s: -slow_s.parse::<f64>().ok()?,
    })
}

fn parse_source(line: &str) -> Option<NtpSource> {
    let fields: Vec<&str> = line.trim().split(',').collect();
    let [_, state, address, stratum, _, _, _, ahead_s, ..] = fields.as_slice() else {
        return None;
    };
    let state = match *state {
        "*" => "selected",
        "+" => "combined",
        "-" => "spare",
        "x" => "wrong",
        "~" => "unstable",
        _ => "silent",
    };
    let stratum = stratum.parse().ok()?;
    let ahead_s = ahead_s.parse().ok()?;
    Some(NtpSource { address: (*address).to_owned(), state, stratum, ahead_s })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn site() -> Site {
        Site {
            gateways: ["100.64.0.1".parse().unwrap()].into(),
            subscribers: ["100.64.0.0/16".parse().unwrap(), "2001:db8::/40".parse().unwrap()]
                .into(),
            members: ["10.255.0.1".parse().unwrap()].into(),
            ..Site::default()
        }
    }

    fn planned(time: &Value) -> Option<Plan> {
        let config = Configuration::check(&json!({ "time": time })).unwrap();
        let dirs = Dirs { files: "/run/tandem/time".into(), state: "/var/lib/t".into() };
        plan(&config, &site(), &dirs)
    }

    #[test]
    fn generated_file_matches_the_configuration() {
        let plan = planned(&json!({
            "enabled": true,
            "sources": {
                "a": { "address": "ntp.example.net", "nts": true },
                "b": { "address": "192.0.2.1", "min_poll": 6, "max_poll": 6 },
                "c": { "address": "192.0.2.2", "enabled": false },
            },
            "allowed": ["198.51.100.0/24", "198.51.100.7"],
        }));
        let want = "\
# Written by bngd from the section `time` of the configuration.
driftfile /var/lib/t/drift
dumpdir /var/lib/t
ntsdumpdir /var/lib/t
pidfile /var/lib/t/pid
bindcmdaddress /
server ntp.example.net iburst minpoll 6 maxpoll 10 nts
server 192.0.2.1 iburst minpoll 6 maxpoll 6
makestep 0.128 3
maxchange 1.000 3 2
rtcsync
ratelimit interval -4 burst 32
clientloglimit 16777216
allow 10.255.0.1/32
allow 100.64.0.0/16
allow 198.51.100.0/24
allow 198.51.100.7/32
allow 2001:db8::/40
";
        let plan = plan.unwrap();
        assert_eq!(plan.files, BTreeMap::from([(MAIN, want.to_owned())]));
        assert_eq!((plan.options.len(), plan.checked.as_str()), (0, want));
    }

    #[test]
    fn clock_discipline_server_and_rate_limit_can_be_disabled() {
        assert_eq!(planned(&json!({ "local_stratum": 10 })), None);
        let plan = planned(&json!({
            "enabled": true, "local_stratum": 10, "clock_discipline": false, "ntp_enabled": false
        }));
        let plan = plan.unwrap();
        assert_eq!(plan.options, ["-x"]);
        let text = &plan.files[MAIN];
        assert!(text.ends_with("bindcmdaddress /\nlocal stratum 10\nport 0\n"), "{text}");
        let unlimited = planned(&json!({
            "enabled": true, "local_stratum": 10, "ntp_rate_limit": 0
        }));
        assert!(!unlimited.unwrap().checked.contains("ratelimit"));
    }

    #[test]
    fn chronyc_output_is_parsed() {
        let line = "7F000001,ntp.example.net,11,1798144072.8,-0.000000697,0.1,0.2,-1.6,0.03,3.5,0.1,0.2,1.0,Normal\n";
        let want = Tracking {
            reference: Some("ntp.example.net".to_owned()),
            stratum: Some(11),
            ahead_s: 0.000_000_697,
        };
        assert_eq!(parse_tracking(line), Some(want));
        let own = "7F7F0101,,10,1798144006.1,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,Normal";
        let own = parse_tracking(own).unwrap();
        assert_eq!((own.reference, own.stratum), (None, Some(10)));
        let none = "00000000,,0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,1.0,1.0,0.0,Not synchronised";
        assert_eq!(parse_tracking(none).unwrap().stratum, None);
        assert_eq!(parse_tracking("506 Cannot talk to daemon"), None);

        let source = parse_source("^,*,localhost,10,0,377,1,0.000000050,0.000000028,0.000003830");
        let source = source.unwrap();
        assert_eq!(
            (source.address.as_str(), source.state, source.stratum),
            ("localhost", "selected", 10)
        );
        let silent = parse_source("^,?,192.0.2.77,0,6,0,4294967295,0.000000000,0.000000000,0.0");
        assert_eq!(silent.unwrap().state, "silent");
        assert_eq!(parse_source(""), None);
    }
}
