//! The Raft timers of each profile.

use context::node_config::Profile;
use raft_store::RaftTiming;
use std::time::Duration;

/// Returns the Raft timers of a profile.
pub fn raft_timing(profile: Profile) -> RaftTiming {
    let ms = Duration::from_millis;
    match profile {
        Profile::Fastest | Profile::Fast => {
            RaftTiming { heartbeat: ms(15), election_min: ms(60), election_max: ms(100) }
        }
        Profile::Default => {
            RaftTiming { heartbeat: ms(30), election_min: ms(120), election_max: ms(200) }
        }
        Profile::Wan => {
            RaftTiming { heartbeat: ms(150), election_min: ms(1000), election_max: ms(2000) }
        }
    }
}
