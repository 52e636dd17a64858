//! Join tokens: issued by a member and redeemed by a new node, which may replace an existing member.

use crate::audit::{Actor, AuditEvent, Journal, Write, WriteError};
use crate::cluster::switchover::evacuate;
use crate::errors::propose_error;
use api::types::operations::JoinTokenInfo;
use api::types::{AdmitRequest, JoinToken};
use api::{ApiError, JoinTicket};
use context::peer::request::ChangeAddresses;
use gateway::member::Member;
use model::{Group, Node, NodeId, NodeRole, Revision, Secret, UnixMs};
use raft_store::{ClusterCa, Command, Refusal, State};
use serde_json::json;
use sha2::{Digest as _, Sha256};

/// Lifetime of the token for an automatic rejoin.
const REJOIN_TTL_S: u64 = 600;
/// Length of the start of a token's digest that serves as its ID.
const ID_BYTES: usize = 8;

/// Scope of a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenScope<'a> {
    /// Join under any name.
    Any,
    /// Join under this name.
    Named(&'a str),
    /// Replace the member with this name.
    Replace(&'a str),
}

impl TokenScope<'_> {
    /// Returns the default role: that of the replaced member, or else data node.
    pub fn role(self, state: &State) -> NodeRole {
        let replaced = match self {
            Self::Replace(name) => state.nodes().find(|node| node.name == name),
            Self::Any | Self::Named(_) => None,
        };
        replaced.map_or(NodeRole::Data, |node| node.role)
    }
}

/// Returns the digest under which a token is stored. It covers the scope, so the Raft log needs no node names.
fn digest(secret: &str, scope: TokenScope<'_>) -> Vec<u8> {
    let digest = Sha256::new().chain_update(secret);
    match scope {
        TokenScope::Any => digest.finalize().to_vec(),
        TokenScope::Named(name) => digest.chain_update([0]).chain_update(name).finalize().to_vec(),
        TokenScope::Replace(name) => {
            digest.chain_update([1]).chain_update(name).finalize().to_vec()
        }
    }
}

fn id_of(digest: &[u8]) -> String {
    hex::encode(digest.get(..ID_BYTES).unwrap_or(digest))
}

/// Stores a join token that ends with the user `issuer`; returns it in the encoded form that the new node needs.
pub async fn make_token(
    member: &Member,
    actor: &Actor,
    issuer: Option<String>,
    secret: String,
    scope: TokenScope<'_>,
    role: NodeRole,
    ttl_s: u64,
) -> Result<(JoinToken, Revision), WriteError> {
    let store = &member.context.store;
    let expires_at = store.now().plus_secs(ttl_s);
    let hash = digest(&secret, scope);
    let id = id_of(&hash);
    let command = Command::PutJoinToken { hash, role, expires_at, issuer };
    let (name, replace) = match scope {
        TokenScope::Any => (None, false),
        TokenScope::Named(name) => (Some(name), false),
        TokenScope::Replace(name) => (Some(name), true),
    };
    let audit = AuditEvent::new("cluster.join_token", "cluster/join-token").after(json!({
        "id": id, "name": name, "replace": replace, "role": role, "expires_at": expires_at.as_secs(),
    }));
    let committed = Journal::new(&member.context).commit(actor, command, audit).await?;
    let ticket = JoinTicket {
        secret: Secret::new(secret),
        cluster_id: member.identity.cluster_id.clone(),
        ca_fingerprint: raft_store::fingerprint(&member.identity.ca_pem),
        api_addrs: store.state().nodes().map(|n| n.api_addr).collect(),
    };
    let token = JoinToken { id, token: ticket.encode(), expires_at: expires_at.as_secs() };
    Ok((token, committed.revision))
}

/// Returns the tokens that can still be used, in the order in which they expire.
pub fn tokens(state: &State, now: UnixMs) -> Vec<JoinTokenInfo> {
    let mut all: Vec<JoinTokenInfo> = state
        .join_tokens()
        .filter(|(_, token)| token.expires_at > now)
        .map(|(hash, token)| JoinTokenInfo {
            id: id_of(hash),
            role: token.role,
            created_by: token.issuer.clone(),
            expires_at: token.expires_at.as_secs(),
        })
        .collect();
    all.sort_by_key(|token| token.expires_at);
    all
}

