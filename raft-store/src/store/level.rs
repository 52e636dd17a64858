//! Raises the cluster level once every member supports a higher one, and refuses newer commands until then.
//!
//! The *level* is the version of the replicated format. A member stops at an entry that it cannot decode, so during a
//! rolling upgrade the cluster stays at the old level. This build proposes commands from `LEVEL_OLDEST` to
//! `LEVEL_SUPPORTED`; a cluster below that range accepts no write from it until the level is raised.

use super::{Committed, Inner, ProposeError};
use crate::command::{Command, CommandError, LEVEL_OLDEST, LEVEL_SUPPORTED, Refusal, Reply};
use crate::net::{Lane, within};
use crate::raft::wire::proto;
use model::{NodeId, Revision};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Interval at which the leader polls the members while the cluster level is below its own.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a member's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the highest level that this node supports. It is lower on a simulated node of an older release.
pub(crate) fn supported() -> u32 {
    platform::simulated().and_then(|host| host.older_release()).unwrap_or(LEVEL_SUPPORTED)
}

/// Returns the result of a command that was not appended because some member does not support it.
pub(super) fn level_too_low() -> Committed {
    Committed { revision: Revision(0), reply: Reply::Refused(Refusal::LevelTooLow) }
}

/// Decodes a forwarded command. Returns `None` if it does not encode to the same bytes again: protobuf skips unknown
/// fields, so the log entry would differ from what the newer sender proposed.
pub(super) fn decode_exactly(bytes: &[u8]) -> Result<Option<Command>, CommandError> {
    let mut command = Command::decode(bytes)?;
    // A simulated node of the previous release lacks this check, and drops the fields that it does not know.
    if supported() < LEVEL_SUPPORTED {
        forget_newest_fields(&mut command);
        return Ok(Some(command));
    }
    if command.encode() == bytes {
        return Ok(Some(command));
    }
    tracing::warn!(
        command = command.label(),
        "refused a forwarded command with fields that this build does not know; finish the upgrade"
    );
    Ok(None)
}

/// Does what the decoder of the previous release would do. Only the simulation has such a node.
fn forget_newest_fields(command: &mut Command) {
    if let Command::PutPlans(plans) = command {
        *plans = plans.clone().without_checks();
    }
}

impl Inner {
    /// Returns the cluster level as far as this node has applied the log. It is 0 before the first entry.
    pub(super) fn level(&self) -> u32 {
        self.published.state.load().level()
    }

    /// Returns whether the cluster level is below the oldest that this build writes. A new store has no level yet.
    fn is_level_too_old(&self) -> bool {
        (1..LEVEL_OLDEST).contains(&self.level())
    }

    /// Waits until the store of an old release has been raised to a level that this build can write.
    pub(super) async fn wait_for_oldest_level(
        &self,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        if !self.is_level_too_old() {
            return Ok(());
        }
        let mut applied = self.published.applied.subscribe();
        match timeout_at(deadline, applied.wait_for(|_| !self.is_level_too_old())).await {
            Ok(Ok(_)) => Ok(()),
            // Nothing was proposed, whereas a timeout would mean that the outcome is unknown.
            Ok(Err(_)) | Err(_) => Err(self.no_leader()),
        }
    }

    /// Returns whether the cluster has the level that `command` needs. This node may lag behind the entry that raised
    /// the level, so it catches up with the leader before it returns false.
    pub(super) async fn has_level_for(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<bool, ProposeError> {
        if command.fits_level(self.level()) {
            return Ok(true);
        }
        match timeout_at(deadline, self.read_index()).await {
            Ok(Ok(_)) => Ok(command.fits_level(self.level())),
            // Nothing was proposed, whereas a timeout would mean that the outcome is unknown.
            Ok(Err(ProposeError::Timeout)) | Err(_) => Err(self.no_leader()),
            Ok(Err(error)) => Err(error),
        }
    }

    /// Asks a member for the highest level that it supports.
    pub(super) async fn level_of(&self, node: NodeId, lane: Lane) -> Option<u32> {
        let mut client = self.client(node, lane).ok()?;
        let response = within(RESPONSE_TIMEOUT, client.level(proto::LevelRequest {})).await;
        response.ok().map(|reply| reply.level)
    }

    /// Asks the other members for the highest level that each supports. A member that does not answer has `None`.
    async fn member_levels(&self) -> BTreeMap<NodeId, Option<u32>> {
        let requests = self
            .others()
            .into_iter()
            .map(|node| async move { (node, self.level_of(node, Lane::Forward).await) });
        futures::future::join_all(requests).await.into_iter().collect()
    }

    async fn raise_level(&self, from: u32, to: u32) {
        let command = Command::RaiseLevel { level: to };
        match self.propose(command, None, None, super::PROPOSE_TIMEOUT).await {
            Ok(committed) if committed.reply == Reply::Done => tracing::info!(
                event = "TANDEM-LEVEL-RAISED",
                from,
                to,
                "the members are upgraded; raised the cluster level"
            ),
            Ok(committed) => {
                tracing::warn!(reply = ?committed.reply, "raising the cluster level was refused")
            }
            Err(error) => tracing::debug!(%error, "cannot raise the cluster level yet"),
        }
    }
}

/// What the members' answers mean for the cluster level.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Keep,
    Raise(u32),
    /// This build cannot work with the release of that member.
    TooOld(NodeId),
}

