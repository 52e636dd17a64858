//! The host's CPUs.

/// The administrator's mask of CPUs that handle interrupts.
const IRQ_AFFINITY: &str = "/proc/irq/default_smp_affinity";
const PRESENT: &str = "/sys/devices/system/cpu/present";

/// Returns the CPUs of a hexadecimal mask.
fn of_mask(mask: &str) -> Vec<u32> {
    let digits = (0..).step_by(4).zip(mask.chars().rev().filter_map(|c| c.to_digit(16)));
    let set = |(first, digit): (u32, u32)| {
        (0..4).filter(move |bit| digit >> bit & 1 == 1).map(move |bit| first + bit)
    };
    digits.flat_map(set).collect()
}

/// Returns the CPUs of a list such as `0-3,8`.
fn of_list(list: &str) -> Vec<u32> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').filter_map(range).flatten().collect()
}

/// Returns the CPUs that the machine has, online or not. A hypervisor may allow for many more.
pub(crate) fn present() -> Vec<u32> {
    of_list(&std::fs::read_to_string(PRESENT).unwrap_or_default())
}

/// Returns the online CPUs that may handle interrupts.
pub(crate) fn for_interrupts() -> Vec<u32> {
    let allowed = std::fs::read_to_string(IRQ_AFFINITY).map(|mask| of_mask(&mask)).ok();
    let mut cpus = aya::util::online_cpus().unwrap_or_default();
    cpus.retain(|cpu| allowed.as_ref().is_none_or(|allowed| allowed.contains(cpu)));
    cpus
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_is_read_from_its_last_digit() {
        assert_eq!(of_mask("3\n"), [0, 1]);
        assert_eq!(of_mask("01,0000001e"), [1, 2, 3, 4, 32]);
    }

    #[test]
    fn a_list_has_ranges_and_single_cpus() {
        assert_eq!(of_list("0-2,8\n"), [0, 1, 2, 8]);
        assert_eq!(of_list(""), [0; 0]);
    }
}