/// Revokes the token with this ID in `state`.
///
/// # Errors
/// [`ApiError::NotFound`] if there is no such token, or it has been used meanwhile.
pub async fn revoke_token(
    journal: &Journal,
    actor: &Actor,
    state: &State,
    id: &str,
) -> Result<Revision, ApiError> {
    let unknown = ApiError::not_found(format!("join token {id}"));
    let Some((hash, _)) = state.join_tokens().find(|(hash, _)| id_of(hash) == id) else {
        return Err(unknown);
    };
    let audit = AuditEvent::new("cluster.revoke_join_token", format!("join_token/{id}"));
    match journal.commit(actor, Command::RevokeJoinToken { hash: hash.to_vec() }, audit).await {
        Ok(committed) => Ok(committed.revision),
        Err(WriteError::Refused(Refusal::InvalidToken)) => Err(unknown),
        Err(error) => Err(error.into()),
    }
}

/// Issues a token with which a member that lost its store replaces itself, or one that a forced recovery left out returns.
///
/// # Errors
/// A message for the operator.
pub(crate) async fn rejoin_token(member: &Member, node: NodeId) -> Result<String, String> {
    let state = member.context.store.state();
    let known = state
        .node(node)
        .or(state.lost_member(node))
        .cloned()
        .ok_or("this node is not a cluster member")?;
    let secret = hex::encode(rand::random::<[u8; 32]>());
    let actor = Actor::node(&known.name, None);
    let scope = TokenScope::Replace(&known.name);
    let issued = make_token(member, &actor, None, secret, scope, known.role, REJOIN_TTL_S).await;
    let (token, _) = issued.map_err(|e| ApiError::from(e).to_string())?;
    Ok(token.token.expose().to_owned())
}

/// Puts a member's new addresses on record. The leader then changes the Raft membership.
///
/// # Errors
/// A message for the operator.
pub(crate) async fn change_addresses(
    member: &Member,
    node: NodeId,
    to: ChangeAddresses,
) -> Result<(), String> {
    member.context.store.read_index().await.map_err(|e| propose_error(&e).to_string())?;
    let state = member.context.store.state();
    let old = state.node(node).ok_or("this node is not a cluster member")?;
    let new = Node { raft_addr: to.raft, lease_addr: to.lease, api_addr: to.api, ..old.clone() };
    if let Some(other) = state.nodes().find(|other| other.id != node && other.raft_addr == to.raft)
    {
        return Err(format!("{} is the address of {}", to.raft, other.name));
    }
    // Every data node routes a pool's networks to subscribers, so a member there would be unreachable.
    if let Some(pool) = state.pools().find(|pool| pool.leads_to(to.raft.ip())) {
        return Err(format!("{} is in the network of pool {}", to.raft.ip(), pool.name));
    }
    if new == *old {
        return Ok(());
    }

    let audit = AuditEvent::new("member.address", format!("member/{}", old.name))
        .after(json!({ "address": to.raft, "instead_of": old.raft_addr }));
    let journal = Journal::new(&member.context);
    let actor = Actor::node(&old.name, None);
    let committed = journal.commit(&actor, Command::PutNode(new), audit).await;
    committed.map(drop).map_err(|e| ApiError::from(e).to_string())
}

/// Looks up a request's token and its scope; `None` if the token is unknown.
fn token_of<'a>(
    state: &'a State,
    request: &'a AdmitRequest,
) -> Option<(TokenScope<'a>, &'a raft_store::JoinToken)> {
    let scopes =
        [TokenScope::Replace(&request.name), TokenScope::Named(&request.name), TokenScope::Any];
    let secret = request.token.expose();
    scopes.into_iter().find_map(|scope| Some((scope, state.join_token(&digest(secret, scope))?)))
}

