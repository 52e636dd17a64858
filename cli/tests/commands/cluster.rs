//! Cluster bootstrap, join, backup and restore.

use crate::site::{Site, assert_output, plan};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// Adds a node as an operator would. Returns the output of `cluster join` and of `cluster add`.
pub(crate) async fn add(site: &Site, name: &str, flags: &[&str]) -> (String, String) {
    let machine = site.machine(name).await;
    let add = ["cluster", "add", name, "--within", "60"];
    let mut adding = site.command(&[flags, &add[..]].concat());
    let mut adding = adding.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(adding.stderr.take().unwrap()).lines().map(Result::unwrap);
    let token =
        lines.find_map(|line| Some(line.split_once("cluster join ")?.1.to_owned())).unwrap();
    let join = ["--url", &machine.url, "cluster", "join", &token, "--data-dir", &machine.data];
    let joined = site.ok(&[flags, &join[..]].concat());
    let added = adding.wait_with_output().unwrap();
    assert!(added.status.success(), "{:?}", lines.collect::<Vec<_>>());
    (joined, String::from_utf8(added.stdout).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_gets_a_generated_password_and_the_published_one_is_refused() {
    let site = Site::new("");
    let first = site.machine("bng1").await;
    let init = |text: &str| {
        let file = site.file("cluster.toml", text);
        site.run(&[
            "--url",
            &first.url,
            "cluster",
            "init",
            "--config",
            &file,
            "--data-dir",
            &first.data,
        ])
    };
    let sample = include_str!("../../../deploy/config/cluster.toml");
    let former = sample.replace("[admin]\n", "[admin]\npassword = 'change-this-password'\n");
    let (code, _, err) = init(&former);
    assert!(code == 6 && err.contains("admin.password: is published"), "{err}");

    let (code, created, err) = init(sample);
    assert_eq!(code, 0, "{err}");
    let password = err.lines().find_map(|line| line.strip_prefix("The password of admin is "));
    let login = Vec::from_iter(created.split_once("next: bngctl ").unwrap().1.split_whitespace());
    site.ok(&[&login[..], &["--url", &first.url, "--password", password.unwrap()]].concat());
    assert!(!site.ok(&["subscriber", "list"]).contains("alice"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_bootstrapped_and_joined_with_the_local_token() {
    let site = Site::new("");
    let first = site.machine("bng1").await;
    let init = |file: &str, dir: &str| {
        site.run(&["--url", &first.url, "cluster", "init", "--config", file, "--data-dir", dir])
    };
    let valid = site.file("cluster.toml", &toml::to_string(&plan()).unwrap());
    let (code, _, err) = init(&valid, site.home.path().to_str().unwrap());
    assert!(code == 1 && err.contains("bootstrap-token: No such file"), "{err}");
    let mut wrong = plan();
    (wrong.groups[0].vrid, wrong.pools[0].gateway) = (0, "here".into());
    let wrong = site.file("wrong.toml", &toml::to_string(&wrong).unwrap());
    let (code, _, err) = init(&wrong, &first.data);
    assert_eq!(code, 6);
    for path in ["groups[0].vrid", "pools[0].gateway"] {
        assert!(err.contains(&format!("\n  {path}: ")), "{err}");
    }
    let unknown = site.file("unknown.toml", "cluster_name = 'x'\nadmim = 1\n");
    let (code, _, err) = init(&unknown, &first.data);
    assert!(code == 1 && err.contains("unknown field `admim`"), "{err}");

    let (code, created, err) = init(&valid, &first.data);
    assert_eq!(code, 0, "{err}");
    let (cluster, rest) = created.split_once(" created, this is node 1\nfingerprint ").unwrap();
    let (fingerprint, next) = rest.split_once('\n').unwrap();
    assert_output(next, &format!("next: bngctl --fingerprint {fingerprint} login --username ann"));
    let (code, _, err) = init(&valid, &first.data);
    assert_eq!((code, err.as_str()), (6, "bngctl: This node already belongs to a cluster\n"));

    let login = ["login", "--username", "ann", "--password", "correct horse"];
    site.ok(&[&["--url", &first.url, "--fingerprint", fingerprint], &login[..]].concat());
    let (_, token, until) =
        site.run(&["cluster", "token", "--name", "wit", "--ttl", "60", "--role", "witness"]);
    assert!(until.starts_with("valid for one node until "), "{until}");
    let audit = site.ok(&["audit", "--limit", "1", "--json"]);
    assert!(audit.contains(r#""name":"wit""#) && audit.contains(r#""role":"witness""#), "{audit}");
    let token = token.trim().strip_prefix("bngctl cluster join ").unwrap();
    let second = site.machine("bng2").await;
    let join = |local: &[&str]| {
        site.run(&[&["--url", &second.url, "cluster", "join", token], local].concat())
    };
    assert_eq!(join(&["--bootstrap-token", "guess"]).0, 4);
    let (code, _, refused) = join(&["--data-dir", &second.data]);
    assert!(code == 6 && refused.contains("not for a node named"), "{refused}");

    let (joined, added) = add(&site, "bng3", &[]).await;
    let (message, id) = joined.trim().rsplit_once(' ').unwrap();
    assert_eq!(message, format!("joined {cluster} as node"));
    assert!(added.starts_with(&format!("node bng3 ({id}) joined. Of two members only")), "{added}");
    let promoted = site.ok(&["cluster", "promote", "bng3"]);
    assert_output(&promoted, &format!("node bng3 ({id}) votes once a third member joins"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_private_and_can_be_restored() {
    let site = Site::start().await;
    a_support_bundle_lists_its_contents_and_holds_no_secret(&site);
    let path = |name: &str| site.home.path().join(name).to_str().unwrap().to_owned();
    let (backup, key) = (path("backup"), path("backup.key"));
    let args = ["cluster", "backup", &backup, "--key-file", &key];
    let (code, out, err) = site.run(&args);
    assert!(code == 0 && err.contains("created the backup key"), "{err}");
    assert!(out.contains("cluster   south-") && out.contains("sha256"), "{out}");
    for path in [&backup, &key] {
        assert_eq!(std::fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let created = std::fs::read_to_string(&key).unwrap();
    assert!(
        created.starts_with("tandem-backup-key-1:") && created.trim().len() == 20 + 64,
        "{created}"
    );
    assert!(site.fails(1, &args).contains("exists"), "a backup is never overwritten");
    let log = path("backup.assignments");
    let out = site.ok(&["cluster", "restore-assignments", &log, "--key-file", &key]);
    assert!(out.starts_with("restored 0 of "), "{out}");
    assert!(
        site.fails(6, &["cluster", "restore-assignments", &backup, "--key-file", &key])
            .contains("not a backup of the assignment log")
    );

    let fresh = site.machine("bng7").await;
    let restore = |url: &str, data: &str, more: &[&str]| {
        let from = ["cluster", "restore", &backup, "--key-file", &key, "--data-dir", data];
        site.run(&[&["--url", url], &from[..], more].concat())
    };
    let first = path("bng1");
    assert_eq!(restore(&site.url, &first, &[]).0, 6, "the node belongs to a cluster");
    let (code, _, err) = restore(&fresh.url, &fresh.data, &[]);
    assert!(code == 6 && err.contains("still run"), "{err}");
    let (code, out, err) = restore(&fresh.url, &fresh.data, &["--force"]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains(" restored from a backup of south-"), "{out}");
    assert!(out.contains(", with 4 sessions; this is node "), "{out}");

    let local = ["--url", &site.url, "--data-dir", &first];
    let recover = [&["cluster", "recover", "--yes-i-know"], &local[..]].concat();
    assert!(site.fails(6, &recover).contains("has a quorum"));
    let rejoin = [&["node", "rejoin"], &local[..]].concat();
    assert!(site.fails(6, &rejoin).contains("does not need to rejoin"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_import_is_undone_with_the_backup_from_before_it() {
    let site = Site::start().await;
    let data = site.home.path().join("bng1");
    let backups = |start: &str| {
        let files = std::fs::read_dir(data.join("backups")).into_iter().flatten().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(start));
        Vec::from_iter(files.map(|file| file.path().to_str().unwrap().to_owned()))
    };
    let wrong = site.file("wrong.csv", "username,password\nintruder,secret\n");
    site.ok(&["subscriber", "import", &wrong, "--dry-run"]);
    assert_eq!(backups("before-import-").len(), 0);
    site.ok(&["subscriber", "import", &wrong]);
    site.ok(&["subscriber", "show", "intruder"]);
    let [backup] = &backups("before-import-")[..] else { panic!("expected one backup") };
    assert_eq!(std::fs::metadata(backup).unwrap().permissions().mode() & 0o777, 0o600);

    let fresh = site.machine("bng7").await;
    let key = data.join("storage.key");
    let restore = ["cluster", "restore", backup, "--key-file", key.to_str().unwrap(), "--force"];
    let out =
        site.ok(&[&["--url", &fresh.url], &restore[..], &["--data-dir", &fresh.data]].concat());
    assert!(out.contains(", with 4 sessions; this is node "), "{out}");
}

fn a_support_bundle_lists_its_contents_and_holds_no_secret(site: &Site) {
    let hook = ["webhook", "add", "http://127.0.0.1:1/x", "--event", "session.up"];
    let hook = site.ok(&hook);
    let (id, secret) = hook.trim().split_once(", secret ").unwrap();
    let path = site.home.path().join("case.tar.gz");
    let bundle = ["support-bundle", "--no-local", "-o", path.to_str().unwrap()];
    let out = site.ok(&bundle);
    for name in ["INDEX.txt", "cluster.json", "configuration.json", "nodes/bng1/metrics.txt"] {
        assert!(out.contains(name), "{name} in {out}");
    }
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let all = Command::new("tar").arg("-xzOf").arg(&path).output().unwrap();
    assert!(all.status.success());
    let text = String::from_utf8(all.stdout).unwrap();
    assert!(text.contains("\"leader\": \"bng1\""), "{text}");
    assert!(!text.contains("not available"), "{text}");
    let profile = std::fs::read_to_string(site.profile()).unwrap();
    let profile: serde_json::Value = serde_json::from_str(&profile).unwrap();
    let token = profile["access_token"].as_str().unwrap();
    let local = std::fs::read_to_string(site.home.path().join("bng1/bootstrap-token")).unwrap();
    for secret in [token, "correct horse", secret, local.trim()] {
        assert!(!text.contains(secret), "{secret}");
    }
    site.fails(1, &bundle);
    let id = id.trim_start_matches("webhook ");
    assert_output(&site.ok(&["webhook", "remove", id]), &format!("webhook {id} is removed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_not_added_under_an_impossible_or_a_used_name() {
    let site = Site::start().await;
    let status: serde_json::Value =
        serde_json::from_str(&site.ok(&["--json", "cluster", "status"])).unwrap();
    let used = status["data"]["nodes"][0]["name"].as_str().unwrap();
    for (name, want) in [("Bad_Name", "a-z, 0-9"), (used, "--replace")] {
        let (code, _, err) = site.run(&["cluster", "add", name, "--within", "60"]);
        assert!(code != 0 && err.contains(want), "{err}");
    }
}
