//! `bngctl radius add` and `bngctl radius remove-server`.
//!
//! In the configuration, a server is up to three entries of the same name: for authentication, for accounting, and as a
//! sender of CoA requests.

use crate::error::CliError;
use crate::group::address::tied_groups;
use crate::{config, login, output};
use api::types::Configuration;
use api::types::config::{
    LoginOrder, NOT_A_NAME, RadiusConfig, RadiusEndpoint, RadiusRemoval, RadiusSource,
    is_plain_name, next_radius_name, path,
};
use client::Client;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

const AUTHENTICATION_PORT: u16 = 1812;
const ACCOUNTING_PORT: u16 = 1813;

#[derive(clap::Args)]
pub(crate) struct AddArgs {
    /// IP address of the server, with its authentication port unless that is 1812.
    #[arg(value_name = "ADDRESS[:PORT]")]
    server: RadiusEndpoint,
    /// Name of the server. Servers are tried in name order. Default: radius1, radius2 and so on.
    #[arg(long)]
    name: Option<String>,
    /// Accounting port. Default: the port after the authentication port.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    accounting_port: Option<u16>,
    /// Send no accounting to this server.
    #[arg(long, conflicts_with = "accounting_port")]
    no_accounting: bool,
    /// Accept no CoA and Disconnect requests from this server.
    #[arg(long)]
    no_coa: bool,
    /// Who authenticates PPPoE subscribers. Default: local-then-radius with the first server, otherwise unchanged.
    #[arg(long, value_name = "MODE",
        value_parser = ["radius", "local-then-radius", "radius-then-local", "local"])]
    login: Option<String>,
    /// Authenticate DHCP clients too, with this as their username. Default: unchanged.
    #[arg(long, value_name = "IDENTITY", value_parser = ["mac", "circuit-id"])]
    dhcp: Option<String>,
    /// The cluster's NAS-IP-Address. Default: unchanged, or else the first group's core address.
    #[arg(long, value_name = "ADDRESS")]
    nas_address: Option<Ipv4Addr>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Authentication,
    Accounting,
    Coa,
}

impl Purpose {
    /// Returns the path of a server's entry for this purpose.
    fn path(self, name: &str) -> String {
        match self {
            Self::Authentication => path(&["radius", "authentication", "servers", name]),
            Self::Accounting => path(&["radius", "accounting", "servers", name]),
            Self::Coa => path(&["radius", "coa", "senders", name]),
        }
    }
}

/// A server's entry in the running configuration.
struct Entry<'a> {
    purpose: Purpose,
    name: &'a str,
    address: Option<IpAddr>,
    /// `None` for a CoA sender, which may send from any port.
    port: Option<u16>,
}

fn entries(radius: &RadiusConfig) -> Vec<Entry<'_>> {
    let mut entries = Vec::new();
    for (purpose, servers, default_port) in [
        (Purpose::Authentication, &radius.authentication.servers, AUTHENTICATION_PORT),
        (Purpose::Accounting, &radius.accounting.servers, ACCOUNTING_PORT),
    ] {
        for (name, server) in servers {
            let port = Some(server.port.unwrap_or(default_port));
            entries.push(Entry { purpose, name, address: server.address.get(), port });
        }
    }
    for (name, sender) in &radius.coa.senders {
        entries.push(Entry { purpose: Purpose::Coa, name, address: sender.host(), port: None });
    }
    entries
}

pub(super) async fn add(json: bool, client: &Client, args: AddArgs) -> Result<(), CliError> {
    if args.server.address.is_ipv6() && !args.no_accounting {
        let why = "accounting needs an IPv4 address: give one, or add --no-accounting";
        return Err(CliError::Usage(why.to_owned()));
    }
    let running = config::running(client).await?;
    let name = new_name(&args, &entries(&running.radius))?;
    let settings = shared_settings(client, &args, &running).await?;
    let secret = login::read_secret("secret", "RADIUS secret: ")?;
    if secret.is_empty() {
        let why = "the secret is empty: type it at the prompt, or pipe it to standard input";
        return Err(CliError::Usage(why.to_owned()));
    }
    let mut values = server_entries(&args, &name, &secret);
    values.extend(settings.iter().cloned());
    let answer = config::commit_values(client, values, format!("RADIUS server {name}")).await?;

    let mut order = BTreeSet::from_iter(running.radius.authentication.servers.into_keys());
    order.insert(name.clone());
    let mut lines = vec![("name", name)];
    if order.len() > 1 {
        lines.push(("order", Vec::from_iter(order).join(", ")));
    }
    for (key, value) in &settings {
        lines.push((key, value.as_str().unwrap_or_default().to_owned()));
    }
    output::answer(json, &answer, |done| {
        format!("{}\n\n{}", output::pairs(&lines), config::committed(done))
    })?;
    if !json {
        advise(client).await;
    }
    Ok(())
}

