//! Serialises the state into snapshot sections and restores it.
//!
//! Only primary data is written. Indexes and the free lists of addresses, session ids and port blocks are rebuilt on
//! load, which also detects inconsistent records.

use super::clients::Window;
use super::{
    AccountingRecord, Cluster, DayUsage, Document, JoinToken, LeasePolicy, State, UsageMark,
};
use crate::command::collection;
use crate::command::proto::{self, SnapshotMeta};
use crate::command::{CommandError, Reply};
use model::{
    ApiUser, Ban, ClusterId, Collection, Epoch, Group, GroupId, Node, NodeId, Pool, PppTransport,
    Revision, Secret, Session, SessionId, SessionKind, Subscriber, UnixMs,
};
use prost::Message;
use sha2::{Digest as _, Sha256};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum records per section. Sections are encoded one at a time, so this bounds the encoded records in memory.
const RECORDS_PER_SECTION: usize = 1024;

const META: u32 = 1;
const NODES: u32 = 2;
const RETIRED_NODES: u32 = 3;
const JOIN_TOKENS: u32 = 4;
const GROUPS: u32 = 5;
const REMOVED_GROUPS: u32 = 6;
const SUBSCRIBERS: u32 = 7;
const API_USERS: u32 = 8;
const DECLINED: u32 = 9;
const POOLS: u32 = 10;
const SESSIONS: u32 = 11;
const CLIENTS: u32 = 12;
const DOCUMENTS: u32 = 13;
const BANS: u32 = 22;
const ACCOUNTING: u32 = 50;
const DRAINED_NODES: u32 = 80;
const NAT_RECORDS: u32 = 81;
const LEASE_POLICIES: u32 = 130;
const USAGE: u32 = 150;
const USAGE_MARKS: u32 = 151;
const CHECKPOINTS: u32 = 240;
const PAST_SESSIONS: u32 = 152;
const TAKEOVERS: u32 = 153;
const HOLDS: u32 = 190;
const PLANS: u32 = 191;
const LOST_MEMBERS: u32 = 192;
const KEPT_LEASES: u32 = 193;
const TUNNELS: u32 = 200;

/// A sequence of records of one kind. A kind may span several sections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The record type.
    pub kind: u32,
    /// Protobuf messages.
    pub records: Vec<Vec<u8>>,
}

/// Error restoring a state from sections.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The section is corrupt or from a newer build.
    #[error("section kind {0} is unknown")]
    UnknownSection(u32),
    /// A record cannot be decoded.
    #[error("a record of section kind {kind} cannot be read")]
    Record {
        /// The section kind.
        kind: u32,
        /// The decoding error.
        source: CommandError,
    },
    /// The snapshot does not have exactly one meta record.
    #[error("the snapshot has {0} meta records, not one")]
    Meta(usize),
    /// Records contradict each other.
    #[error("the records contradict each other: {0}")]
    Contradiction(String),
}

impl SnapshotError {
    /// Returns the stable name used in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::UnknownSection(_) => "unknown_section",
            Self::Record { .. } => "record",
            Self::Meta(_) => "meta",
            Self::Contradiction(_) => "contradiction",
        }
    }
}

/// Decodes one record of a section.
fn read<M, T>(kind: u32, bytes: &[u8]) -> Result<T, SnapshotError>
where
    M: Message + Default,
    T: TryFrom<M>,
    CommandError: From<T::Error>,
{
    let message = read_message::<M>(kind, bytes)?;
    T::try_from(message).map_err(|e| SnapshotError::Record { kind, source: e.into() })
}

fn read_message<M: Message + Default>(kind: u32, bytes: &[u8]) -> Result<M, SnapshotError> {
    M::decode(bytes).map_err(|e| SnapshotError::Record { kind, source: e.into() })
}

fn contradiction<T>(what: impl Into<String>) -> Result<T, SnapshotError> {
    Err(SnapshotError::Contradiction(what.into()))
}

type Records<'a> = Box<dyn Iterator<Item = Vec<u8>> + 'a>;

