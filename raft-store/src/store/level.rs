//! Raises the cluster level once every member supports a higher one, and refuses newer commands until then.

use super::{Committed, Inner, ProposeError};
use crate::command::{Command, CommandError, LEVEL_CUSTOMERS, LEVEL_SUPPORTED, Refusal, Reply};
use crate::net::{Lane, within};
use crate::raft::wire::proto;
use model::{NodeId, Revision, Subscriber};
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
    let command = Command::decode(bytes)?;
    if let Command::PutSubscriber(user) = &command
        && supported() < LEVEL_CUSTOMERS
    {
        // Simulates a release that does not know these fields.
        let user = Subscriber { plan: String::new(), note: String::new(), ..user.clone() };
        return Ok(Some(Command::PutSubscriber(user)));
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

impl Inner {
    /// Returns whether the cluster has reached `level`. This node may lag behind the entry that raised the level, so it
    /// catches up with the leader before it returns false.
    pub(super) async fn has_level(
        &self,
        level: u32,
        deadline: Instant,
    ) -> Result<bool, ProposeError> {
        let is_reached = || self.published.state.load().level() >= level;
        if is_reached() {
            return Ok(true);
        }
        match timeout_at(deadline, self.read_index()).await {
            Ok(Ok(_)) => Ok(is_reached()),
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

    /// Returns the highest level that all members support, or `None` if one does not respond.
    ///
    /// An older build that joins later stops, like a member that missed the upgrade.
    async fn common_level(&self) -> Option<u32> {
        let responses = self.others().into_iter().map(|node| self.level_of(node, Lane::Forward));
        let responses = futures::future::join_all(responses).await;
        responses.into_iter().try_fold(supported(), |least, level| Some(least.min(level?)))
    }
}

/// Runs until the cluster reaches this build's level or the store stops.
pub(super) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
        let level = inner.published.state.load().level();
        if level >= LEVEL_SUPPORTED {
            return;
        }
        if level == 0 || !inner.leads() {
            continue;
        }
        let Some(common) = inner.common_level().await.filter(|common| *common > level) else {
            continue;
        };
        let raised = inner.propose(
            Command::RaiseLevel { level: common },
            None,
            None,
            super::PROPOSE_TIMEOUT,
        );
        match raised.await {
            Ok(committed) if committed.reply == Reply::Done => tracing::info!(
                event = "TANDEM-LEVEL-RAISED",
                from = level,
                to = common,
                "all members are upgraded; raised the cluster level"
            ),
            Ok(committed) => {
                tracing::warn!(reply = ?committed.reply, "raising the cluster level was refused")
            }
            Err(error) => tracing::debug!(%error, "cannot raise the cluster level yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::proto::{self, command::Kind};
    use prost::Message as _;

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
    fn the_leader_accepts_every_command_of_the_released_builds() {
        let commands = frozen_commands();
        assert!(commands.len() >= 75, "{} samples", commands.len());
        for (name, bytes) in commands {
            assert!(matches!(decode_exactly(&bytes), Ok(Some(_))), "{name}");
        }
    }

    #[test]
    fn the_leader_refuses_a_command_of_which_it_would_drop_a_field() {
        const PUT_SUBSCRIBER: u32 = 6;
        let user = proto::Subscriber { username: "alice".into(), ..Default::default() };
        let user = user.encode_to_vec();
        let known = field(PUT_SUBSCRIBER, &user);
        assert!(matches!(decode_exactly(&known), Ok(Some(Command::PutSubscriber(_)))));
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
