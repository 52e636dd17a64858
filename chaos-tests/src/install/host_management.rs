//! Host management through the API: service units, SSH, DNS resolvers, serial console, updates and reboot.

use super::{ADMIN_PASSWORD, Site, TIMEOUT, ctl, field, flowing};
use crate::access::checks::until;
use crate::lab::cluster::eventually;
use crate::lab::machine::Machine;
use crate::lab::subscribers::Subscribers;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 12] = [
    ("/usr/sbin/unbound", "unbound"),
    ("/usr/sbin/chronyd", "chrony"),
    ("/usr/bin/dig", "bind9-dnsutils"),
    ("/usr/bin/openssl", "openssl"),
    ("/usr/lib/polkit-1/polkitd", "polkitd"),
    ("/usr/sbin/sshd", "openssh-server"),
    ("/usr/lib/frr/frr-reload.py", "frr-pythontools"),
    ("/usr/sbin/charon-systemd", "charon-systemd"),
    ("/usr/sbin/swanctl", "strongswan-swanctl"),
    ("/usr/lib/ipsec/plugins/libstrongswan-kernel-libipsec.so", "libcharon-extra-plugins"),
    ("/usr/bin/wg-quick", "wireguard-tools"),
    ("/usr/bin/wireguard-go", "wireguard-go"),
];
/// Installs version 1 of a test package and makes a local directory with version 2 the only apt source.
const SOURCES: &str = r#"set -e
mkdir -p /srv/packages /tmp/probe/DEBIAN; cd /srv/packages
for version in 1 2; do
    printf 'Package: probe\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: empty\n' $version > /tmp/probe/DEBIAN/control
    dpkg-deb --build /tmp/probe .
done
rm -f /var/lib/man-db/auto-update
dpkg --install probe_1_all.deb
if [ "$1" = both ]; then
    cp /root/tandem.deb .
    dpkg-deb --raw-extract tandem.deb /tmp/newer
    sed -i 's/^Version: .*/&+newer/' /tmp/newer/DEBIAN/control
    dpkg-deb -Znone --build /tmp/newer newer.deb
    rm -r /tmp/newer
fi
dpkg-scanpackages --multiversion . > Packages
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/packages ./' > /etc/apt/sources.list
"#;
/// Stub for `update-grub`, which finds no disk here; reads the settings as `grub-mkconfig` does.
const UPDATE_GRUB: &str = r#"#!/bin/sh
GRUB_CMDLINE_LINUX="quiet console=ttyS1"
. /etc/default/grub.d/tandem.cfg
echo "$GRUB_TERMINAL: $GRUB_CMDLINE_LINUX" > /boot/applied
"#;

/// The API of one machine, as an administrator.
pub(super) struct Admin<'a> {
    pub(super) machine: &'a Machine,
    token: String,
}

impl<'a> Admin<'a> {
    pub(super) fn of(machine: &'a Machine) -> Result<Self> {
        Self::with_password(machine, "admin", ADMIN_PASSWORD)
    }

    pub(super) fn with_password(machine: &'a Machine, user: &str, password: &str) -> Result<Self> {
        let login = json!({ "username": user, "password": password });
        let answer =
            Self { machine, token: String::new() }.request("POST", "auth/login", &login)?;
        Ok(Self { machine, token: field(&answer, "/access_token")? })
    }

    fn request(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let (url, body) = (
            format!("https://127.0.0.1:8443/api/v1/{path}"),
            (!body.is_null()).then(|| body.to_string()),
        );
        let token = format!("Authorization: Bearer {}", self.token);
        let args = ["-ks", "-X", method, "-H", &token, &url].into_iter();
        let args: Vec<_> = args.chain(body.iter().flat_map(|body| ["--json", body])).collect();
        Ok(serde_json::from_str(&self.machine.run("curl", &args)?)?)
    }

