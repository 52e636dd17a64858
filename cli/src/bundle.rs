//! `bngctl support-bundle`: collects diagnostics into an archive, with secrets redacted.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::url_mask::{mask_url, mask_urls_in};
use clap::Args;
use client::Client;
use serde_json::Value;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::task::JoinSet;

/// Maximum size of one file. Longer output keeps only its end.
const FILE_BYTES_MAX: usize = 8 << 20;
/// Timeout of each local command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
/// File names and API paths of cluster-wide data, fetched once.
const CLUSTER: &[(&str, &str)] = &[
    ("cluster.json", "api/v1/cluster"),
    ("members.json", "api/v1/cluster/members"),
    ("takeovers.json", "api/v1/groups/takeovers"),
    ("configuration.json", "api/v1/system/config"),
    ("configuration-archive.json", "api/v1/system/config/archive"),
    ("pools.json", "api/v1/pools"),
    ("nat.json", "api/v1/cgnat/stats"),
    ("sessions.json", "api/v1/subscribers/summary"),
    ("bans.json", "api/v1/policy/bans"),
    ("webhooks.json", "api/v1/webhooks"),
    ("audit.json", "api/v1/auth/audit"),
    ("login-settings.json", "api/v1/auth/settings"),
];
/// File names and API paths fetched from every node.
const NODE: &[(&str, &str)] = &[
    ("health.json", "api/v1/system/health"),
    ("version.json", "api/v1/system/version"),
    ("interfaces.json", "api/v1/interfaces"),
    ("routes.json", "api/v1/routing/routes"),
    ("bgp.json", "api/v1/routing/bgp/summary"),
    ("routing.json", "api/v1/routing/status"),
    ("metrics.txt", "metrics"),
];
/// File names and commands that are run locally if this host is a node.
const LOCAL: &[(&str, &[&str])] = &[
    (
        "journal.txt",
        &["journalctl", "--unit=bngd", "--lines=20000", "--no-pager", "--output=short-iso"],
    ),
    ("service.txt", &["systemctl", "status", "bngd", "--no-pager", "--full"]),
    ("kernel.txt", &["uname", "--all"]),
    ("kernel-log.txt", &["journalctl", "--dmesg", "--lines=2000", "--no-pager"]),
    ("links.txt", &["ip", "--statistics", "--details", "link"]),
    ("addresses.txt", &["ip", "address"]),
    ("routes.txt", &["ip", "route", "show", "table", "all"]),
    ("nftables.txt", &["nft", "list", "ruleset"]),
    ("qdiscs.txt", &["tc", "-s", "qdisc", "show"]),
    ("bpf-programs.txt", &["bpftool", "prog", "show"]),
    ("bpf-maps.txt", &["bpftool", "map", "show"]),
    ("disk.txt", &["df", "--human-readable", "/var/lib/bngd"]),
    ("bngd.toml", &["cat", "/etc/tandem/bngd.toml"]),
];
/// JSON fields whose values are redacted at any depth, also as the last word of a name (`password_hash`).
const SECRET_FIELDS: &[&str] =
    &["password", "secret", "hash", "token", "key", "code", "challenge", "cookie", "pem"];
/// Prefixes that identify secrets in text.
const SECRET_PREFIXES: &[&str] = &[
    "tandem1.",
    "tdm_",
    "eyJ",
    "tandem-storage-key-1:",
    "tandem-backup-key-1:",
    "$argon2",
    "$2b$",
    "$2y$",
];
const MASK: &str = "***";

/// Collect diagnostics for support into an archive.
///
/// The bundle contains the status, configuration, metrics and versions of every node. When run on a node, it also
/// contains that node's logs and kernel state.
///
/// It is a tar.gz that only you can read. Passwords, keys and tokens are redacted, but logs may contain subscriber
/// names and addresses. The file list is printed and included as INDEX.txt.
///
/// Example: bngctl support-bundle --output case-4711.tar.gz
#[derive(Args)]
pub(crate) struct BundleArgs {
    /// Output file; must not exist.
    #[arg(long, short, default_value = "tandem-support.tar.gz")]
    output: PathBuf,
    /// Skip this host's logs and kernel state.
    #[arg(long)]
    no_local: bool,
}

