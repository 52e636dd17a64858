//! The commands of `docs/api-guide.md` and of the pages that build on it do what the pages say.

use crate::support::ports::free;
use node::dev::{self, DevArgs};
use std::process::Stdio;
use tokio::process::Command;

/// The others use what the first has set up.
const GUIDES: [&str; 3] = [
    include_str!("../../../../docs/api-guide.md"),
    include_str!("../../../../docs/api-aifw.md"),
    include_str!("../../../../docs/firewall.md"),
];
/// Programs that the commands call.
const PROGRAMS: [&str; 3] = ["bash", "curl", "jq"];

/// The blocks of commands as one script, which says where each begins.
fn script() -> String {
    // An answer without what is asked for prints `null`, which would otherwise pass.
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
    let folder = tempfile::tempdir().unwrap();
    let password = "tandem-dev".to_owned();
    let args = DevArgs { listen, data_dir: None, sessions: 10, password: password.clone() };
    let _daemon = dev::start(&args, folder.path().to_owned()).await.unwrap();
    let ran = Command::new("bash")
        .args(["-euo", "pipefail", "-c", &script()])
        .env("TANDEM", format!("https://{listen}"))
        .env("CURL_CA_BUNDLE", folder.path().join("identity/ca.pem"))
        .env("PASSWORD", password)
        .output()
        .await
        .unwrap();
    let said = String::from_utf8_lossy(&ran.stdout);
    let complained = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{said}\n{complained}");
}
