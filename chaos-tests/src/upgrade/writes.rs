//! Writes through every node, and the check that each acknowledged one reads back with its value.

use super::TIMEOUT;
use crate::access::checks::until;
use crate::lab::cluster::{ADMIN, NodeName, PASSWORD, client_of, eventually, pause};
use anyhow::{Result, bail, ensure};
use api::types::LoginRequest;
use api::types::config::{CommitRequest, SetRequest};
use api::types::local_user::{LocalUser, LocalUserQuery, LocalUserRequest, UserState};
use client::{Client, ClientError};
use model::Secret;
use raft_store::LEVEL_SUPPORTED;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

/// Pause between two writes through one node.
const WRITE_INTERVAL: Duration = Duration::from_millis(300);
/// Keys of the newest level, with valid values.
const NEW_SETTINGS: &[(u32, &str, &str)] = &[(15, "migration.old_networks", "198.18.200.0/24")];

/// The users whose creation a node has acknowledged, as they must read back.
type Acknowledged = Arc<Mutex<Vec<LocalUser>>>;

/// The result of a commit.
pub(super) enum Commit {
    Done,
    /// The configuration was found invalid, with this message.
    Refused(String),
}

/// One task for each node that keeps creating users through it. Dropping this stops them.
pub(super) struct Writers {
    clients: Vec<Client>,
    acknowledged: Vec<Acknowledged>,
    _tasks: JoinSet<()>,
}

/// Returns the request for user number `n`, and what it must store. Every other one has fields that only later levels
/// know: a cluster may refuse those, but must not acknowledge and drop them.
fn user(node: NodeName, n: u64) -> (LocalUserRequest, LocalUser) {
    let text = |what: &str| n.is_multiple_of(2).then(|| format!("{what} {n}"));
    let request = LocalUserRequest {
        password: Some(Secret::new(PASSWORD)),
        rate_down: Some(n * 2_000_000),
        rate_up: Some(n * 1_000_000),
        state: n.is_multiple_of(2).then_some(UserState::Suspended),
        note: text("note"),
        ..LocalUserRequest::default()
    };
    let stored = LocalUser {
        username: format!("write{n}@{node}"),
        rate_down: request.rate_down,
        rate_up: request.rate_up,
        state: request.state.unwrap_or_default(),
        plan: request.plan.clone().unwrap_or_default(),
        note: request.note.clone().unwrap_or_default(),
        ..LocalUser::default()
    };
    (request, stored)
}

async fn keep_writing(node: NodeName, client: Client, acknowledged: Acknowledged) {
    for n in 1..=u64::MAX {
        let (request, stored) = user(node, n);
        // A write that fails promises nothing. The node may be restarting.
        if client.put_local_user(&stored.username, &request).await.is_ok() {
            acknowledged.lock().unwrap_or_else(PoisonError::into_inner).push(stored);
        }
        pause(WRITE_INTERVAL).await;
    }
}

async fn users_on(client: &Client) -> Result<BTreeMap<String, LocalUser>> {
    let mut query = LocalUserQuery { limit: Some(LocalUserQuery::LIMIT_MAX), ..Default::default() };
    let mut users = BTreeMap::new();
    loop {
        let page = client.local_users(&query).await?.data;
        users.extend(page.users.into_iter().map(|user| (user.username.clone(), user)));
        query.after = page.next;
        if query.after.is_none() {
            return Ok(users);
        }
    }
}

impl Writers {
    pub(super) async fn start(nodes: usize) -> Result<Self> {
        let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
        let token = client_of(0, TIMEOUT)?.login(&login).await?.data.access_token;
        let (mut clients, mut acknowledged, mut tasks) = (Vec::new(), Vec::new(), JoinSet::new());
        for node in 0..nodes {
            let client = client_of(node, TIMEOUT)?.with_token(token.clone());
            let users = Acknowledged::default();
            tasks.spawn(keep_writing(NodeName(node), client.clone(), users.clone()));
            clients.push(client);
            acknowledged.push(users);
        }
        Ok(Self { clients, acknowledged, _tasks: tasks })
    }

