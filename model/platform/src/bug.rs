//! Bugs that the simulation and the reference model plant in the product's code, to prove that they find them.

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A node proposes a command without checking the cluster level.
    LevelUnchecked,
    /// Counters do not resume from their checkpoints.
    CountersFromZero,
    /// A snapshot that cannot be written stops the store.
    SnapshotFailureStopsStore,
    /// Leadership goes to nodes with a disk fault, without backoff.
    TransferToUnhealthy,
    /// The log acknowledges entries before the flush.
    AckBeforeSync,
    /// A hold is not loaded from a snapshot.
    HoldForgotten,
    /// A snapshot is not synced before it replaces the log.
    SnapshotUnsynced,
    /// The fence stays open for longer than the voters have promised.
    FenceOutlastsLease,
    /// An owner releases its promises without closing the fence.
    ReleaseWithOpenFence,
    /// A linearizable read does not ask the leader.
    StaleRead,
    /// Lease datagrams use only the management network.
    SinglePath,
    /// The former owner does not send its final counters.
    FinalCountersUnsent,
    /// One access port without carrier makes a node unable to serve.
    PortStopsNode,
    /// A node that loses carrier releases its groups, even without a quorum.
    ReleaseOnCarrierLoss,
    /// An owner that is cut off from Raft keeps its groups.
    CutOffOwnerStays,
    /// An owner keeps a group whose access port is silent.
    SilentPortIgnored,
    /// An owner continues without a quorum although another data node replies.
    ContinuesWhileOthersReply,
    /// An owner takes a hold although the other voters hear each other.
    HoldWhileOthersHear,
    /// The leader does not resend the entries that a reverted disk has lost.
    RevertedLogIgnored,
    /// An owner assumes that every voter has its own timer profile.
    ProfilesAssumedEqual,
    /// The Access-Accept of a DHCP renewal is ignored, unless it follows a reject.
    RenewalIgnoresReply,
    /// A DHCP client stays in its pool although RADIUS names another.
    PoolNeverChanges,
    /// A Filter-Id that is a plan or a rate leaves the filters.
    FilterIdKeepsBlock,
    /// A CoA lifts the restriction of a rejected session.
    CoaLiftsReject,
    /// A rate for one direction makes the other unlimited.
    OneWayRate,
    /// Two sessions have the same routed network.
    RouteGivenTwice,
    /// A DHCP customer stays offline after its suspension is lifted.
    EnableIgnored,
    /// A packet does not restore the session of a DHCP client.
    PacketIgnored,
    /// A customer is found only by the exact spelling of its name.
    ExactSpelling,
    /// The Session-Timeout of a CoA counts from the start of the session.
    TimeoutFromStart,
}

#[cfg(feature = "simulation")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

impl Bug {
    /// Returns whether the running simulation has planted this bug. Always false in `bngd`.
    #[inline]
    #[must_use]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "simulation")]
        if PLANTED.get() == Some(self) {
            return true;
        }
        crate::simulated().is_some_and(|host| host.bug() == Some(self))
    }

    /// Plants this bug in the calling thread, for code that runs without a simulated machine.
    #[cfg(feature = "simulation")]
    pub fn plant(self) {
        PLANTED.set(Some(self));
    }
}
