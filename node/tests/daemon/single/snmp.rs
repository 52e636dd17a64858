//! The SNMP subagent behind a real snmpd on loopback. The lab scenario `noc` tests the managed service.

use crate::support::ports::free;
use crate::support::site::Site;
use crate::support::trio::eventually;
use api::ReadLevel;
use context::clock;
use management::monitoring::snmp::serve;
use serde_json::json;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

const SNMPD: &str = "/usr/sbin/snmpd";

struct Snmpd<'a> {
    dir: &'a Path,
    address: SocketAddr,
}

impl Snmpd<'_> {
    fn start(&self) -> tokio::process::Child {
        let socket = format!("--agentXSocket={}", self.dir.join("agentx").display());
        let mut command = tokio::process::Command::new(SNMPD);
        command.args(["-f", "-C", "-Ln", "-I", "vacm_conf", "--master=agentx", &socket]);
        command.args(["--rwcommunity=test", &format!("udp:{}", self.address)]);
        command.env("MIBS", "").env("SNMP_PERSISTENT_DIR", self.dir).stdout(Stdio::null());
        command.kill_on_drop(true).spawn().unwrap()
    }

    /// Returns a client's output and error output.
    fn run(&self, program: &str, arguments: &[&str]) -> String {
        let mut command = std::process::Command::new(program);
        command
            .args(["-v2c", "-c", "test", "-Oqn", "-r0", &self.address.to_string()])
            .args(arguments);
        command.env("MIBS", "").env("SNMP_PERSISTENT_DIR", self.dir);
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    async fn wait_for(&self, oid: &str, value: &str) {
        eventually(oid, || {
            self.run("snmpget", &[oid]).contains(&format!("{oid} {value}")).then_some(())
        })
        .await;
    }
}

/// `TANDEM_TEST_SESSIONS` sets the number of sessions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snmpd_serves_the_mib_also_after_its_restart_and_a_change_of_the_enterprise() {
    if ![SNMPD, "/usr/bin/snmpbulkwalk"].iter().all(|program| Path::new(program).exists()) {
        return println!("SKIPPED: snmpd or snmp is not installed");
    }
    let sessions = std::env::var("TANDEM_TEST_SESSIONS").map_or(100, |text| text.parse().unwrap());
    let settings = json!({ "enabled": true, "allowed": ["127.0.0.1"], "community": "test" });
    let site = Site::with_sessions(sessions, &[("snmp", settings)]).await;
    let (dir, member) = (tempfile::tempdir().unwrap(), site.daemon.member.get().unwrap());
    let (weak, context, socket) =
        (Arc::downgrade(member), member.context.clone(), dir.path().join("agentx"));
    let subagent = tokio::spawn(async move { serve(weak, context, &socket).await });
    let snmpd = Snmpd { dir: dir.path(), address: free(1) };
    let (mut process, count) = (snmpd.start(), format!("{sessions}\n"));
    snmpd.wait_for(".1.3.6.1.4.1.9.9.150.1.1.1.0", &count).await;

    let root = site.client().await.snmp_status(ReadLevel::Local).await.unwrap().data.mib;
    let started = clock::now();
    let walk = snmpd.run("snmpbulkwalk", &[&root]);
    let took = clock::now().since(started);
    println!("{} variables with {sessions} sessions in {took:?}", walk.lines().count());
    assert!(walk.contains(&format!("{root}.1.1.3.0 {count}")), "{walk}");
    assert!(walk.contains(&format!("{root}.1.4.1.6.")), "{walk}");
    let written = snmpd.run("snmpset", &[&format!("{root}.1.1.1.0"), "s", "other"]);
    assert!(written.contains("notWritable"), "{written}");

    process.kill().await.unwrap();
    let _process = snmpd.start();
    snmpd.wait_for(&format!("{root}.1.1.3.0"), &count).await;
    site.set(&[("snmp.enterprise", json!(64_000))]).await;
    snmpd.wait_for(".1.3.6.1.4.1.64000.7400.1.1.3.0", &count).await;
    snmpd.wait_for(&format!("{root}.1.1.3.0"), "No Such Object").await;
    site.set(&[("snmp.enabled", json!(false))]).await;
    eventually("the subagent ends", || subagent.is_finished().then_some(())).await;
}
