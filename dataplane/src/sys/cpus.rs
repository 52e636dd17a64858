//! The host's CPUs.

/// The administrator's mask of CPUs that handle interrupts.
const IRQ_AFFINITY: &str = "/proc/irq/default_smp_affinity";
const PRESENT: &str = "/sys/devices/system/cpu/present";

/// Returns the CPUs of a hexadecimal mask.
fn of_mask(mask: &str) -> Vec<u32> {
    let digits = mask.chars().rev().filter_map(|c| c.to_digit(16));
    let mut cpus = Vec::new();
    // Each digit stands for four CPUs, and the last digit for the lowest.
    for (first, digit) in (0_u32..).step_by(4).zip(digits) {
        for bit in 0..4_u32 {
            if digit >> bit & 1 == 1 {
                cpus.push(first + bit);
            }
        }
    }
    cpus
}

/// Returns the CPUs of a list such as `0-3,8`.
fn of_list(list: &str) -> Vec<u32> {
    let mut cpus = Vec::new();
    for part in list.trim().split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        if let Ok(first) = first.parse::<u32>()
            && let Ok(last) = last.parse::<u32>()
        {
            cpus.extend(first..=last);
        }
    }
    cpus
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
