//! Applies log entries to the state. This is deterministic: the same entries give the same state, replies and changes
//! on every node and in every build.
//!
//! A *revision* is the index of a log entry. A *group* is a set of sessions that fail over together. The *cluster
//! level* is the version of the replicated format that every member supports.

use super::clients::Lookup;
use super::plans::Outdated;
use super::{JoinToken, State};
use crate::change::Change;
use crate::command::{Command, Entry, Refusal, Reply, RequestId};
use model::{GroupId, Revision};
use std::collections::BTreeSet;

/// The effects accumulated while applying one entry.
pub(super) struct Effects {
    pub(super) revision: Revision,
    pub(super) changes: Vec<Change>,
    /// Groups whose sessions or settings changed.
    touched: BTreeSet<GroupId>,
    pub(super) outdated: Outdated,
}

impl Effects {
    pub(super) fn new(revision: Revision) -> Self {
        Self {
            revision,
            changes: Vec::new(),
            touched: BTreeSet::new(),
            outdated: Outdated::default(),
        }
    }

    /// Merges the effects of a part of the entry that was applied to a trial copy.
    pub(super) fn join(&mut self, part: Self) {
        self.changes.extend(part.changes);
        self.touched.extend(part.touched);
        self.outdated.is_all |= part.outdated.is_all;
        self.outdated.sessions.extend(part.outdated.sessions);
        self.outdated.customers.extend(part.outdated.customers);
    }

    pub(super) fn push(&mut self, change: Change) {
        self.changes.push(change);
    }

    /// Marks a group as changed, so that the data plane must catch up with this revision.
    pub(super) fn touch(&mut self, group: GroupId) {
        self.touched.insert(group);
    }
}

impl State {
    /// Applies one entry. Never fails: an invalid command changes nothing and gets a refusal as its reply. The changes
    /// are for the change feed, from which the rest of the node follows the state.
    pub fn apply(&mut self, revision: Revision, entry: &Entry) -> (Reply, Vec<Change>) {
        self.advance(revision);
        // Keep time monotonic even if a new leader's clock lags.
        self.time = self.time.max(entry.at);

        // A retried proposal can be in the log more than once, and must be executed only once.
        if let Some(RequestId { client, sequence }) = entry.client {
            match self.clients.look_up(client, sequence) {
                Lookup::New => {}
                Lookup::Reply(reply) => return ((*reply).clone(), Vec::new()),
                // The cached reply has been evicted. The request may have been executed, so it must not run again.
                Lookup::TooOld => return (Reply::Refused(Refusal::SequenceTooOld), Vec::new()),
            }
        }

        let mut effects = Effects::new(revision);
        let reply = self.run(&entry.command, &mut effects).unwrap_or_else(Reply::Refused);
        // Handlers only note the sessions whose rates, filters or routes may be outdated, for example after a change of
        // a plan. Those are derived again here, after the whole command.
        self.update_policies(&mut effects);

        // A node can take over a group only once its data plane has reached the group's revision.
        for id in effects.touched {
            if let Some(group) = self.groups.get_mut(&id) {
                debug_assert!(group.revision <= revision, "the revision of group {id} decreased");
                group.revision = revision;
            }
        }

        if let Some(RequestId { client, sequence }) = entry.client {
            self.clients.remember(client, sequence, revision, reply.clone());
        }
        (reply, effects.changes)
    }

