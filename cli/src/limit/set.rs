//! `bngctl limit set`.

use crate::error::CliError;
use crate::{config, output};
use api::model::{MacAddr, fold_name, parse_rate};
use api::types::config::{LimitConfig, NOT_A_NAME, Network, is_plain_name, path, username_key};
use client::Client;
use serde_json::json;
use std::collections::BTreeSet;

#[derive(clap::Args)]
pub(crate) struct SetArgs {
    /// Name of the limit.
    name: String,
    /// Download rate of all members together, such as 500M, or `unlimited`.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    down: Option<u64>,
    /// Upload rate.
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    up: Option<u64>,
    /// The limit that this one is part of; empty for none.
    #[arg(long, value_name = "LIMIT")]
    parent: Option<String>,
    /// Free text.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Members by outer VLAN, such as 100-199,300. This replaces the limit's VLANs; empty for none.
    #[arg(long, value_name = "LIST", conflicts_with = "remove")]
    vlans: Option<String>,
    /// Members by access port, such as port1. With VLANs, only those VLANs of the port. Repeatable.
    #[arg(long, value_name = "PORT")]
    port: Vec<String>,
    /// Members by the start of their circuit ID. Repeatable.
    #[arg(long, value_name = "PREFIX")]
    circuit_id: Vec<String>,
    /// A member by its username. Repeatable.
    #[arg(long, value_name = "USER")]
    user: Vec<String>,
    /// A member by its MAC address. Repeatable.
    #[arg(long, value_name = "MAC")]
    mac: Vec<String>,
    /// Members by IPv4 or IPv6 address or network. Repeatable.
    #[arg(long, value_name = "NETWORK")]
    network: Vec<String>,
    /// Remove the given members instead of adding them.
    #[arg(long)]
    remove: bool,
}

/// Returns the same text for all spellings of a MAC address, network or port.
fn canonical(text: &str) -> String {
    if let Some(network) = Network::from(text).get() {
        return network.to_string();
    }
    if let Ok(mac) = text.parse::<MacAddr>() {
        return mac.to_string();
    }
    fold_name(text).into_owned()
}

impl SetArgs {
    fn apply(self, limit: &mut LimitConfig) -> Result<(), CliError> {
        for (bps, rate) in [(self.down, &mut limit.rate_down), (self.up, &mut limit.rate_up)] {
            if let Some(bps) = bps {
                // `unlimited` parses as 0.
                *rate = if bps == 0 { None } else { Some(bps.into()) };
            }
        }
        if let Some(parent) = self.parent {
            limit.parent = if parent.is_empty() { None } else { Some(parent) };
        }
        if let Some(description) = self.description {
            limit.description = description;
        }
        if let Some(vlans) = self.vlans {
            limit.vlans = vlans;
        }
        let mut networks = Vec::from_iter(limit.networks.iter().map(Network::to_string));
        // Two spellings are the same member if `key` returns the same text for them.
        for (given, list, key) in [
            (self.port, &mut limit.ports, canonical as fn(&str) -> String),
            (self.circuit_id, &mut limit.circuit_ids, str::to_owned),
            (self.user, &mut limit.usernames, username_key),
            (self.mac, &mut limit.macs, canonical),
            (self.network, &mut networks, canonical),
        ] {
            let mut listed = BTreeSet::from_iter(list.iter().map(|member| key(member)));
            if self.remove {
                for member in &given {
                    if !listed.contains(&key(member)) {
                        let at = path(&["limits", &self.name]);
                        return Err(CliError::Refused(format!(
                            "the limit does not list {member:?}; see `bngctl config show {at}`"
                        )));
                    }
                }
                let removed = BTreeSet::from_iter(given.iter().map(|member| key(member)));
                list.retain(|member| !removed.contains(&key(member)));
            } else {
                for member in given {
                    if listed.insert(key(&member)) {
                        list.push(member);
                    }
                }
            }
        }
        limit.networks = networks.into_iter().map(Network::from).collect();
        Ok(())
    }
}

pub(super) async fn run(json: bool, client: &Client, args: SetArgs) -> Result<(), CliError> {
    let name = args.name.clone();
    if !is_plain_name(&name) {
        return Err(CliError::Usage(format!("{name:?} {NOT_A_NAME}")));
    }
    let running = client.config().await?.data.config;
    let stored = running["limits"].get(&name);
    if stored.is_none() && args.remove {
        return Err(CliError::Refused(format!(
            "there is no limit {name}; see `bngctl limit list`"
        )));
    }
    let stored = stored.cloned().unwrap_or_else(|| json!({}));
    let mut limit: LimitConfig = serde_json::from_value(stored).map_err(|error| {
        CliError::Refused(format!(
            "this bngctl cannot read the limit ({error}); use `bngctl config set`"
        ))
    })?;
    args.apply(&mut limit)?;
    let values = vec![(path(&["limits", &name]), json!(limit))];
    let answer = config::commit_values(client, values, format!("limit {name}")).await?;
    output::answer(json, &answer, config::committed)
}
