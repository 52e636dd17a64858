//! chrony: the time, for the nodes and for whoever asks them.

use super::daemon::{Daemon, Places, Plan, Reads};
use super::site::Site;
use api::types::Configuration;
use api::types::config::{TimeConfig, TimeSourceConfig, network};
use dataplane::Tool;
use std::collections::{BTreeMap, BTreeSet};

const MAIN: &str = "chrony.conf";
/// Octets for what chronyd remembers of clients, to hold each to its rate: some 100,000 of them.
const CLIENTS_OCTETS: u32 = 16 << 20;
/// Measurements after a start that may set the clock.
const FIRST: u32 = 3;
/// Measurements that are not believed before chronyd gives up, to be started anew.
const DOUBTED: u32 = 2;
/// What asks a running chronyd, on the loopback interface: its socket is for its own user.
const ASK: Tool = Tool { program: "chronyc", package: "chrony" };
/// The reference of a chronyd that goes by the machine's own clock, in hexadecimal.
const OWN_CLOCK: &str = "7F7F0101";

/// The time service.
pub static TIME: Daemon = Daemon {
    name: "time",
    section: "time",
    tool: Tool { program: "chronyd", package: "chrony" },
    version: Some("--version"),
    checker: Some((Tool { program: "chronyd", package: "chrony" }, &["-p", "-f", "/dev/stdin"])),
    unit: "tandem-time.service",
    other_unit: "chrony.service",
    user: "tandem-time",
    main_file: MAIN,
    reads: Reads::Argument,
    // In the foreground, with what it knew of its sources, as that user from the start or later.
    arguments: &["-d", "-r", "-U", "-u", "tandem-time", "-f"],
    reload: None,
    plan,
};

fn plan(config: &Configuration, site: &Site, places: &Places) -> Option<Plan> {
    let time = Some(&config.time).filter(|time| time.enabled)?;
    let text = text(time, site, places);
    // There is no line for it in the file.
    let options = if time.clock_discipline { vec![] } else { vec!["-x".to_owned()] };
    Some(Plan {
        files: BTreeMap::from([(MAIN, text.clone())]),
        options,
        judged: text,
        firm: String::new(),
    })
}

/// The file. See chrony.conf(5).
fn text(time: &TimeConfig, site: &Site, places: &Places) -> String {
    let state = places.state.display();
    let mut lines = vec![
        "# Written by bngd from the section `time` of the configuration.".to_owned(),
        format!("driftfile {state}/drift"),
        format!("dumpdir {state}"),
        format!("ntsdumpdir {state}"),
        format!("pidfile {state}/pid"),
        "bindcmdaddress /".to_owned(),
    ];
    lines.extend(time.asked().map(server));
    if time.clock_discipline {
        lines.push(format!("makestep {} {FIRST}", seconds(time.clock_step_threshold_ms)));
        let panic = seconds(time.clock_panic_threshold_ms);
        lines.push(format!("maxchange {panic} {FIRST} {DOUBTED}"));
        // The kernel says that its clock is synchronised only with this.
        lines.push("rtcsync".to_owned());
    }
    if time.local_stratum > 0 {
        lines.push(format!("local stratum {}", time.local_stratum));
    }
    if time.ntp_enabled {
        lines.extend(rate(time));
        lines.push(format!("clientloglimit {CLIENTS_OCTETS}"));
        let others = time.allowed.iter().filter_map(|text| network(text));
        let members = site.members.iter().map(|address| (*address).into());
        let all: BTreeSet<_> =
            site.subscribers.iter().copied().chain(members).chain(others).collect();
        lines.extend(all.into_iter().map(|net| format!("allow {net}")));
    } else {
        lines.push("port 0".to_owned());
    }
    lines.join("\n") + "\n"
}

fn server(source: &TimeSourceConfig) -> String {
    let TimeSourceConfig { address, min_poll, max_poll, .. } = source;
    let nts = if source.nts { " nts" } else { "" };
    format!("server {address} iburst minpoll {min_poll} maxpoll {max_poll}{nts}")
}

fn seconds(ms: u32) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

/// The limit for each client: chrony counts the time between two answers in powers of 2.
fn rate(time: &TimeConfig) -> Option<String> {
    let power = time.ntp_rate_limit.checked_ilog2()?;
    Some(format!("ratelimit interval -{power} burst {}", time.ntp_rate_burst))
}