    /// Sends a request that must succeed and returns its `data`.
    pub(super) fn request_ok(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut answer = self.request(method, path, body)?;
        ensure!(answer["status"] == "ok", "{method} {path}: {answer}");
        Ok(answer["data"].take())
    }

    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.request_ok("GET", path, &Value::Null)
    }

    /// Starts a background job and waits until it is done.
    async fn run_job(&self, path: &str) -> Result<()> {
        let jobs = || Ok::<_, anyhow::Error>(self.get("updates/history")?["jobs"].take());
        let before = jobs()?;
        self.request_ok("POST", path, &Value::Null)?;
        until(path, 4 * TIMEOUT, || {
            let now = jobs()?;
            ensure!(now != before && now[0]["is_done"] == true, "{}", now[0]);
            Ok(())
        })
        .await
    }

    fn version(&self, package: &str) -> Result<String> {
        self.machine.run("dpkg-query", &["-W", "-f", "${Version}", package])
    }

    fn ssh(&self) -> Result<()> {
        let mut set = json!({ "enabled": true, "port": 2222, "password_auth": false, "permit_root_login": false });
        self.request_ok("PUT", "system/ssh", &set)?;
        let options = "-v -p 2222 -o BatchMode=yes -o StrictHostKeyChecking=no";
        let offered = || {
            self.machine.run(
                "sh",
                &["-c", &format!("ssh {options} nobody@127.0.0.1 2>&1 | grep 'can continue'")],
            )
        };
        ensure!(
            !offered()?.contains("password") && self.get("system/ssh")? == set,
            "{}",
            self.get("system/ssh")?
        );
        set["password_auth"] = json!(true);
        self.request_ok("PUT", "system/ssh", &set)?;
        ensure!(offered()?.contains("password"), "password auth is off");
        // This port is in use by the API.
        let taken = json!({ "enabled": true, "port": 8443, "password_auth": false, "permit_root_login": false });
        fs::write(self.machine.path("etc/ssh/sshd_config.d/ipv4.conf"), "AddressFamily inet\n")?;
        let refused = self.request("PUT", "system/ssh", &taken)?;
        ensure!(refused["code"] == "conflict" && offered()?.contains("password"), "{refused}");
        set["enabled"] = json!(false);
        self.request_ok("PUT", "system/ssh", &set)?;
        ensure!(offered().is_err() && self.get("system/ssh")? == set, "sshd still up");
        Ok(())
    }

    fn files(&self) -> Result<()> {
        let script = "rm -f /etc/resolv.conf; printf 'search example\\nnameserver 127.0.0.9\\n' > /etc/resolv.conf; \
                      printf %s \"$1\" > /usr/sbin/update-grub; chmod +x /usr/sbin/update-grub; mkdir -p /boot";
        self.machine.run("sh", &["-c", script, "sh", UPDATE_GRUB])?;
        self.request_ok("PUT", "dns", &json!({ "servers": ["127.0.0.53", "::1"] }))?;
        let now = fs::read_to_string(self.machine.path("etc/resolv.conf"))?;
        ensure!(now == "search example\nnameserver 127.0.0.53\nnameserver ::1\n", "{now}");
        let console = json!({ "kind": "dual", "baud": 57600 });
        self.request_ok("PUT", "system/console", &console)?;
        let applied = fs::read_to_string(self.machine.path("boot/applied"))?;
        ensure!(
            applied == "console serial: quiet console=tty0 console=ttyS0,57600n8\n",
            "{applied}"
        );
        ensure!(self.get("system/console")? == console, "{}", self.get("system/console")?);
        // The `bngd` user may start only the predefined jobs.
        for command in [
            "systemd-run --no-ask-password --unit tandem-machine@own true",
            "systemctl --no-ask-password start tandem-machine@ssh_yes_x",
        ] {
            let result = self.machine.run(
                "setpriv",
                &["--reuid=bngd", "--regid=bngd", "--clear-groups", "sh", "-c", command],
            );
            ensure!(result.is_err(), "bngd may run {command}");
        }
        Ok(())
    }

    async fn updates(&self) -> Result<()> {
        let old = self.version("tandem")?;
        self.run_job("updates/check").await?;
        let status = self.get("updates/status")?;
        ensure!(status["pending_packages"] == json!(["probe 1 -> 2"]), "{status}");
        self.run_job("updates/install").await?;
        ensure!(
            (self.version("probe")?, self.version("tandem")?) == ("2".into(), old.clone()),
            "expected only the test package to be upgraded"
        );
        self.run_job("updates/aifw/install").await?;
        let status = self.get("updates/aifw/status")?;
        let is_new = status["current_version"] == format!("{old}+newer")
            && status["restart_pending"] == true;
        ensure!(is_new && status["backup_version"] == old, "{status}");
        self.run_job("updates/aifw/rollback").await?;
        ensure!(self.version("tandem")? == old, "no rollback happened");
        Ok(())
    }
}

