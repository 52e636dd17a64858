//! Protobuf conversions for commands and log entries.
//!
//! The encoding is stored in the Raft log, so it can only be extended. The *cluster level* is the version of this
//! format that every member supports. Protobuf skips unknown fields silently, but an unknown `Kind` leaves `kind` empty
//! and is detected. `Field::read` takes a field's name only for its error message.

mod replies;

use super::field::{Field, message, one_of, required};
use super::policy::{ban_message, ban_rule, edit, edit_message, lease_edit, lease_edit_message};
use super::proto::{self, command::Kind};
use super::{Bootstrap, Command, CommandError, Entry, RequestId, SessionBatch, SessionOp};
use model::{Epoch, GroupId, NodeId, Revision, SessionId, UnixMs};

/// The level implied by a `Bootstrap` message, which has no level field.
const FIRST_LEVEL: u32 = 1;

fn encode_all<'a, T: 'a, P: From<&'a T>>(items: &'a [T]) -> Vec<P> {
    items.iter().map(P::from).collect()
}

fn decode_all<P, T: TryFrom<P>>(items: Vec<P>) -> Result<Vec<T>, T::Error> {
    items.into_iter().map(T::try_from).collect()
}

impl From<&Entry> for proto::Entry {
    fn from(entry: &Entry) -> Self {
        Self {
            at_ms: entry.at.0,
            client: entry.client.map(|r| proto::Client { id: r.client, sequence: r.sequence }),
            trace: entry.trace.clone(),
            command: Some((&entry.command).into()),
        }
    }
}

impl TryFrom<proto::Entry> for Entry {
    type Error = CommandError;

    fn try_from(entry: proto::Entry) -> Result<Self, CommandError> {
        Ok(Self {
            at: UnixMs(entry.at_ms),
            client: entry.client.map(|client| RequestId::new(client.id, client.sequence)),
            trace: entry.trace,
            command: required(entry.command, "entry.command")?.try_into()?,
        })
    }
}

impl From<&Bootstrap> for proto::Bootstrap {
    fn from(bootstrap: &Bootstrap) -> Self {
        Self {
            cluster_id: bootstrap.cluster_id.to_wire(),
            nodes: bootstrap.nodes.to_wire(),
            groups: bootstrap.groups.to_wire(),
            pools: bootstrap.pools.to_wire(),
            subscribers: bootstrap.subscribers.to_wire(),
            api_users: bootstrap.api_users.to_wire(),
            jwt_secret: bootstrap.jwt_secret.to_wire(),
            cookie_key: bootstrap.cookie_key.to_wire(),
        }
    }
}

impl TryFrom<proto::Bootstrap> for Bootstrap {
    type Error = CommandError;

    fn try_from(bootstrap: proto::Bootstrap) -> Result<Self, CommandError> {
        Ok(Self {
            level: FIRST_LEVEL,
            cluster_id: Field::read(bootstrap.cluster_id, "bootstrap.cluster_id")?,
            nodes: Field::read(bootstrap.nodes, "bootstrap.nodes")?,
            groups: Field::read(bootstrap.groups, "bootstrap.groups")?,
            pools: Field::read(bootstrap.pools, "bootstrap.pools")?,
            subscribers: Field::read(bootstrap.subscribers, "bootstrap.subscribers")?,
            api_users: Field::read(bootstrap.api_users, "bootstrap.api_users")?,
            jwt_secret: Field::read(bootstrap.jwt_secret, "bootstrap.jwt_secret")?,
            cookie_key: Field::read(bootstrap.cookie_key, "bootstrap.cookie_key")?,
        })
    }
}

fn customers_message(all: &[model::Subscriber]) -> proto::Subscribers {
    proto::Subscribers { subscribers: encode_all(all) }
}

fn names_message(names: &[String]) -> proto::CustomerNames {
    proto::CustomerNames { names: names.to_vec() }
}