/// Encodes each item as a record.
fn records<'a, T: 'a, M: Message>(
    items: impl Iterator<Item = T> + 'a,
    message: impl Fn(T) -> M + 'a,
) -> Records<'a> {
    Box::new(items.map(move |item| message(item).encode_to_vec()))
}

impl State {
    /// Serialises the state lazily. The order is fixed, because nodes compare the [`State::digest`] of this output.
    pub fn sections(&self) -> impl Iterator<Item = Section> + '_ {
        // A cluster without plans (tariffs) has no record for them, and so no section that a build from before plans
        // would refuse as unknown.
        let plans = Some(self.plans()).filter(|plans| **plans != model::PlanSet::default());
        let mut kinds = [
            (META, records(std::iter::once(self), State::meta_message)),
            (NODES, records(self.nodes(), proto::Node::from)),
            (RETIRED_NODES, records(self.retired.iter(), |id| proto::RetiredNode { id: id.0 })),
            (
                LOST_MEMBERS,
                records(self.lost_members.values().map(|node| &**node), proto::Node::from),
            ),
            (JOIN_TOKENS, records(self.join_tokens.iter(), token_message)),
            (GROUPS, records(self.groups(), proto::Group::from)),
            (
                REMOVED_GROUPS,
                records(self.removed_groups.iter(), |(id, epoch)| proto::RemovedGroup {
                    id: id.0,
                    epoch: epoch.0,
                }),
            ),
            (SUBSCRIBERS, records(self.subscribers(), proto::Subscriber::from)),
            (API_USERS, records(self.api_users(), proto::ApiUser::from)),
            (DECLINED, records(self.declined.iter(), declined_message)),
            (POOLS, records(self.pools.values(), pool_message)),
            (SESSIONS, records(self.sessions(), |session| proto::Session::from(&**session))),
            (CLIENTS, records(self.clients.iter(), window_message)),
            (DOCUMENTS, records(self.documents.iter(), document_message)),
            (BANS, records(self.bans(), |ban| proto::SnapshotBan::from(&ban))),
            (
                ACCOUNTING,
                records(self.accounting(), |record| proto::SnapshotAccounting::from(&**record)),
            ),
            (DRAINED_NODES, records(self.drained.iter(), |id| proto::DrainedNode { id: id.0 })),
            (NAT_RECORDS, records(self.nat_log.iter(), proto::SnapshotNatRecord::from)),
            (LEASE_POLICIES, records(self.lease_policies(), proto::SnapshotLeasePolicy::from)),
            (USAGE, records(self.usage.iter(), usage_message)),
            (USAGE_MARKS, records(self.usage.marks.iter(), mark_message)),
            (CHECKPOINTS, records(self.usage.checkpoints.iter(), super::usage::checkpoint_message)),
            (PAST_SESSIONS, records(self.past_sessions.iter(), proto::SnapshotPast::from)),
            (TAKEOVERS, records(self.takeovers(), Into::<proto::SnapshotTakeover>::into)),
            (HOLDS, records(self.holds(), Into::<proto::SnapshotHold>::into)),
            (PLANS, records(plans.into_iter(), proto::PlanSet::from)),
            (KEPT_LEASES, records(self.kept_leases(), proto::SnapshotKeptLease::from)),
            (
                TUNNELS,
                // A tunnel can have many calls, so it is split into several records of bounded size.
                records(self.tunnels().flat_map(super::Tunnel::records), |record| {
                    proto::SnapshotTunnel::from(&record)
                }),
            ),
        ]
        .into_iter()
        .peekable();

