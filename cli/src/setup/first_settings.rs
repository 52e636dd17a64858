//! What `setup` and `cluster init` choose for a new cluster where the operator has said nothing: passwords, the networks
//! that may connect, and the time zone.

use super::console_access;
use super::operator::Connection;
use crate::error::CliError;
use crate::output;
use api::model::Secret;
use api::types::config::zone::is_zone;
use api::types::{InitRequest, InitResponse};
use client::{Answer, Client};
use ipnet::IpNet;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

/// Characters that nobody mistakes for each other.
const PASSWORD_ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz23456789";
const ADMIN_PASSWORD_GROUPS: usize = 4;
const CUSTOMER_PASSWORD_GROUPS: usize = 3;

/// Returns a password of groups of four characters, each group worth 19 bits.
fn generate_password(groups: usize) -> Secret {
    Secret::new(Vec::from_iter((0..groups).map(|_| password_group())).join("-"))
}

/// Returns four random characters.
fn password_group() -> String {
    (0..4)
        .filter_map(|_| PASSWORD_ALPHABET.choose(&mut rand::rng()).map(|c| char::from(*c)))
        .collect()
}

pub(super) fn customer_password() -> Secret {
    generate_password(CUSTOMER_PASSWORD_GROUPS)
}

/// Returns this machine's time zone, unless it is UTC or unknown.
pub(super) fn host_timezone() -> Option<String> {
    match std::fs::read_link("/etc/localtime") {
        Ok(target) => zone_name(target.to_str()?),
        // Where the file is a copy, Debian has the name in a second file.
        Err(_) => zone_name(std::fs::read_to_string("/etc/timezone").ok()?.trim()),
    }
}

/// Returns the zone that a name or the path of its rules stands for, unless it is UTC or unknown.
fn zone_name(path: &str) -> Option<String> {
    let name = path.rsplit_once("zoneinfo/").map_or(path, |(_, name)| name);
    let name = name.strip_prefix("posix/").unwrap_or(name);
    if ["", "UTC", "Etc/UTC"].contains(&name) || !is_zone(name) {
        return None;
    }
    Some(name.to_owned())
}

/// The values that the machine suggests for a new cluster.
#[derive(Default)]
pub(crate) struct Suggested {
    /// For `api.allowed`. If it is empty, the built-in default applies.
    pub(super) allowed: Vec<IpNet>,
    /// For `system.timezone`.
    pub(super) timezone: Option<String>,
    /// The operator's SSH connection.
    pub(super) ssh: Option<Connection>,
}

impl Suggested {
    /// Returns the values for the node that has this bootstrap token. Its network is known only if it is this machine.
    pub(crate) fn read(token: &Secret) -> Result<Self, CliError> {
        let mut suggested = Self { timezone: host_timezone(), ..Self::default() };
        if let Ok(Some(file)) = super::service::NodeFile::read()
            && file.bootstrap_token().is_ok_and(|own| own == *token)
        {
            let host = super::host::Host::read()?;
            let uplink = file.answers().uplink.unwrap_or_default();
            suggested.allowed = console_access::default_networks(&host, &uplink, file.address());
            suggested.ssh = host.ssh;
        }
        Ok(suggested)
    }
}

/// A complete request for a new cluster.
pub(crate) struct NewCluster {
    pub(crate) request: InitRequest,
    /// The users whose passwords are generated, each with that password.
    generated: Vec<(String, Secret)>,
    /// The choices that were made for the operator.
    pub(super) notes: Vec<String>,
}

/// Sets a key of a section, unless it has a value. A malformed tree is left to the validation.
fn set_missing(tree: &mut Value, section: &str, key: &str, value: Value) {
    let Some(tree) = tree.as_object_mut() else { return };
    if let Some(section) = tree.entry(section).or_insert(json!({})).as_object_mut() {
        section.entry(key).or_insert(value);
    }
}

