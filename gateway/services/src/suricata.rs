//! Suricata, the intrusion detection. It reads copies of packets from an NFLOG group, and sends its alerts to a socket.
//!
//! The service manager calls `plan` for the files that Suricata should have. When they change, it reloads Suricata, or
//! restarts it if `Plan::restart_settings` has changed. Before a new configuration is accepted, `check` gets its
//! `Plan::checked`.

mod events;

pub(super) use events::follow as follow_events;

use super::daemon::{Checker, ConfigSource, Daemon, Dirs, Plan};
use super::error::CheckError;
use super::site::Site;
use config::{Configuration, IdsAction, IdsConfig, IdsSuppressionEnd, Network};
use dataplane::{Services, Tool};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const MAIN: &str = "suricata.yaml";
const OWN_RULES: &str = "own.rules";
const THRESHOLDS: &str = "threshold.config";
const EVENT_SOCKET: &str = "events.socket";
const COMMAND_SOCKET: &str = "command.socket";
const SURICATA: Tool = Tool { program: "suricata", package: "suricata" };
/// The flow bit of a TCP connection whose handshake Suricata has seen, with the right sequence numbers.
const HANDSHAKE_BIT: &str = "tandem.handshake";
/// The rules that set [`HANDSHAKE_BIT`]. `flow:established` alone proves nothing, because Suricata also picks up
/// connections in midstream, where forged packets are enough.
const HANDSHAKE_RULES: [&str; 3] = [
    "flow:to_server,not_established; flags:S,CE; flowbits:set,tandem.syn;",
    "flow:to_client,not_established; flags:SA,CE; flowbits:isset,tandem.syn; flowbits:set,tandem.synack;",
    "flow:established; flowbits:isset,tandem.synack; flowbits:isnotset,tandem.handshake; flowbits:set,tandem.handshake;",
];
/// The signature ID of the first of those rules, far above the ranges of the public rule sets.
const HANDSHAKE_SID: u32 = 4_294_967_001;
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// The intrusion detection.
pub static IDS: Daemon = Daemon {
    name: "ids",
    section: "ids",
    tool: SURICATA,
    version: Some("-V"),
    checker: Some(Checker::Function(|program, settings, dir| {
        Box::pin(check(program, settings, dir))
    })),
    unit: "tandem-ids.service",
    other_unit: "",
    user: "tandem-ids",
    main_file: MAIN,
    config_source: ConfigSource::Argument,
    arguments: &["--nflog", "-c"],
    reload: Some((Tool { program: "suricatasc", package: "suricata" }, |_, dirs| {
        vec![
            "-c".to_owned(),
            "reload-rules".to_owned(),
            dirs.state.join(COMMAND_SOCKET).display().to_string(),
        ]
    })),
    plan,
};

/// Returns the path of a rule set that `node` has downloaded.
#[must_use]
pub fn rules_file(node: &str, name: &str) -> PathBuf {
    downloaded(&Dirs::of(&IDS, node), name)
}

fn downloaded(dirs: &Dirs, name: &str) -> PathBuf {
    dirs.downloads().join(format!("{name}.rules"))
}

/// Replaces a downloaded rule set atomically. Suricata reloads it within seconds.
///
/// # Errors
/// The file cannot be written.
pub fn store_rules(node: &str, name: &str, rules: &str) -> io::Result<()> {
    let dirs = Dirs::of(&IDS, node);
    super::files::create_private_dir(&dirs.files)?;
    super::files::create_dirs(&dirs.downloads())?;
    let mut file = tempfile::NamedTempFile::new_in(dirs.downloads())?;
    io::Write::write_all(&mut file, rules.as_bytes())?;
    file.as_file().set_permissions(std::fs::Permissions::from_mode(0o644))?;
    file.as_file().sync_all()?;
    Ok(file.persist(downloaded(&dirs, name)).map(drop)?)
}

