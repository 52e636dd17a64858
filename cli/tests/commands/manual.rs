//! Commits the configuration examples of the manual on the sample cluster.
//!
//! The nodes run in a network namespace of their own, so that they reach none of the servers that the examples name.

use crate::cluster::add;
use crate::site::Site;
use nix::sched::{CloneFlags, unshare};
use std::path::{Path, PathBuf};

const SAMPLE: &str = include_str!("../../../deploy/config/cluster.toml");
const COUNTRIES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway/src/kernel/geoip/sample.mmdb");
/// Pages, each with the one whose examples it continues.
const CONTINUES: [(&str, &str); 4] = [
    ("network/reverse-proxy.md", "operate/certificates.md"),
    ("operate/more-data-nodes.md", "operate/active-active.md"),
    ("subscribers/ipv6.md", "subscribers/dhcp.md"),
    ("subscribers/static-ipoe.md", "subscribers/radius.md"),
];
/// The commands that make a block an example of configuration.
const SETTERS: [&str; 4] =
    ["bngctl config set", "bngctl plan set", "bngctl pool add", "bngctl radius add"];
/// Runs a script with only the commands that edit the configuration.
const PRELUDE: &str = r#"set -e
cd
bngctl() {
    case "$1 $2" in
        "config set" | "config delete" | "config show" | "plan set") command bngctl "$@" ;;
        "radius add") echo "a shared secret" | command bngctl "$@" ;;
        "pool add")
            # The example's own commits are left out, and the sample may have a pool of that name.
            command bngctl config commit || true
            command bngctl pool delete "$3" || true
            command bngctl "$@" ;;
        "s3 key") command bngctl s3 key "$HOME/backup.key" ;;
    esac
}
openssl() { echo 0123456789abcdef0123456789abcdef01234567; }
"#;

/// Returns the commands of a `console` block: the lines with a prompt, and their continuations.
fn typed(block: &str) -> String {
    let (mut script, mut is_open) = (String::new(), false);
    for line in block.lines().map(str::trim_start) {
        let command = line.strip_prefix("# ").or_else(|| line.strip_prefix("$ "));
        let Some(text) = (if is_open { Some(line) } else { command }) else { continue };
        if is_open
            || sets_configuration(text)
            || ["bngctl config ", "bngctl s3 key"].iter().any(|start| text.starts_with(start))
        {
            let uncommented = text.split(" # ").next().unwrap_or_default();
            is_open ^= uncommented.matches('\'').count() % 2 == 1;
            script += &format!("{text}\n");
        }
    }
    script
}

fn sets_configuration(text: &str) -> bool {
    SETTERS.iter().any(|setter| text.contains(setter))
}

/// Returns a script for each example of a page that changes the configuration.
fn examples(page: &Path) -> Vec<String> {
    let text =
        std::fs::read_to_string(page).unwrap().replace("\"…\"", "\"c2VjcmV0IG9mIHRoZSB0ZXN0\"");
    let blocks = text.split("```").skip(1).step_by(2);
    let script =
        |block: &str| block.strip_prefix("sh\n").map_or_else(|| typed(block), str::to_owned);
    blocks.filter(|block| sets_configuration(block)).map(script).collect()
}

/// Returns the pages, without the generated reference.
fn pages(docs: &Path) -> Vec<PathBuf> {
    let entries =
        |dir: &Path| dir.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
    let dirs = entries(docs).filter(|dir| !dir.ends_with("reference"));
    let is_page = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "md");
    dirs.flat_map(|dir| Vec::from_iter(entries(&dir))).filter(is_page).collect()
}

#[test]
fn every_configuration_example_commits() {
    // This affects only this thread, and the threads and processes that it starts.
    if let Err(error) = unshare(CloneFlags::CLONE_NEWNET) {
        println!("SKIPPED: the manual's examples need root, for a network namespace: {error}");
        return;
    }
    let mut ip = std::process::Command::new("ip");
    assert!(ip.args(["link", "set", "lo", "up"]).status().unwrap().success());
    tokio::runtime::Runtime::new().unwrap().block_on(commit_examples());
}

async fn commit_examples() {
    let mut request: api::types::InitRequest = toml::from_str(SAMPLE).unwrap();
    request.admin.password = crate::site::plan().admin.password;
    let site = Site::start_with(request, 0).await;
    add(&site, "bng2", &[]).await;
    site.ok(&["config", "set", "firewall.countries_file", COUNTRIES]);
    // `setup` and `cluster init` fill this list, and a rollback cannot empty it again.
    site.ok(&["config", "set", "api.allowed", "10.255.0.0/24"]);
    site.ok(&["config", "commit"]);
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let (mut count, mut invalid) = (0, Vec::new());
    for page in pages(&docs).into_iter().filter(|page| !examples(page).is_empty()) {
        let versions = site.ok(&["config", "history", "--columns", "version"]);
        let sample = versions.lines().nth(1).unwrap().trim();
        let earlier = CONTINUES.iter().filter(|(later, _)| page.ends_with(later));
        let earlier = earlier.flat_map(|(_, earlier)| examples(&docs.join(earlier)));
        for example in earlier.chain(examples(&page)) {
            assert!(sets_configuration(&example), "{}: {example}", page.display());
            site.bash(&format!("{PRELUDE}{example}"), &[]);
            // The other commands commit by themselves, and the script fails if one is refused.
            let ends_with_pool = example.lines().last().unwrap().contains("bngctl pool add");
            if ends_with_pool || !example.contains("bngctl config set") {
                continue;
            }
            let (code, _, error) = site.run(&["config", "commit"]);
            invalid.extend((code != 0).then(|| format!("{}: {error}", page.display())));
            count += 1;
        }
        site.ok(&["config", "rollback", sample]);
        let (code, _, error) = site.run(&["config", "commit"]);
        assert_eq!(code, 0, "undoing {}: {error}{invalid:?}", page.display());
    }
    assert!(invalid.is_empty(), "{}", invalid.join("\n"));
    assert!(count >= 50, "only {count} examples were found");
}
