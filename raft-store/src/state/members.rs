//! Applies cluster-level commands: bootstrap, members, join tokens, group ownership and API users.
//!
//! A *group* is the unit of failover, and its *owner* is the node that serves it. Its *epoch* grows with each new
//! owner. A *hold* is a majority's advance consent that the owner may forward without a quorum for a limited time. A
//! *witness* is a member that votes but has no ports to forward on. The cluster *level* is the version of the
//! replicated format. Comparisons with it make the log of an older release replay as it did then.

use super::apply::Effects;
use super::config::{check_name, limit};
use super::{Cluster, JoinToken, State, Takeover};
use crate::change::Change;
use crate::command::{
    Bootstrap, Expect, LEVEL_HISTORY, LEVEL_LOST_OWNERS, LEVEL_OPERATIONS, LEVEL_PREFERRED,
    Refusal, Reply,
};
use model::{ApiUser, Arrival, Epoch, GroupId, MoveReason, Node, NodeId, NodeRole};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum members, including witnesses and learners.
const NODES_MAX: usize = 64;
const API_USERS_MAX: usize = 1024;
/// Maximum total size of an API user's hashes and secrets.
const API_USER_BYTES_MAX: usize = 4096;
/// Maximum 2FA recovery codes per user.
const RECOVERY_CODES_MAX: usize = 32;
/// Maximum unexpired join tokens.
const JOIN_TOKENS_MAX: usize = 64;
/// Maximum length of a join token digest in bytes.
const TOKEN_HASH_MAX: usize = 64;

impl State {
    /// Initialises the cluster atomically.
    pub(super) fn bootstrap(
        &mut self,
        bootstrap: &Bootstrap,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        if self.cluster.is_some() {
            return Err(Refusal::AlreadyBootstrapped);
        }
        check_name(&bootstrap.cluster_id.0, "the cluster id")?;
        // The secret signs the API's tokens. With an empty one, anybody could forge them.
        if bootstrap.jwt_secret.expose().is_empty() {
            return Err(Refusal::Invalid("the token secret is empty".to_owned()));
        }
        // Level 0 is how a node recognises a state that has not been bootstrapped.
        if bootstrap.level == 0 {
            return Err(Refusal::Invalid("a cluster begins at level 1 or above".to_owned()));
        }
        if bootstrap.nodes.is_empty() {
            return Err(Refusal::Invalid("a cluster needs a node".to_owned()));
        }

        // Work on a copy, so that one invalid object leaves the state unchanged.
        let mut trial = self.clone();
        let mut done = Effects::new(effects.revision);
        trial.cluster = Some(Arc::new(Cluster {
            id: bootstrap.cluster_id.clone(),
            jwt_secret: bootstrap.jwt_secret.clone(),
            cookie_key: bootstrap.cookie_key,
        }));
        trial.level = trial.level.max(bootstrap.level);
        // A new cluster has no sessions from before the checks, so it needs no migration.
        if trial.level >= crate::command::LEVEL_SAFE_DEFAULTS {
            Arc::make_mut(&mut trial.plans).known = Some(model::KnownNames::default());
        }
        done.push(Change::ClusterChanged);
        for node in &bootstrap.nodes {
            trial.put_node(node, &mut done)?;
        }
        for group in &bootstrap.groups {
            trial.put_group(group, &mut done)?;
        }
        for pool in &bootstrap.pools {
            trial.put_pool(pool, &mut done)?;
        }
        for subscriber in &bootstrap.subscribers {
            trial.put_subscriber(subscriber, &mut done)?;
        }
        for user in &bootstrap.api_users {
            trial.put_api_user(user, &mut done)?;
        }

        *self = trial;
        *effects = done;
        Ok(Reply::Done)
    }