/// Returns the files of Suricata, or `None` if it must not run.
fn plan(config: &Configuration, site: &Site, dirs: &Dirs) -> Option<Plan> {
    let ids = &config.ids;
    if !ids.enabled {
        return None;
    }
    // A rule set without a URL has no download. Its rules are in the configuration, and go into `OWN_RULES`.
    let sets = ids.rulesets.iter().filter(|(_, set)| set.enabled && !set.source_url.is_empty());
    let rule_files = sets.map(|(name, _)| downloaded(dirs, name));
    let mut settings = settings(ids, &dirs.current(), &dirs.state, rule_files.collect());
    // The module `events` reads this socket. It needs the flow bits to judge the source address, the raw
    // rule for its action, and the statistics for the engine's status.
    settings["outputs"] = json!([{ "eve-log": {
        "enabled": "yes", "metadata": "yes", "filetype": "unix_dgram", "filename": dirs.files.join(EVENT_SOCKET),
        "types": [
            { "alert": { "payload-printable": "yes", "payload-buffer-size": "1kb", "tagged-packets": "no",
                "metadata": { "app-layer": "no", "flow": "no", "rule": { "metadata": "no", "raw": "yes" } } } },
            { "stats": { "totals": "yes", "threads": "no" } },
        ],
    } }]);
    settings["stats"] = json!({ "enabled": "yes", "interval": 2, "decoder-events": "no" });
    // `suricatasc` requests a reload of the rules over this socket.
    settings["unix-command"] =
        json!({ "enabled": "yes", "filename": dirs.state.join(COMMAND_SOCKET) });
    let main = as_yaml(&settings);
    // `site.rulesets` has the time of each download. The downloaded files are not part of the plan, so this comment
    // line is what changes with a download and makes the manager reload the rules.
    let own = format!("# {:?}\n{}{}", site.rulesets, handshake_rules(), own_rules(ids));
    Some(Plan {
        files: BTreeMap::from([
            (MAIN, main.clone()),
            (OWN_RULES, own),
            (THRESHOLDS, thresholds(ids)),
        ]),
        checked: serde_json::to_string(ids).unwrap_or_default(),
        restart_settings: main,
        is_private: true,
        ..Plan::default()
    })
}

/// Returns the main file. The NFLOG group is written by hand, because Suricata finds it only if `group` is its first key.
fn as_yaml(settings: &Value) -> String {
    let group = Services::INSPECTION_GROUP;
    let size = 8 << 20;
    let size_max = 32 << 20;
    let nflog = format!(
        "nflog: [{{group: {group}, buffer-size: {size}, max-size: {size_max}, qthreshold: 1, qtimeout: 100}}]\n"
    );
    let others =
        settings.as_object().into_iter().flatten().map(|(key, value)| format!("{key}: {value}\n"));
    ["%YAML 1.1\n---\n".to_owned(), nflog].into_iter().chain(others).collect()
}

/// Returns the settings that the service and its check have in common. `files` holds the generated files, Suricata
/// writes to `state`, and `rule_files` are the downloaded rule sets.
fn settings(ids: &IdsConfig, files: &Path, state: &Path, mut rule_files: Vec<PathBuf>) -> Value {
    rule_files.insert(0, files.join(OWN_RULES));
    let home: Vec<String> = ids.inspected().iter().map(ToString::to_string).collect();
    let mut addresses = json!({ "HOME_NET": format!("[{}]", home.join(",")), "EXTERNAL_NET": "!$HOME_NET", "AIM_SERVERS": "$EXTERNAL_NET" });
    // Public rule sets use these variables and the port variables below, so they must be defined.
    for kind in ["HTTP", "SMTP", "SQL", "DNS", "TELNET", "DC"] {
        addresses[format!("{kind}_SERVERS")] = json!("$HOME_NET");
    }
    for kind in ["DNP3", "MODBUS", "ENIP"] {
        addresses[format!("{kind}_CLIENT")] = json!("$HOME_NET");
        addresses[format!("{kind}_SERVER")] = json!("$HOME_NET");
    }
    let ports = json!({
        "HTTP_PORTS": "80", "SHELLCODE_PORTS": "!80", "ORACLE_PORTS": "1521", "SSH_PORTS": "22", "DNP3_PORTS": "20000",
        "MODBUS_PORTS": "502", "FILE_DATA_PORTS": "[80,110,143]", "FTP_PORTS": "21", "GENEVE_PORTS": "6081",
        "VXLAN_PORTS": "4789", "TEREDO_PORTS": "3544",
    });
    let on = |port: &str| json!({ "enabled": "yes", "detection-ports": { "dp": port } });
    json!({
        "vars": { "address-groups": addresses, "port-groups": ports },
        "default-log-dir": state, "rule-files": rule_files, "threshold-file": files.join(THRESHOLDS),
        "classification-file": "/etc/suricata/classification.config",
        "reference-config-file": "/etc/suricata/reference.config",
        "logging": { "default-log-level": "notice", "outputs": [{ "console": { "enabled": "yes" } }] },
        "stats": { "enabled": "no" },
        "runmode": "workers",
        // A failover brings connections whose start this node has not seen. Offloads leave checksums incomplete.
        "stream": { "midstream": "true", "checksum-validation": "no", "memcap": "128mb", "reassembly": { "memcap": "256mb", "depth": "1mb" } },
        "flow": { "memcap": "128mb" },
        "app-layer": { "protocols": {
            "tls": on("443"), "dns": { "tcp": on("53"), "udp": on("53") }, "smb": on("139, 445"),
            "http": { "enabled": "yes", "libhtp": { "default-config": { "personality": "IDS", "request-body-limit": "100kb", "response-body-limit": "100kb" } } },
        } },
        // Downloaded rules must not run code or write files.
        "security": { "lua": { "allow-rules": "false" } },
        "datasets": { "rules": { "allow-absolute-filenames": "false", "allow-write": "false" } },
    })
}

