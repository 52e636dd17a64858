//! Writers that send API requests until the node stops responding.

use super::ledger::{Key, Ledger};
use super::node::BACK_WITHIN;
use crate::lab::cluster::{PASSWORD, eventually, pause};
use anyhow::{Context as _, Result};
use api::ReadLevel;
use api::types::RateRequest;
use api::types::config::{CommitRequest, SetRequest};
use api::types::local_user::{LocalUserQuery, LocalUserRequest};
use client::ClientError;
use model::Secret;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Number of writers that create users.
const USER_WRITERS: u64 = 4;
/// Number of writers that each create, modify and delete a static subscriber in a loop.
const STATICS: u8 = 3;
/// Rate changes between creation and deletion.
const CHANGES: usize = 5;
/// Every rate is a multiple of this, well above the minimum that validation accepts.
const RATE_STEP: u64 = 1_000_000;
/// Size of the large configuration value: number of addresses, and bytes of DHCP option for each.
const LARGE: (u16, usize) = (200, 900);
/// Number of addresses in a value that fills the Raft log quickly. The configuration is limited to 2 MiB.
const HUGE: u16 = 1_800;
/// A DHCP option that no client requests.
const OPTION: &str = "224";
/// Users per batch.
const BATCH: usize = 200;
/// Polling interval for the number of acknowledged writes.
const POLL: Duration = Duration::from_millis(2);
/// Maximum writing time before a cut, unless fewer than `WRITES_MIN` writes have succeeded.
const WRITING_MAX: Duration = Duration::from_secs(12);
const WRITES_MIN: u64 = 10;
/// API token for the batch endpoint.
const TOKEN: &str = "powercut-token-0123456789";

/// The mix of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// New users only.
    Users,
    /// Users and sessions.
    Small,
    /// Users, sessions, a large configuration and user batches.
    Large,
    /// Sessions, and a configuration that fills the Raft log quickly.
    Huge,
}

/// Running writers, stopped on drop.
pub(super) struct Writers {
    _tasks: JoinSet<()>,
}

impl Writers {
    /// Starts writing through one node.
    pub(super) fn start(
        client: &client::Client,
        url: &str,
        ledger: &Arc<Mutex<Ledger>>,
        load: Load,
    ) -> Self {
        let mut tasks = JoinSet::new();
        for _ in (0..USER_WRITERS).filter(|_| load != Load::Huge) {
            tasks.spawn(users(client.clone(), ledger.clone()));
        }
        for n in (0..STATICS).filter(|_| load != Load::Users) {
            tasks.spawn(sessions(client.clone(), address(n), ledger.clone()));
        }
        if load == Load::Large {
            tasks.spawn(settings(client.clone(), ledger.clone(), LARGE.0));
            tasks.spawn(batches(url.to_owned(), ledger.clone()));
        }
        if load == Load::Huge {
            tasks.spawn(settings(client.clone(), ledger.clone(), HUGE));
        }
        Self { _tasks: tasks }
    }
}

/// Waits for `more` further acknowledged writes, or until a timeout.
pub(super) async fn written(ledger: &Mutex<Ledger>, more: u64) {
    let before = lock(ledger).acknowledged();
    for (writes, within) in [(more, WRITING_MAX), (more.min(WRITES_MIN), BACK_WITHIN)] {
        let waiting = async {
            while lock(ledger).acknowledged() < before + writes {
                pause(POLL).await;
            }
        };
        let _ = tokio::time::timeout(within, waiting).await;
    }
}

/// Configures the API token; call once before the first writers start.
pub(super) async fn prepare(client: &client::Client) -> Result<()> {
    let set = SetRequest { path: "api.freeradius.token".into(), value: json!(TOKEN) };
    // Retry: a cluster that has just grown may hold an election.
    eventually("the API token is configured", BACK_WITHIN, || async {
        client.config_set(&set).await?;
        client.config_commit(&CommitRequest::default()).await?;
        Ok(())
    })
    .await
}

pub(super) fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

fn address(n: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, 65, 200, n + 10)
}

/// Performs a write and records it in the ledger; returns whether it was acknowledged. If not, the writer must stop,
/// because the ledger tracks only one unacknowledged value per key.
async fn tracked_write<T, E>(
    ledger: &Mutex<Ledger>,
    key: &Key,
    value: u64,
    call: impl Future<Output = Result<T, E>>,
) -> bool
where
    E: Into<anyhow::Error>,
{
    lock(ledger).send(key, value);
    match call.await.map_err(Into::into) {
        Ok(_) => lock(ledger).acknowledge(key, value),
        Err(error) => {
            if is_refusal(&error) {
                lock(ledger).refused(format!("{key:?} {value}: {error:#}"));
            }
            return false;
        }
    }
    true
}

/// Whether the error is a client error (4xx) rather than a node failure.
fn is_refusal(error: &anyhow::Error) -> bool {
    if let Some(ClientError::Api { status, .. }) = error.downcast_ref() {
        return (400..500).contains(status);
    }
    let status = error.downcast_ref::<reqwest::Error>().and_then(reqwest::Error::status);
    status.is_some_and(|status| status.is_client_error())
}

