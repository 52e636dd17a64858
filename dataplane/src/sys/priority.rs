//! Scheduling of the thread that renews quorum leases.

/// The lowest real-time priority: above every ordinary thread, below the kernel's own.
const PRIORITY: libc::c_int = 1;

/// Requests real-time scheduling for the calling thread, so that load cannot delay a renewal past the lease. Returns
/// false and changes nothing without `CAP_SYS_NICE`.
pub fn raise_thread_priority() -> bool {
    let param = libc::sched_param { sched_priority: PRIORITY };
    // SAFETY: `param` lives through the call, which only reads it; 0 names the calling thread.
    unsafe {
        libc::sched_setscheduler(0, libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK, &raw const param)
            == 0
    }
}
