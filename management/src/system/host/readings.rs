//! Interface, disk and memory statistics for dashboards.

use super::{InterfaceCounters, kib_field};
use std::path::Path;

/// Sector size in bytes of `/proc/diskstats`, regardless of the disk; see the kernel's `Documentation/block/stat.rst`.
const SECTOR: u64 = 512;

/// I/O counters of all disks since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DiskCounts {
    /// Completed reads.
    pub reads: u64,
    /// Completed writes.
    pub writes: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
}

/// Returns the counters of each interface except loopback.
pub fn interface_counters() -> Vec<(String, InterfaceCounters)> {
    interfaces(&std::fs::read_to_string("/proc/net/dev").unwrap_or_default()).collect()
}

pub(super) fn interfaces(net_dev: &str) -> impl Iterator<Item = (String, InterfaceCounters)> {
    let lines = net_dev.lines().filter_map(|line| line.split_once(':'));
    lines.filter_map(|(name, counts)| {
        let counts: Vec<u64> = counts.split_whitespace().filter_map(|n| n.parse().ok()).collect();
        let count = |column: usize| counts.get(column).copied().unwrap_or(0);
        let counters = InterfaceCounters {
            bytes_in: count(0),
            packets_in: count(1),
            bytes_out: count(8),
            packets_out: count(9),
        };
        let name = name.trim();
        if name == "lo" || counts.is_empty() {
            return None;
        }
        Some((name.to_owned(), counters))
    })
}

/// Returns the I/O counters of physical disks. Partitions and stacked devices would count twice.
pub fn disk_counts() -> DiskCounts {
    let is_disk = |name: &str| Path::new("/sys/block").join(name).join("device").exists();
    disks(&std::fs::read_to_string("/proc/diskstats").unwrap_or_default(), is_disk)
}

fn disks(diskstats: &str, is_disk: impl Fn(&str) -> bool) -> DiskCounts {
    let mut sum = DiskCounts::default();
    for line in diskstats.lines() {
        let mut words = line.split_whitespace().skip(2);
        if !words.next().is_some_and(&is_disk) {
            continue;
        }
        let counts: Vec<u64> = words.filter_map(|n| n.parse().ok()).collect();
        let count = |column: usize| counts.get(column).copied().unwrap_or(0);
        sum.reads += count(0);
        sum.bytes_read += count(2) * SECTOR;
        sum.writes += count(4);
        sum.bytes_written += count(6) * SECTOR;
    }
    sum
}

/// Returns the mount point and file system type of each mounted block device, once per device.
pub fn file_systems() -> Vec<(String, String)> {
    mounted(&std::fs::read_to_string("/proc/self/mounts").unwrap_or_default())
}

fn mounted(mounts: &str) -> Vec<(String, String)> {
    let mut devices = Vec::new();
    let mut found = Vec::new();
    for line in mounts.lines().filter(|line| line.starts_with("/dev/")) {
        let mut words = line.split(' ');
        if let (Some(device), Some(at), Some(kind)) = (words.next(), words.next(), words.next())
            && !devices.contains(&device)
        {
            devices.push(device);
            found.push((at.to_owned(), kind.to_owned()));
        }
    }
    found
}

/// Returns the host's DNS servers; see resolv.conf(5).
pub fn name_servers() -> Vec<String> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let servers = text.lines().filter_map(|line| line.strip_prefix("nameserver"));
    servers.map(|address| address.trim().to_owned()).collect()
}

/// Memory usage of the host by category, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// Recently used memory.
    pub active: u64,
    /// Memory that is reclaimed first.
    pub inactive: u64,
    /// Unreclaimable kernel memory.
    pub wired: u64,
    /// Page cache and buffers.
    pub cached: u64,
    /// Unused memory.
    pub free: u64,
}

/// Returns the host's memory usage by category.
pub fn memory_use() -> MemoryUse {
    memory(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default())
}

fn memory(meminfo: &str) -> MemoryUse {
    let field = |name: &str| kib_field(meminfo, name);
    MemoryUse {
        active: field("Active"),
        inactive: field("Inactive"),
        wired: field("SUnreclaim") + field("KernelStack") + field("PageTables"),
        cached: field("Cached") + field("Buffers"),
        free: field("MemFree"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_io_is_counted_once() {
        let stats = "   8       0 sda 10 1 16 5 20 2 32 6 0 7 8\n   8       1 sda1 9 1 16 5 20 2 32 6 0 7 8\n 253 0 dm-0 9 0 9 0 9 0 9 0 0 0 0\n";
        let want = DiskCounts { reads: 10, writes: 20, bytes_read: 8192, bytes_written: 16_384 };
        assert_eq!(disks(stats, |name| name == "sda"), want);
        assert_eq!(disks("", |_| true), DiskCounts::default());
    }

    #[test]
    fn a_device_that_is_mounted_twice_is_shown_once() {
        let mounts = "proc /proc proc rw 0 0\n/dev/sda1 / ext4 rw 0 0\n/dev/sda1 /home ext4 rw 0 0\n/dev/sda2 /var xfs rw 0 0\n";
        let pair = |at: &str, kind: &str| (at.to_owned(), kind.to_owned());
        assert_eq!(mounted(mounts), [pair("/", "ext4"), pair("/var", "xfs")]);
    }

    #[test]
    fn memory_is_parsed_by_category() {
        let text = "MemFree: 1 kB\nBuffers: 2 kB\nCached: 3 kB\nActive: 4 kB\nActive(anon): 9 kB\nInactive: 5 kB\nSUnreclaim: 6 kB\nKernelStack: 7 kB\nPageTables: 8 kB\n";
        let want = MemoryUse {
            active: 4 << 10,
            inactive: 5 << 10,
            wired: 21 << 10,
            cached: 5 << 10,
            free: 1 << 10,
        };
        assert_eq!(memory(text), want);
    }
}
