//! Further CGNAT port blocks for sessions that run out of ports.

use super::State;
use super::apply::Effects;
use crate::command::Refusal;
use model::{ExtraBlock, NatBlock, Session, SessionId};
use std::sync::Arc;

impl State {
    /// Returns the block that [`crate::Command::AddPortBlock`] would give a session, if its pool allows another and its
    /// public address has one. All blocks of a session are on one address (RFC 6888 REQ-2).
    #[must_use]
    pub fn next_port_block(&self, session: &Session) -> Option<NatBlock> {
        let allowed = self.pool(&session.pool)?.nat.as_ref()?.extra_blocks;
        let first = session.nat.filter(|_| session.extra_blocks.len() < allowed.into())?;
        self.nat_space(&session.pool)?
            .extra_for(first, self.time, |block| self.nat_log.released_at(block))
    }

    pub(super) fn add_port_block(
        &mut self,
        id: SessionId,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(id).map(Arc::clone).ok_or(Refusal::UnknownSession)?;
        let block = self.next_port_block(&session);
        let block = block.filter(|block| {
            self.nat_space_mut(&session.pool).is_some_and(|space| space.take(*block))
        });
        let block = block.ok_or_else(|| Refusal::NatExhausted { pool: session.pool.clone() })?;
        self.by_nat.insert((block.public, block.first_port), id);
        let extra = ExtraBlock { block, since: self.time };
        self.change(&session, effects, |new| new.extra_blocks.push(extra));
        Ok(())
    }
}