impl From<&Command> for proto::Command {
    fn from(command: &Command) -> Self {
        let kind = match command {
            // The original message has no level field, so only a higher level needs the newer message.
            Command::Bootstrap(bootstrap) if bootstrap.level == FIRST_LEVEL => {
                Kind::Bootstrap((&**bootstrap).into())
            }
            Command::Bootstrap(bootstrap) => Kind::LeveledBootstrap(proto::LeveledBootstrap {
                bootstrap: Some((&**bootstrap).into()),
                level: bootstrap.level,
            }),
            Command::PutNode(node) => Kind::PutNode(node.into()),
            Command::RemoveNode(id) => Kind::RemoveNode(id.0),
            Command::PutGroup(group) => Kind::PutGroup(group.into()),
            Command::RemoveGroup(id) => Kind::RemoveGroup(id.0),
            Command::PutPool(pool) => Kind::PutPool(pool.into()),
            Command::EditPool { pool, removed } => {
                Kind::EditPool(proto::EditPool { pool: pool.to_wire(), removed: removed.to_wire() })
            }
            Command::RemovePool(name) => Kind::RemovePool(name.clone()),
            Command::PutSubscriber(subscriber) => Kind::PutSubscriber(subscriber.into()),
            Command::PutSubscribers(all) => Kind::PutSubscribers(customers_message(all)),
            Command::RemoveSubscriber(username) => Kind::RemoveSubscriber(username.clone()),
            Command::DismissCustomers(names) => Kind::DismissCustomers(names_message(names)),
            Command::RemovePassword(username) => Kind::RemovePassword(username.clone()),
            Command::PutApiUser(user) => Kind::PutApiUser(user.into()),
            Command::RemoveApiUser(username) => Kind::RemoveApiUser(username.clone()),
            // `Acquire` and `Place` share one message, whose `reason` only `Place` uses.
            Command::Acquire { group, node, epoch } => Kind::Acquire(proto::Acquire {
                group: group.0,
                node: node.0,
                epoch: epoch.0,
                ..proto::Acquire::default()
            }),
            Command::Place { group, node, epoch, reason } => Kind::Place(proto::Acquire {
                group: group.0,
                node: node.0,
                epoch: epoch.0,
                reason: reason.to_wire(),
            }),
            Command::NoteGap(note) => Kind::NoteGap(note.into()),
            Command::Hold(request) => Kind::Hold(request.into()),
            Command::EndHold(end) => Kind::EndHold(end.into()),
            Command::EndTunnel(end) => Kind::EndTunnel(end.into()),
            Command::AddPortBlock(session) => Kind::AddPortBlock(session.0),
            Command::PutPlans(plans) => Kind::PutPlans(plans.into()),
            Command::Sessions(batch) => Kind::Sessions(batch.into()),
            Command::SetRate { session, rate } => Kind::SetRate(proto::SetRate {
                session: session.0,
                rate: Some(rate.into()),
                reset: false,
            }),
            Command::ResetRate(session) => {
                Kind::SetRate(proto::SetRate { session: session.0, rate: None, reset: true })
            }
            Command::Disconnect { session, reason } => {
                Kind::Disconnect(proto::Disconnect { session: session.0, reason: reason.to_wire() })
            }
            Command::Expire => Kind::Expire(proto::Expire {}),
            Command::PutJoinToken { hash, role, expires_at, issuer } => {
                Kind::PutJoinToken(proto::JoinToken {
                    hash: hash.clone(),
                    role: role.to_wire(),
                    expires_at_ms: expires_at.0,
                    issuer: issuer.clone(),
                })
            }
            Command::RevokeJoinToken { hash } => Kind::RevokeJoinToken(hash.clone()),
            Command::UseJoinToken { hash, node } => Kind::UseJoinToken(proto::UseJoinToken {
                hash: hash.clone(),
                node: Some(node.into()),
            }),
            Command::RaiseLevel { level } => Kind::RaiseLevel(*level),
            Command::Documents(batch) => Kind::Documents(batch.into()),
            Command::ChangeApiUser { username, user, expect } => {
                Kind::ChangeApiUser(proto::ChangeApiUser {
                    username: username.clone(),
                    user: user.to_wire(),
                    expect: expect.to_wire(),
                })
            }
            Command::PutStatic(put) => Kind::PutStatic(put.into()),
            Command::RemoveStatic(address) => Kind::RemoveStatic((*address).into()),
            Command::EditStatic { address, edit } => {
                Kind::EditStatic(edit_message(*address, *edit))
            }
            Command::EditLease { address, edit } => {
                Kind::EditLease(lease_edit_message(*address, *edit))
            }
            Command::PutBan { network, scope } => Kind::PutBan(ban_message(*network, *scope)),
            Command::RemoveBan { network, scope } => Kind::RemoveBan(ban_message(*network, *scope)),
            Command::DrainNode { node, drained } => {
                Kind::DrainNode(proto::DrainNode { node: node.0, drained: *drained })
            }
            Command::Account(update) => Kind::Account(update.into()),
            Command::NoteDay(note) => Kind::NoteDay(note.into()),
            Command::ChangeTerms(change) => Kind::ChangeTerms(change.into()),
            Command::CheckSession { session, revision } => {
                Kind::CheckSession(proto::CheckSession { session: session.0, revision: revision.0 })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<proto::Command> for Command {
    type Error = CommandError;

    fn try_from(command: proto::Command) -> Result<Self, CommandError> {
        // An empty `kind` is a command of a newer build. Skipping it would make this node's state differ from the
        // others'.
        let kind = command.kind.ok_or(CommandError::UnknownVariant("command"))?;
        Ok(match kind {
            Kind::Bootstrap(bootstrap) => Self::Bootstrap(Box::new(bootstrap.try_into()?)),
            Kind::PutNode(node) => Self::PutNode(node.try_into()?),
            Kind::RemoveNode(id) => Self::RemoveNode(NodeId(id)),
            Kind::PutGroup(group) => Self::PutGroup(group.try_into()?),
            Kind::RemoveGroup(id) => Self::RemoveGroup(GroupId(id)),
            Kind::PutPool(pool) => Self::PutPool(pool.try_into()?),
            Kind::EditPool(proto::EditPool { pool, removed }) => Self::EditPool {
                pool: Field::read(pool, "edit_pool.pool")?,
                removed: Field::read(removed, "edit_pool.removed")?,
            },
            Kind::RemovePool(name) => Self::RemovePool(name),
            Kind::PutSubscriber(subscriber) => Self::PutSubscriber(subscriber.try_into()?),
            Kind::PutSubscribers(proto::Subscribers { subscribers }) => {
                Self::PutSubscribers(Field::read(subscribers, "subscribers")?)
            }
            Kind::RemoveSubscriber(username) => Self::RemoveSubscriber(username),
            Kind::DismissCustomers(customers) => Self::DismissCustomers(customers.names),
            Kind::RemovePassword(username) => Self::RemovePassword(username),
            Kind::PutApiUser(user) => Self::PutApiUser(user.try_into()?),
            Kind::RemoveApiUser(username) => Self::RemoveApiUser(username),
            Kind::Acquire(proto::Acquire { group, node, epoch, .. }) => {
                Self::Acquire { group: GroupId(group), node: NodeId(node), epoch: Epoch(epoch) }
            }
            Kind::Place(place) => Self::Place {
                group: GroupId(place.group),
                node: NodeId(place.node),
                epoch: Epoch(place.epoch),
                reason: Field::read(place.reason, "place.reason")?,
            },
            Kind::NoteGap(note) => Self::NoteGap(note.try_into()?),
            Kind::Hold(request) => Self::Hold(request.try_into()?),
            Kind::EndHold(end) => Self::EndHold(end.try_into()?),
            Kind::EndTunnel(end) => Self::EndTunnel(end.try_into()?),
            Kind::AddPortBlock(session) => Self::AddPortBlock(SessionId(session)),
            Kind::PutPlans(plans) => Self::PutPlans(plans.try_into()?),
            Kind::Sessions(batch) => Self::Sessions(batch.try_into()?),
            Kind::SetRate(proto::SetRate { session, rate: None, reset: true }) => {
                Self::ResetRate(SessionId(session))
            }
            Kind::SetRate(proto::SetRate { session, rate, .. }) => Self::SetRate {
                session: SessionId(session),
                rate: Field::read(rate, "set_rate.rate")?,
            },
            Kind::Disconnect(message) => Self::Disconnect {
                session: SessionId(message.session),
                reason: Field::read(message.reason, "disconnect.reason")?,
            },
            Kind::Expire(proto::Expire {}) => Self::Expire,
            Kind::PutJoinToken(token) => Self::PutJoinToken {
                hash: token.hash,
                role: Field::read(token.role, "join_token.role")?,
                expires_at: UnixMs(token.expires_at_ms),
                issuer: token.issuer,
            },
            Kind::RevokeJoinToken(hash) => Self::RevokeJoinToken { hash },
            Kind::UseJoinToken(proto::UseJoinToken { hash, node }) => {
                Self::UseJoinToken { hash, node: Field::read(node, "use_join_token.node")? }
            }
            Kind::RaiseLevel(level) => Self::RaiseLevel { level },
            Kind::Documents(batch) => Self::Documents(batch.try_into()?),
            Kind::ChangeApiUser(proto::ChangeApiUser { username, user, expect }) => {
                Self::ChangeApiUser {
                    username,
                    user: Field::read(user, "change_api_user.user")?,
                    expect: Field::read(expect, "change_api_user.expect")?,
                }
            }
            Kind::LeveledBootstrap(proto::LeveledBootstrap { bootstrap, level }) => {
                let bootstrap = required(bootstrap, "leveled_bootstrap.bootstrap")?;
                Self::Bootstrap(Box::new(Bootstrap { level, ..bootstrap.try_into()? }))
            }
            Kind::PutStatic(put) => Self::PutStatic(put.try_into()?),
            Kind::RemoveStatic(address) => Self::RemoveStatic(address.into()),
            Kind::EditStatic(message) => edit(message)?,
            Kind::EditLease(message) => lease_edit(message)?,
            Kind::PutBan(rule) => {
                let (network, scope) = ban_rule(rule)?;
                Self::PutBan { network, scope }
            }
            Kind::RemoveBan(rule) => {
                let (network, scope) = ban_rule(rule)?;
                Self::RemoveBan { network, scope }
            }
            Kind::DrainNode(proto::DrainNode { node, drained }) => {
                Self::DrainNode { node: NodeId(node), drained }
            }
            Kind::Account(update) => Self::Account(update.try_into()?),
            Kind::NoteDay(note) => Self::NoteDay(note.try_into()?),
            Kind::ChangeTerms(change) => Self::ChangeTerms(change.try_into()?),
            Kind::CheckSession(proto::CheckSession { session, revision }) => {
                Self::CheckSession { session: SessionId(session), revision: Revision(revision) }
            }
        })
    }
}

message!(SessionBatch = SessionBatch, "session_batch" { group, node, epoch, ops, });

one_of!(SessionOp = session_op, "session_op" {
    PppUp(up),
    LeaseGrant(grant),
    LeaseRenew "lease_renew" { session, lease_s },
    Down "down" { session, reason },
    Decline "decline" { address, pool },
    StaticSeen "static_seen" { address, attachment },
    Ipv6Link "ipv6_link" { session, interface_id },
    Ipv6Lease(lease),
    Ipv6Decline "ipv6_decline" { session },
    HostUp(host),
    MarkQuota "mark_quota" { session, is_used_up },
    Reauthorise "reauthorise" { session, rate, authorisation, usage },
    SourceUp "source_up" { address, attachment, authorisation },
    SetRelayInfo "set_relay_info" { session, relay_info },
    MarkRejected "mark_rejected" { address },
    SetCallRates "set_call_rates" { session, down_bps, up_bps },
    MarkIpcp "mark_ipcp" { session, has_failed },
    ReturnPortBlock "return_port_block" { session, first_port },
    StartAccounting "start_accounting" { session, identity },
    Tunnel(change),
});
