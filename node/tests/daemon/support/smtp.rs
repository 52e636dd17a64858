//! A real SMTP server on loopback: aiosmtpd.

use super::ports::free;
use super::trio::eventually;
use model::{ClusterId, NodeId};
use raft_store::ClusterCa;
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};

const PYTHON: &str = "/usr/bin/python3";

/// A message as the server has decoded it.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) to: Vec<String>,
    pub(crate) subject: String,
    pub(crate) body: String,
}

/// The running server, killed on drop.
pub(crate) struct SmtpServer {
    child: Child,
    dir: tempfile::TempDir,
    /// The section `mail` for this server.
    pub(crate) settings: Value,
}

impl SmtpServer {
    /// Starts a server with this value of `mail.tls`, unless aiosmtpd is missing.
    pub(crate) async fn start(tls: &str) -> Option<Self> {
        let import = Command::new(PYTHON).args(["-c", "import aiosmtpd"]).output();
        if !import.is_ok_and(|output| output.status.success()) {
            println!("SKIPPED: python3-aiosmtpd is not installed, so no email was sent");
            return None;
        }
        let (dir, address, name) =
            (tempfile::tempdir().unwrap(), free(1), ClusterId("smtp".into()));
        let ca = ClusterCa::generate(&name).unwrap();
        let own = ca.issue(NodeId(1), &name, &[address.ip()]).unwrap();
        std::fs::write(dir.path().join("server.pem"), own.cert_pem + own.key_pem.expose()).unwrap();
        let child = Command::new(PYTHON)
            .args(["-c", include_str!("smtp.py"), &address.port().to_string()])
            .args([dir.path().to_str().unwrap(), tls])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let settings = json!({
            "enabled": true, "host": address.ip(), "port": address.port(), "tls": tls, "ca_certificate": ca.cert_pem,
            "username": "bng", "password": "smtp-password", "from": "bng@example.net",
            "to": ["noc@example.net", "oncall@example.net"],
        });
        let server = Self { child, dir, settings };
        eventually("the SMTP server listens", || {
            server.dir.path().join("messages").exists().then_some(())
        })
        .await;
        Some(server)
    }

    pub(crate) fn messages(&self) -> Vec<Message> {
        let text = std::fs::read_to_string(self.dir.path().join("messages")).unwrap();
        let records = text.lines().filter_map(|line| serde_json::from_str(line).ok());
        records.map(|(to, subject, body)| Message { to, subject, body }).collect()
    }

    /// Returns how many lines of all messages begin with `start`.
    pub(crate) fn notices(&self, start: &str) -> usize {
        let count = |one: &Message| one.body.lines().filter(|line| line.starts_with(start)).count();
        self.messages().iter().map(count).sum()
    }
}

impl Drop for SmtpServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