type Files = Vec<(String, String)>;

pub(crate) async fn run(global: &Global, args: BundleArgs) -> Result<(), CliError> {
    let failed = |e: std::io::Error| CliError::file(&args.output, e);
    let mut options = OpenOptions::new();
    let archive =
        options.write(true).create_new(true).mode(0o600).open(&args.output).map_err(failed)?;
    let written = async {
        let files = collect(global, args.no_local).await?;
        pack(&files, archive).await?;
        Ok::<_, CliError>(files)
    };
    let files = match written.await {
        Ok(files) => files,
        Err(e) => {
            let _best_effort = std::fs::remove_file(&args.output);
            return Err(e);
        }
    };
    if global.json {
        let names: Vec<_> = files.iter().map(|(name, _)| name).collect();
        return output::line(serde_json::json!({ "file": args.output, "contents": names }));
    }
    output::line(format!("{}\n{}", args.output.display(), index(&files)))
}

async fn collect(global: &Global, no_local: bool) -> Result<Files, CliError> {
    let client = global.client()?;
    let status = client.cluster().await?.data;
    let mut work = JoinSet::new();
    for (name, path) in CLUSTER {
        work.spawn(fetch(client.clone(), (*name).to_owned(), path));
    }
    for node in &status.nodes {
        let node_client = global.client_of(vec![format!("https://{}", node.api_addr)])?;
        for (name, path) in NODE {
            work.spawn(fetch(node_client.clone(), format!("nodes/{}/{name}", node.name), path));
        }
    }
    // Local logs and kernel state are useful only if this host is a node.
    if !no_local && Path::new("/var/lib/bngd").exists() {
        for (name, command) in LOCAL {
            work.spawn(run_local(format!("local/{name}"), command));
        }
    }
    let mut files = work.join_all().await;
    files.sort();
    let index = index(&files);
    files.insert(0, ("INDEX.txt".to_owned(), index));
    Ok(files)
}

fn index(files: &[(String, String)]) -> String {
    let lines: Vec<_> =
        files.iter().map(|(name, text)| format!("{:>9}  {name}", text.len())).collect();
    lines.join("\n")
}

/// Truncates oversized text, keeping its end.
fn keep_tail(text: String) -> String {
    if text.len() <= FILE_BYTES_MAX {
        return text;
    }
    let over = text.len() - FILE_BYTES_MAX;
    let start = (over..text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
    format!("[{start} bytes omitted]\n{}", &text[start..])
}

async fn fetch(client: Client, name: String, path: &'static str) -> (String, String) {
    let text = match client.text(path).await {
        Ok(text) => text,
        Err(e) => format!("not available: {e}"),
    };
    (name, keep_tail(redact(&text)))
}

async fn run_local(name: String, command: &'static [&'static str]) -> (String, String) {
    let [program, arguments @ ..] = command else { return (name, String::new()) };
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let text = match tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await {
        Ok(Ok(done)) => {
            let out = String::from_utf8_lossy(&done.stdout);
            let err = String::from_utf8_lossy(&done.stderr);
            format!("{out}{err}")
        }
        Ok(Err(e)) => format!("not available: {program}: {e}"),
        Err(_) => format!("not available: {program} timed out"),
    };
    (name, keep_tail(redact(&text)))
}

/// Redacts secrets: by field name in JSON, and by prefix and in URLs everywhere.
fn redact(text: &str) -> String {
    match serde_json::from_str::<Value>(text) {
        Ok(mut value) => {
            mask_fields(&mut value);
            mask_text(&format!("{value:#}"))
        }
        Err(_) => mask_text(text),
    }
}

