//! Hands what the first queue of a card receives to all processors.
//!
//! Cards choose a queue by IP addresses. They find none in PPPoE frames, which all come in the first one, and one processor
//! would do the whole work. The kernel looks behind the PPPoE header when it chooses a processor (receive packet steering),
//! and always chooses the same one for a flow, whose packets stay in their order.

use std::fs;
use std::io;
use std::path::Path;

const INTERFACES: &str = "/sys/class/net";
/// The processors that take part in interrupts, as the machine's administrator has set them.
const PROCESSORS: &str = "/proc/irq/default_smp_affinity";

/// Whether an interface is a card, and not made by software, which has no queue by addresses.
pub(crate) fn is_card(interface: &str) -> bool {
    Path::new(INTERFACES).join(interface).join("device").exists()
}

/// Spreads what the first queue of an interface receives, unless somebody has said where it goes. Returns whether it was
/// changed.
///
/// # Errors
/// What the system says.
pub fn spread_first_queue(interface: &str) -> io::Result<bool> {
    let file = Path::new(INTERFACES).join(interface).join("queues/rx-0/rps_cpus");
    let set = match fs::read_to_string(&file) {
        // A kernel for one processor has no such file.
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        set => set?,
    };
    let is_set = set.contains(|c: char| c.is_ascii_hexdigit() && c != '0');
    let all = fs::read_to_string(PROCESSORS)?;
    let processors: u32 = all.chars().filter_map(|c| c.to_digit(16)).map(u32::count_ones).sum();
    if is_set || processors < 2 {
        return Ok(false);
    }
    fs::write(&file, all.trim())?;
    Ok(true)
}