        // Each kind fills as many sections as it needs. A kind without records has no section.
        std::iter::from_fn(move || {
            while let Some((kind, records)) = kinds.peek_mut() {
                let chunk: Vec<_> = records.by_ref().take(RECORDS_PER_SECTION).collect();
                if !chunk.is_empty() {
                    return Some(Section { kind: *kind, records: chunk });
                }
                kinds.next();
            }
            None
        })
    }

    /// Serialises the whole state.
    #[must_use]
    pub fn write_sections(&self) -> Vec<Section> {
        self.sections().collect()
    }

    /// Returns a digest of the replicated state. Equal states have equal digests on every node.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for section in self.sections() {
            for record in section.records {
                hash.update(section.kind.to_be_bytes());
                hash.update(u64::try_from(record.len()).unwrap_or(u64::MAX).to_be_bytes());
                hash.update(record);
            }
        }
        hash.finalize().into()
    }

    /// Restores a state from the output of [`State::sections`], in any order.
    ///
    /// # Errors
    /// [`SnapshotError`] if a section is unknown, a record is corrupt, or records contradict each other.
    pub fn from_sections(
        sections: impl IntoIterator<Item = Section>,
    ) -> Result<Self, SnapshotError> {
        let mut loader = Loader::default();
        for Section { kind, records } in sections {
            for record in records {
                loader.read(kind, &record)?;
            }
        }
        loader.finish()
    }

    fn meta_message(&self) -> SnapshotMeta {
        SnapshotMeta {
            applied: self.applied.0,
            time_ms: self.time.0,
            level: self.level,
            cluster: self.cluster.as_ref().map(|cluster| proto::SnapshotCluster {
                id: cluster.id.0.clone(),
                jwt_secret: cluster.jwt_secret.expose().to_owned(),
                cookie_key: cluster.cookie_key.to_vec(),
            }),
            accounting_dropped: self.accounting_dropped(),
        }
    }

    fn load_meta(&mut self, meta: SnapshotMeta) -> Result<(), SnapshotError> {
        self.applied = Revision(meta.applied);
        self.time = UnixMs(meta.time_ms);
        self.level = meta.level;
        self.accounting.dropped = meta.accounting_dropped;
        if let Some(cluster) = meta.cluster {
            let cookie_key = cluster.cookie_key.as_slice().try_into().map_err(|_| {
                SnapshotError::Contradiction("the cookie key is not 32 bytes long".to_owned())
            })?;
            self.cluster = Some(Arc::new(Cluster {
                id: ClusterId(cluster.id),
                jwt_secret: Secret::new(cluster.jwt_secret),
                cookie_key,
            }));
        }
        Ok(())
    }

    fn load_group(&mut self, group: Group) -> Result<(), SnapshotError> {
        let id = group.id;
        let sids = super::RangeSet::span(1, super::SID_MAX.into());
        self.free_sids.insert(id, sids);
        if self.groups.insert(id, group).is_some() {
            return contradiction(format!("group {id} is duplicated"));
        }
        Ok(())
    }

    fn load_subscriber(&mut self, user: Subscriber) -> Result<(), SnapshotError> {
        if let Some(address) = user.address
            && self.fixed_addresses.insert(address, user.username.clone()).is_some()
        {
            return contradiction(format!("{address} is the fixed address of two subscribers"));
        }
        self.move_fixed_prefix(None, Some(&user));
        self.recount_customer(None, Some(&user));
        self.customer_spellings.insert(&user.username);
        self.subscribers.insert(user.username.clone(), Arc::new(user));
        Ok(())
    }

    fn load_pool(&mut self, pool: &Pool) -> Result<(), SnapshotError> {
        if self.pools.contains_key(&pool.name) || !self.groups.contains_key(&pool.group) {
            return contradiction(format!("pool {:?} is duplicated or has no group", pool.name));
        }
        self.attach_pool(pool, None)
            .map_err(|refusal| SnapshotError::Contradiction(refusal.to_string()))
    }

    /// Restores a session, unless another session holds one of its resources. [`Loader::finish`] calls this after the
    /// groups, pools and L2TP tunnels are loaded. `apply` never produces such conflicts, so each means a faulty
    /// snapshot.
    fn load_session(&mut self, session: Session) -> Result<(), SnapshotError> {
        let id = session.id;
        // No two sessions have the same PPP link or DHCP client.
        let is_client_free = match &session.kind {
            SessionKind::Ppp(ppp) => match ppp.transport {
                PppTransport::Pppoe { sid } => self.sid_free(session.group, sid),
                // An L2TP session exists only while its call does.
                PppTransport::L2tp(call) => {
                    self.has_call(session.group, call)
                        && self.session_by_link(session.group, ppp.transport).is_none()
                }
            },
            SessionKind::Dhcp(lease) => {
                let client_id = &lease.client_id;
                self.lease_by_client(session.group, client_id, &session.attachment).is_none()
            }
            SessionKind::Static(_) => true, // its address is checked below
        };
        let is_ipv6_free = session.ipv6.as_deref().is_none_or(|ipv6| self.is_free_ipv6(ipv6));
        let matches_pool = self.pools.get(&session.pool).is_some_and(|state| {
            // A session has a CGNAT port block exactly if its pool has CGNAT, unless RADIUS has assigned it an address
            // outside the pool.
            let has_nat = state.pool.nat.is_some() && state.admits(session.address);
            state.pool.group == session.group && has_nat == session.nat.is_some()
        });
        if !is_client_free
            || !is_ipv6_free
            || !matches_pool
            || self.sessions.contains_key(&id)
            || self.by_address.contains_key(&session.address)
        {
            return contradiction(format!(
                "session {id} conflicts with another session or with its pool"
            ));
        }

        // The allocator is not in the snapshot, and is rebuilt from the sessions' blocks.
        for (block, _) in session.port_blocks() {
            let space = self.nat_space_mut(&session.pool);
            if !space.is_some_and(|space| space.take(block)) {
                return contradiction(format!("session {id} has a port block that is not free"));
            }
        }
        self.attach(Arc::new(session));
        Ok(())
    }

    /// Restores a pool's queue of released addresses. Must run after everything else is loaded.
    fn load_freed(&mut self, message: proto::SnapshotPool) -> Result<(), SnapshotError> {
        let name = message.pool.map(|pool| pool.name).unwrap_or_default();
        let Some(pool) = self.pools.get_mut(&name) else {
            return contradiction(format!("there is no pool {name:?}"));
        };
        for freed in message.freed {
            let address = Ipv4Addr::from(freed.address);
            if !pool.is_free(address) {
                return contradiction(format!("{address} is both free and in use"));
            }
            pool.release(address, Revision(freed.revision));
        }
        Ok(())
    }

    fn load_document(&mut self, message: proto::SnapshotDocument) -> Result<(), SnapshotError> {
        let collection = collection(message.collection, "snapshot_document.collection")
            .map_err(|source| SnapshotError::Record { kind: DOCUMENTS, source })?;
        let document = Document {
            value: message.value.into(),
            created: Revision(message.created),
            modified: Revision(message.modified),
            at: UnixMs(message.at_ms),
        };
        let what = format!("document {:?} of {collection}", message.key);
        if !self.documents.restore(collection, message.key.into(), document) {
            return contradiction(format!("{what} is duplicated"));
        }
        Ok(())
    }

    fn load_usage_mark(&mut self, mark: proto::SnapshotMark) {
        let restored = UsageMark {
            octets_up: mark.octets_up,
            octets_down: mark.octets_down,
            at: UnixMs(mark.at_ms),
        };
        self.usage.marks.insert(SessionId(mark.session), restored);
    }

    fn load_usage(&mut self, message: proto::SnapshotUsage) -> Result<(), SnapshotError> {
        let days: Vec<DayUsage> = message
            .days
            .iter()
            .map(|day| DayUsage {
                day: day.day,
                octets_up: day.octets_up,
                octets_down: day.octets_down,
                seconds: day.seconds,
            })
            .collect();
        let are_in_order = days.is_sorted_by(|a, b| a.day < b.day);
        if !are_in_order || days.is_empty() || !self.usage_of(&message.username).is_empty() {
            return contradiction(format!("the daily usage of {:?} is invalid", message.username));
        }
        self.usage.put(message.username.into(), None, days.into());
        Ok(())
    }

    fn load_checkpoint(&mut self, message: proto::SessionUsage) -> Result<(), SnapshotError> {
        let loaded = self.usage.load_checkpoint(message);
        loaded.map_err(|source| SnapshotError::Record { kind: CHECKPOINTS, source })
    }

    fn load_window(&mut self, message: proto::ClientWindow) -> Result<(), SnapshotError> {
        let mut window = Window {
            used: Revision(message.used),
            forgotten: message.forgotten,
            ..Window::default()
        };
        for kept in message.replies {
            let reply = kept.reply.ok_or(CommandError::Missing("client_reply.reply"));
            let reply: Reply = reply
                .and_then(TryInto::try_into)
                .map_err(|source| SnapshotError::Record { kind: CLIENTS, source })?;
            window.replies.insert(kept.sequence, Arc::new(reply));
        }
        if !self.clients.restore(message.id, window) {
            return contradiction(format!("client {} is duplicated", message.id));
        }
        Ok(())
    }
}

