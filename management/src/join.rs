//! Join tokens: made on a member, spent by a new node, which may take the place of a former one.

use super::audit::{Act, Journal, Who, Write, WriteError};
use crate::errors::propose_error;
use crate::moves::relieve;
use api::types::{AdmitRequest, JoinToken};
use api::{ApiError, JoinTicket};
use gateway::member::Member;
use model::{Group, Node, NodeId, NodeRole, Revision, Secret};
use raft_store::{Command, LEVEL_OPERATIONS, Reply, State};
use serde_json::json;
use sha2::{Digest as _, Sha256};

/// How long a node that comes back by itself has for it.
const RETURN_TTL_S: u64 = 600;

/// What a token lets its holder do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// Join under any name.
    Any,
    /// Join under this name.
    Named(&'a str),
    /// Take the place of the member of this name.
    Instead(&'a str),
}

impl Place<'_> {
    /// What a node there is unless somebody says otherwise.
    pub fn role(self, state: &State) -> NodeRole {
        let former = match self {
            Self::Instead(name) => state.nodes().find(|node| node.name == name),
            Self::Any | Self::Named(_) => None,
        };
        former.map_or(NodeRole::Data, |node| node.role)
    }
}

/// What the log keeps of a token. Each kind of place has digests of its own, so the log need not know names.
fn digest(secret: &str, place: Place<'_>) -> Vec<u8> {
    let digest = Sha256::new().chain_update(secret);
    match place {
        Place::Any => digest.finalize().to_vec(),
        Place::Named(name) => digest.chain_update([0]).chain_update(name).finalize().to_vec(),
        Place::Instead(name) => digest.chain_update([1]).chain_update(name).finalize().to_vec(),
    }
}

/// Makes a token and the text that a new node needs.
pub async fn make_token(
    member: &Member,
    who: &Who,
    secret: String,
    place: Place<'_>,
    role: NodeRole,
    ttl_s: u64,
) -> Result<(JoinToken, Revision), WriteError> {
    let store = &member.local.store;
    let expires_at = store.now().plus_secs(ttl_s);
    let command = Command::PutJoinToken { hash: digest(&secret, place), role, expires_at };
    let (name, replace) = match place {
        Place::Any => (None, false),
        Place::Named(name) => (Some(name), false),
        Place::Instead(name) => (Some(name), true),
    };
    let act = Act::new("cluster.join_token", "cluster/join-token").after(json!({
        "name": name, "replace": replace, "role": role, "expires_at": expires_at.as_secs(),
    }));
    let committed = Journal::new(&member.local).commit(who, command, act).await?;
    let ticket = JoinTicket {
        secret: Secret::new(secret),
        cluster_id: member.identity.cluster_id.clone(),
        ca_fingerprint: raft_store::fingerprint(&member.identity.ca_pem),
        api_addrs: store.state().nodes().map(|n| n.api_addr).collect(),
    };
    let token = JoinToken { token: ticket.encode(), expires_at: expires_at.as_secs() };
    Ok((token, committed.revision))
}

/// A token for another member whose store is lost, with which it takes its own place.
///
/// # Errors
/// Why there is none; the caller shows it to people.
pub(crate) async fn ticket_of(member: &Member, node: NodeId) -> Result<String, String> {
    let state = member.local.store.state();
    let known = state.node(node).cloned().ok_or("this node is no member any more")?;
    if state.level() < LEVEL_OPERATIONS {
        return Err("not all members know how to replace one; finish the upgrade first".to_owned());
    }
    let secret = hex::encode(rand::random::<[u8; 32]>());
    let (who, place) = (Who::node(&known.name, None), Place::Instead(&known.name));
    let made = make_token(member, &who, secret, place, known.role, RETURN_TTL_S).await;
    let (token, _) = made.map_err(|e| ApiError::from(e).to_string())?;
    Ok(token.token.expose().to_owned())
}

/// Which place and which role the token of a request is for, as far as the state knows it.
fn place_of<'a>(state: &State, request: &'a AdmitRequest) -> Option<(Place<'a>, NodeRole)> {
    let places = [Place::Instead(&request.name), Place::Named(&request.name), Place::Any];
    let secret = request.token.expose();
    places.into_iter().find_map(|p| Some((p, state.join_token(&digest(secret, p))?.role)))
}

/// Lets a node in, and the one out whose place it takes; returns its id.
///
/// # Errors
/// [`ApiError::Unauthorized`] for a token that is none; what [`propose_error`] makes of a cluster without majority.
pub async fn admit(member: &Member, request: &AdmitRequest) -> Result<NodeId, ApiError> {
    // Another member may have made the token a moment ago.
    member.local.store.read_index().await.map_err(|e| propose_error(&e))?;
    let state = member.local.store.state();
    let journal = Journal::new(&member.local);
    let same_name = state.nodes().find(|n| n.name == request.name);
    // A node that did not get the answer asks again; its token is spent by then.
    let again = same_name.is_some_and(|n| n.raft_addr == request.raft_addr);
    let known = place_of(&state, request);
    if known.is_none() && !again {
        return Err(ApiError::Unauthorized);
    }
    if known.is_some_and(|(_, role)| role != request.role) {
        return Err(ApiError::conflict(
            "the join token is for a node of another role: set node.role accordingly, or make a token with this role",
        ));
    }
    let place = known.map_or(Place::Any, |(place, _)| place);
    let address = request.raft_addr.ip();
    if let Some(pool) = state.pools().find(|pool| pool.leads_to(address)) {
        return Err(ApiError::conflict(format!(
            "its address {address} lies in the network of pool {:?}: give the node another one",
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
    let join = Command::UseJoinToken { hash: digest(request.token.expose(), place), node };
    if state.level() < LEVEL_OPERATIONS {
        if same_name.is_some() {
            return Err(ApiError::conflict(format!(
                "a member is called {:?} already",
                request.name
            )));
        }
        let committed = journal.propose(join, None).await?;
        let Reply::NodeId(id) = committed.reply else {
            return Err(ApiError::internal("the log gave no node id"));
        };
        return Ok(id);
    }
    let former = same_name.filter(|_| matches!(place, Place::Instead(_))).map(|n| n.id);
    if let Some(former) = former {
        relieve(member, former).await?;
    }
    let mut also: Vec<Command> = former.map(Command::RemoveNode).into_iter().collect();
    also.push(join);
    let key = hex::encode(Sha256::digest(&request.csr_pem));
    let who = Who::node(&request.name, Some(key));
    let act = Act::new("member.join", format!("member/{}", request.name))
        .after(json!({ "role": request.role, "instead_of": former }));
    let write = Write { also, ..Write::default() };
    // The new id is the index of the entry.
    let id = NodeId(journal.commit(&who, write, act).await?.revision.0);
    if let Some(former) = former {
        inherit_preference(&journal, &state, former, id).await;
    }
    Ok(id)
}

/// Groups that preferred the former node prefer its successor.
async fn inherit_preference(journal: &Journal, state: &State, former: NodeId, heir: NodeId) {
    for group in state.groups().filter(|g| g.preferred.contains(&former)) {
        let preferred =
            group.preferred.iter().map(|id| if *id == former { heir } else { *id }).collect();
        let changed = Command::PutGroup(Group { preferred, ..group.clone() });
        if let Err(error) = journal.propose(changed, None).await {
            tracing::warn!(group = group.name, %error, "the group does not prefer the new node yet");
        }
    }
}