    pub(super) fn put_node(&mut self, node: &Node, effects: &mut Effects) -> Result<(), Refusal> {
        check_name(&node.name, "the node's name")?;
        if node.id == NodeId(0) || self.retired.contains(&node.id) {
            return Err(Refusal::Invalid(format!("node id {} cannot be used", node.id)));
        }
        let known = self.nodes.contains_key(&node.id);
        limit(self.nodes.len(), known, NODES_MAX, "nodes")?;
        self.check_not_banned(node)?;
        if node.role == NodeRole::Witness {
            self.check_owns_no_group(node.id)?;
        }

        self.nodes.insert(node.id, Arc::new(node.clone()));
        // A member that a forced recovery has left out is back once a node of its name joins.
        let others = self.lost_members.iter().filter(|(_, lost)| lost.name != node.name);
        self.lost_members = others.map(|(id, lost)| (*id, Arc::clone(lost))).collect();
        effects.push(Change::NodeChanged(node.id));
        self.prefer_awaited(&node.name, effects);
        Ok(())
    }

    /// Updates the preferred nodes of the groups that were waiting for a node with this name.
    fn prefer_awaited(&mut self, name: &str, effects: &mut Effects) {
        let by_name: BTreeMap<&str, NodeId> =
            self.nodes.values().map(|node| (node.name.as_str(), node.id)).collect();
        let waiting: Vec<GroupId> = self
            .groups
            .values()
            .filter(|group| group.placement.awaited.iter().any(|other| other == name))
            .map(|group| group.id)
            .collect();
        for id in waiting {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            let awaited = &mut group.placement.awaited;
            group.preferred = awaited.iter().filter_map(|n| by_name.get(&**n).copied()).collect();
            // The names are needed only until all preferred nodes have joined.
            if group.preferred.len() == awaited.len() {
                awaited.clear();
            }
            group.revision = effects.revision;
            effects.push(Change::GroupChanged(id));
        }
    }

    pub(super) fn remove_node(&mut self, id: NodeId, effects: &mut Effects) -> Result<(), Refusal> {
        if !self.nodes.contains_key(&id) {
            return Err(Refusal::UnknownNode);
        }
        if self.level < LEVEL_LOST_OWNERS {
            self.check_owns_no_group(id)?;
        }

        let lost: Vec<GroupId> = self
            .groups
            .values()
            .filter(|group| group.owner == Some(id))
            .map(|group| group.id)
            .collect();
        for id in lost {
            if let Some(group) = self.groups.get_mut(&id) {
                // Keep the epoch; the next owner must exceed it.
                group.owner = None;
                group.revision = effects.revision;
                effects.push(Change::GroupChanged(id));
            }
        }

        self.nodes.remove(&id);
        self.drained.remove(&id);
        self.retired.insert(id);
        effects.push(Change::NodeChanged(id));
        Ok(())
    }

    pub(super) fn drain_node(
        &mut self,
        id: NodeId,
        drained: bool,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        if !self.nodes.contains_key(&id) {
            return Err(Refusal::UnknownNode);
        }
        let changed = if drained {
            self.drained.insert(id).is_none()
        } else {
            self.drained.remove(&id).is_some()
        };
        if changed {
            effects.push(Change::NodeChanged(id));
        }
        Ok(())
    }

    /// Refuses if the node owns a group. Otherwise its session changes would still be accepted, or the group would go
    /// unserved.
    fn check_owns_no_group(&self, id: NodeId) -> Result<(), Refusal> {
        match self.groups.values().find(|group| group.owner == Some(id)) {
            None => Ok(()),
            Some(group) => Err(Refusal::InUse(format!("node {id} owns group {:?}", group.name))),
        }
    }

    /// Makes a node the owner of a group at a new epoch, and records the takeover. The leader proposes this only once
    /// the previous owner's permission to forward has ended, or as a planned handover.
    pub(super) fn acquire(
        &mut self,
        id: GroupId,
        owner: NodeId,
        epoch: Epoch,
        reason: Option<MoveReason>,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        // While a hold lasts, the present owner may be forwarding without a quorum, and a new owner would forward
        // beside it.
        self.check_not_on_hold(id)?;
        let tracks_first_owner = self.level >= LEVEL_PREFERRED;
        let group = self.groups.get_mut(&id).ok_or(Refusal::UnknownGroup)?;
        let node = self.nodes.get(&owner).ok_or(Refusal::UnknownNode)?;
        if node.role != NodeRole::Data {
            return Err(Refusal::NotADataNode);
        }
        // Session changes carry their owner's epoch, and are refused once it is outdated. The epoch must grow, or late
        // changes from an earlier ownership could be accepted.
        if epoch <= group.epoch {
            return Err(Refusal::StaleEpoch { current: group.epoch });
        }

        let previous = group.owner.replace(owner);
        group.epoch = epoch;
        // The arrival decides whether the group may later move to a preferred node automatically. An operator's choice
        // stays. The first owner may have been chosen only because the preferred node had not joined yet.
        group.placement.arrival = if reason == Some(MoveReason::Operator) {
            Arrival::ByHand
        } else if previous.is_none() && tracks_first_owner {
            Arrival::First
        } else {
            Arrival::Moved
        };

        if self.level >= LEVEL_HISTORY {
            let from = previous.and_then(|id| self.nodes.get(&id)).map(|node| node.name.clone());
            self.takeovers.add(Takeover {
                at: self.time,
                group: id,
                epoch,
                group_name: group.name.clone(),
                from,
                to: node.name.clone(),
                reason,
                // The length of the outage is not known yet.
                gap: None,
            });
        }

        effects.push(Change::OwnerChanged { group: id, owner, epoch, previous });
        Ok(Reply::Acquired { group: id, owner, epoch, previous })
    }

