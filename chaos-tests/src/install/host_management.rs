//! What the API has machines do that run the package: services as units, SSH, name servers, console, updates, and a reboot.

use super::{ADMIN_PASSWORD, PATIENCE, Site, ctl, field, flowing};
use crate::access::checks::until;
use crate::lab::cluster::eventually;
use crate::lab::machine::Machine;
use crate::lab::subscribers::Subscribers;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// Programs, and the packages that have them.
const NEEDED: [(&str, &str); 4] = [
    ("/usr/lib/polkit-1/polkitd", "polkitd"),
    ("/usr/sbin/sshd", "openssh-server"),
    ("/usr/lib/frr/frr-reload.py", "frr-pythontools"),
    ("/usr/sbin/charon-systemd", "charon-systemd"),
];
/// Installs version 1 of a package, and leaves apt no source but a folder with version 2.
const SOURCES: &str = r#"set -e
mkdir -p /srv/packages /tmp/probe/DEBIAN; cd /srv/packages
for version in 1 2; do
    printf 'Package: probe\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: empty\n' $version > /tmp/probe/DEBIAN/control
    dpkg-deb --build /tmp/probe .
done
dpkg --install probe_1_all.deb
if [ "$1" = both ]; then
    cp /root/tandem.deb .
    dpkg-deb --raw-extract tandem.deb /tmp/newer
    sed -i 's/^Version: .*/&+newer/' /tmp/newer/DEBIAN/control
    dpkg-deb -Znone --build /tmp/newer newer.deb
    rm -r /tmp/newer /var/lib/man-db/auto-update || true
fi
dpkg-scanpackages --multiversion . > Packages
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/packages ./' > /etc/apt/sources.list
"#;
/// In the place of GRUB, which finds no disk here: it reads the settings as `grub-mkconfig` does.
const UPDATE_GRUB: &str = r#"#!/bin/sh
GRUB_CMDLINE_LINUX="quiet console=ttyS1"
. /etc/default/grub.d/tandem.cfg
echo "$GRUB_TERMINAL: $GRUB_CMDLINE_LINUX" > /boot/told
"#;

/// The API of one machine, as an administrator.
struct Admin<'a> {
    machine: &'a Machine,
    token: String,
}

impl<'a> Admin<'a> {
    fn of(machine: &'a Machine) -> Result<Self> {
        let login = json!({ "username": "admin", "password": ADMIN_PASSWORD });
        let answer = Self { machine, token: String::new() }.ask("POST", "auth/login", &login)?;
        Ok(Self { machine, token: field(&answer, "/access_token")? })
    }

    fn ask(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let (url, body) = (
            format!("https://127.0.0.1:8443/api/v1/{path}"),
            (!body.is_null()).then(|| body.to_string()),
        );
        let token = format!("Authorization: Bearer {}", self.token);
        let args = ["-ks", "-X", method, "-H", &token, &url].into_iter();
        let args: Vec<_> = args.chain(body.iter().flat_map(|body| ["--json", body])).collect();
        Ok(serde_json::from_str(&self.machine.run("curl", &args)?)?)
    }

    /// What an answer carries.
    fn done(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut answer = self.ask(method, path, body)?;
        ensure!(answer["status"] == "ok", "{method} {path}: {answer}");
        Ok(answer["data"].take())
    }

    fn get(&self, path: &str) -> Result<Value> {
        self.done("GET", path, &Value::Null)
    }

