//! NTP synchronisation status of the system clock.

/// Returns whether an NTP daemon has marked the kernel clock as synchronised.
#[must_use]
pub fn clock_is_synchronised() -> bool {
    // SAFETY: all-zero is a valid timex, and `modes` = 0 makes the call read-only.
    let mut clock: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: `clock` lives through the call, which fills it.
    let state = unsafe { libc::adjtimex(&raw mut clock) };
    state >= 0 && clock.status & libc::STA_UNSYNC == 0
}