fn mask_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let name = name.to_ascii_lowercase();
                let last = name.rsplit('_').next().unwrap_or(&name);
                let can_hold_secret = !value.is_number() && !value.is_boolean();
                if SECRET_FIELDS.contains(&last) && can_hold_secret {
                    *value = Value::from(MASK);
                } else if let Value::String(url) = value
                    && (last == "url" || last == "endpoint")
                {
                    // This URL may contain spaces, and `mask_text` would mask it only up to the first one.
                    *url = mask_url(url);
                } else {
                    mask_fields(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(mask_fields),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Redacts words with a secret's prefix, URLs and PEM private keys.
fn mask_text(text: &str) -> String {
    let mut inside_key = false;
    let mut out = String::with_capacity(text.len());
    for line in text.lines() {
        if line.contains("-----BEGIN") && line.contains("KEY-----") {
            inside_key = true;
            out.push_str(MASK);
        } else if !inside_key {
            mask_line(&mask_urls_in(line), &mut out);
        }
        if line.contains("-----END") {
            inside_key = false;
        }
        out.push('\n');
    }
    out
}

/// Appends a line to `out`, with each word masked from a secret's prefix to its end.
fn mask_line(mut line: &str, out: &mut String) {
    while let Some(at) = SECRET_PREFIXES.iter().filter_map(|prefix| line.find(prefix)).min() {
        out.push_str(&line[..at]);
        out.push_str(MASK);
        line = match line[at..].find(|c: char| c.is_whitespace() || "\"',;)".contains(c)) {
            Some(secret_len) => &line[at + secret_len..],
            None => "",
        };
    }
    out.push_str(line);
}

/// Packs the files with the system's tar, which every Debian host has.
async fn pack(files: &[(String, String)], archive: std::fs::File) -> Result<(), CliError> {
    let dir = tempfile::tempdir().map_err(|e| CliError::file(std::env::temp_dir(), e))?;
    let root = dir.path().join("tandem-support");
    for (name, text) in files {
        let path = root.join(name);
        let parent = path.parent().unwrap_or(&root);
        let written = std::fs::create_dir_all(parent).and_then(|()| std::fs::write(&path, text));
        written.map_err(|e| CliError::file(&path, e))?;
    }
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--owner=0", "--group=0", "--directory"]);
    tar.arg(dir.path()).arg("tandem-support").stdout(archive).stderr(Stdio::piped());
    let running = tar.spawn().map_err(|e| CliError::file("tar", e))?;
    let done = running.wait_with_output().await.map_err(|e| CliError::file("tar", e))?;
    if done.status.success() {
        return Ok(());
    }
    Err(CliError::file("tar", String::from_utf8_lossy(&done.stderr).trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_survives_in_json_or_text() {
        let json = r#"{"users":[{"username":"ann","password_hash":"$argon2id$v=19$abc"}],
            "api":{"purenas":{"key":"open sesame"}},"webhook":{"secret":"hunter2"},
            "keys":["kept"],"token_count":3,"note":"join with tandem1.abcdef please"}"#;
        let text = redact(json);
        for secret in ["argon2id", "open sesame", "hunter2", "abcdef"] {
            assert!(!text.contains(secret), "{secret} in {text}");
        }
        for kept in ["ann", "kept", "\"token_count\": 3", "please"] {
            assert!(text.contains(kept), "{kept} in {text}");
        }
        let log = "got tdm_0123, and Bearer eyJhbGciOi.x.y (twice eyJa)\n-----BEGIN PRIVATE KEY-----\nMIIE\n\
                   -----END PRIVATE KEY-----\nlast";
        assert_eq!(redact(log), "got ***, and Bearer *** (twice ***)\n***\n\n\nlast\n");
    }

    #[test]
    fn only_the_server_of_a_url_survives() {
        let json = r#"{"url":"https://crm.example/a b?T0KEN","error":"http://a/T0KEN: refused"}"#;
        let text = redact(json);
        assert!(!text.contains("T0KEN"), "{text}");
        assert!(text.contains("https://crm.example/") && text.contains(": refused"), "{text}");
        assert_eq!(redact("to https://T0KEN@a/T0KEN now"), "to https://********@a/******** now\n");
    }

    #[test]
    fn a_long_text_keeps_its_end() {
        let text = keep_tail(format!("{}ä the end", "x".repeat(FILE_BYTES_MAX)));
        assert!(text.len() < FILE_BYTES_MAX + 100 && text.ends_with("the end"));
        assert!(text.starts_with("[1"), "{}", &text[..60]);
    }
}
