//! Operators' logins at a FreeRADIUS server that also has subscribers.

use super::SERVER;
use crate::access::checks::{Checks, until};
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::{DATA_NODES, NodeName, client_of};
use crate::lab::freeradius::FreeRadius;
use anyhow::{Result, bail, ensure};
use api::types::problem::HealthCheck;
use api::types::{LoginRequest, TotpLoginRequest};
use client::ClientError;
use model::Secret;
use serde_json::json;
use std::fs;

pub(crate) const SECRET: &str = "shared-with-staff";
const WITNESS: usize = DATA_NODES;

/// The user `otto` is asked for a code after the password. The section `post-auth` is the manual's.
const SITE: &str = r#"server staff {
	listen {
		type = auth
		ipaddr = 10.255.0.254
		port = 1812
	}
	authorize {
		files
		if (&State == 0x0102) {
			update control {
				&Cleartext-Password := "424242"
			}
		}
		elsif (&User-Name == "otto" && &User-Password == "right") {
			update {
				&reply:State := 0x0102
				&reply:Reply-Message := "Token code:"
				&control:Response-Packet-Type := Access-Challenge
			}
			handled
		}
		pap
	}
	authenticate {
		Auth-Type PAP {
			pap
		}
	}
	post-auth {
		update reply {
			&Message-Authenticator := 0x00
		}
		Post-Auth-Type REJECT {
			update reply {
				&Message-Authenticator := 0x00
			}
		}
		Post-Auth-Type Challenge {
			update reply {
				&Message-Authenticator := 0x00
			}
		}
	}
}
"#;

/// Each account with its Service-Type, its other attribute, and the role that it gets.
const ACCOUNTS: [(&str, &str, &str, Option<&str>); 7] = [
    ("mik", "Administrative-User", "Mikrotik-Group = full", Some("admin")),
    ("cis", "NAS-Prompt-User", "Cisco-AVPair = \"shell:priv-lvl=1\"", Some("viewer")),
    ("jun", "Login-User", "Juniper-Local-User-Name = noc", Some("engineer")),
    ("rfc", "NAS-Prompt-User", "Management-Policy-Id = helpdesk", Some("support")),
    ("customer", "Framed-User", "Mikrotik-Group = full", None),
    ("other", "NAS-Prompt-User", "Cisco-AVPair = \"shell:priv-lvl=15\"", None),
    ("otto", "Administrative-User", "Mikrotik-Group = full", Some("admin")),
];

/// Starts a FreeRADIUS with the [`ACCOUNTS`], whose password is `right`.
pub(crate) fn start_server() -> Result<FreeRadius> {
    FreeRadius::start(|dir| {
        let users = ACCOUNTS.map(|(name, service, other, _)| {
            format!("{name} Cleartext-Password := right\n\tService-Type = {service},\n\t{other}\n")
        });
        let client = format!(
            "client members {{\nipaddr = 10.255.0.0/24\nsecret = {SECRET}\nrequire_message_authenticator = yes\n}}\n"
        );
        fs::write(dir.join("mods-config/files/authorize"), users.join("\n"))?;
        fs::write(dir.join("clients.conf"), client)?;
        Ok(fs::write(dir.join("sites-enabled/staff"), SITE)?)
    })
}

/// Logs in at the witness, and answers a challenge at the node `second`.
async fn gets_role(name: &str, second: usize, want: Option<&str>) -> Result<String> {
    let request = LoginRequest { username: name.to_owned(), password: Secret::new("right") };
    let answer = match client_of(WITNESS, TIMEOUT)?.login(&request).await {
        Err(ClientError::CodeNeeded { challenge, prompt }) => {
            ensure!(prompt.as_deref() == Some("Token code:"), "the prompt is {prompt:?}");
            let (challenge, code) = (Some(challenge), Some(Secret::new("424242")));
            client_of(second, TIMEOUT)?
                .totp_login(&TotpLoginRequest { challenge, code, ..TotpLoginRequest::default() })
                .await
        }
        Ok(_) if name == "otto" => bail!("no code was needed"),
        other => other,
    };
    let role = match answer {
        Err(ClientError::Api { status: 401, .. }) => None,
        other => Some(other?.data.role.to_string()),
    };
    ensure!(role.as_deref() == want, "the role is {role:?}");
    Ok(role.unwrap_or_else(|| "refused".to_owned()))
}

impl Site {
    /// Leaves the cluster without its data nodes.
    pub(super) async fn check_operators(&mut self, checks: &mut Checks) -> Result<()> {
        let radius = start_server()?;
        until("FreeRADIUS is ready", TIMEOUT, || radius.ready()).await?;
        let roles = Vec::from_iter(ACCOUNTS.iter().filter_map(|(_, _, other, role)| {
            let (attribute, value) = other.split_once(" = ")?;
            Some(json!({ "attribute": attribute, "value": value.trim_matches('"'), "role": (*role)? }))
        }));
        let servers = json!({
            "dead": { "address": SERVER, "port": 9, "secret": SECRET },
            "live": { "address": SERVER, "secret": SECRET },
        });
        self.set("operator_login", json!({ "servers": servers, "roles": roles })).await?;
        checks.note(
            "login",
            "every member reports a dead server",
            self.reports_dead_server(HealthCheck::OperatorLogin, DATA_NODES + 1).await,
        );
        for (name, service, other, role) in ACCOUNTS {
            checks.note(
                "login",
                &format!("{name}: {service}, {other}"),
                gets_role(name, 0, role).await,
            );
        }
        (0..DATA_NODES).try_for_each(|node| self.cluster.kill(NodeName(node)))?;
        checks.note(
            "login",
            "a known user needs no quorum",
            gets_role("otto", WITNESS, Some("admin")).await,
        );
        let (password, code) = (Some(Secret::new("right")), Some(Secret::new("424242")));
        let request = TotpLoginRequest {
            username: Some("otto".into()),
            password,
            code,
            ..TotpLoginRequest::default()
        };
        let answer = client_of(WITNESS, TIMEOUT)?.totp_login(&request).await;
        checks.note(
            "login",
            "nor with password and code together",
            answer.map(|_| String::new()).map_err(Into::into),
        );
        Ok(())
    }
}