fn handshake_rules() -> String {
    let mut text = String::new();
    for (sid, options) in (HANDSHAKE_SID..).zip(HANDSHAKE_RULES) {
        text += &format!("alert tcp any any -> any any ({options} flowbits:noalert; sid:{sid};)\n");
    }
    text
}

fn own_rules(ids: &IdsConfig) -> String {
    let rules = ids.rulesets.values().filter(|set| set.enabled).flat_map(|set| &set.rules);
    rules.map(|rule| format!("{}\n", rule.trim())).collect()
}

/// Generates the suppressions. A disabled rule is suppressed for all addresses, so downloaded files stay as they are.
fn thresholds(ids: &IdsConfig) -> String {
    let silent = ids
        .overrides
        .iter()
        .filter(|(_, change)| !change.enabled || change.action == Some(IdsAction::Pass));
    let silent = silent.map(|(sid, _)| format!("suppress gen_id 1, sig_id {sid}\n"));
    let suppressed = ids.suppressions.values().map(|suppression| {
        let end = match suppression.suppress_type {
            IdsSuppressionEnd::Src => "src",
            IdsSuppressionEnd::Dst => "dst",
            IdsSuppressionEnd::Both => "either",
        };
        let scope = match suppression.ip_cidr.as_ref().and_then(Network::get) {
            Some(net) => format!(", track by_{end}, ip {net}"),
            None => String::new(),
        };
        format!("suppress gen_id 1, sig_id {}{scope}\n", suppression.sid)
    });
    silent.chain(suppressed).collect()
}

/// Has Suricata load the operator's own rules from the section `ids`, which `text` holds as JSON.
async fn check(program: &Path, text: &str, dir: &Path) -> Result<(), CheckError> {
    let ids: IdsConfig = serde_json::from_str(text)?;
    let rules = own_rules(&ids);
    // Only the operator's own rules are tested, so without any Suricata need not be started.
    if rules.is_empty() {
        return Ok(());
    }

    // With `-T`, Suricata only tests the configuration and the rules.
    let run = async {
        for (name, text) in [
            (MAIN, as_yaml(&settings(&ids, dir, dir, Vec::new()))),
            (OWN_RULES, rules),
            (THRESHOLDS, String::new()),
        ] {
            std::fs::write(dir.join(name), text)?;
        }
        let mut command = tokio::process::Command::new(program);
        tokio::time::timeout(
            CHECK_TIMEOUT,
            command.args(["-T", "-c"]).arg(dir.join(MAIN)).kill_on_drop(true).output(),
        )
        .await?
    };
    let output = run.await.map_err(CheckError::RunSuricata)?;
    if output.status.success() {
        return Ok(());
    }

    // Report the first errors, without the paths of the temporary files.
    let log = String::from_utf8_lossy_owned([output.stderr, output.stdout].concat());
    let errors = log
        .lines()
        .filter_map(|line| line.strip_prefix("E: "))
        .map(|line| line.split(" from file ").next().unwrap_or(line));
    Err(CheckError::SuricataRefused(errors.take(2).collect::<Vec<_>>().join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn suricata_judges_the_operators_rules() {
        if !IDS.is_installed() {
            println!("SKIPPED: suricata is not installed, so it checked no rules");
            return;
        }
        for (options, want) in [
            ("http.uri; content:\"/x\"; classtype:trojan-activity;", None),
            ("conten:\"/x\";", Some("unknown rule keyword 'conten'")),
            ("http.uri; dataset:set,a,type string,save /tmp/a;", Some("dataset")),
        ] {
            let rule = format!(
                "alert http $HOME_NET any -> $EXTERNAL_NET $HTTP_PORTS (msg:\"x\"; {options} sid:1;)"
            );
            let ids = json!({ "enabled": true, "home_net": ["10.0.0.0/8", "2001:db8::/32"], "rulesets": { "own": { "rules": [rule] } } });
            let dir = tempfile::tempdir().unwrap();
            let error = check(&IDS.path(), &ids.to_string(), dir.path()).await.err();
            let is_right = error
                .as_ref()
                .map(|error| want.is_some_and(|want| error.to_string().contains(want)));
            assert_eq!(is_right, want.map(|_| true), "{options}: {error:?}");
        }
    }
}
