//! Applies new rules to open flows: it blocks those that a session's new filters reject, and ends those whose NAT rule
//! has changed.
//!
//! Such entries stay in the table with a flag. Without its entry, a reply of a blocked flow would begin a new flow in the
//! other direction, which a rule against the initiator does not match.

use super::{FlowEntry, FlowTable, MAP};
use crate::ebpf::abi::FlowKey;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::netfilter::conntrack;
use crate::netfilter::ruleset::{Packet, Ruleset};
use crate::session_table::{Addresses, Holder};
use crate::sys::clock::tick;
use crate::sys::mutex::lock;
use model::SessionId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Deletes what conntrack has for the blocked flows of these packets. If it first saw one of their replies, it would pass
/// the initiator's packets as replies, before any rule.
pub(super) fn end_in_conntrack(blocked: &[Packet]) {
    conntrack::log_failure(conntrack::end_flows_of(blocked));
}

impl FlowTable {
    /// Returns the rules, or `None` until this process has loaded any.
    pub(crate) fn rules(&self) -> Option<Arc<Ruleset>> {
        lock(&self.rules).clone()
    }

    /// Sets the rules for later reviews, and for the entries that other nodes replicate.
    pub(crate) fn set_rules(&self, rules: Option<Arc<Ruleset>>) {
        *lock(&self.rules) = rules;
    }

    pub(super) fn holder(&self, entry: &FlowEntry) -> Option<Holder> {
        lock(&self.sessions).get(entry.session()).map(Holder::from)
    }

    /// Reviews every flow's translation, and has the filter rules judge the flows of the `refiltered` subscribers. Returns
    /// the entries that changed. Blocks.
    pub(crate) fn review_all(
        &self,
        refiltered: &Addresses,
    ) -> Result<Vec<FlowEntry>, DataplaneError> {
        self.change_each(|entry| {
            let is_refiltered = entry.ends().iter().any(|end| refiltered.holder(*end).is_some());
            if is_refiltered || entry.depends_on_rules() {
                self.review(entry.key, is_refiltered)
            } else {
                Ok(None)
            }
        })
    }

    /// Sends the next packet of each flow that these sessions began through the rules. Replies pass as before. Returns
    /// the entries that changed. Blocks.
    pub(crate) fn revoke_outbound(
        &self,
        sessions: &BTreeSet<SessionId>,
    ) -> Result<Vec<FlowEntry>, DataplaneError> {
        self.change_each(|entry| {
            if !sessions.contains(&entry.session()) {
                return Ok(None);
            }
            let Some(revoked) = entry.revoked() else { return Ok(None) };
            self.put(revoked).map(Some)
        })
    }

    /// Passes each live entry to `change`, and collects what that returns.
    fn change_each(
        &self,
        change: impl Fn(&FlowEntry) -> Result<Option<FlowEntry>, DataplaneError>,
    ) -> Result<Vec<FlowEntry>, DataplaneError> {
        let mut changed: Vec<FlowEntry> = Vec::new();
        let mut at = None;
        loop {
            let (slice, next) = self.slice(at)?;
            for entry in slice.iter().filter(|entry| entry.is_live()) {
                if let Some(new) = change(entry)? {
                    changed.push(new);
                }
            }
            at = next;
            if at.is_none() {
                break;
            }
        }
        let blocked: Vec<Packet> = changed.iter().filter_map(FlowEntry::blocked_packet).collect();
        end_in_conntrack(&blocked);
        Ok(changed)
    }

    fn put(&self, entry: FlowEntry) -> Result<FlowEntry, DataplaneError> {
        lock(&self.entries).insert(&entry.key, &entry.value, 0).map_err(map_error(MAP))?;
        Ok(entry)
    }

    /// Lets the blocked flows continue that the rules now accept. Returns the entries that changed. Blocks.
    pub(crate) fn review_blocked(&self) -> Result<Vec<FlowEntry>, DataplaneError> {
        let blocked = lock(&self.blocked).clone();
        blocked.into_iter().filter_map(|key| self.review(key, false).transpose()).collect()
    }

    /// Reviews one entry, and returns it if it changed.
    fn review(
        &self,
        key: FlowKey,
        is_refiltered: bool,
    ) -> Result<Option<FlowEntry>, DataplaneError> {
        let Ok(value) = lock(&self.entries).get(&key, 0) else {
            lock(&self.blocked).remove(&key);
            return Ok(None);
        };
        let entry = FlowEntry::new(key, value, tick());
        let reviewed = self.reviewed(&entry, self.holder(&entry), is_refiltered);
        if reviewed == entry {
            return Ok(None);
        }
        self.put(reviewed).map(Some)
    }

    /// Returns an entry as the current rules have it, and notes whether it is blocked.
    pub(super) fn reviewed(
        &self,
        entry: &FlowEntry,
        holder: Option<Holder>,
        is_refiltered: bool,
    ) -> FlowEntry {
        let reviewed = match self.rules() {
            Some(rules) => entry.under(&rules, holder, is_refiltered),
            None => *entry,
        };
        self.note_blocked(&reviewed);
        reviewed
    }

    pub(super) fn note_blocked(&self, entry: &FlowEntry) {
        let mut blocked = lock(&self.blocked);
        if entry.is_blocked() {
            blocked.insert(entry.key);
        } else {
            blocked.remove(&entry.key);
        }
    }
}
