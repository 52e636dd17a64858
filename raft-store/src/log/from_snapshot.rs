//! Initialises the log of a store that is created from a snapshot.

use super::mark::Mark;
use super::verify::{KEY_COMMITTED, KEY_PURGED, KEY_VOTE, Opened, encode_position, encode_vote};
use super::{Position, StoredVote};
use std::io;

impl Opened {
    /// Records in an empty log that the snapshot covers everything up to `last`, and stores `vote`.
    pub(crate) fn begin_after(mut self, last: Position, vote: StoredVote) -> io::Result<()> {
        let engine = &self.engine;
        engine.meta_put(KEY_PURGED, &encode_position(last))?;
        engine.meta_put(KEY_COMMITTED, &encode_position(last))?;
        engine.meta_put(KEY_VOTE, &encode_vote(vote))?;
        engine.flush()?;
        self.mark_file.write(&Mark { last: Some(last), vote: Some(vote) }, true)
    }
}