    pub(super) fn put_join_token(
        &mut self,
        hash: &[u8],
        token: JoinToken,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        if hash.is_empty() || hash.len() > TOKEN_HASH_MAX {
            let why = format!("a token digest has 1 to {TOKEN_HASH_MAX} octets");
            return Err(Refusal::Invalid(why));
        }
        if token.expires_at <= self.time {
            return Err(Refusal::Invalid("the token has expired already".to_owned()));
        }
        let live = self.join_tokens.values().filter(|token| token.expires_at > self.time).count();
        limit(live, self.join_tokens.contains_key(hash), JOIN_TOKENS_MAX, "join tokens")?;
        self.remove_expired_tokens();
        self.join_tokens.insert(hash.to_vec(), token);
        effects.push(Change::ClusterChanged);
        Ok(())
    }

    pub(super) fn revoke_join_token(
        &mut self,
        hash: &[u8],
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        if self.join_tokens.remove(hash).is_none() {
            return Err(Refusal::InvalidToken);
        }
        effects.push(Change::ClusterChanged);
        Ok(())
    }

    /// Revokes the join tokens that an API user has created.
    fn revoke_join_tokens_of(&mut self, username: &str, effects: &mut Effects) {
        let issued: Vec<Vec<u8>> = self
            .join_tokens()
            .filter(|(_, token)| token.issuer.as_deref() == Some(username))
            .map(|(hash, _)| hash.to_vec())
            .collect();
        for hash in &issued {
            self.join_tokens.remove(hash);
        }
        if !issued.is_empty() {
            effects.push(Change::ClusterChanged);
        }
    }

    /// Removes expired tokens and returns whether there were any.
    pub(super) fn remove_expired_tokens(&mut self) -> bool {
        let now = self.time;
        let expired: Vec<_> = self
            .join_tokens
            .iter()
            .filter(|(_, token)| token.expires_at <= now)
            .map(|(hash, _)| hash.clone())
            .collect();
        for hash in &expired {
            self.join_tokens.remove(hash);
        }
        !expired.is_empty()
    }

    pub(super) fn use_join_token(
        &mut self,
        hash: &[u8],
        node: &Node,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        let token = self.join_tokens.get(hash).ok_or(Refusal::InvalidToken)?;
        if token.expires_at <= self.time || token.role != node.role {
            return Err(Refusal::InvalidToken);
        }

        // The index of a committed entry is unique, but it can collide with an id that an operator chose.
        let id = NodeId(effects.revision.0);
        if self.nodes.contains_key(&id) {
            return Err(Refusal::Invalid(format!("node id {id} is taken, try again")));
        }
        if self.level >= LEVEL_OPERATIONS && self.nodes.values().any(|n| n.name == node.name) {
            let why = format!(
                "a member is called {:?} already: let the new one take its place (a token with `replace`), remove it \
                 first, or give another node.name",
                node.name
            );
            return Err(Refusal::InUse(why));
        }

        self.put_node(&Node { id, ..node.clone() }, effects)?;
        self.join_tokens.remove(hash);
        effects.push(Change::ClusterChanged);
        Ok(Reply::NodeId(id))
    }

