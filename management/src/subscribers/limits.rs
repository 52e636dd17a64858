//! The state of the shared limits, as the API shows it.

pub(crate) mod congestion;
pub(crate) mod survey;

use crate::scan;
use api::ApiError;
use api::types::config::{LimitNode, LimitTree};
use api::types::limits::{
    LimitDetail, LimitList, LimitStatus, LimitTraffic, LimitedBy, SessionLimit, UnknownLimit,
};
use congestion::History;
use context::peer::request;
use context::settings::{Running, limit_tree, running};
use futures::future::join_all;
use gateway::member::Member;
use model::{Direction, DownAndUp, NodeId, NodeRole, Session};
use raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use subscribers::limit_loads::{FULL_SHARE_PERMILLE, Load, Loads};
use survey::Survey;

/// Timeout for a data node's loads.
const LOADS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of unknown names in a list.
const UNKNOWN_MAX: usize = 100;

pub(crate) fn find<'a>(tree: &'a LimitTree, name: &str) -> Result<&'a LimitNode, ApiError> {
    tree.get(name).ok_or_else(|| ApiError::not_found(format!("shared limit {name}")))
}

/// Everything from which the status of a limit is derived.
struct Report {
    state: Arc<State>,
    settings: Arc<Running>,
    tree: Arc<LimitTree>,
    survey: Survey,
    history: History,
    loads: BTreeMap<NodeId, Loads>,
    unreachable: Vec<String>,
}

impl Report {
    /// Queries the data nodes, and passes the report to `read` on a blocking thread.
    async fn with<T: Send + 'static>(
        member: &Member,
        state: Arc<State>,
        read: impl FnOnce(Self) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let context = &member.context;
        let settings = running(&state);
        let nodes = if settings.config.limits.is_empty() {
            Vec::new()
        } else {
            Vec::from_iter(state.nodes().filter(|node| node.role == NodeRole::Data))
        };
        let query = &request::LimitLoads;
        let responses = join_all(nodes.iter().map(|n| context.request(n.id, query, LOADS_TIMEOUT)));
        let responses = responses.await;
        let mut loads = BTreeMap::new();
        let mut unreachable = Vec::new();
        for (node, response) in nodes.into_iter().zip(responses) {
            match response {
                Ok(own) => {
                    loads.insert(node.id, own);
                }
                Err(_) => unreachable.push(node.name.clone()),
            }
        }
        let now = context.store.now();
        scan(move || {
            let tree = limit_tree(&state);
            let history = History::read(&state, now);
            let survey = Survey::of(&state, &tree);
            read(Self { state, settings, tree, survey, history, loads, unreachable })
        })
        .await
    }

    fn traffic(&self, limit: &LimitNode, direction: Direction) -> LimitTraffic {
        let members = self.survey.members(limit);
        let own = |(node, loads): (&NodeId, &Loads)| {
            let both: DownAndUp<Load> = (*loads.get(&limit.name)?).into();
            Some((*node, both[direction]))
        };
        let loads = || self.loads.iter().filter_map(own);
        // A former active node keeps the share that it had last.
        let active = loads().filter(|(node, _)| members.nodes.contains(node));
        let days = self.history.of(&limit.name).map(|(_, seconds)| seconds[direction]);
        let days = Vec::from_iter(days);
        LimitTraffic {
            rate_bps: limit.rate.bps(direction),
            load_bps: loads().map(|(_, load)| load.bps).sum(),
            share_permille: active
                .map(|(_, load)| load.share_permille)
                .fold(FULL_SHARE_PERMILLE, u16::min),
            subscribed_bps: members.subscribed_bps[direction],
            guaranteed_bps: members.guaranteed_bps[direction],
            bytes: loads().map(|(_, load)| load.bytes).sum(),
            dropped_packets: loads().map(|(_, load)| load.dropped).sum(),
            congested_today_s: days.last().copied().unwrap_or(0),
            congested_s: days.iter().sum(),
        }
    }

    fn status(&self, limit: &LimitNode) -> LimitStatus {
        let members = self.survey.members(limit);
        let config = &self.settings.config;
        let warnings = [
            members.split(limit, &self.state),
            members.excess_guarantee(limit).or_else(|| members.exhausted(limit)),
        ];
        LimitStatus {
            name: limit.name.clone(),
            description: config
                .limits
                .get(&limit.name)
                .map(|own| own.description.clone())
                .unwrap_or_default(),
            parent: self.tree.parent(limit).map(|parent| parent.name.clone()),
            depth: limit.depth,
            members: members.count,
            nodes: members.node_names(&self.state),
            up: self.traffic(limit, Direction::Up),
            down: self.traffic(limit, Direction::Down),
            warnings: warnings.into_iter().flatten().collect(),
        }
    }
}

/// Returns all limits.
///
/// # Errors
/// The scan of the sessions failed.
pub async fn list(member: &Member, state: Arc<State>) -> Result<LimitList, ApiError> {
    Report::with(member, state, |report| {
        let limits = Vec::from_iter(report.tree.limits().iter().map(|limit| report.status(limit)));
        let unknown = report.survey.unknown.into_iter().take(UNKNOWN_MAX);
        let unknown = unknown.map(|(name, sessions)| UnknownLimit { name, sessions }).collect();
        LimitList { count: limits.len(), limits, unknown, unreachable: report.unreachable }
    })
    .await
}

/// Returns one limit with its children and its history.
///
/// # Errors
/// There is no such limit.
pub async fn detail(
    member: &Member,
    state: Arc<State>,
    name: String,
) -> Result<LimitDetail, ApiError> {
    Report::with(member, state, move |report| {
        let limit = find(&report.tree, &name)?;
        let below = report.tree.limits()[limit.subtree()].iter();
        let children = below.filter(|other| other.parent == Some(limit.position));
        Ok(LimitDetail {
            limit: report.status(limit),
            children: children.map(|child| report.status(child)).collect(),
            days: report.history.days(&name),
            unreachable: report.unreachable.clone(),
        })
    })
    .await?
}

/// Returns a session's limit. `limited_by` is what its active node reports for the upload and the download.
pub(crate) fn of_session(
    state: &State,
    session: &Session,
    limited_by: DownAndUp<Option<LimitedBy>>,
) -> Option<SessionLimit> {
    let tree = limit_tree(state);
    let (limit, matched_by) = tree.of_session(session)?;
    let guaranteed = session.effective.guaranteed.unwrap_or_default();
    Some(SessionLimit {
        name: limit.name.clone(),
        parents: tree.upwards(limit).skip(1).map(|parent| parent.name.clone()).collect(),
        matched_by,
        guaranteed_down_bps: guaranteed.down_bps,
        guaranteed_up_bps: guaranteed.up_bps,
        down_limited_by: limited_by.down,
        up_limited_by: limited_by.up,
    })
}