/// Returns the name of the new server. Fails if the name or the server is configured already.
fn new_name(args: &AddArgs, entries: &[Entry<'_>]) -> Result<String, CliError> {
    let port = args.server.port.unwrap_or(AUTHENTICATION_PORT);
    for entry in entries {
        let is_same_server = entry.address == Some(args.server.address) && entry.port == Some(port);
        if is_same_server || args.name.as_deref() == Some(entry.name) {
            return Err(CliError::Refused(format!(
                "the server {} exists already; see `bngctl config show {}`",
                entry.name,
                entry.purpose.path(entry.name)
            )));
        }
    }
    match &args.name {
        Some(name) if is_plain_name(name) => Ok(name.clone()),
        Some(name) => Err(CliError::Usage(format!("{name:?} {NOT_A_NAME}"))),
        None => Ok(next_radius_name(entries.iter().map(|entry| entry.name))),
    }
}

/// Returns the paths and values of the new server's entries.
fn server_entries(args: &AddArgs, name: &str, secret: &str) -> Vec<(String, Value)> {
    let RadiusEndpoint { address, port } = args.server;
    let mut purposes = vec![(Purpose::Authentication, port)];
    if !args.no_accounting {
        let port = args.accounting_port.or(args.server.accounting_port());
        purposes.push((Purpose::Accounting, port));
    }
    if !args.no_coa {
        purposes.push((Purpose::Coa, None));
    }
    let mut values = Vec::new();
    for (purpose, port) in purposes {
        let mut entry = json!({ "address": address, "secret": secret });
        if let Some(port) = port {
            entry["port"] = port.into();
        }
        values.push((purpose.path(name), entry));
    }
    values
}

/// Returns the paths and values of the settings for all servers that must change with this server.
async fn shared_settings(
    client: &Client,
    args: &AddArgs,
    running: &Configuration,
) -> Result<Vec<(String, Value)>, CliError> {
    let radius = &running.radius;
    let mut settings = Vec::new();
    if let Some(mode) = &args.login {
        settings.push(("radius.login".to_owned(), json!(mode)));
    } else if radius.authentication.servers.is_empty() {
        // In this mode the cluster's own customers can still log in.
        settings.push(("radius.login".to_owned(), json!(LoginOrder::LocalThenRadius)));
    }
    if let Some(identity) = &args.dhcp {
        settings.push(("radius.dhcp".to_owned(), json!(identity)));
    }

    let mut nas_address = args.nas_address;
    if nas_address.is_none() && radius.nas_address.is_none() {
        let core = running.groups.values().find_map(|group| group.core_address.ipv4());
        nas_address = core.map(|core| core.addr());
    }
    let Some(nas_address) = nas_address else { return Ok(settings) };
    settings.push(("radius.nas_address".to_owned(), json!(nas_address)));

    // Existing servers know the cluster by its present source addresses, so only the first server changes them.
    if radius.hosts().next().is_none() {
        // A core address that is also a node's own cannot be the source on other nodes.
        let tied = tied_groups(client).await?;
        let is_own = tied.iter().any(|(_, core)| core.addr() == nas_address);
        let source = if is_own { RadiusSource::Node } else { RadiusSource::NasAddress };
        settings.push(("radius.source".to_owned(), json!(source)));
    }
    Ok(settings)
}

/// Prints what is left to do on the server.
async fn advise(client: &Client) {
    // The commit has succeeded, so a failure here must not fail the command.
    let Ok(running) = config::running(client).await else { return };
    let clients = match (running.radius.source, running.radius.nas_address()) {
        (RadiusSource::NasAddress, Some(address)) => address.to_string(),
        (RadiusSource::NasAddress, None) | (RadiusSource::Node, _) => "every data node".to_owned(),
    };
    output::notice(format!(
        "Add {clients} as a client on the server, then run `bngctl radius test USERNAME`."
    ));
    output::notice(
        "Subscribers cannot reach the server's host. If it has your customer portal too, add a `pass` rule for that.",
    );
}

pub(super) async fn remove(json: bool, client: &Client, server: &str) -> Result<(), CliError> {
    let radius = config::running(client).await?.radius;
    let entries = entries(&radius);
    let name = find_name(&entries, server)?;
    let RadiusRemoval { values, resets_login } =
        radius.removal_of(name).map_err(|error| CliError::Refused(error.to_string()))?;
    let comment = format!("RADIUS server {name} removed");
    let answer = config::commit_values(client, values, comment).await?;
    output::answer(json, &answer, config::committed)?;
    if resets_login {
        output::notice(
            "That was the last server: only the cluster's own customers can log in now.",
        );
    }
    Ok(())
}

/// Returns the name of the server that has this name, or else this address.
fn find_name<'a>(entries: &[Entry<'a>], server: &str) -> Result<&'a str, CliError> {
    if let Some(entry) = entries.iter().find(|entry| entry.name == server) {
        return Ok(entry.name);
    }
    let mut names = BTreeSet::new();
    if let Ok(RadiusEndpoint { address, port }) = server.parse() {
        for entry in entries {
            if entry.address == Some(address) && (port.is_none() || entry.port == port) {
                names.insert(entry.name);
            }
        }
    }
    match Vec::from_iter(names).as_slice() {
        [name] => Ok(name),
        [] => Err(CliError::NotFound(format!(
            "there is no RADIUS server {server}; see `bngctl config show radius`"
        ))),
        several => Err(CliError::Usage(format!(
            "several servers have the address {server}; name one of {}",
            several.join(", ")
        ))),
    }
}