    /// Raises the level; never lowers it. A level above [`crate::LEVEL_SUPPORTED`] is applied as newer builds would
    /// apply it, and the node then stops.
    pub(super) fn raise_level(&mut self, level: u32, effects: &mut Effects) {
        if level > self.level {
            // `LEVEL_PLANS` and `LEVEL_SOURCES` change how a session's rate is stored, so running sessions are
            // converted.
            let added = self.level + 1..=level;
            if added.contains(&crate::command::LEVEL_PLANS) {
                self.mark_own_rates();
            }
            self.level = level;
            if added.contains(&crate::command::LEVEL_SOURCES) {
                self.separate_sources();
            }
            effects.push(Change::ClusterChanged);
        }
    }

    pub(super) fn put_api_user(
        &mut self,
        user: &ApiUser,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        check_name(&user.username, "the user name")?;
        let known = self.api_users.contains_key(&user.username);
        limit(self.api_users.len(), known, API_USERS_MAX, "API users")?;
        if !is_enabled_admin(user) {
            self.check_not_last_admin(&user.username)?;
        }
        // A join token gives access to every secret, so it must not outlast the rights or the password with which it was
        // created. A new generation is what ends the user's logins.
        let keeps_tokens = self.api_user(&user.username).is_some_and(|old| {
            user.enabled && user.role == old.role && user.generation == old.generation
        });
        if !keeps_tokens {
            self.revoke_join_tokens_of(&user.username, effects);
        }
        self.api_users.insert(user.username.clone(), Arc::new(user.clone()));
        effects.push(Change::ApiUserChanged(user.username.clone()));
        Ok(())
    }

    /// Adds, changes or removes a user if the precondition holds.
    pub(super) fn change_api_user(
        &mut self,
        username: &str,
        user: Option<&ApiUser>,
        expect: Expect,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let known = self.api_user(username);
        let revision = known.map(|known| known.modified);
        let met = match expect {
            Expect::Any => true,
            Expect::Absent => revision.is_none(),
            Expect::Present if revision.is_none() => return Err(Refusal::UnknownApiUser),
            Expect::Present => true,
            Expect::Revision(wanted) => revision == Some(wanted),
        };
        if !met {
            return Err(Refusal::ApiUserConflict { revision });
        }

        let Some(user) = user else { return self.remove_api_user(username, effects) };
        if user.username != username {
            return Err(Refusal::Invalid("an API user keeps its name".to_owned()));
        }
        check_api_user(user)?;
        let created_at = known.map_or(self.time, |known| known.created_at);
        let user = ApiUser { created_at, modified: effects.revision, ..user.clone() };
        self.put_api_user(&user, effects)
    }

    pub(super) fn remove_api_user(
        &mut self,
        username: &str,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        if !self.api_users.contains_key(username) {
            return Err(Refusal::UnknownApiUser);
        }
        self.check_not_last_admin(username)?;
        self.api_users.remove(username);
        self.revoke_join_tokens_of(username, effects);
        effects.push(Change::ApiUserChanged(username.to_owned()));
        Ok(())
    }

    /// Refuses if this user is the last enabled administrator.
    fn check_not_last_admin(&self, username: &str) -> Result<(), Refusal> {
        let was_admin = self.api_user(username).is_some_and(is_enabled_admin);
        let others =
            self.api_users().any(|user| user.username != username && is_enabled_admin(user));
        if was_admin && !others {
            return Err(Refusal::Invalid("the last administrator stays".to_owned()));
        }
        Ok(())
    }
}

fn is_enabled_admin(user: &ApiUser) -> bool {
    user.role.is_admin() && user.enabled
}

/// Checks the size limits of an API user.
fn check_api_user(user: &ApiUser) -> Result<(), Refusal> {
    check_name(user.role.as_str(), "the role")?;
    let mut size = user.password_hash.expose().len();
    let mut codes = 0;
    if let Some(totp) = &user.totp {
        size += totp.secret.expose().len();
        size += totp.recovery.iter().map(|code| code.expose().len()).sum::<usize>();
        codes = totp.recovery.len();
    }
    if size > API_USER_BYTES_MAX || codes > RECOVERY_CODES_MAX {
        return Err(Refusal::Invalid("the API user is too large".to_owned()));
    }
    Ok(())
}