fn token_message((hash, token): (&Vec<u8>, &JoinToken)) -> proto::JoinToken {
    proto::JoinToken::new(hash, token)
}

fn declined_message((address, until): (&Ipv4Addr, &UnixMs)) -> proto::DeclinedAddress {
    proto::DeclinedAddress { address: (*address).into(), until_ms: until.0 }
}

fn pool_message(state: &super::PoolState) -> proto::SnapshotPool {
    let freed = state.freed().map(|(revision, address)| proto::FreedAddress {
        address: address.into(),
        revision: revision.0,
    });
    proto::SnapshotPool { pool: Some((&*state.pool).into()), freed: freed.collect() }
}

fn document_message(
    (collection, key, document): (Collection, &str, &Document),
) -> proto::SnapshotDocument {
    proto::SnapshotDocument {
        collection: collection.number(),
        key: key.to_owned(),
        value: document.value.to_vec(),
        created: document.created.0,
        modified: document.modified.0,
        at_ms: document.at.0,
    }
}

fn usage_message((username, days): (&Arc<str>, &Arc<[DayUsage]>)) -> proto::SnapshotUsage {
    let days = days.iter().map(|day| proto::DayUsage {
        day: day.day,
        octets_up: day.octets_up,
        octets_down: day.octets_down,
        seconds: day.seconds,
    });
    proto::SnapshotUsage { username: username.to_string(), days: days.collect() }
}