    fn nodes(&self) -> impl Iterator<Item = (NodeName, &Client)> {
        (0..).map(NodeName).zip(&self.clients)
    }

    fn acknowledged_by(&self, node: NodeName) -> Vec<LocalUser> {
        self.acknowledged[node.0].lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Checks that every node still accepts writes, and that each one acknowledged so far reads back on every node.
    pub(super) async fn check(&self) -> Result<String> {
        let counts: Vec<usize> =
            self.nodes().map(|(node, _)| self.acknowledged_by(node).len()).collect();
        until("every node acknowledges writes", TIMEOUT, || {
            for ((node, _), count) in self.nodes().zip(&counts) {
                // Two, so that both kinds of user are written under the current leader.
                ensure!(self.acknowledged_by(node).len() >= count + 2, "{node} does not");
            }
            Ok(())
        })
        .await?;
        let want: Vec<_> = self.nodes().flat_map(|(node, _)| self.acknowledged_by(node)).collect();
        for (node, client) in self.nodes() {
            let stored = eventually("the users are listed", TIMEOUT, || users_on(client)).await?;
            for user in &want {
                let found = stored.get(&user.username);
                ensure!(found == Some(user), "{node} returns {found:?} for {user:?}");
            }
        }
        Ok(format!("{} on every node", want.len()))
    }

    /// Sets one key through `node` and commits it. A refused change is discarded.
    pub(super) async fn commit(&self, node: NodeName, path: &str, value: Value) -> Result<Commit> {
        let client = &self.clients[node.0];
        client.config_set(&SetRequest { path: path.to_owned(), value }).await?;
        match client.config_commit(&CommitRequest::default()).await {
            Ok(_) => Ok(Commit::Done),
            Err(error @ ClientError::Api { status: 422, .. }) => {
                client.config_discard().await?;
                Ok(Commit::Refused(error.to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Commits a text through `node`, and checks that every node understands the configuration and returns that text.
    async fn commit_and_read(&self, node: NodeName, path: &str, text: &str) -> Result<()> {
        if let Commit::Refused(why) = self.commit(node, path, json!(text)).await? {
            bail!("{node} refuses {path}: {why}");
        }
        for (reader, client) in self.nodes() {
            let config = client.config().await?.data.config;
            let found = path.split('.').fold(&config, |section, key| &section[key]);
            // A list of one item, numbers and switches are written as text too.
            let found = found.get(0).unwrap_or(found);
            let found = found.as_str().map_or_else(|| found.to_string(), str::to_owned);
            ensure!(found == text, "{reader} returns {found} for {path}, not {text}");
        }
        Ok(())
    }

    /// Changes a setting that both builds know, through each node.
    pub(super) async fn check_settings(&self, step: &str) -> Result<String> {
        for (node, _) in self.nodes() {
            self.commit_and_read(node, "system.contact", &format!("{step} on {node}")).await?;
        }
        Ok(String::new())
    }

    /// Checks that the `upgraded` nodes refuse the settings above `level`, and accept all once the upgrade is finished.
    pub(super) async fn check_new_settings(
        &self,
        upgraded: &BTreeSet<NodeName>,
        level: u32,
    ) -> Result<String> {
        let (mut refused, mut committed) = (0, 0);
        for &(needed, path, text) in NEW_SETTINGS {
            if needed <= level {
                if upgraded.len() == self.clients.len() {
                    self.commit_and_read(NodeName(0), path, text).await?;
                    committed += 1;
                }
                continue;
            }
            for &node in upgraded {
                match self.commit(node, path, json!(text)).await? {
                    Commit::Refused(why) => ensure!(why.contains("finish the upgrade"), "{why}"),
                    Commit::Done => bail!("{node} commits {path} at level {level}"),
                }
                refused += 1;
            }
        }
        // A former release that has this build's level knows every setting, so there is nothing to refuse.
        if level < LEVEL_SUPPORTED && !upgraded.is_empty() {
            ensure!(refused > 0, "no setting of a level above {level} is known");
        }
        Ok(format!("{refused} refused, {committed} committed"))
    }
}
