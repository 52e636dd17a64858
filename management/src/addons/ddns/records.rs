//! Dynamic DNS records of the gateway itself. Each record's outcome is replicated, so that any node can report it.

use crate::addons::dns_provider::{self, DnsError, RecordSet};
use crate::audit::Journal;
use crate::outbound::{HttpError, fetch, web_client};
use api::ApiError;
use api::types::config::{DdnsConfig, DdnsRecordConfig, DdnsSource, DnsProviderConfig};
use api::types::ddns::DdnsOutcome;
use api::url_mask::mask_url;
use context::settings::{document, running};
use context::{NodeContext, clock};
use dataplane::Interfaces;
use model::{Collection, Tick};
use raft_store::{Expect, State};
use std::net::IpAddr;
use std::time::Duration;
use tracing::warn;

const KEY: &str = "ddns-outcome/";
/// Interval between checks for due records.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout and maximum response size of the IP echo service.
const ECHO_TIMEOUT: Duration = Duration::from_secs(5);
const ECHO_BYTES_MAX: usize = 64;

/// A failed update of a dynamic DNS record.
#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error(transparent)]
    Interface(#[from] dataplane::DataplaneError),
    #[error(transparent)]
    Echo(#[from] HttpError),
    #[error(transparent)]
    Provider(#[from] DnsError),
    #[error("{origin} has no IPv{version} address")]
    NoAddress { origin: String, version: u8 },
}

/// Returns the outcome of a record's last update; `None` before the first attempt.
pub fn outcome_of(state: &State, id: &str) -> Option<DdnsOutcome> {
    state.document(Collection::Config, &format!("{KEY}{id}")).and_then(document::read)
}

/// Deletes a record's outcome, which triggers an immediate update.
pub async fn forget(context: &NodeContext, id: &str) -> Result<(), ApiError> {
    let op = document::delete(Collection::Config, &format!("{KEY}{id}"), Expect::Any);
    Journal::new(context).write(vec![op]).await
}

/// Requests this host's public address from an IP echo service.
async fn public_address(url: &str) -> Result<Vec<IpAddr>, HttpError> {
    let client = web_client(ECHO_TIMEOUT, ECHO_TIMEOUT)?;
    let text = fetch(client.get(url), ECHO_BYTES_MAX).await?;
    Ok(String::from_utf8_lossy(&text).trim().parse().into_iter().collect())
}

async fn interface_addresses(name: &str) -> Result<Vec<IpAddr>, dataplane::DataplaneError> {
    let links = Interfaces::open()?.list().await?;
    let all = links.iter().filter(|link| link.name == name).flat_map(|link| link.addresses.keys());
    let is_link_local =
        |address: &IpAddr| matches!(address, IpAddr::V6(a) if a.is_unicast_link_local());
    Ok(all.map(ipnet::IpNet::addr).filter(|address| !is_link_local(address)).collect())
}

async fn address(
    config: &DdnsConfig,
    record: &DdnsRecordConfig,
    is_v4: bool,
) -> Result<IpAddr, RecordError> {
    let (origin, found) = match record.source {
        DdnsSource::Explicit => ("explicit_ip", Vec::from_iter(record.explicit_ip)),
        DdnsSource::Interface => {
            let name = record.interface.as_deref().unwrap_or_default();
            (name, interface_addresses(name).await?)
        }
        DdnsSource::AutoPublic => {
            let url = if is_v4 { &config.ip_echo_url_v4 } else { &config.ip_echo_url_v6 };
            (url.as_str(), public_address(url).await?)
        }
    };
    let found = found.into_iter().find(|address| address.is_ipv4() == is_v4);
    found.ok_or_else(|| RecordError::NoAddress {
        origin: mask_url(origin),
        version: if is_v4 { 4 } else { 6 },
    })
}

/// Determines a record's addresses and sends them to the server. Sending the same addresses again changes nothing.
async fn write(
    context: &NodeContext,
    config: &DdnsConfig,
    record: &DdnsRecordConfig,
) -> Result<Vec<IpAddr>, RecordError> {
    let named = match &record.provider {
        Some(name) => running(&context.store.state()).config.acme.dns_providers.get(name).cloned(),
        None => None,
    };
    let provider = named.unwrap_or_else(|| DnsProviderConfig::of_ddns(config));

    let mut addresses = Vec::new();
    for is_v4 in record.record_type.versions() {
        addresses.push(address(config, record, *is_v4).await?);
    }
    for address in &addresses {
        dns_provider::replace(
            context,
            &provider,
            &record.hostname,
            record.ttl,
            &RecordSet::Address(*address),
        )
        .await?;
    }
    Ok(addresses)
}

/// Updates a record, and replicates the outcome if it has changed.
async fn refresh(context: &NodeContext, config: &DdnsConfig, id: &str, record: &DdnsRecordConfig) {
    let written = write(context, config, record).await;
    let stored = outcome_of(&context.store.state(), id);
    let before = stored.clone().unwrap_or_default();
    let outcome = match written {
        Ok(addresses) if addresses == before.addresses => DdnsOutcome { error: None, ..before },
        Ok(addresses) => {
            DdnsOutcome { addresses, updated_at: Some(context.store.now().as_secs()), error: None }
        }
        Err(why) => DdnsOutcome { error: Some(why.to_string()), ..before },
    };
    if stored.as_ref() == Some(&outcome) {
        return;
    }

    if let Some(why) = &outcome.error {
        warn!(
            event = "TANDEM-DDNS-FAILED",
            name = record.hostname,
            why,
            "dynamic DNS update failed"
        );
    }
    let op = document::put(Collection::Config, &format!("{KEY}{id}"), &outcome, Expect::Any);
    // Retried at the next poll.
    let _ = Journal::new(context).write(vec![op]).await;
}

/// Updates the records while this node is the writer. Runs on every data node until the store stops.
pub(super) async fn run(context: NodeContext) {
    // The configuration of the last full update, and the time of the next.
    let mut last: Option<(DdnsConfig, Tick)> = None;
    while context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let state = context.store.state();
        if !context.is_first_owner(&state) {
            // If this node becomes the writer again, it begins with a full update.
            last = None;
            continue;
        }

        let running = running(&state);
        let config = &running.config.ddns;
        let all_are_due = match &last {
            Some((seen, due)) => seen != config || clock::now() >= *due,
            None => true,
        };
        for (id, record) in config.records.iter().filter(|(_, record)| record.enabled) {
            // A record without an outcome is new, or `forget` has requested its update.
            if all_are_due || outcome_of(&state, id).is_none() {
                refresh(&context, config, id, record).await;
            }
        }

        if all_are_due {
            // Delete the outcomes of records that are no longer configured.
            let ids =
                state.documents(Collection::Config).filter_map(|(key, _)| key.strip_prefix(KEY));
            for id in ids.filter(|id| !config.records.contains_key(*id)).collect::<Vec<_>>() {
                // Retried at the next full update.
                let _ = forget(&context, id).await;
            }
            let due = clock::now() + Duration::from_secs(config.poll_interval_secs.into());
            last = Some((config.clone(), due));
        }
    }
}
