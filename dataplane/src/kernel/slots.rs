//! Group slots: each group's index in the eBPF maps. The assignment is stored in the kernel and survives restarts.

use crate::ebpf::abi::GROUPS_MAX;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use model::GroupId;
use std::collections::BTreeMap;

/// Reads the slots that a previous process assigned.
pub(super) fn restore_slots(maps: &Maps) -> Result<BTreeMap<GroupId, u8>, DataplaneError> {
    let mut slots = BTreeMap::new();
    for slot in 0..u8::try_from(GROUPS_MAX).unwrap_or(u8::MAX) {
        let group = maps.groups.get(&u32::from(slot), 0).map_err(map_error("group_info"))?;
        if group.known != 0 {
            slots.insert(GroupId(group.id), slot);
        }
    }
    Ok(slots)
}

/// Returns the slot of a group, the lowest free one for a new group.
pub(super) fn slot_of(
    slots: &mut BTreeMap<GroupId, u8>,
    group: GroupId,
) -> Result<u8, DataplaneError> {
    if let Some(&slot) = slots.get(&group) {
        return Ok(slot);
    }
    let max = u8::try_from(GROUPS_MAX).unwrap_or(u8::MAX);
    let slot = (0..max)
        .find(|slot| !slots.values().any(|used| used == slot))
        .ok_or(DataplaneError::TooManyGroups { group, max: GROUPS_MAX })?;
    slots.insert(group, slot);
    Ok(slot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn groups_take_the_lowest_free_slot_until_none_is_left() {
        let mut slots = BTreeMap::from([(GroupId(1), 0), (GroupId(2), 2)]);
        assert_eq!(slot_of(&mut slots, GroupId(3)).unwrap(), 1);
        assert_eq!(slot_of(&mut slots, GroupId(2)).unwrap(), 2);
        for id in 4..=64 {
            slot_of(&mut slots, GroupId(id)).unwrap();
        }
        let refused = slot_of(&mut slots, GroupId(65));
        assert_matches!(refused, Err(DataplaneError::TooManyGroups { max: 64, .. }));
    }
}