    /// Returns the commands that would be refused as parts of one entry. Unlike [`State::apply`], this leaves out the
    /// update of the sessions' terms, which cannot fail and may concern every session.
    #[must_use]
    pub fn refusals<'a>(&self, commands: &'a [Command]) -> Vec<(&'a Command, Refusal)> {
        let mut copy = self.clone();
        let revision = Revision(self.applied.0 + 1);
        copy.advance(revision);
        let mut effects = Effects::new(revision);
        let mut refusals = Vec::new();
        for command in commands {
            if let Err(refusal) = copy.run(command, &mut effects) {
                refusals.push((command, refusal));
            }
        }
        refusals
    }

    /// Advances the revision for an entry without a command: a blank entry or a membership change.
    pub fn advance(&mut self, revision: Revision) {
        self.applied = self.applied.max(revision);
    }

    /// Executes a command. Every handler refuses before it changes anything, because a refusal is not rolled back. An
    /// arm returns early if its handler has a reply of its own; the others reply `Done`.
    pub(super) fn run(
        &mut self,
        command: &Command,
        effects: &mut Effects,
    ) -> Result<Reply, Refusal> {
        // `Bootstrap` creates the cluster and sets its level, so the two checks below cannot apply to it.
        if let Command::Bootstrap(bootstrap) = command {
            return self.bootstrap(bootstrap, effects);
        }
        if self.cluster.is_none() {
            return Err(Refusal::NotBootstrapped);
        }
        // A member that runs the previous release could not apply a command of the newest level.
        if !command.fits_level(self.level) {
            return Err(Refusal::LevelTooLow);
        }

        match command {
            // Not reached: `bootstrap` above refuses a second one itself.
            Command::Bootstrap(_) => return Err(Refusal::AlreadyBootstrapped),
            Command::PutNode(node) => self.put_node(node, effects)?,
            Command::RemoveNode(id) => self.remove_node(*id, effects)?,
            Command::PutGroup(group) => self.put_group(group, effects)?,
            Command::RemoveGroup(id) => self.remove_group(*id, effects)?,
            Command::PutPool(pool) => self.put_pool(pool, effects)?,
            Command::EditPool { pool, removed } => self.edit_pool(pool, removed, effects)?,
            Command::RemovePool(name) => self.remove_pool(name, effects)?,
            Command::PutSubscriber(subscriber) => self.put_subscriber(subscriber, effects)?,
            Command::PutSubscribers(all) => self.put_subscribers(all, effects)?,
            Command::RemoveSubscriber(username) => self.remove_subscriber(username, effects)?,
            Command::DismissCustomers(names) => self.dismiss_customers(names, effects),
            Command::RemovePassword(username) => self.remove_password(username, effects)?,
            Command::PutApiUser(user) => self.put_api_user(user, effects)?,
            Command::RemoveApiUser(username) => self.remove_api_user(username, effects)?,
            Command::ChangeApiUser { username, user, expect } => {
                self.change_api_user(username, user.as_deref(), *expect, effects)?;
            }
            Command::Acquire { group, node, epoch } => {
                return self.acquire(*group, *node, *epoch, None, effects);
            }
            Command::Place { group, node, epoch, reason } => {
                return self.acquire(*group, *node, *epoch, Some(*reason), effects);
            }
            Command::NoteGap(note) => self.note_gap(note),
            Command::Hold(request) => self.put_hold(*request, effects.revision)?,
            Command::EndHold(end) => self.end_hold(*end)?,
            Command::EndTunnel(end) => self.end_tunnel(*end)?,
            Command::Sessions(batch) => return self.session_batch(batch, effects),
            Command::AddPortBlock(session) => self.add_port_block(*session, effects)?,
            Command::PutPlans(plans) => self.put_plans(plans, effects)?,
            Command::SetRate { session, rate } => self.set_rate(*session, *rate, effects)?,
            Command::ResetRate(session) => self.reset_rate(*session, effects)?,
            Command::Disconnect { session, reason } => {
                self.disconnect(*session, *reason, effects)?;
            }
            Command::Expire => self.expire(effects),
            Command::PutJoinToken { hash, role, expires_at, issuer } => {
                let token =
                    JoinToken { role: *role, expires_at: *expires_at, issuer: issuer.clone() };
                self.put_join_token(hash, token, effects)?;
            }
            Command::RevokeJoinToken { hash } => self.revoke_join_token(hash, effects)?,
            Command::UseJoinToken { hash, node } => {
                return self.use_join_token(hash, node, effects);
            }
            Command::RaiseLevel { level } => self.raise_level(*level, effects),
            Command::Documents(batch) => return self.document_batch(batch, effects),
            Command::PutStatic(put) => return self.put_static(put, effects),
            Command::RemoveStatic(address) => self.remove_static(*address, effects)?,
            Command::EditStatic { address, edit } => {
                return self.edit_static(*address, *edit, effects);
            }
            Command::EditLease { address, edit } => self.edit_lease(*address, *edit, effects)?,
            Command::PutBan { network, scope } => self.put_ban(*network, *scope, effects)?,
            Command::RemoveBan { network, scope } => self.remove_ban(*network, *scope, effects)?,
            Command::DrainNode { node, drained } => self.drain_node(*node, *drained, effects)?,
            Command::Account(update) => self.account(update)?,
            Command::NoteDay(note) => self.note_day(note)?,
            Command::ChangeTerms(change) => self.change_terms(change, effects)?,
            Command::CheckSession { session, revision } => {
                self.check_session(*session, *revision)?;
            }
        }
        Ok(Reply::Done)
    }
}
