//! The table of servers and the test login on the RADIUS page.

use super::{form, link};
use crate::client::User;
use crate::form::FormData;
use api::Permission;
use api::types::config::{SetRequest, path};
use api::types::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use axum::http::Method;
use serde_json::Value;
use std::collections::BTreeSet;

/// A purpose for which a server can be configured. Each is a map in the configuration, and a column of the table.
pub(super) struct Role {
    pub(super) label: &'static str,
    map: [&'static str; 3],
    /// The server's default port. CoA has none, since the server is the one that sends.
    port: Option<u64>,
}

pub(super) const ROLES: &[Role] = &[
    Role {
        label: "Authentication",
        map: ["radius", "authentication", "servers"],
        port: Some(1812),
    },
    Role { label: "Accounting", map: ["radius", "accounting", "servers"], port: Some(1813) },
    Role { label: "CoA", map: ["radius", "coa", "senders"], port: None },
];

impl Role {
    pub(super) fn entries<'a>(&self, tree: &'a Value) -> &'a Value {
        self.map.iter().fold(tree, |section, key| &section[*key])
    }

    /// Returns the change that sets one key of the entry `name`.
    pub(super) fn set(&self, name: &str, key: &str, value: Value) -> SetRequest {
        SetRequest { path: path(&[&self.map[..], &[name, key]].concat()), value }
    }

    /// Formats the address of an entry, with its port.
    pub(super) fn address(&self, entry: &Value) -> String {
        let address = form::text(&entry["address"]);
        match entry["port"].as_u64().or(self.port) {
            Some(port) if address.contains(':') => format!("[{address}]:{port}"),
            Some(port) => format!("{address}:{port}"),
            None => address,
        }
    }
}

/// The entries of one name.
pub(super) struct Server {
    pub(super) name: String,
    /// One for each of [`ROLES`].
    pub(super) cells: Vec<Cell>,
}

pub(super) struct Cell {
    pub(super) label: &'static str,
    /// `None` if the server does not have the role.
    pub(super) address: Option<String>,
    pub(super) link: String,
}

/// Whether the table of servers shows the map at `keys`.
pub(super) fn is_server_map(keys: &[String]) -> bool {
    ROLES.iter().any(|role| keys == role.map)
}

/// Returns the servers in name order, which is the order in which they are tried.
pub(super) fn servers(tree: &Value) -> Vec<Server> {
    let maps = ROLES.iter().filter_map(|role| role.entries(tree).as_object());
    let names: BTreeSet<&String> = maps.flat_map(|map| map.keys()).collect();
    let mut servers = Vec::new();
    for name in names {
        let cells = ROLES.iter().map(|role| Cell {
            label: role.label,
            address: role.entries(tree).get(name).map(|entry| role.address(entry)),
            link: link(&super::child(&role.map.map(str::to_owned), name)),
        });
        servers.push(Server { name: name.clone(), cells: cells.collect() });
    }
    servers
}

pub(super) struct TestLogin {
    /// The authentication servers, as options.
    pub(super) servers: Vec<(String, String)>,
    /// Whether there are servers that PPPoE logins do not use.
    pub(super) is_unused: bool,
    pub(super) form: FormData,
    pub(super) result: Option<RadiusTest>,
    pub(super) denied: Option<String>,
}

impl TestLogin {
    pub(super) fn of(user: &User, tree: &Value) -> Self {
        let servers = tree["radius"]["authentication"]["servers"].as_object().into_iter().flatten();
        let servers: Vec<_> = servers.map(|(name, _)| (name.clone(), name.clone())).collect();
        let is_local_login = tree["radius"]["login"].as_str().is_none_or(|login| login == "local");
        let is_unused = !servers.is_empty() && is_local_login;
        let denied = user.missing_permission(Permission::RadiusWrite);
        Self { servers, is_unused, form: FormData::default(), result: None, denied }
    }

    pub(super) async fn run(&mut self, user: &User, form: FormData) {
        let request = RadiusTestRequest {
            server: form.given("server"),
            username: form.text("username").to_owned(),
            password: form.secret("password").unwrap_or_default(),
        };
        match user.send(Method::POST, "/api/v1/radius/test", Some(&request)).await {
            Ok(result) => {
                self.form = form;
                self.result = Some(result);
            }
            Err(refused) => {
                self.form = form.refused(&refused);
                self.result = None;
            }
        }
    }

    /// Returns the CSS class of the result.
    pub(super) fn class(&self) -> &'static str {
        match self.result.as_ref().map(|result| result.outcome) {
            Some(RadiusTestOutcome::Accepted) => "good",
            Some(RadiusTestOutcome::Rejected) => "warn",
            Some(RadiusTestOutcome::NoResponse) | None => "bad",
        }
    }
}