impl NewCluster {
    /// Fills in what `request` leaves open.
    pub(crate) fn complete(mut request: InitRequest, suggested: &Suggested) -> Self {
        let mut generated = Vec::new();
        let admin = &mut request.admin;
        if admin.password.expose().is_empty() {
            admin.password = generate_password(ADMIN_PASSWORD_GROUPS);
            generated.push((admin.username.clone(), admin.password.clone()));
        }
        for customer in &mut request.subscribers {
            if customer.password.expose().is_empty() {
                customer.password = customer_password();
                let who = format!("the customer {}", customer.username);
                generated.push((who, customer.password.clone()));
            }
        }

        // The older format, with lists of groups and pools, has no place for these settings.
        if let Some(tree) = &mut request.config {
            if !suggested.allowed.is_empty() {
                set_missing(tree, "api", "allowed", json!(suggested.allowed));
            }
            if let Some(zone) = &suggested.timezone {
                set_missing(tree, "system", "timezone", json!(zone));
            }
        }

        let tree = request.config.as_ref().unwrap_or(&Value::Null);
        let allowed = console_access::networks_of(&tree["api"]["allowed"]);
        let mut notes = vec![console_access::note(&allowed)];
        notes.extend(console_access::lockout_warning(&allowed, suggested.ssh));
        let zone = tree["system"]["timezone"].as_str().filter(|zone| !zone.is_empty());
        notes.push(format!(
            "Billing days and schedules follow the time zone {} (`system.timezone`).",
            zone.unwrap_or("UTC")
        ));
        Self { request, generated, notes }
    }

    /// Creates the cluster, and prints the passwords and the notes.
    pub(crate) async fn create(
        &self,
        client: &Client,
        token: &Secret,
    ) -> Result<Answer<InitResponse>, client::ClientError> {
        // The passwords are printed before the cluster exists, so that an interruption cannot lose them. The node is
        // going to refuse an invalid request, whose passwords would only mislead.
        if !self.generated.is_empty() && self.request.plan().is_ok() {
            for (who, password) in &self.generated {
                output::notice(format!("The password of {who} is {}", password.expose()));
            }
        }
        let answer = client.cluster_init(&self.request, token).await?;
        self.notes.iter().for_each(output::notice);
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = include_str!("../../../deploy/config/cluster.toml");

    fn completed(file: &str) -> NewCluster {
        let allowed = vec!["10.255.0.0/24".parse().unwrap()];
        let suggested = Suggested { allowed, timezone: Some("Asia/Tokyo".to_owned()), ssh: None };
        NewCluster::complete(toml::from_str(file).unwrap(), &suggested)
    }

    #[test]
    fn the_sample_gets_a_password_a_list_and_a_time_zone() {
        let plan = completed(SAMPLE).request.plan().unwrap();
        assert_ne!(plan.admin.password, completed(SAMPLE).request.admin.password);
        assert!(plan.subscribers.is_empty());
        let config = plan.config.unwrap();
        assert_eq!(config["api"]["allowed"], json!(["10.255.0.0/24"]));
        assert_eq!(config["system"]["timezone"], "Asia/Tokyo");
    }

    #[test]
    fn what_the_file_says_stays() {
        let cluster = completed(&format!(
            "{SAMPLE}\n[config.api]\nallowed = ['192.0.2.7']\n[config.system]\ntimezone = 'UTC'\n\
             [[subscribers]]\nusername = 'ann'\n[[subscribers]]\nusername = 'bob'\npassword = 'own'\n"
        ));
        let generated = Vec::from_iter(cluster.generated.iter().map(|(who, _)| who.as_str()));
        assert_eq!(generated, ["admin", "the customer ann"]);
        let plan = cluster.request.plan().unwrap();
        assert_eq!(plan.subscribers[1].password.expose(), "own");
        let config = plan.config.unwrap();
        assert_eq!(config["api"]["allowed"], json!(["192.0.2.7"]));
        assert_eq!(config["system"]["timezone"], "UTC");
    }

    #[test]
    fn the_time_zone_is_read_from_a_link_or_a_name() {
        for (path, want) in [
            ("/usr/share/zoneinfo/America/Sao_Paulo", Some("America/Sao_Paulo")),
            ("../usr/share/zoneinfo/posix/Europe/Berlin", Some("Europe/Berlin")),
            ("Asia/Tokyo", Some("Asia/Tokyo")),
            ("/usr/share/zoneinfo/Etc/UTC", None),
            ("/etc/writable/localtime", None),
        ] {
            assert_eq!(zone_name(path).as_deref(), want, "{path}");
        }
    }
}