/// Adds a node to the cluster and removes the member that it replaces; returns the new node ID. `may_admit` says whether
/// a user still has the permission to create a join token.
///
/// # Errors
/// [`ApiError::Unauthorized`] for an invalid token; [`ApiError::BadRequest`] for a signing request that `ca` cannot sign;
/// the result of [`propose_error`] without a quorum.
pub async fn admit(
    member: &Member,
    ca: &ClusterCa,
    request: &AdmitRequest,
    may_admit: fn(&State, &str) -> bool,
) -> Result<NodeId, ApiError> {
    // Another member may have issued the token a moment ago.
    member.context.store.read_index().await.map_err(|e| propose_error(&e))?;
    let state = member.context.store.state();
    let journal = Journal::new(&member.context);

    let same_name = state.nodes().find(|n| n.name == request.name);
    // A node that lost the response retries with a token that is already redeemed.
    let is_retry = same_name.is_some_and(|n| n.raft_addr == request.raft_addr);
    let known = token_of(&state, request);
    if known.is_none() && !is_retry {
        return Err(ApiError::Unauthorized);
    }
    // A change of the issuer's account revokes the token, but a change of the permissions of a custom role does not.
    if let Some((_, token)) = known
        && let Some(issuer) = &token.issuer
        && !may_admit(&state, issuer)
    {
        return Err(ApiError::Unauthorized);
    }
    // The real certificate needs the node's ID, and so is signed only after the node has become a member.
    if ca.sign_csr(&request.csr_pem, NodeId(0), &member.identity.cluster_id, &[]).is_err() {
        let message =
            "csr_pem is not a valid PKCS#10 signing request; nothing was changed".to_owned();
        return Err(ApiError::BadRequest { message });
    }
    if known.is_some_and(|(_, token)| token.role != request.role) {
        return Err(ApiError::conflict(
            "the join token is for a different role: change node.role, or create a token for this role",
        ));
    }
    let scope = known.map_or(TokenScope::Any, |(scope, _)| scope);
    let address = request.raft_addr.ip();
    // Every data node routes a pool's networks to subscribers, so a member there would be unreachable.
    if let Some(pool) = state.pools().find(|pool| pool.leads_to(address)) {
        return Err(ApiError::conflict(format!(
            "the node's address {address} is in the network of pool {:?}: use a different address",
            pool.name
        )));
    }

    let node = Node {
        id: NodeId(0),
        name: request.name.clone(),
        role: request.role,
        raft_addr: request.raft_addr,
        lease_addr: request.lease_addr,
        api_addr: request.api_addr,
    };
    let join = Command::UseJoinToken { hash: digest(request.token.expose(), scope), node };
    // Only a token that was issued for a replacement may remove the member of the same name.
    let replaced = match scope {
        TokenScope::Replace(_) => same_name.map(|node| node.id),
        TokenScope::Any | TokenScope::Named(_) => None,
    };
    let mut also = Vec::new();
    if let Some(replaced) = replaced {
        evacuate(member, replaced).await?;
        also.push(Command::RemoveNode(replaced));
    }
    also.push(join);

    // The signing request is the idempotency key, so that a retry gets the node ID of the first attempt.
    let key = hex::encode(Sha256::digest(&request.csr_pem));
    let actor = Actor::node(&request.name, Some(key));
    let audit = AuditEvent::new("member.join", format!("member/{}", request.name))
        .after(json!({ "role": request.role, "instead_of": replaced }));
    let write = Write { also, ..Write::default() };
    // The new node ID is the index of the entry.
    let id = NodeId(journal.commit(&actor, write, audit).await?.revision.0);
    if let Some(replaced) = replaced {
        inherit_preference(&journal, &state, replaced, id).await;
    }
    Ok(id)
}

/// Replaces the old node with its successor in every group's preference list.
async fn inherit_preference(journal: &Journal, state: &State, replaced: NodeId, successor: NodeId) {
    for group in state.groups().filter(|g| g.preferred.contains(&replaced)) {
        let preferred = group
            .preferred
            .iter()
            .map(|id| if *id == replaced { successor } else { *id })
            .collect();
        let changed = Command::PutGroup(Group { preferred, ..group.clone() });
        if let Err(error) = journal.propose(changed, None).await {
            tracing::warn!(group = group.name, %error, "failed to add the new node to the group's preference list");
        }
    }
}