/// Decides by the cluster `level`, the level that this node supports, and those of the other members.
fn verdict(level: u32, own: u32, members: &BTreeMap<NodeId, Option<u32>>) -> Verdict {
    let mut common = own;
    let mut have_all_answered = true;
    for (node, answer) in members {
        match *answer {
            // If the cluster level is high enough already, such a member stops by itself and this node can go on.
            Some(theirs) if theirs < LEVEL_OLDEST && level < LEVEL_OLDEST => {
                return Verdict::TooOld(*node);
            }
            Some(theirs) => common = common.min(theirs),
            None => have_all_answered = false,
        }
    }
    // A silent member may still need the present level, so a cluster that can serve waits for it. A cluster below the
    // oldest level must go on, because it could not even remove that member. An old build stops by itself when it
    // returns.
    let may_raise = have_all_answered || level < LEVEL_OLDEST;
    if may_raise && common > level { Verdict::Raise(common) } else { Verdict::Keep }
}

/// Runs until the cluster reaches this build's level or the store stops.
pub(super) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
        let level = inner.level();
        // The level never falls, so nothing is left to do.
        if level >= LEVEL_SUPPORTED {
            return;
        }
        // This node has not applied the cluster's first entry yet.
        if level == 0 {
            continue;
        }
        // Only the leader raises the level. A follower polls only below `LEVEL_OLDEST`, to learn whether it has been
        // installed beside members that are too old.
        if level >= LEVEL_OLDEST && !inner.leads() {
            continue;
        }

        match verdict(level, supported(), &inner.member_levels().await) {
            Verdict::Raise(to) if inner.leads() => inner.raise_level(level, to).await,
            Verdict::Raise(_) | Verdict::Keep => {}
            // That member keeps the level too low for this node to write anything, so the store stops with advice.
            Verdict::TooOld(node) => {
                let name = inner.published.state.load().node_name(node);
                return inner.fail(format!(
                    "{name} runs a release that is too old for this one, and the cluster is at level {level}. Install \
                     the release before this one on all nodes first, or stop them all and upgrade them together"
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::proto::{self, command::Kind};
    use prost::Message as _;
    use std::assert_matches;

    /// Field 2047 with the value 1, which no message has.
    const UNKNOWN_FIELD: [u8; 3] = [0xf8, 0x7f, 1];

    /// Returns the frozen encodings of commands, which are what released builds send.
    fn frozen_commands() -> Vec<(&'static str, Vec<u8>)> {
        let kinds = ["command.", "put_", "edit", "wish.", "with_login.", "account.", "routed.put_"];
        let lines = include_str!("../command/tests/frozen.txt").lines();
        let samples = lines.filter_map(|line| line.split_once(' '));
        let commands = samples.filter(|(name, _)| kinds.iter().any(|kind| name.starts_with(kind)));
        commands.map(|(name, bytes)| (name, hex::decode(bytes).unwrap())).collect()
    }

    /// Wraps `body` as the length-delimited field `number`.
    fn field(number: u32, body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(number, &body.to_vec(), &mut bytes);
        bytes
    }

    #[test]
    fn a_silent_member_holds_the_level_only_while_the_cluster_can_serve() {
        const ANCIENT: u32 = 9;
        let rows = [
            (LEVEL_OLDEST, Some(LEVEL_SUPPORTED), Verdict::Raise(LEVEL_SUPPORTED)),
            (LEVEL_OLDEST, Some(LEVEL_OLDEST), Verdict::Keep),
            (LEVEL_OLDEST, None, Verdict::Keep),
            // It stops by itself, and must not take this node with it.
            (LEVEL_OLDEST, Some(ANCIENT), Verdict::Keep),
            (ANCIENT, Some(LEVEL_SUPPORTED), Verdict::Raise(LEVEL_SUPPORTED)),
            (ANCIENT, Some(LEVEL_OLDEST), Verdict::Raise(LEVEL_OLDEST)),
            (ANCIENT, None, Verdict::Raise(LEVEL_SUPPORTED)),
            (ANCIENT, Some(ANCIENT), Verdict::TooOld(NodeId(3))),
        ];
        for (level, third, want) in rows {
            let members = BTreeMap::from([(NodeId(2), Some(LEVEL_SUPPORTED)), (NodeId(3), third)]);
            assert_eq!(verdict(level, LEVEL_SUPPORTED, &members), want, "{level}, {third:?}");
        }
    }

    #[test]
    fn the_leader_accepts_every_command_of_the_released_builds() {
        let commands = frozen_commands();
        assert!(commands.len() >= 75, "{} samples", commands.len());
        for (name, bytes) in commands {
            assert_matches!(decode_exactly(&bytes), Ok(Some(_)), "{name}");
        }
    }

    #[test]
    fn the_leader_refuses_a_command_of_which_it_would_drop_a_field() {
        const PUT_SUBSCRIBER: u32 = 6;
        let user = proto::Subscriber { username: "alice".into(), ..Default::default() };
        let user = user.encode_to_vec();
        let known = field(PUT_SUBSCRIBER, &user);
        assert_matches!(decode_exactly(&known), Ok(Some(Command::PutSubscriber(_))));
        // `Acquire` shares its message with `Place`, and does not read the reason.
        let acquire = proto::Acquire { reason: 1, ..Default::default() };
        let rows = [
            ("in the command", [&known[..], &UNKNOWN_FIELD].concat()),
            ("in a nested message", field(PUT_SUBSCRIBER, &[&user[..], &UNKNOWN_FIELD].concat())),
            (
                "known but unread",
                proto::Command { kind: Some(Kind::Acquire(acquire)) }.encode_to_vec(),
            ),
        ];
        for (place, bytes) in rows {
            assert!(Command::decode(&bytes).is_ok(), "{place}");
            assert_eq!(decode_exactly(&bytes), Ok(None), "{place}");
        }
    }
}
