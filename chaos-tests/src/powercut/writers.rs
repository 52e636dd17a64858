//! Callers that write through the API until nobody answers any more.

use super::book::{Book, Key};
use super::node::BACK_WITHIN;
use crate::lab::cluster::{PASSWORD, eventually, pause};
use anyhow::{Context as _, Result};
use api::types::RateRequest;
use api::types::config::{CommitRequest, SetRequest};
use api::types::local_user::{LocalUserQuery, LocalUserRequest};
use api::{ClientError, ReadLevel};
use model::Secret;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Callers that make users, one after the other.
const MAKERS: u64 = 4;
/// Callers with a static subscriber each, whose session comes, gets other rates and goes.
const STATICS: u8 = 3;
/// Changes of a rate between coming and going.
const CHANGES: usize = 5;
/// Every written rate is a multiple of this, far above what a check would refuse.
const RATE_STEP: u64 = 1_000_000;
/// The large value: options of so many addresses, of so many octets each.
const LARGE: (u16, usize) = (200, 900);
/// Of one that fills the log soon, the addresses. The whole configuration has at most 2 MiB.
const HUGE: u16 = 1_800;
/// An option that no client asks for.
const OPTION: &str = "224";
/// Users of a batch.
const BATCH: usize = 200;
/// Between two looks at how many writes were acknowledged.
const LOOK: Duration = Duration::from_millis(2);
/// How long callers write at most before a cut, unless they have hardly written anything by then.
const WRITING_MAX: Duration = Duration::from_secs(12);
const WRITES_MIN: u64 = 10;
/// What the callers of batches show.
const TOKEN: &str = "powercut-token-0123456789";

/// What callers write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// Users only, each a new one.
    Users,
    /// Users and sessions.
    Small,
    /// A configuration and batches of users as well.
    Large,
    /// Sessions, and a configuration that fills the log soon.
    Huge,
}

/// Callers at work. Dropping them ends them.
pub(super) struct Callers {
    _tasks: JoinSet<()>,
}

impl Callers {
    /// Lets them write through one node.
    pub(super) fn start(
        client: &api::Client,
        url: &str,
        book: &Arc<Mutex<Book>>,
        load: Load,
    ) -> Self {
        let mut tasks = JoinSet::new();
        for _ in (0..MAKERS).filter(|_| load != Load::Huge) {
            tasks.spawn(users(client.clone(), book.clone()));
        }
        for n in (0..STATICS).filter(|_| load != Load::Users) {
            tasks.spawn(sessions(client.clone(), address(n), book.clone()));
        }
        if load == Load::Large {
            tasks.spawn(settings(client.clone(), book.clone(), LARGE.0));
            tasks.spawn(batches(url.to_owned(), book.clone()));
        }
        if load == Load::Huge {
            tasks.spawn(settings(client.clone(), book.clone(), HUGE));
        }
        Self { _tasks: tasks }
    }
}

/// Waits until so many more writes were acknowledged, or their callers were stuck for long.
pub(super) async fn written(book: &Mutex<Book>, more: u64) {
    let before = lock(book).acknowledged();
    for (writes, within) in [(more, WRITING_MAX), (more.min(WRITES_MIN), BACK_WITHIN)] {
        let waiting = async {
            while lock(book).acknowledged() < before + writes {
                pause(LOOK).await;
            }
        };
        let _ = tokio::time::timeout(within, waiting).await;
    }
}

/// What the callers need before they start the first time.
pub(super) async fn prepare(client: &api::Client) -> Result<()> {
    let set = SetRequest { path: "api.freeradius.token".into(), value: json!(TOKEN) };
    // A cluster that has just become larger may elect a leader meanwhile.
    eventually("callers have a token", BACK_WITHIN, || async {
        client.config_set(&set).await?;
        client.config_commit(&CommitRequest::default()).await?;
        Ok(())
    })
    .await
}

pub(super) fn lock(book: &Mutex<Book>) -> MutexGuard<'_, Book> {
    book.lock().unwrap_or_else(PoisonError::into_inner)
}

fn address(n: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, 65, 200, n + 10)
}

/// Does a write, noted before it is sent and once it is acknowledged. After one that is not, its caller ends: it may have been
/// done, and what comes after it must not be mistaken for it.
async fn told<T, E>(
    book: &Mutex<Book>,
    key: &Key,
    value: u64,
    call: impl Future<Output = Result<T, E>>,
) -> bool
where
    E: Into<anyhow::Error>,
{
    lock(book).send(key, value);
    match call.await.map_err(Into::into) {
        Ok(_) => lock(book).told(key, value),
        Err(error) => {
            if is_refusal(&error) {
                lock(book).refused(format!("{key:?} {value}: {error:#}"));
            }
            return false;
        }
    }
    true
}

