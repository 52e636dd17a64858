//! Samples each daemon's memory, file descriptors and disk space, and judges whether they level off.
//!
//! The first third of a run is the warm-up. A resource *levels off* if its median in the last third exceeds its median in
//! the middle third by at most [`GROWTH_MAX_PERCENT`] plus a fixed allowance. Medians ignore the peaks of snapshots.

use crate::lab::cluster::{Cluster, NodeName, pause};
use anyhow::Result;
use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

const SAMPLE_PAUSE: Duration = Duration::from_secs(2);
const GROWTH_MAX_PERCENT: u64 = 5;
/// The directory of the assignment log, which is meant to grow with every login until its retention ends.
const ASSIGNMENT_LOG: &str = "assignments";
/// The directory of the local backups, which gains a file each day until it has its number.
const LOCAL_BACKUPS: &str = "backups";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    /// Resident memory in KiB.
    Memory,
    Descriptors,
    /// The data directory in KiB.
    Disk,
}

impl Resource {
    const ALL: [Self; 3] = [Self::Memory, Self::Descriptors, Self::Disk];

    fn measure(self, cluster: &Cluster, node: NodeName) -> Result<u64> {
        match self {
            Self::Memory => Ok(cluster.memory_bytes(node, "VmRSS")? / 1024),
            Self::Descriptors => Ok(u64::try_from(cluster.descriptors(node)?)?),
            Self::Disk => Ok(disk_bytes(&cluster.data(node))? / 1024),
        }
    }

    /// Returns the growth that is no trend, however small the daemon is.
    fn allowance(self) -> u64 {
        match self {
            // The allocator takes memory from the kernel in steps.
            Self::Memory => 4 << 10,
            // Connections come and go.
            Self::Descriptors => 4,
            // The Raft log grows and shrinks by segments of 4 MiB.
            Self::Disk => 8 << 10,
        }
    }

    fn format(self, value: u64) -> String {
        match self {
            Self::Memory => format!("{} MiB of memory", value >> 10),
            Self::Descriptors => format!("{value} descriptors"),
            Self::Disk => format!("{} MiB on disk", value >> 10),
        }
    }
}

/// Returns the space that the files below `dir` occupy, without the assignment log and the backups.
fn disk_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        // The daemon may have deleted the file meanwhile.
        let Ok(metadata) = entry.metadata() else { continue };
        if !metadata.is_dir() {
            bytes += metadata.blocks() * 512;
        } else if entry.file_name() != ASSIGNMENT_LOG && entry.file_name() != LOCAL_BACKUPS {
            bytes += disk_bytes(&entry.path())?;
        }
    }
    Ok(bytes)
}

/// The samples of each resource of each node, oldest first.
#[derive(Default)]
pub(super) struct Resources(BTreeMap<(Resource, NodeName), Vec<u64>>);

impl Resources {
    /// Takes samples. Returns only if a daemon has ended.
    pub(super) async fn sample(&mut self, cluster: &Cluster) -> Result<()> {
        loop {
            for node in (0..cluster.nodes()).map(NodeName) {
                for resource in Resource::ALL {
                    let value = resource.measure(cluster, node)?;
                    self.0.entry((resource, node)).or_default().push(value);
                }
            }
            pause(SAMPLE_PAUSE).await;
        }
    }

    pub(super) fn trends(&self) -> Vec<Trend> {
        self.0
            .iter()
            .map(|(&(resource, node), samples)| Trend::of(resource, node, samples))
            .collect()
    }
}

/// Shows the latest sample of each resource, on the node that uses most.
impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures = Resource::ALL.map(|resource| {
            let series = self.0.iter().filter(|((of, _), _)| *of == resource);
            let most = series.filter_map(|(_, samples)| samples.last().copied()).max();
            resource.format(most.unwrap_or(0))
        });
        write!(f, "up to {}", figures.join(", "))
    }
}

/// The use of a resource after the warm-up.
pub(super) struct Trend {
    resource: Resource,
    node: NodeName,
    /// The median in the middle third of the run.
    before: u64,
    /// The median in the last third.
    after: u64,
}

impl Trend {
    fn of(resource: Resource, node: NodeName, samples: &[u64]) -> Self {
        let warm = &samples[samples.len() / 3..];
        let (middle, last) = warm.split_at(warm.len() / 2);
        Self { resource, node, before: median(middle), after: median(last) }
    }

    pub(super) fn is_memory(&self) -> bool {
        self.resource == Resource::Memory
    }

    pub(super) fn levels_off(&self) -> bool {
        self.after
            <= self.before + self.before * GROWTH_MAX_PERCENT / 100 + self.resource.allowance()
    }

    /// Returns the growth, rounded to a tenth of a percent.
    fn growth_percent(&self) -> f64 {
        let ratio = self.after as f64 / self.before.max(1) as f64;
        ((ratio - 1.0) * 1000.0).round() / 10.0
    }
}

impl fmt::Display for Trend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = self.resource.format(self.after);
        write!(f, "{} has {after}, {:+} % after the warm-up", self.node, self.growth_percent())
    }
}

fn median(samples: &[u64]) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied().unwrap_or(0)
}

/// Returns the growth of the daemon whose memory has grown most.
pub(super) fn memory_growth_percent(trends: &[Trend]) -> f64 {
    let memory = trends.iter().filter(|trend| trend.resource == Resource::Memory);
    memory.map(Trend::growth_percent).max_by(f64::total_cmp).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the trend of 300 samples of memory, given in MiB.
    fn memory(mib_at: impl Fn(u64) -> u64) -> Trend {
        let samples: Vec<u64> = (0..300).map(|n| mib_at(n) << 10).collect();
        Trend::of(Resource::Memory, NodeName(0), &samples)
    }

    #[test]
    fn a_warm_up_a_sawtooth_and_a_peak_level_off() {
        assert!(memory(|n| 100 + n.min(100)).levels_off());
        assert!(memory(|n| 100 + n % 50).levels_off());
        assert!(memory(|n| if n > 280 { 400 } else { 100 }).levels_off());
    }

    #[test]
    fn a_leak_does_not_level_off() {
        let leak = memory(|n| 85 + n / 10);
        assert!(!leak.levels_off());
        assert_eq!(leak.to_string(), "n1 has 110 MiB of memory, +10 % after the warm-up");
        assert_eq!(memory_growth_percent(&[memory(|_| 100), leak]).to_string(), "10");

        let descriptors: Vec<u64> = (0..300).map(|n| 60 + n / 10).collect();
        assert!(!Trend::of(Resource::Descriptors, NodeName(0), &descriptors).levels_off());
    }
}
