//! Receive packet steering (RPS): spreads a NIC's first receive queue across all CPUs.
//!
//! NICs hash on IP addresses and find none in PPPoE frames, so all of those land in queue 0 and on one CPU. RPS hashes
//! past the PPPoE header, and keeps each flow on one CPU and so in order.

use std::fs;
use std::io;
use std::path::Path;

const INTERFACES: &str = "/sys/class/net";
/// The administrator's mask of CPUs that handle interrupts.
const IRQ_AFFINITY: &str = "/proc/irq/default_smp_affinity";

/// Whether an interface is a NIC. Virtual devices have no hardware queue selection.
pub(crate) fn is_nic(interface: &str) -> bool {
    Path::new(INTERFACES).join(interface).join("device").exists()
}

/// Enables RPS on the first queue of an interface, unless it is already configured. Returns whether it changed
/// anything.
///
/// # Errors
/// If the sysfs or procfs files cannot be read or written.
pub fn spread_first_queue(interface: &str) -> io::Result<bool> {
    let file = Path::new(INTERFACES).join(interface).join("queues/rx-0/rps_cpus");
    let set = match fs::read_to_string(&file) {
        // Uniprocessor kernels have no such file.
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        set => set?,
    };
    let is_set = set.contains(|c: char| c.is_ascii_hexdigit() && c != '0');
    let all = fs::read_to_string(IRQ_AFFINITY)?;
    let cpus: u32 = all.chars().filter_map(|c| c.to_digit(16)).map(u32::count_ones).sum();
    if is_set || cpus < 2 {
        return Ok(false);
    }
    fs::write(&file, all.trim())?;
    Ok(true)
}