/// What a running chronyd knows of the time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tracking {
    /// The source that it goes by; none while it goes by the machine's own clock.
    pub reference: Option<String>,
    /// How many steps away it is from a reference clock; `None` while it does not know the time.
    pub stratum: Option<u8>,
    /// By how many seconds the machine's clock is ahead.
    pub ahead_s: f64,
}

/// What it makes of one of its sources.
#[derive(Clone, Debug, PartialEq)]
pub struct Heard {
    /// The name or address, as the file has it.
    pub address: String,
    /// `selected`, `combined`, `spare`, `wrong`, `unstable` or `silent`.
    pub state: &'static str,
    /// Its stratum; 0 before its first answer.
    pub stratum: u8,
    /// By how many seconds the machine's clock was ahead of it.
    pub ahead_s: f64,
}

/// Asks the chronyd of this node; `None` when none answers.
pub async fn tracking() -> Option<Tracking> {
    read_tracking(&ask("tracking").await?)
}

/// The sources of the chronyd of this node; none when it does not answer.
pub async fn sources() -> Vec<Heard> {
    let said = ask("sources").await.unwrap_or_default();
    said.lines().filter_map(read_source).collect()
}

/// The answer as comma-separated values, with names as the file has them.
async fn ask(command: &str) -> Option<String> {
    ASK.run(&["-h", "127.0.0.1", "-c", "-N", command], "").await.ok()
}

fn read_tracking(line: &str) -> Option<Tracking> {
    let fields: Vec<&str> = line.trim().split(',').collect();
    let [id, name, stratum, _, slow_s, ..] = fields.as_slice() else { return None };
    let knows = fields.last().is_some_and(|leap| *leap != "Not synchronised");
    let name = (knows && *id != OWN_CLOCK).then(|| (*name).to_owned());
    Some(Tracking {
        reference: name,
        stratum: stratum.parse().ok().filter(|_| knows),
        ahead_s: -slow_s.parse::<f64>().ok()?,
    })
}

fn read_source(line: &str) -> Option<Heard> {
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
    let (stratum, ahead_s) = (stratum.parse().ok()?, ahead_s.parse().ok()?);
    Some(Heard { address: (*address).to_owned(), state, stratum, ahead_s })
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
        let places = Places { files: "/run/tandem/time".into(), state: "/var/lib/t".into() };
        plan(&config, &site(), &places)
    }

    #[test]
    fn the_file_has_what_the_configuration_says() {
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
server ntp.example.net iburst minpoll 4 maxpoll 10 nts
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
        assert_eq!((plan.options.len(), plan.judged.as_str()), (0, want));
    }

    #[test]
    fn a_clock_that_others_keep_is_left_alone_and_who_serves_nobody_has_no_port() {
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
        assert!(!unlimited.unwrap().judged.contains("ratelimit"));
    }

    #[test]
    fn what_chronyd_answers_is_read() {
        let line = "7F000001,ntp.example.net,11,1798144072.8,-0.000000697,0.1,0.2,-1.6,0.03,3.5,0.1,0.2,1.0,Normal\n";
        let want = Tracking {
            reference: Some("ntp.example.net".to_owned()),
            stratum: Some(11),
            ahead_s: 0.000_000_697,
        };
        assert_eq!(read_tracking(line), Some(want));
        let own = "7F7F0101,,10,1798144006.1,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,Normal";
        let own = read_tracking(own).unwrap();
        assert_eq!((own.reference, own.stratum), (None, Some(10)));
        let none = "00000000,,0,0.0,0.0,0.0,0.0,0.0,0.0,0.0,1.0,1.0,0.0,Not synchronised";
        assert_eq!(read_tracking(none).unwrap().stratum, None);
        assert_eq!(read_tracking("506 Cannot talk to daemon"), None);

        let heard = read_source("^,*,localhost,10,0,377,1,0.000000050,0.000000028,0.000003830");
        let heard = heard.unwrap();
        assert_eq!(
            (heard.address.as_str(), heard.state, heard.stratum),
            ("localhost", "selected", 10)
        );
        let silent = read_source("^,?,192.0.2.77,0,6,0,4294967295,0.000000000,0.000000000,0.0");
        assert_eq!(silent.unwrap().state, "silent");
        assert_eq!(read_source(""), None);
    }
}
