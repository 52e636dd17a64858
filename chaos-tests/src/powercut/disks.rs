//! Disk failures during writes and at startup.

use super::ledger::Ledger;
use super::node::{BACK_WITHIN, DISK, Node};
use super::writers::{self, Load, Writers, lock};
use crate::access::checks::Checks;
use crate::lab::cluster::{eventually, pause};
use anyhow::{Context as _, Result, bail, ensure};
use api::types::local_user::{LocalUserQuery, LocalUserRequest};
use client::ClientError;
use model::Secret;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Console line that confirms the injection.
const INJECTED_MARK: &str = "guest: the fault has struck";
/// Time for which writes continue after the fault.
const AFTER: Duration = Duration::from_secs(4);
/// Fills the disk, first in large chunks and then block by block.
const FILL: &str = "dd if=/dev/zero of=$disk/filler bs=1M 2> /dev/null
    dd if=/dev/zero of=$disk/filler2 bs=4k 2> /dev/null";
/// Simulates a lost device with EXT4_IOC_SHUTDOWN, without flushing the journal.
const GONE: &str = "perl -e 'use Fcntl; sysopen(F, $ARGV[0], O_RDONLY) or die; $f = pack(\"L\", 2);
    ioctl(F, 0x8004587d, $f) or die \"$!\"' $disk";

/// Disk faults as shell commands. All but the slow one are also tested at startup.
const FAULTS: [(&str, &str); 4] = [
    ("full", FILL),
    // Remounts read-only, as the kernel does on an ext4 error.
    ("read-only", "echo u > /proc/sysrq-trigger; sleep 1"),
    ("gone", GONE),
    ("slow", "fsfreeze -f $disk; (sleep 3; fsfreeze -u $disk) &"),
];

/// Faults under which a running node must still respond.
const REFUSED: [&str; 2] = ["full", "read-only"];
/// Error code for writes under these faults.
const DISK_FULL: &str = "disk_full";
/// Number of writes and reads sent under these faults.
const REQUESTS: usize = 20;

/// Injects each disk fault and checks that the node does not panic and keeps all acknowledged writes. The node must be
/// bootstrapped and on; it is on afterwards. A short run only fills the disk of a running node.
///
/// # Errors
/// Fails if the node does not recover with all its data.
pub(super) async fn run(
    node: &mut Node,
    ledger: &Arc<Mutex<Ledger>>,
    checks: &mut Checks,
    is_long: bool,
) -> Result<()> {
    let faults = if is_long { &FAULTS[..] } else { &FAULTS[..1] };
    for (name, script) in faults {
        let outcome = while_writing(node, ledger, script).await;
        checks.note("disk", &format!("{name} during writes"), outcome);
        let whole = healed(node, ledger).await;
        let is_healthy = whole.is_ok();
        checks.note("disk", &format!("recovers after {name}"), whole);
        ensure!(is_healthy, "stopped at the first loss");
    }
    let refused = if is_long { &REFUSED[..] } else { &REFUSED[..1] };
    for (name, script) in FAULTS.into_iter().filter(|(name, _)| refused.contains(name)) {
        checks.note(
            "disk",
            &format!("requests while {name}"),
            requests_during_fault(node, script).await,
        );
        let whole = healed(node, ledger).await;
        let is_healthy = whole.is_ok();
        checks.note("disk", &format!("recovers after requests while {name}"), whole);
        ensure!(is_healthy, "stopped at the first loss");
    }
    for (name, script) in FAULTS[..3].iter().filter(|_| is_long) {
        let outcome = at_start(node, script).await;
        checks.note("disk", &format!("{name} when the daemon starts"), outcome);
        let whole = healed(node, ledger).await;
        let is_healthy = whole.is_ok();
        checks.note("disk", &format!("recovers after starting while {name}"), whole);
        ensure!(is_healthy, "stopped at the first loss");
    }
    Ok(())
}

