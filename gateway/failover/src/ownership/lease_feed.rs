//! Passes committed changes of ownership, members and groups to the lease thread.
//!
//! The owner of a subscriber group forwards only while a majority grants it a short quorum lease. The lease thread
//! renews that lease, votes on those of other nodes, and does not read the replicated state itself. The epoch counts a
//! group's owners.

use context::NodeContext;
use model::{GroupId, NodeId};
use quorum_lease::Timing;
use raft_store::Change;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// Acquires and releases quorum leases on a data node as ownership changes are committed.
///
/// Ownership recorded before startup is ignored. The promises to a restarted node may have expired, so only a new log
/// entry makes it an owner.
pub async fn follow(context: NodeContext, timing: Timing) {
    let mut from = context.store.state().applied();
    loop {
        // If the changes since `from` are no longer kept, continue from the current state.
        let Ok(mut feed) = context.store.changes(from) else {
            from = context.store.state().applied();
            continue;
        };
        while let Ok(batch) = feed.next().await {
            from = batch.revision;
            for change in &batch.changes {
                if let Change::OwnerChanged { group, owner, epoch, previous } = change {
                    if *owner == context.me {
                        context.lease.acquire(*group, *epoch);
                    } else if *previous == Some(context.me) {
                        // Forward until the new owner requests the lease, so that the gap is one exchange of datagrams.
                        // After one renewal interval the group is released anyway.
                        context.lease.hand_over(*group, timing.renew).await;
                    }
                } else if let Change::GroupChanged(group) = change
                    && context.store.state().group(*group).and_then(|g| g.owner) != Some(context.me)
                {
                    // The group was deleted (and possibly recreated with the same ID), or its owner was removed.
                    context.lease.release(*group);
                }
            }
            // Lease renewals share this thread and must not wait behind a long backlog.
            tokio::task::yield_now().await;
        }
        // The feed has ended, because this task lagged or because the store has stopped. Only the latter is final.
        if context.store.status().has_changed().is_err() {
            return;
        }
    }
}

/// Forwards membership and group changes to the lease thread.
pub async fn feed_lease(context: NodeContext) {
    let mut raft = context.store.status();
    let mut applied = context.store.applied();
    let mut committed = quorum_lease::Membership::default();
    let mut published = None;
    loop {
        let status = raft.borrow_and_update().clone();
        applied.borrow_and_update();
        let state = context.store.state();
        let groups: BTreeSet<GroupId> = state.groups().map(|g| g.id).collect();
        let peers: BTreeMap<NodeId, SocketAddr> =
            state.nodes().filter(|n| n.id != context.me).map(|n| (n.id, n.lease_addr)).collect();

        // The lease counts its quorums in a membership only once that is committed, because Raft may still discard it
        // before. The index of the newest membership is passed too: this node's voter reports it, so that an owner
        // notices when its own membership is out of date.
        let newest = &status.membership;
        // Equal indexes count too: a new cluster's first membership is entry 0.
        if status.committed >= newest.log_index && newest.log_index >= committed.log_index {
            committed = context::lease::membership(newest);
        }
        // This runs for every log entry, and few entries change these values.
        let current = (groups, peers, newest.log_index, committed.clone());
        if published.as_ref() != Some(&current) {
            let (groups, peers, newest_index, membership) = &current;
            context.lease.set_groups(groups.clone());
            context.lease.set_peers(peers.clone());
            context.lease.set_membership(*newest_index, membership.clone());
            published = Some(current);
        }
        tokio::select! {
            r = raft.changed() => if r.is_err() { return },
            r = applied.changed() => if r.is_err() { return },
        }
    }
}