impl Site {
    /// Tests the managed services and host management, and ends with a change to a routed core.
    pub(super) async fn host_management(&mut self, subscribers: &Subscribers) -> Result<()> {
        if let Some((_, package)) = NEEDED.iter().find(|(program, _)| !Path::new(program).exists())
        {
            println!("SKIPPED: host management: package {package} is not installed");
            return Ok(());
        }
        let peers = self.services(subscribers).await?;
        let all = self.machines.iter().map(Admin::of).collect::<Result<Vec<_>>>()?;
        let [standby, owner, witness] = &all[..] else { anyhow::bail!("a site is three machines") };
        witness.ssh()?;
        witness.files()?;
        self.passed("sshd, DNS resolvers and serial console match the API settings");
        for (admin, which) in [(standby, "probe"), (owner, "probe"), (witness, "both")] {
            admin.machine.run("sh", &["-c", SOURCES, "sh", which])?;
        }
        witness.updates().await?;
        let now = standby.machine.run("date", &["-u", "+%a %H:%M"])?.to_lowercase();
        let (day, time) = now.trim().split_once(' ').context("no date")?;
        standby.request_ok(
            "PUT",
            "updates/schedule",
            &json!({ "enabled": true, "day_of_week": day, "time": time, "auto_install": true }),
        )?;
        let mut together = false;
        until("the maintenance window installs the newer package", 8 * TIMEOUT, || {
            let is_installing = |admin: &Admin<'_>| {
                admin
                    .machine
                    .property("tandem-machine@install", "ActiveState")
                    .is_ok_and(|state| state == "activating")
            };
            // The first is asked again, in case the turn has passed to the second meanwhile.
            together |= [standby, owner, standby].into_iter().all(is_installing);
            for admin in [standby, owner] {
                ensure!(
                    admin.get("updates/history")?["jobs"][0]["action"] == "install"
                        && admin.version("probe")? == "2",
                    "not yet"
                );
            }
            Ok(())
        })
        .await?;
        ensure!(!together, "both data nodes installed packages at the same time");
        self.wait("both nodes are back in service", |_| true).await?;
        self.make_active("bng2").await?;
        self.passed(
            "packages update on request and in the maintenance window; Tandem updates and rolls back only on request",
        );
        owner.request_ok("POST", "updates/reboot", &Value::Null)?;
        let second = witness.request("POST", "updates/reboot", &Value::Null)?;
        ensure!(second.to_string().contains("node bng2 is restarting"), "{second}");
        self.reboot(subscribers).await?;
        self.route_by_ospf(&peers, subscribers).await
    }

    /// Checks the reboot of the active node, which the caller has requested.
    async fn reboot(&mut self, subscribers: &Subscribers) -> Result<()> {
        let status = ctl(&self.machines[0], &["cluster", "status"])?;
        ensure!(status["groups"][0]["owner"] == "bng1", "not drained first: {status}");
        let mut machine = self.machines.remove(1);
        eventually("shutdown", 2 * TIMEOUT, || {
            std::future::ready(machine.has_ended().then_some(()).context("running"))
        })
        .await?;
        drop(machine);
        flowing(subscribers).await?;
        self.machines.insert(1, Machine::start(1)?);
        self.boot().await?;
        // These containers boot only to basic.target.
        self.machines[1].run("systemctl", &["start", "bngd"])?;
        self.wait("the node is a standby and undrained again", |_| true).await?;
        self.passed(
            "the active node was drained and rebooted; no other node could reboot meanwhile",
        );
        Ok(())
    }
}