    /// Has the machine do what may take long.
    async fn order(&self, path: &str) -> Result<()> {
        let jobs = || Ok::<_, anyhow::Error>(self.get("updates/history")?["jobs"].take());
        let before = jobs()?;
        self.done("POST", path, &Value::Null)?;
        until(path, 4 * PATIENCE, || {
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
        self.done("PUT", "system/ssh", &set)?;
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
        self.done("PUT", "system/ssh", &set)?;
        ensure!(offered()?.contains("password"), "it takes no password");
        // The API has that port.
        let taken = json!({ "enabled": true, "port": 8443, "password_auth": false, "permit_root_login": false });
        fs::write(self.machine.path("etc/ssh/sshd_config.d/ipv4.conf"), "AddressFamily inet\n")?;
        let refused = self.ask("PUT", "system/ssh", &taken)?;
        ensure!(refused["code"] == "conflict" && offered()?.contains("password"), "{refused}");
        set["enabled"] = json!(false);
        self.done("PUT", "system/ssh", &set)?;
        ensure!(offered().is_err() && self.get("system/ssh")? == set, "it is not off");
        Ok(())
    }

    fn files(&self) -> Result<()> {
        let script = "rm -f /etc/resolv.conf; printf 'search example\\nnameserver 127.0.0.9\\n' > /etc/resolv.conf; \
                      printf %s \"$1\" > /usr/sbin/update-grub; chmod +x /usr/sbin/update-grub; mkdir -p /boot";
        self.machine.run("sh", &["-c", script, "sh", UPDATE_GRUB])?;
        self.done("PUT", "dns", &json!({ "servers": ["127.0.0.53", "::1"] }))?;
        let now = fs::read_to_string(self.machine.path("etc/resolv.conf"))?;
        ensure!(now == "search example\nnameserver 127.0.0.53\nnameserver ::1\n", "{now}");
        let console = json!({ "kind": "dual", "baud": 57600 });
        self.done("PUT", "system/console", &console)?;
        let told = fs::read_to_string(self.machine.path("boot/told"))?;
        ensure!(told == "console serial: quiet console=tty0 console=ttyS0,57600n8\n", "{told}");
        ensure!(self.get("system/console")? == console, "{}", self.get("system/console")?);
        // Its user may give the orders that there are, and nothing else.
        for command in [
            "systemd-run --no-ask-password --unit tandem-machine@own true",
            "systemctl --no-ask-password start tandem-machine@ssh_yes_x",
        ] {
            let done = self.machine.run(
                "setpriv",
                &["--reuid=bngd", "--regid=bngd", "--clear-groups", "sh", "-c", command],
            );
            ensure!(done.is_err(), "bngd may run {command}");
        }
        Ok(())
    }

    async fn updates(&self) -> Result<()> {
        let old = self.version("tandem")?;
        self.order("updates/check").await?;
        let status = self.get("updates/status")?;
        ensure!(status["pending_packages"] == json!(["probe 1 -> 2"]), "{status}");
        self.order("updates/install").await?;
        ensure!(
            (self.version("probe")?, self.version("tandem")?) == ("2".into(), old.clone()),
            "not just the one is new"
        );
        self.order("updates/aifw/install").await?;
        let status = self.get("updates/aifw/status")?;
        let is_new = status["current_version"] == format!("{old}+newer")
            && status["restart_pending"] == true;
        ensure!(is_new && status["backup_version"] == old, "{status}");
        self.order("updates/aifw/rollback").await?;
        ensure!(self.version("tandem")? == old, "it has not gone back");
        Ok(())
    }

    /// Daemons beside `bngd` run as their units say, and take what it tells them.
    async fn services(&self) -> Result<()> {
        let bgp = json!({ "enabled": true, "asn": 65001, "neighbors": { "core": { "address": "10.254.0.254", "asn": 65000 } } });
        for (path, value) in [("bgp", bgp), ("vpn.address", json!("203.0.113.250"))] {
            self.done("POST", "system/config/set", &json!({ "path": path, "value": value }))?;
        }
        self.done("POST", "system/config/commit", &json!({}))?;
        self.done(
            "POST",
            "vpn/ipsec",
            &json!({ "remote_addr": "198.51.100.1", "remote_networks": ["192.168.7.0/24"] }),
        )?;
        until("they run on both data nodes", PATIENCE, || {
            let nodes = self.get("services")?["nodes"].take();
            let all = nodes
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|node| node["services"].as_array())
                .flatten();
            ensure!(
                all.filter(|one| one["running"] == true && one["name"] != "frr").count() == 6,
                "{nodes}"
            );
            let (bgp, site) = (
                self.get("routing/bgp/summary")?,
                self.get("vpn/ipsec")?["tunnels"][0]["state"].take(),
            );
            ensure!(bgp["neighbors"][0]["remote_as"] == 65000, "{bgp}");
            ensure!(site["node"].is_string() && site["problem"].is_null(), "{site}");
            Ok(())
        })
        .await
    }
}

impl Site {
    pub(super) async fn orders(&mut self, subscribers: &Subscribers) -> Result<()> {
        if let Some((_, package)) = NEEDED.iter().find(|(program, _)| !Path::new(program).exists())
        {
            println!("SKIPPED: what the API does to machines: package {package} is not installed");
            return Ok(());
        }
        let all = self.machines.iter().map(Admin::of).collect::<Result<Vec<_>>>()?;
        let [standby, owner, witness] = &all[..] else { anyhow::bail!("a site is three machines") };
        standby.services().await?;
        self.say("FRR and strongSwan run as units, and are told their settings");
        witness.ssh()?;
        witness.files()?;
        self.say("sshd, name servers and console are as the API has set them");
        for (admin, which) in [(standby, "probe"), (owner, "probe"), (witness, "both")] {
            admin.machine.run("sh", &["-c", SOURCES, "sh", which])?;
        }
        witness.updates().await?;
        let now = standby.machine.run("date", &["-u", "+%a %H:%M"])?.to_lowercase();
        let (day, time) = now.trim().split_once(' ').context("no date")?;
        standby.done(
            "PUT",
            "updates/schedule",
            &json!({ "enabled": true, "day_of_week": day, "time": time, "auto_install": true }),
        )?;
        until("the window has brought the newer package", 2 * PATIENCE, || {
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
        self.say(
            "packages are updated on request and in their window; Tandem only on request, and back",
        );
        owner.done("POST", "updates/reboot", &Value::Null)?;
        let second = witness.ask("POST", "updates/reboot", &Value::Null)?;
        ensure!(second.to_string().contains("turn of node bng2"), "{second}");
        self.reboot(subscribers).await
    }

    /// The owner was told to reboot.
    async fn reboot(&mut self, subscribers: &Subscribers) -> Result<()> {
        let status = ctl(&self.machines[0], &["cluster", "status"])?;
        ensure!(status["groups"][0]["owner"] == "bng1", "it was not drained first: {status}");
        let mut machine = self.machines.remove(1);
        eventually("it goes down", 2 * PATIENCE, || {
            std::future::ready(machine.has_ended().then_some(()).context("it runs"))
        })
        .await?;
        drop(machine);
        flowing(subscribers).await?;
        self.machines.insert(1, Machine::start(1)?);
        self.boot().await?;
        // These machines boot no further than their basic services.
        self.machines[1].run("systemctl", &["start", "bngd"])?;
        self.wait("it is a standby again, and drained no more", |_| true).await?;
        self.say("the owner rebooted: drained first, and no other node meanwhile");
        Ok(())
    }
}