/// Whether a caller was told that it is wrong, whatever the state of the node.
fn is_refusal(error: &anyhow::Error) -> bool {
    if let Some(ClientError::Api { status, .. }) = error.downcast_ref() {
        return (400..500).contains(status);
    }
    let status = error.downcast_ref::<reqwest::Error>().and_then(reqwest::Error::status);
    status.is_some_and(|status| status.is_client_error())
}

async fn users(client: api::Client, book: Arc<Mutex<Book>>) {
    loop {
        let number = lock(&book).number();
        let name = format!("user{number}@cut");
        let (password, rate) = (Some(Secret::new(PASSWORD)), Some(number * RATE_STEP));
        let request =
            LocalUserRequest { password, rate_down: rate, rate_up: rate, ..Default::default() };
        let key = Key::User(name.clone());
        if !told(&book, &key, number, client.put_local_user(&name, &request)).await {
            return;
        }
    }
}

async fn sessions(client: api::Client, address: Ipv4Addr, book: Arc<Mutex<Book>>) {
    let key = Key::Session(address);
    // One that a power cut has left would keep its rate.
    let gone = async {
        match client.remove_static(address).await {
            Err(ClientError::Api { status: 404, .. }) => Ok(()),
            done => done.map(drop),
        }
    };
    if !told(&book, &key, 0, gone).await {
        return;
    }
    loop {
        // It comes without a limit, which counts as 1 here because 0 is no session.
        let came = told(&book, &key, 1, async { client.allow(address, true).await });
        if !came.await {
            return;
        }
        for _ in 0..CHANGES {
            let number = lock(&book).number() + 1;
            let rate = number * RATE_STEP;
            let request = RateRequest { rate_down: rate, rate_up: rate };
            if !told(&book, &key, number, async { client.shape(address, &request).await }).await {
                return;
            }
        }
        if !told(&book, &key, 0, async { client.remove_static(address).await }).await {
            return;
        }
    }
}

async fn settings(client: api::Client, book: Arc<Mutex<Book>>, addresses: u16) {
    let Ok(running) = client.config().await else { return };
    let mut tree = running.data.config;
    loop {
        let number = lock(&book).number();
        tree["dhcp"]["addresses"] = large(number, addresses);
        let commit = CommitRequest::default();
        let call = async {
            client.config_load(&tree).await?;
            client.config_commit(&commit).await
        };
        if !told(&book, &Key::Setting, number, call).await {
            return;
        }
    }
}

async fn batches(url: String, book: Arc<Mutex<Book>>) {
    let Ok(http) = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).build() else {
        return;
    };
    loop {
        let number = lock(&book).number();
        let name = format!("batch{number}");
        let body = json!({
            "name": name, "strategy": "prefix", "prefix": name, "number_of_users": BATCH,
            "expiration_date": "2099-12-31"
        });
        let call = http.post(format!("{url}/api/v1/batch/")).bearer_auth(TOKEN).json(&body).send();
        let call = async { call.await?.error_for_status() };
        if !told(&book, &Key::Batch(name), number, call).await {
            return;
        }
    }
}

/// More than 128 KiB that nobody acts upon, and that say which write they are.
fn large(number: u64, addresses: u16) -> Value {
    let text = format!("text:{number} {}", "x".repeat(LARGE.1));
    let first = u32::from(Ipv4Addr::new(100, 65, 201, 0));
    let of = |n: u16| (Ipv4Addr::from(first + u32::from(n)).to_string(), json!({ OPTION: text }));
    Value::Object((0..addresses).map(of).collect())
}

/// The number of the write that a configuration shows; 0 when there is none, and the largest for a mixture.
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

/// Reads everything that the callers write, from the beginning when an election comes between.
pub(super) async fn read(client: &api::Client) -> Result<BTreeMap<Key, u64>> {
    eventually("everything is read", BACK_WITHIN, || read_once(client)).await
}

async fn read_once(client: &api::Client) -> Result<BTreeMap<Key, u64>> {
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
        let is_whole = batch.is_complete && batch.users == BATCH;
        let number = batch.name.strip_prefix("batch").filter(|_| is_whole);
        let number = number.and_then(|n| n.parse().ok());
        found.insert(Key::Batch(batch.name), number.unwrap_or_default());
    }
    Ok(found)
}
