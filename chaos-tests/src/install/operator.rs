//! The operator of the package test, who types the guide's commands and follows the advice that Tandem prints.

use super::host_kind::{self, HostKind, REMOTE_OPERATOR, USER};
use super::{Site, TIMEOUT, shell};
use crate::lab::cluster::eventually;
use crate::lab::netns;
use crate::lab::topology::node_name;
use anyhow::{Context as _, Result, bail, ensure};
use std::fs;

pub(super) const INSTALL: &str = "apt-get install --yes /root/tandem.deb";

pub(super) struct Operator<'a> {
    site: &'a Site,
    kind: HostKind,
    /// The number of commands typed so far, without those of advice.
    pub(super) commands: usize,
}

/// Returns the text between `before` and the next `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    Some(rest.split_once(after)?.0)
}

/// Returns the commands that carry out a line of advice about ifupdown or a firewall.
fn cure(line: &str) -> Option<String> {
    let command = between(line, "run `", "`")?;
    if line.contains("ifupdown configures") {
        let (file, number) = between(line, "and change ", " to `")?.split_once(':')?;
        let new_line = between(line, " to `", "`")?;
        return Some(format!("{command}; sed -i '{number}c {new_line}' {file}"));
    }
    if command.starts_with("ufw ") || command.starts_with("firewall-cmd ") {
        return Some(command.to_owned());
    }
    None
}

impl<'a> Operator<'a> {
    pub(super) fn new(site: &'a Site, kind: HostKind) -> Self {
        Self { site, kind, commands: 0 }
    }

    /// Runs a command as root, in the way of this kind of host.
    fn execute(&self, node: usize, command: &str) -> Result<String> {
        if self.kind != HostKind::Sudo {
            return shell(&self.site.machines[node], command);
        }
        let ssh = format!(
            "netns exec tdm-core ssh -n -F none -i {} -b {REMOTE_OPERATOR} -o BatchMode=yes -o ConnectTimeout=20 \
             -o ServerAliveInterval=10 -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null {USER}@{}",
            host_kind::ssh_key(),
            self.kind.address(node)
        );
        let remote = format!("sudo sh -ec '{}' 2>&1", command.replace('\'', r"'\''"));
        let mut args = Vec::from_iter(ssh.split_whitespace());
        args.push(&remote);
        netns::run("ip", &args)
    }

    /// Runs a command and shows it, but does not count it.
    fn run_uncounted(&self, node: usize, command: &str) -> Result<String> {
        let output = self.execute(node, command)?;
        if command != INSTALL {
            self.site.show(&format!("n{}# {command}\n{output}", node + 1));
        }
        Ok(output)
    }

    pub(super) fn run(&mut self, node: usize, command: &str) -> Result<String> {
        self.commands += 1;
        self.run_uncounted(node, command)
    }

    /// Does what a command's output on `node` advises. Returns whether it had any advice.
    fn follow(&self, node: usize, said: &str) -> Result<bool> {
        let mut has_advice = false;
        let mut subject = node;
        for line in said.lines() {
            // A problem's first line names the node, and a later line has the advice.
            for other in 0..self.site.machines.len() {
                let name = node_name(other);
                if line.contains(&format!("firewall on {name} ")) {
                    subject = other;
                }
                if line.contains(&format!("MAC address filter on the core port of {name} ")) {
                    host_kind::remove_mac_filter(other)?;
                    has_advice = true;
                }
            }
            if let Some(command) = cure(line) {
                self.run_uncounted(subject, &command)?;
                has_advice = true;
            }
        }
        Ok(has_advice)
    }

    /// Runs a command that must be refused, and follows its advice. Returns the refusal.
    pub(super) fn follow_refusal(&self, node: usize, command: &str) -> Result<String> {
        let said = self.run_uncounted(node, &format!("! {command}"))?;
        ensure!(self.follow(node, &said)?, "the refusal has no advice: {said}");
        Ok(said)
    }

    /// Runs `setup` and follows its advice. If it has failed, the advice must make a second run succeed. Returns the
    /// output of both.
    pub(super) fn set_up(&mut self, node: usize, command: &str) -> Result<String> {
        const FAILED: &str = "(failed)";
        let said = self.run(node, &format!("{command} || echo '{FAILED}'"))?;
        let has_advice = self.follow(node, &said)?;
        if !said.contains(FAILED) {
            return Ok(said);
        }
        ensure!(has_advice, "setup has failed without advice: {said}");
        let again = self.run_uncounted(node, command)?;
        self.follow(node, &again)?;
        Ok(said + &again)
    }

    /// Follows the advice of `doctor` on the first node, until that finds no problem.
    pub(super) async fn satisfy_doctor(&self) -> Result<()> {
        eventually("doctor finds no problem", 2 * TIMEOUT, || async {
            let said = self.run_uncounted(0, "bngctl doctor || true")?;
            if said.contains("No problems found") {
                return Ok(());
            }
            self.follow(0, &said)?;
            bail!("{said}")
        })
        .await
    }

    /// Installs the package on a new node, runs `cluster add` on the first node, and what that prints on the new one.
    /// Returns the output of `cluster add`.
    pub(super) async fn grow(&mut self, node: usize, flags: &str, answers: &str) -> Result<String> {
        let output = self.site.machines[0].path("root/add.out");
        self.run(node, INSTALL)?;
        // The file must not have the command for the previous node.
        fs::write(&output, "")?;
        self.run(0, &format!("bngctl cluster add n{} {flags} > /root/add.out 2>&1 &", node + 1))?;
        let command = eventually("the first node prints a command", TIMEOUT, || async {
            let said = fs::read_to_string(&output)?;
            let line = said.lines().map(str::trim).find(|line| line.contains("setup --name"));
            line.map(str::to_owned).with_context(|| said.clone())
        });
        let command = command.await?;
        self.follow(0, &fs::read_to_string(&output)?)?;
        self.set_up(node, &format!("{command} {answers}"))?;
        let said = eventually("the node has joined", TIMEOUT, || async {
            let said = fs::read_to_string(&output)?;
            ensure!(said.contains(") joined"), "{said}");
            Ok(said)
        });
        let said = said.await?;
        self.site.show(&said);
        Ok(said)
    }

    /// Moves the group to the second node.
    pub(super) async fn fail_over(&mut self) -> Result<()> {
        self.site.wait("the standby is ready", |_| true).await?;
        self.run(0, "bngctl group failover main --to n2 --wait")?;
        self.run_uncounted(0, "bngctl cluster status").map(drop)
    }
}
