//! Quorum leases: time-bounded permission for the owner of a redundancy group to serve it. They prevent split brain.
//!
//! Raft decides *who* owns a group (node and epoch); this protocol decides *until when* the owner may act. It bypasses
//! the Raft leader, so neither a dead leader nor a slow election interrupts a healthy owner. There are three engines,
//! all without I/O, clock or randomness:
//!
//! - [`Voter`], on every Raft member: promises a group to one node at a time, for [`Timing::lease`].
//! - [`Holder`], on every data node: renews the groups that it owns and computes the fence deadline.
//! - [`Sealer`], on the Raft leader: makes a quorum reject an old epoch, and waits for its promises to expire.
//!
//! # Safety: two fences are never open at once
//!
//! 1. *No voter has two live promises.* While one is live, the voter rejects every other node. It drops a promise early
//!    only for a [`Message::Release`] that the holder sent after its last renewal, and the holder closed its fence
//!    before sending it. A restarted voter makes no promise until any that it may have forgotten has expired
//!    ([`Timing::quarantine`]).
//! 2. *An open fence lies within a majority's live promises.* It is measured from before the renewals were sent, and is
//!    shorter than the promise by more than the clocks can drift ([`Timing`]).
//! 3. *Two majorities share a voter* if they belong to the same membership or to memberships adjacent in the Raft log,
//!    since one of two adjacent memberships is joint. For memberships further apart, let `T` be the time at which the
//!    successor of the older one was committed. From `T` on, a majority of the older one knows of the successor and
//!    reports it, and no holder that lacks the successor may count those voters; so whatever was counted before expires
//!    by `T + L`. A holder learns the newer membership only after `T`, and opens no closed fence within `L(1+d)` of
//!    learning a membership. (An open fence may stay open: if another fence were open too, it would have been open at
//!    `T`, when both needed the same majority.)
//!
//! The third point requires the following of the driver:
//!
//! - A [`Holder`] is given only *committed* memberships.
//! - A [`Voter`] is given the index of the newest membership *in its Raft log*, committed or not, before this node's
//!   acknowledgement of that entry can reach the leader.
//! - The leader waits `L(1+d)` between two changes of the voters.
//!
//! None of this needs a working disk. A node whose store has failed acknowledges no further entry, so the index that
//! its voter has still covers every membership that it acknowledged; it is like a node that Raft cannot reach. It keeps
//! voting and renewing. When it reopens its log, the index drops only to that of the verified log. A node whose log
//! fails verification may have lost a membership that it acknowledged, and must not vote.
//!
//! # Nodes with different timing
//!
//! Each voter promises for its own `L` and reports its [`Terms`]. A holder counts each promise for the shorter of the
//! two timings, so the second point still holds. For the others, `L` is the longest one involved:
//!
//! - A restarted voter also waits out the promises of its previous process ([`Voter::extend_quarantine`]).
//! - The leader's wait between two changes of the voters is that of the slowest timing. Each change adds or removes one
//!   voter, so any two memberships within that time have overlapping majorities.
//!
//! # Holds
//!
//! An owner that expects to lose its quorum commits a *hold* of duration `T` to the Raft log, and then keeps its fence
//! open without promises ([`Holder::hold`]). No other fence is open meanwhile:
//!
//! 1. *No newer owner exists.* The log accepts no new epoch until an entry has ended the hold. That entry is proposed
//!    either after the owner gave the hold up ([`Holder::end_hold`]), or by a node that applied the hold at least `T`
//!    ago. The owner counts from before it proposed the hold, and subtracts the drift.
//! 2. *No older owner gets a promise from a quorum.* A majority has the hold in its log, and each such voter rejects
//!    older epochs, also after a restart ([`Voter::observe_hold`]).
//! 3. *No earlier promise is still in use.* The hold takes effect only when a quorum has granted a renewal that was
//!    sent after the commit. Those promises outlast any that were made before it.
//!
//! # Continuation
//!
//! As an option, an owner keeps its fence open without promises while no other data node replies to its port probes
//! ([`Holder::on_probe_round`]). This rests on an assumption about the network: *between two running data nodes, a
//! request and its reply pass on some port within one renewal interval*. No other fence is open meanwhile:
//!
//! 1. *Continuation never opens a closed fence*, and advances an open one by no more than a lease.
//! 2. *A node opens a closed fence only after it has replied for long enough* that the owner has seen a reply, or has
//!    stalled until its fence closed.

mod config;
mod error;
mod holder;
mod membership;
#[cfg(test)]
mod model_check;
mod sealer;
mod voter;
mod wire;

pub use config::{Terms, Timing};
pub use error::{TimingError, WireError};
pub use holder::{Event, HoldGrant, Holder, LostReason, Others, ProbeRound, SENT_MAX};
pub use membership::Membership;
pub use sealer::{SealState, Sealer};
pub use voter::{GROUPS_MAX, Promise, Voter};
pub use wire::{Answer, GRANTS_MAX, Message, SealOutcome, WIRE_VERSION};