fn mark_message((session, mark): (&SessionId, &UsageMark)) -> proto::SnapshotMark {
    let UsageMark { octets_up, octets_down, at } = *mark;
    proto::SnapshotMark { session: session.0, octets_up, octets_down, at_ms: at.0 }
}

fn window_message((id, window): (u64, &Window)) -> proto::ClientWindow {
    let replies = window.replies.iter().map(|(sequence, reply)| proto::ClientReply {
        sequence: *sequence,
        reply: Some((&**reply).into()),
    });
    proto::ClientWindow {
        id,
        used: window.used.0,
        forgotten: window.forgotten,
        replies: replies.collect(),
    }
}

/// Collects the records that depend on others until all have been read.
#[derive(Default)]
struct Loader {
    /// Receives the independent records directly.
    state: State,
    meta: Vec<SnapshotMeta>,
    pools: Vec<proto::SnapshotPool>,
    sessions: Vec<Session>,
    declined: Vec<proto::DeclinedAddress>,
}

impl Loader {
    /// Decodes one record, and adds it to the state or keeps it for [`Loader::finish`].
    fn read(&mut self, kind: u32, bytes: &[u8]) -> Result<(), SnapshotError> {
        let state = &mut self.state;
        match kind {
            // `finish` checks that there is exactly one meta record.
            META => self.meta.push(read_message(kind, bytes)?),
            // Lost members are those that a forced recovery has left out. They have the same record as members.
            NODES | LOST_MEMBERS => {
                let node: Node = read::<proto::Node, _>(kind, bytes)?;
                let nodes = if kind == NODES { &mut state.nodes } else { &mut state.lost_members };
                nodes.insert(node.id, Arc::new(node));
            }
            RETIRED_NODES => {
                state.retired.insert(NodeId(read_message::<proto::RetiredNode>(kind, bytes)?.id));
            }
            JOIN_TOKENS => {
                let (hash, token) = read::<proto::JoinToken, _>(kind, bytes)?;
                state.join_tokens.insert(hash, token);
            }
            GROUPS => state.load_group(read::<proto::Group, _>(kind, bytes)?)?,
            REMOVED_GROUPS => {
                let group: proto::RemovedGroup = read_message(kind, bytes)?;
                state.removed_groups.insert(GroupId(group.id), Epoch(group.epoch));
            }
            SUBSCRIBERS => state.load_subscriber(read::<proto::Subscriber, _>(kind, bytes)?)?,
            API_USERS => {
                let user: ApiUser = read::<proto::ApiUser, _>(kind, bytes)?;
                state.api_users.insert(user.username.clone(), Arc::new(user));
            }
            // Sections may come in any order, so these three kinds wait: a pool needs its group and must leave the
            // declined addresses out of its free set, and a session needs its pool.
            DECLINED => self.declined.push(read_message(kind, bytes)?),
            POOLS => self.pools.push(read_message(kind, bytes)?),
            SESSIONS => self.sessions.push(read::<proto::Session, _>(kind, bytes)?),
            CLIENTS => state.load_window(read_message(kind, bytes)?)?,
            DOCUMENTS => state.load_document(read_message(kind, bytes)?)?,
            BANS => {
                let ban: Ban = read::<proto::SnapshotBan, _>(kind, bytes)?;
                if state.bans.insert((ban.network, ban.scope), ban.since).is_some() {
                    return contradiction(format!("the ban of {} is duplicated", ban.network));
                }
            }
            ACCOUNTING => {
                let record: AccountingRecord = read::<proto::SnapshotAccounting, _>(kind, bytes)?;
                let key = record.key();
                if !state.accounting.add(record, state.level) {
                    return contradiction(format!("the record {key:?} is duplicated"));
                }
            }
            DRAINED_NODES => {
                let node: proto::DrainedNode = read_message(kind, bytes)?;
                state.drained.insert(NodeId(node.id));
            }
            NAT_RECORDS => state.nat_log.add(read::<proto::SnapshotNatRecord, _>(kind, bytes)?),
            LEASE_POLICIES => {
                let policy: LeasePolicy = read::<proto::SnapshotLeasePolicy, _>(kind, bytes)?;
                // `put` returns whether it has replaced a policy.
                if state.lease_policies.put(policy) {
                    return contradiction(format!("{:?} has two policies", policy.holder));
                }
            }
            USAGE => state.load_usage(read_message(kind, bytes)?)?,
            USAGE_MARKS => state.load_usage_mark(read_message(kind, bytes)?),
            CHECKPOINTS => state.load_checkpoint(read_message(kind, bytes)?)?,
            PAST_SESSIONS => state.past_sessions.load(kind, read_message(kind, bytes)?)?,
            TAKEOVERS => state.takeovers.load(read::<proto::SnapshotTakeover, _>(kind, bytes)?)?,
            HOLDS => state.load_hold(read::<proto::SnapshotHold, _>(kind, bytes)?),
            TUNNELS => state.load_tunnel(read::<proto::SnapshotTunnel, _>(kind, bytes)?),
            PLANS => state.plans = Arc::new(read::<proto::PlanSet, _>(kind, bytes)?),
            KEPT_LEASES => {
                state.kept_leases.insert(read::<proto::SnapshotKeptLease, _>(kind, bytes)?)
            }
            // Skipping an unknown kind would silently give this node another state than its peers have.
            _ => return Err(SnapshotError::UnknownSection(kind)),
        }
        Ok(())
    }

    /// Adds the records that depend on others, in the order of their dependencies.
    fn finish(self) -> Result<State, SnapshotError> {
        let Self { mut state, meta, pools, sessions, declined } = self;
        let [meta] =
            <[SnapshotMeta; 1]>::try_from(meta).map_err(|meta| SnapshotError::Meta(meta.len()))?;
        state.load_meta(meta)?;
        for quarantine in declined {
            state.quarantine_until(quarantine.address.into(), UnixMs(quarantine.until_ms));
        }
        for message in &pools {
            let pool = message.pool.clone().ok_or(CommandError::Missing("snapshot_pool.pool"));
            let pool = pool
                .and_then(Pool::try_from)
                .map_err(|source| SnapshotError::Record { kind: POOLS, source })?;
            state.load_pool(&pool)?;
        }
        for session in sessions {
            state.load_session(session)?;
        }
        for message in pools {
            state.load_freed(message)?;
        }
        Ok(state)
    }
}