async fn while_writing(
    node: &mut Node,
    ledger: &Arc<Mutex<Ledger>>,
    script: &str,
) -> Result<String> {
    let client = node.log_in().await?;
    let before = lock(ledger).acknowledged();
    let writers = Writers::start(&client, &node.url(), ledger, Load::Small);
    eventually("writes are acknowledged", BACK_WITHIN, || async {
        ensure!(lock(ledger).acknowledged() > before, "none so far");
        Ok(())
    })
    .await?;
    let start = node.output()?.len();
    node.run_commands(&format!("disk={DISK}\n{script}\necho '{INJECTED_MARK}'\n"))?;
    wait_injected(node).await?;
    let then = lock(ledger).acknowledged();
    pause(AFTER).await;
    let later = lock(ledger).acknowledged() - then;
    drop(writers);
    let logged_error = logged_error(node, start)?.unwrap_or("nothing logged".to_owned());
    Ok(format!("{} writes acknowledged before and {later} after it; {logged_error}", then - before))
}

/// Checks that an idle node with an unwritable disk rejects each write with `disk_full` and still serves reads.
async fn requests_during_fault(node: &mut Node, script: &str) -> Result<String> {
    let client = node.log_in().await?;
    node.run_commands(&format!("disk={DISK}\n{script}\necho '{INJECTED_MARK}'\n"))?;
    wait_injected(node).await?;
    let mut message = String::new();
    for n in 0..REQUESTS {
        let user = LocalUserRequest { password: Some(Secret::new("x")), ..Default::default() };
        match client.put_local_user(&format!("refused{n}"), &user).await {
            Err(ClientError::Api { status: 503, body, .. }) if body.code == DISK_FULL => {
                message = body.message;
            }
            other => bail!("write {n} got {other:?}"),
        }
        let users = client.local_users(&LocalUserQuery::default()).await;
        ensure!(users.is_ok(), "read {n} got {users:?}");
    }
    node.try_log_in().await.context("the administrator cannot log in")?;
    Ok(format!("{REQUESTS} writes got 503, {REQUESTS} reads succeeded: {message}"))
}

async fn at_start(node: &mut Node, script: &str) -> Result<String> {
    node.cut()?;
    node.on_after(&format!("disk={DISK}\n{script}\necho '{INJECTED_MARK}'\n"))?;
    wait_injected(node).await?;
    let outcome = eventually("the daemon serves or logs an error", BACK_WITHIN, || async {
        if let Some(message) = logged_error(node, 0)? {
            return Ok(message);
        }
        // On a full disk, the newest log segment still has its preallocated blocks.
        node.try_log_in().await.map(|_| "it runs while space remains".to_owned())
    });
    outcome.await.map_err(|error| node.with_log(&error))
}

async fn wait_injected(node: &Node) -> Result<()> {
    eventually("the fault is injected", BACK_WITHIN, || async {
        ensure!(node.output()?.contains(INJECTED_MARK), "not yet");
        Ok(())
    })
    .await
}

/// Returns the daemon's exit message, or else its first warning or error, in the console output from `start` on.
///
/// # Errors
/// Fails if the daemon has panicked.
fn logged_error(node: &Node, start: usize) -> Result<Option<String>> {
    let output = node.output()?;
    let output = output.get(start..).unwrap_or_default();
    let find = |marks: &[&str]| output.lines().find(|l| marks.iter().any(|mark| l.contains(mark)));
    if let Some(panic) = find(&["panicked at"]) {
        bail!("the daemon panicked: {panic}");
    }
    let is_event = |l: &&str| l.contains("TANDEM-") && !l.contains(" INFO ");
    let message = find(&["bngd: "]).or(output.lines().find(is_event)).or(find(&[" ERROR "]));
    Ok(message.map(|line| format!("logged: {line:.300}")))
}

/// Boots the node with a healthy disk and checks that no data is lost.
async fn healed(node: &mut Node, ledger: &Arc<Mutex<Ledger>>) -> Result<String> {
    node.cut()?;
    node.on_after(&format!("rm -f {DISK}/filler {DISK}/filler2\n"))?;
    let client = node.log_in().await?;
    let found = writers::read(&client).await?;
    let verdict = lock(ledger).compare(&found);
    ensure!(verdict.missing.is_empty(), "{}", verdict.summary());
    Ok(format!("all {} objects are intact", verdict.acknowledged))
}
