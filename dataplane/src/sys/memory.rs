//! The host's memory.

/// Returns the host's total RAM. It is read from `/proc/meminfo`, where a system container shows its own limit.
pub(crate) fn total_bytes() -> u64 {
    total_in(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default()).unwrap_or(0)
}

fn total_in(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(total.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_read_in_bytes() {
        assert_eq!(total_in("MemTotal:       8388608 kB\nMemFree: 1 kB\n"), Some(8 << 30));
        assert_eq!(total_in(""), None);
    }
}
