//! Frozen encodings of holds.

use super::*;
use crate::state::Hold;

const REQUEST: HoldRequest =
    HoldRequest { group: GroupId(1), node: NodeId(7), epoch: Epoch(5), duration_s: 600 };

/// Returns one sample of each hold command.
pub(super) fn commands() -> [Command; 2] {
    [Command::Hold(REQUEST), Command::EndHold(HoldEnd { group: GroupId(1), up_to: Revision(9) })]
}

#[test]
fn only_a_hold_is_found_in_an_encoded_entry() {
    for command in super::commands() {
        let want = (command == Command::Hold(REQUEST)).then_some(REQUEST);
        let entry = Entry { at: UnixMs(1), client: None, trace: None, command };
        assert_eq!(HoldRequest::in_entry(&entry.encode()), want, "{}", entry.command.label());
    }
}

#[test]
fn a_hold_in_a_snapshot_is_frozen() {
    let hold = Hold { request: REQUEST, revision: Revision(9), at: UnixMs(3) };
    assert_frozen(
        vec![("hold".to_owned(), hold)],
        |hold| Into::<proto::SnapshotHold>::into(hold).encode_to_vec(),
        |bytes| proto::SnapshotHold::decode(bytes)?.try_into(),
    );
}
