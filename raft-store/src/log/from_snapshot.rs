//! A log that begins after a snapshot, for a store that was made from one.

use super::mark::Mark;
use super::verify::{KEY_COMMITTED, KEY_PURGED, KEY_VOTE, Opened, encode_position, encode_vote};
use super::{Position, StoredVote};
use std::io;

impl Opened {
    /// Notes in a new and empty log that everything up to `last` is in the snapshot, and that `vote` was given.
    pub(crate) fn begin_after(mut self, last: Position, vote: StoredVote) -> io::Result<()> {
        let engine = &self.engine;
        engine.meta_put(KEY_PURGED, &encode_position(last))?;
        engine.meta_put(KEY_COMMITTED, &encode_position(last))?;
        engine.meta_put(KEY_VOTE, &encode_vote(vote))?;
        engine.flush()?;
        self.mark_file.write(&Mark { last: Some(last), vote: Some(vote) }, true)
    }
}
