//! Whether somebody keeps the wall clock right.

/// Returns whether the kernel says that its clock is synchronised, as NTP daemons tell it.
#[must_use]
pub fn clock_is_synchronised() -> bool {
    // SAFETY: plain integers, for which all zeroes is a value; zero modes change nothing.
    let mut clock: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: `clock` lives through the call, which fills it.
    let state = unsafe { libc::adjtimex(&raw mut clock) };
    state >= 0 && clock.status & libc::STA_UNSYNC == 0
}
