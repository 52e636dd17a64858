//! Process-wide state and membership operations that the API uses.

use crate::auth::connections::Connections;
use crate::monitoring::live::Live;
use crate::system::phase::Phase;
use api::types::operations::{RecoverRequest, Recovering, Restored};
use api::types::{InitPlan, InitResponse, JoinResponse};
use api::{ApiError, ByteStream, JoinTicket};
use context::node_config::Config;
use futures::future::BoxFuture;
use gateway::member::Member;
use model::{Secret, Tick};
use std::sync::Arc;
use tokio::sync::{SetOnce, watch};

/// Process-wide state that API operations read.
pub struct Process {
    /// Settings of this node.
    pub config: Config,
    /// Set once the node runs as a cluster member.
    pub member: SetOnce<Arc<Member>>,
    /// Token that proves read access to the data directory.
    pub bootstrap: Secret,
    /// Token signing key from the environment; overrides the replicated one.
    pub api_secret: Option<Secret>,
    /// Connection limits of the API listener.
    pub connections: Connections,
    /// Lifecycle phase of the node.
    pub phase: Phase,
    /// Start time of the process.
    pub started: Tick,
    /// Live metrics of this node.
    pub live: Live,
    /// Error that keeps the configured AiFw listener from running, if any.
    pub aifw_fault: watch::Sender<Option<String>>,
}

impl Process {
    /// Returns the number of entries in conntrack and in the flow table.
    #[must_use]
    pub fn tracked_flows(&self) -> u64 {
        let plane = self.member.get().and_then(|member| member.context.dataplane.as_ref());
        let tables = [dataplane::tracked_flows(), plane.and_then(|plane| plane.flow_table_usage())];
        tables.into_iter().flatten().map(|(entries, _)| entries).sum()
    }

    /// Returns whether this node is a member, even if its store is not open or is unusable.
    #[must_use]
    pub fn belongs(&self) -> bool {
        self.member.get().is_some() || self.config.data_dir.join("identity").exists()
    }

    /// Returns the reason why this member is out of service until it rejoins, if it is.
    #[must_use]
    pub fn out_of_service(&self) -> Option<String> {
        self.phase.reason()
    }
}

/// Operations that bootstrap, join or recover a cluster. They change the process itself, so the daemon implements them.
pub trait Membership: Send + Sync {
    /// Bootstraps a cluster with this node as its only member.
    fn init(&self, plan: InitPlan) -> BoxFuture<'_, Result<InitResponse, ApiError>>;
    /// Joins the cluster that a ticket names.
    fn join(&self, ticket: JoinTicket) -> BoxFuture<'_, Result<JoinResponse, ApiError>>;
    /// Creates a cluster from a backup.
    fn restore<'a>(
        &'a self,
        backup: ByteStream,
        key: &'a Secret,
        force: bool,
    ) -> BoxFuture<'a, Result<Restored, ApiError>>;
    /// Continues as a single-node cluster after a permanent loss of quorum.
    fn recover<'a>(
        &'a self,
        request: &'a RecoverRequest,
    ) -> BoxFuture<'a, Result<Recovering, ApiError>>;
    /// Rejoins under a new node ID, with a fresh copy of the replicated state.
    fn rejoin<'a>(
        &'a self,
        token: Option<&'a Secret>,
    ) -> BoxFuture<'a, Result<JoinResponse, ApiError>>;
}
