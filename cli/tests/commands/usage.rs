//! Help output, usage errors and exit codes.

use crate::site::Site;
use std::process::Command;

#[test]
fn a_closed_pipe_is_no_failure_and_help_has_examples() {
    let site = Site::new("");
    let bin = env!("CARGO_BIN_EXE_bngctl");
    let (reader, closed) = std::io::pipe().unwrap();
    drop(reader);
    let out = Command::new(bin).args(["completions", "bash"]).stdout(closed).output().unwrap();
    assert_eq!((out.status.code(), out.stderr.as_slice()), (Some(0), &b""[..]));
    let help = site.ok(&["--help"]);
    assert!(help.contains("Examples:") && help.contains("Exit codes:"), "{help}");
    for shell in ["bash", "zsh", "fish"] {
        assert!(site.ok(&["completions", shell]).contains("BNGCTL_COMPLETE"), "{shell}");
    }
}

#[test]
fn the_synopsis_of_a_man_page_has_the_values_of_the_options() {
    let site = Site::new("");
    site.ok(&["man", site.home.path().to_str().unwrap()]);
    let page = std::fs::read_to_string(site.home.path().join("bngctl-plan-set.1")).unwrap();
    assert!(page.contains(r"\fBbngctl plan set\fR NAME [\-\-down RATE] [\-\-up RATE]"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_fits_a_terminal_and_is_complete_everywhere_else() {
    let site = Site::start().await;
    let on_terminal =
        |command: &str| site.bash(r#"script -qec "stty cols 80; bngctl $1" /dev/null"#, &[command]);
    let list = on_terminal("session list");
    assert!(list.lines().all(|line| line.len() <= 80), "{list}");
    assert!(list.contains("STATE") && !list.contains("UP NOW"), "{list}");
    assert_eq!(list.matches("hidden to fit the terminal").count(), 1, "{list}");
    assert!(on_terminal("session list --sort rate").contains("UP NOW"));

    let columns = "session list --columns id,user,address,mac,interface,since,state,up-now";
    for command in [columns, "session list --csv", "session list | cat"] {
        let list = on_terminal(command).to_uppercase().replace('_', " ");
        assert!(list.contains("UP NOW") && !list.contains("HIDDEN"), "{list}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bash_completes_commands_keys_and_names() {
    let site = Site::start().await;
    for name in ["zoe", "zoe2@example.net", "zoe;reboot"] {
        site.with_stdin(&["subscriber", "set", name, "--password"], "a password\n");
    }
    site.ok(&["plan", "set", "gold", "--down", "10M", "--up", "1M"]);
    let rows = [
        ("group fail", "failover"),
        ("config set pppoe.lcp_echo_i", "pppoe.lcp_echo_interval"),
        ("group failover s", "south"),
        ("group failover south --to b", "bng1"),
        ("node drain b", "bng1"),
        ("customer show zoe", "zoe zoe2@example.net"),
        ("subscriber set zoe --plan g", "gold"),
        ("subscriber show nobody", ""),
    ];
    let script = r#"source <(bngctl completions bash)
        COMP_WORDS=(bngctl $1) && COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _clap_complete_bngctl bngctl "${COMP_WORDS[-1]}"; echo "${COMPREPLY[*]}""#;
    for (line, want) in rows {
        assert_eq!(site.bash(script, &[line]).trim(), want, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exit_codes_are_as_documented() {
    let site = Site::start().await;
    let rows: &[(i32, &[&str], &str)] = &[
        (1, &["--ca", "/nonexistent", "group", "list"], "/nonexistent: No such file"),
        (2, &["--ca", "a", "--insecure", "group", "list"], "cannot be used with"),
        (2, &["--url", "ftp://127.0.0.1", "group", "list"], "the scheme must be https"),
        (2, &["session", "rate", "1", "--down", "5X", "--up", "1"], "not a rate"),
        (2, &["cluster", "token", "--replace"], "--name"),
        (4, &["--token", "a.b.c", "group", "list"], "hint: log in"),
        (5, &["session", "show", "x"], "no session matches \"x\""),
        (5, &["session", "show", "x"], "`bngctl subscriber refused`"),
        (5, &["group", "failover", "south", "--to", "bng9"], "bng9 not found"),
        (5, &["cluster", "remove", "bng9"], "members are bng1"),
        (5, &["cluster", "transfer-leader", "--to", "bng9"], "bng9 not found"),
        (5, &["node", "drain", "bng9"], "members are bng1"),
        (5, &["webhook", "remove", "00000000"], "00000000 not found"),
        (6, &["cluster", "token", "--ttl", "1"], "ttl_s"),
        (6, &["group", "failover", "south"], "no other node"),
        (6, &["mail", "test"], "mail.host"),
        (6, &["s3", "list"], "s3_backup.bucket"),
        (6, &["webhook", "add", "nowhere", "--event", "session.up"], "url"),
        (
            7,
            &["--timeout", "1", "node", "drain", "bng1"],
            "still active for south: no other node is eligible",
        ),
    ];
    for (code, args, part) in rows {
        let err = site.fails(*code, args);
        assert!(err.contains(part), "{args:?}: {err}");
    }
    let version = site.ok(&["version"]);
    let number = env!("CARGO_PKG_VERSION");
    assert!(version.starts_with(&format!("bngctl {number}")), "{version}");
    assert!(version.starts_with(&site.ok(&["--version"])), "{version}");
    assert!(version.contains(&format!(" {number} (API v1) on bng1, Linux ")), "{version}");
}