async fn users(client: client::Client, ledger: Arc<Mutex<Ledger>>) {
    loop {
        let number = lock(&ledger).number();
        let name = format!("user{number}@cut");
        let (password, rate) = (Some(Secret::new(PASSWORD)), Some(number * RATE_STEP));
        let request =
            LocalUserRequest { password, rate_down: rate, rate_up: rate, ..Default::default() };
        let key = Key::User(name.clone());
        if !tracked_write(&ledger, &key, number, client.put_local_user(&name, &request)).await {
            return;
        }
    }
}

async fn sessions(client: client::Client, address: Ipv4Addr, ledger: Arc<Mutex<Ledger>>) {
    let key = Key::Session(address);
    // Delete any subscriber left from before the cut; it would keep its rate.
    let gone = async {
        match client.remove_static(address).await {
            Err(ClientError::Api { status: 404, .. }) => Ok(()),
            done => done.map(drop),
        }
    };
    if !tracked_write(&ledger, &key, 0, gone).await {
        return;
    }
    loop {
        // A new session has no rate limit; record it as 1, since 0 means no session.
        let came = tracked_write(&ledger, &key, 1, async { client.allow(address, true).await });
        if !came.await {
            return;
        }
        for _ in 0..CHANGES {
            let number = lock(&ledger).number() + 1;
            let rate = number * RATE_STEP;
            let request = RateRequest { rate_down: rate, rate_up: rate };
            if !tracked_write(&ledger, &key, number, async {
                client.shape(address, &request).await
            })
            .await
            {
                return;
            }
        }
        if !tracked_write(&ledger, &key, 0, async { client.remove_static(address).await }).await {
            return;
        }
    }
}

async fn settings(client: client::Client, ledger: Arc<Mutex<Ledger>>, addresses: u16) {
    let Ok(running) = client.config().await else { return };
    let mut tree = running.data.config;
    loop {
        let number = lock(&ledger).number();
        tree["dhcp"]["addresses"] = large(number, addresses);
        let commit = CommitRequest::default();
        let call = async {
            client.config_load(&tree).await?;
            client.config_commit(&commit).await
        };
        if !tracked_write(&ledger, &Key::Setting, number, call).await {
            return;
        }
    }
}

async fn batches(url: String, ledger: Arc<Mutex<Ledger>>) {
    let Ok(http) = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).build() else {
        return;
    };
    loop {
        let number = lock(&ledger).number();
        let name = format!("batch{number}");
        let body = json!({
            "name": name, "strategy": "prefix", "prefix": name, "number_of_users": BATCH,
            "expiration_date": "2099-12-31"
        });
        let call = http.post(format!("{url}/api/v1/batch/")).bearer_auth(TOKEN).json(&body).send();
        let call = async { call.await?.error_for_status() };
        if !tracked_write(&ledger, &Key::Batch(name), number, call).await {
            return;
        }
    }
}

/// Returns more than 128 KiB of inert configuration, tagged with the write's number.
fn large(number: u64, addresses: u16) -> Value {
    let text = format!("text:{number} {}", "x".repeat(LARGE.1));
    let first = u32::from(Ipv4Addr::new(100, 65, 201, 0));
    let of = |n: u16| (Ipv4Addr::from(first + u32::from(n)).to_string(), json!({ OPTION: text }));
    Value::Object((0..addresses).map(of).collect())
}

/// Returns the number of the write in `config`: 0 if absent, `u64::MAX` if it mixes several writes.
fn number_in(config: &Value) -> u64 {
    let Some(all) = config.pointer("/dhcp/addresses").and_then(Value::as_object) else { return 0 };
    let number = |options: &Value| -> Option<u64> {
        let text = options.get(OPTION)?.as_str()?.strip_prefix("text:")?;
        text.split(' ').next()?.parse().ok()
    };
    let first = all.values().next().and_then(number).unwrap_or(u64::MAX);
    let addresses = u16::try_from(all.len()).unwrap_or_default();
    if *all == *large(first, addresses).as_object().unwrap_or(all) { first } else { u64::MAX }
}

/// Reads all objects that the writers use, and starts over if an election interrupts.
pub(super) async fn read(client: &client::Client) -> Result<BTreeMap<Key, u64>> {
    eventually("everything is read", BACK_WITHIN, || read_once(client)).await
}

async fn read_once(client: &client::Client) -> Result<BTreeMap<Key, u64>> {
    let mut found = BTreeMap::new();
    let mut query = LocalUserQuery { limit: Some(1000), ..LocalUserQuery::default() };
    let mut names = std::collections::BTreeSet::new();
    loop {
        let page = client.local_users(&query).await.context("the list of users")?.data;
        for user in page.users {
            if user.username.ends_with("@cut") {
                let value = user.rate_down.unwrap_or_default() / RATE_STEP;
                found.insert(Key::User(user.username), value);
            } else {
                names.insert(user.username);
            }
        }
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
    }
    for subscriber in client.ipoe_subscribers(ReadLevel::Linearizable).await?.data.subscribers {
        let value = (subscriber.rate_down / RATE_STEP).max(1);
        found.insert(Key::Session(subscriber.ip_address), value);
    }
    found.insert(Key::Setting, number_in(&client.config().await?.data.config));
    for batch in client.radius_batches().await?.data.batches {
        let is_complete = batch.is_complete && batch.users == BATCH;
        let number = batch.name.strip_prefix("batch").filter(|_| is_complete);
        let number = number.and_then(|n| n.parse().ok());
        found.insert(Key::Batch(batch.name), number.unwrap_or_default());
    }
    Ok(found)
}
