//! A real ACME CA and a real DNS server on loopback: Pebble, and Knot with the zone `example.net`.

use super::ports::free;
use super::trio::eventually;
use model::{ClusterId, NodeId};
use raft_store::ClusterCa;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

const SECRET: &str = "b2YgdGhlIHRlc3QsIGFuZCBvZiBub2JvZHkgZWxzZQ==";

/// The running servers, killed on drop.
pub(crate) struct Authority {
    children: Vec<Child>,
    dir: tempfile::TempDir,
    dns_port: u16,
    /// The section `acme` for these servers, with the DNS provider `own`.
    pub(crate) settings: Value,
}

impl Authority {
    /// Starts a CA whose certificates are valid for `lifetime_s`, unless a program is missing.
    pub(crate) async fn start(lifetime_s: u32) -> Option<Self> {
        if ["pebble", "knotd", "dig", "openssl"]
            .iter()
            .any(|program| Command::new(program).arg("-h").output().is_err())
        {
            println!(
                "SKIPPED: pebble, knot, bind9-dnsutils or openssl is not installed, so no certificate was ordered"
            );
            return None;
        }
        let (dir, first, name) =
            (tempfile::tempdir().unwrap(), free(4), ClusterId("pebble".into()));
        let [acme, management, http, dns] =
            [0, 1, 2, 3].map(|offset| SocketAddr::new(first.ip(), first.port() + offset));
        let (ca, place) = (ClusterCa::generate(&name).unwrap(), dir.path().display());
        let own = ca.issue(NodeId(1), &name, &[first.ip()]).unwrap();
        let pebble = json!({ "pebble": {
            "listenAddress": acme, "managementListenAddress": management, "certificate": "own.pem", "privateKey": "own.pem",
            "httpPort": http.port(), "tlsPort": 1, "certificateValidityPeriod": lifetime_s,
        } });
        let knot = format!(
            "server:\n  rundir: {place}\n  listen: {}@{}\ndatabase:\n  storage: {place}\nkey:\n  - id: bng\n    algorithm: hmac-sha256\n    \
             secret: {SECRET}\nacl:\n  - id: bng\n    key: bng\n    action: update\nzone:\n  - domain: example.net\n    file: {place}/zone\n    acl: bng\n",
            dns.ip(),
            dns.port()
        );
        let zone = format!(
            "@ 60 SOA ns noc 1 60 60 60 60\n@ 60 NS ns.example.\nbng 60 A {}\n",
            first.ip()
        );
        for (name, text) in [
            ("own.pem", own.cert_pem + own.key_pem.expose()),
            ("pebble.json", pebble.to_string()),
            ("knot.conf", knot),
            ("zone", zone),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let spawn = |line: &str| {
            let (mut words, quiet) = (line.split(' '), Stdio::null);
            let mut command = Command::new(words.next().unwrap());
            command
                .args(words)
                .env("PEBBLE_VA_NOSLEEP", "1")
                .env("PEBBLE_WFE_NONCEREJECT", "0")
                .env("PEBBLE_AUTHZREUSE", "0");
            command.current_dir(dir.path()).stdout(quiet()).stderr(quiet()).spawn().unwrap()
        };
        let children = vec![
            spawn("knotd -c knot.conf"),
            spawn(&format!("pebble -config pebble.json -dnsserver {dns}")),
        ];
        let settings = json!({
            "directory_url": format!("https://{acme}/dir"), "contact_email": "noc@example.net", "ca_certificate": ca.cert_pem, "http_port": http.port(),
            "dns_providers": { "own": { "zone": "example.net", "server": dns, "key_name": "bng", "secret": SECRET, "propagation_s": 0 } },
        });
        let this = Self { children, dir, dns_port: dns.port(), settings };
        let root = format!("curl -ksf --noproxy * -o root.pem https://{management}/roots/0");
        eventually("the servers respond", || {
            this.run(&root).ok().filter(|_| !this.look_up("bng.example.net A").is_empty())
        })
        .await;
        Some(this)
    }

    /// Runs a command in the directory of `root.pem`, the CA's certificate.
    pub(crate) fn run(&self, line: &str) -> Result<String, String> {
        let mut words = line.split(' ');
        let output = Command::new(words.next().unwrap())
            .args(words)
            .current_dir(self.dir.path())
            .output()
            .unwrap();
        let text = String::from_utf8_lossy_owned([output.stdout, output.stderr].concat());
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub(crate) fn look_up(&self, question: &str) -> String {
        self.run(&format!("dig +short +time=1 +tries=1 @127.0.0.1 -p {} {question}", self.dns_port))
            .unwrap_or_default()
            .trim()
            .to_owned()
    }

    /// Adds a record as an operator would.
    pub(crate) fn add_record(&self, record: &str) {
        let script = format!(
            "server 127.0.0.1 {}\nzone example.net\nupdate add {}\nsend\n",
            self.dns_port,
            record.replacen(' ', " 60 ", 1)
        );
        std::fs::write(self.dir.path().join("update"), script).unwrap();
        self.run(&format!("nsupdate -y hmac-sha256:bng:{SECRET} update")).unwrap();
    }
}

impl Drop for Authority {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
