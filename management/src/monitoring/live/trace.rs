//! Recent per-second samples, with which the live streams start. AiFw's dashboard plots raw counters per interface.

use super::SERIES;
use crate::system::host::{self, DiskCounts, InterfaceCounters};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The host's counters and load at one second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Trace {
    /// Its time in Unix seconds.
    pub at: u64,
    /// The values of the series in [`NAMES`](super::NAMES).
    pub values: [f64; SERIES],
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
    pub(super) fn now(cpu_percent: f64, values: [f64; SERIES]) -> Self {
        let memory = host::memory_now();
        Self {
            at: context::clock::wall().as_secs(),
            values,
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
    pub(super) fn add(&mut self, trace: Trace, kept: usize) {
        self.0.push_back(trace);
        self.0.drain(..self.0.len().saturating_sub(kept));
    }

    /// Prepends the samples of `earlier`, which is sorted oldest first, that are older than all present ones.
    pub(super) fn restore(&mut self, earlier: Vec<Trace>) {
        for trace in earlier.into_iter().rev() {
            if self.0.front().is_none_or(|first| trace.at < first.at) {
                self.0.push_front(trace);
            }
        }
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Trace> {
        self.0.iter()
    }

    /// Returns the last two samples, newest first.
    pub(super) fn newest(&self) -> [Trace; 2] {
        let mut back = self.0.iter().rev().cloned();
        let newest = back.next().unwrap_or_default();
        [newest.clone(), back.next().unwrap_or(newest)]
    }
}
