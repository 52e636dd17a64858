//! The last minutes of interfaces and disks, for AiFw's dashboard. It draws them from counters, interface by interface.

use crate::host::{self, Carried, DiskCounts};
use std::collections::VecDeque;

/// What counted up on a machine until one second, and how busy it was.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trace {
    pub cpu_percent: f64,
    pub memory_used: u64,
    pub memory_percent: f64,
    pub interfaces: Vec<(String, Carried)>,
    pub disks: DiskCounts,
}

impl Trace {
    pub(super) fn now(cpu_percent: f64) -> Self {
        let memory = host::memory_now();
        Self {
            cpu_percent,
            memory_used: memory.used,
            memory_percent: memory.used_percent,
            interfaces: host::carried_by_interface(),
            disks: host::disk_counts(),
        }
    }
}

/// One for each second, the oldest first.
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

    /// The last two seconds, the newer one first.
    pub(super) fn newest(&self) -> [Trace; 2] {
        let mut back = self.0.iter().rev().cloned();
        let newest = back.next().unwrap_or_default();
        [newest.clone(), back.next().unwrap_or(newest)]
    }
}
