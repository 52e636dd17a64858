//! The data plane as the programmer sees it.

use dataplane::{
    Counters, Dataplane, DataplaneError, Drift, GroupConfig, LimitId, RemoteSubscribers, Services,
    SessionChange, SessionEntry, SharedLimit,
};
use model::firewall::{ClusterAccess, Firewall};
use model::{Ban, IpNet, SessionId, UnixMs};
use std::collections::{BTreeMap, BTreeSet};

/// The data plane operations that the programmer uses; mocked in tests.
pub trait Plane: Send + Sync + 'static {
    /// See [`Dataplane::set_groups`].
    fn set_groups(
        &self,
        groups: &[GroupConfig],
        foreign: RemoteSubscribers,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::apply`].
    fn apply(
        &self,
        changes: &[SessionChange],
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::reconcile`].
    fn reconcile(
        &self,
        desired: &[SessionEntry],
    ) -> impl Future<Output = Result<Drift, DataplaneError>> + Send;
    /// See [`Dataplane::set_bans`].
    ///
    /// # Errors
    /// The kernel rejected the update.
    fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError>;
    /// See [`Dataplane::set_shared_limits`].
    ///
    /// # Errors
    /// The kernel rejected the update.
    fn set_shared_limits(
        &self,
        limits: &[SharedLimit],
    ) -> Result<BTreeMap<String, LimitId>, DataplaneError>;
    /// See [`Dataplane::set_exempt_networks`].
    ///
    /// # Errors
    /// The kernel rejected the update.
    fn set_exempt_networks(&self, networks: &[IpNet]) -> Result<(), DataplaneError>;
    /// See [`Dataplane::counters`].
    fn counters(&self, id: SessionId) -> Option<Counters>;
    /// See [`Dataplane::set_services`].
    fn set_services(
        &self,
        services: &Services,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;
    /// See [`Dataplane::set_firewall`].
    fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send;

    /// See [`Dataplane::recheck_flows`].
    fn recheck_flows(
        &self,
        _sessions: BTreeSet<SessionId>,
    ) -> impl Future<Output = Result<(), DataplaneError>> + Send {
        async { Ok(()) }
    }
}

impl Plane for Dataplane {
    async fn recheck_flows(&self, sessions: BTreeSet<SessionId>) -> Result<(), DataplaneError> {
        Self::recheck_flows(self, sessions).await
    }

    async fn set_groups(
        &self,
        groups: &[GroupConfig],
        foreign: RemoteSubscribers,
    ) -> Result<(), DataplaneError> {
        Self::set_groups(self, groups, foreign).await
    }

    async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        Self::apply(self, changes).await
    }

    async fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        Self::reconcile(self, desired).await
    }

    fn set_bans(&self, bans: &[Ban]) -> Result<Drift, DataplaneError> {
        Self::set_bans(self, bans)
    }

    fn set_shared_limits(
        &self,
        limits: &[SharedLimit],
    ) -> Result<BTreeMap<String, LimitId>, DataplaneError> {
        Self::set_shared_limits(self, limits)
    }

    fn set_exempt_networks(&self, networks: &[IpNet]) -> Result<(), DataplaneError> {
        Self::set_exempt_networks(self, networks)
    }

    fn counters(&self, id: SessionId) -> Option<Counters> {
        Self::counters(self, id)
    }

    async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        Self::set_services(self, services).await
    }

    async fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        Self::set_firewall(self, firewall, cluster, at).await
    }
}
