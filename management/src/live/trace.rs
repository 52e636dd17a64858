//! Recent per-second host samples for AiFw's dashboard, which plots raw counters per interface.

use crate::host::{self, DiskCounts, InterfaceCounters};
use std::collections::VecDeque;

/// The host's counters and load at one second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trace {
    /// CPU utilization.
    pub cpu_percent: f64,
    /// Used memory in bytes.
    pub memory_used: u64,
    /// Used memory as a share of the total.
    pub memory_percent: f64,
    /// Counters by interface name.
    pub interfaces: Vec<(String, InterfaceCounters)>,
    /// Disk I/O counters.
    pub disks: DiskCounts,
}

impl Trace {
    pub(super) fn now(cpu_percent: f64) -> Self {
        let memory = host::memory_now();
        Self {
            cpu_percent,
            memory_used: memory.used,
            memory_percent: memory.used_percent,
            interfaces: host::interface_counters(),
            disks: host::disk_counts(),
        }
    }
}

/// Ring buffer with one sample per second, oldest first.
#[derive(Debug, Default)]
pub(super) struct Traces(VecDeque<Trace>);

impl Traces {
    pub(super) fn add(&mut self, trace: Trace) {
        if self.0.len() == super::HISTORY {
            self.0.pop_front();
        }
        self.0.push_back(trace);
    }

    pub(super) fn all(&self) -> Vec<Trace> {
        self.0.iter().cloned().collect()
    }

    /// Returns the last two samples, newest first.
    pub(super) fn newest(&self) -> [Trace; 2] {
        let mut back = self.0.iter().rev().cloned();
        let newest = back.next().unwrap_or_default();
        [newest.clone(), back.next().unwrap_or(newest)]
    }
}
