//! The site's two RADIUS servers.

use crate::lab::cluster::{PASSWORD, eventually};
use crate::lab::freeradius::FreeRadius;
use crate::lab::netns::ip_batch;
use crate::lab::topology::CORE_VIP;
use anyhow::Result;
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

/// RADIUS shared secret.
pub(super) const SECRET: &str = "shared-in-the-lab";
/// Timeout for a server to start.
const START_MAX: Duration = Duration::from_secs(20);

/// One of the servers. Both are in `tdm-ops`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Server {
    /// The server that the nodes try first.
    Main,
    Backup,
}

impl Server {
    pub(super) fn address(self) -> &'static str {
        match self {
            Self::Main => "10.255.0.254",
            Self::Backup => "10.255.0.253",
        }
    }

    /// Returns its name in the cluster's configuration. The nodes try the servers in name order.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Main => "aaa1",
            Self::Backup => "aaa2",
        }
    }

    /// Returns a virtual server that accepts CHAP logins, and acknowledges accounting without storing it.
    fn site(self) -> String {
        let address = self.address();
        format!(
            "server soak {{
	listen {{
		type = auth
		ipaddr = {address}
		port = 1812
	}}
	listen {{
		type = acct
		ipaddr = {address}
		port = 1813
	}}
	authorize {{
		chap
		files
	}}
	authenticate {{
		Auth-Type CHAP {{
			chap
		}}
	}}
	accounting {{
		ok
	}}
	post-auth {{
		update reply {{
			&Message-Authenticator := 0x00
		}}
		Post-Auth-Type REJECT {{
			update reply {{
				&Message-Authenticator := 0x00
			}}
		}}
	}}
}}
"
        )
    }

    async fn start(self) -> Result<FreeRadius> {
        let process = FreeRadius::start_named(self.name(), |dir| {
            let clients =
                format!("client nodes {{\n\tipaddr = 10.255.0.0/24\n\tsecret = {SECRET}\n}}\n");
            let users = format!(
                "DEFAULT Cleartext-Password := \"{PASSWORD}\"\n\tAcct-Interim-Interval = 300\n"
            );
            fs::write(dir.join("clients.conf"), clients)?;
            fs::write(dir.join("mods-config/files/authorize"), users)?;
            Ok(fs::write(dir.join("sites-enabled/soak"), self.site())?)
        })?;
        wait_ready(&process).await?;
        Ok(process)
    }
}

/// The processes of both servers.
pub(super) struct Servers {
    main: FreeRadius,
    backup: FreeRadius,
}

impl Servers {
    pub(super) fn process(&mut self, server: Server) -> &mut FreeRadius {
        match server {
            Server::Main => &mut self.main,
            Server::Backup => &mut self.backup,
        }
    }
}

pub(super) async fn start() -> Result<Servers> {
    ip_batch(Some("tdm-ops"), &format!("addr add {}/24 dev mgmt\n", Server::Backup.address()))?;
    Ok(Servers { main: Server::Main.start().await?, backup: Server::Backup.start().await? })
}

pub(super) async fn wait_ready(process: &FreeRadius) -> Result<()> {
    eventually("freeradius is ready", START_MAX, || async { process.ready() }).await
}

/// Returns the cluster's section `radius`. Timeouts and the detection of dead servers keep their defaults.
pub(super) fn configuration() -> Value {
    let mut servers = json!({});
    for server in [Server::Main, Server::Backup] {
        servers[server.name()] = json!({"address": server.address(), "secret": SECRET});
    }
    json!({
        "login": "radius",
        "nas_address": CORE_VIP,
        "authentication": {"servers": servers},
        "accounting": {"servers": servers},
        "coa": {"senders": servers},
    })
}
