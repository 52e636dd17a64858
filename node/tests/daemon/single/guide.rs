//! Runs the shell examples of the API guide, and of the pages that build on it, against a node.

use crate::support::ports::free;
use node::dev::{self, DevArgs};
use std::process::Stdio;
use tokio::process::Command;

/// The later pages use what the first one sets up.
const GUIDES: [&str; 3] = [
    include_str!("../../../../docs/api/guide.md"),
    include_str!("../../../../docs/api/aifw.md"),
    include_str!("../../../../docs/network/firewall.md"),
];
/// Programs that the commands call.
const PROGRAMS: [&str; 3] = ["bash", "curl", "jq"];

/// Joins the `sh` blocks into one script, which prints the line number of each block.
fn script() -> String {
    // `jq -e` fails on a missing field, which would otherwise print `null` and pass.
    let mut script = "jq() { command jq -e \"$@\"; }\n".to_owned();
    let mut inside = false;
    for (number, line) in GUIDES.iter().flat_map(|guide| (1..).zip(guide.lines())) {
        match line {
            "```sh" => {
                inside = true;
                script += &format!("echo '== line {number}'\n");
            }
            "```" => inside = false,
            command if inside => script += &format!("{command}\n"),
            _ => {}
        }
    }
    script
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_of_the_api_guide_work() {
    for program in PROGRAMS {
        let found = Command::new(program).arg("--version").stdout(Stdio::null()).status().await;
        if found.is_err() {
            println!("SKIPPED: {program} is not installed, so the API guide was not tried");
            return;
        }
    }
    let listen = free(3);
    let dir = tempfile::tempdir().unwrap();
    let password = "tandem-dev".to_owned();
    let args = DevArgs { listen, data_dir: None, sessions: 10, password: password.clone() };
    let _daemon = dev::start(&args, dir.path().to_owned()).await.unwrap();
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", &script()])
        .env("TANDEM", format!("https://{listen}"))
        .env("CURL_CA_BUNDLE", dir.path().join("identity/ca.pem"))
        .env("PASSWORD", password)
        .output()
        .await
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}\n{stderr}");
}
