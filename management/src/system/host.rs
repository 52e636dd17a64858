//! Host information from `/proc` and `/etc`. See proc(5).

mod readings;

pub use readings::{
    DiskCounts, disk_counts, file_systems, interface_counters, memory_use, name_servers,
};

use api::types::purenas::{CpuInfo, HostInfo, LoadInfo, MemoryInfo, UptimeInfo};
use serde::Serialize;
use std::collections::BTreeSet;

const KIB: u64 = 1024;

/// Returns a file's text; empty if it cannot be read.
fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Returns the text of a file of one line, without the line break.
fn read_line(path: &str) -> String {
    read(path).trim().to_owned()
}

/// Returns information about the host. Unavailable values are empty or 0.
#[must_use]
pub fn info() -> HostInfo {
    let cpu = cpu(&read("/proc/cpuinfo"));
    HostInfo {
        os: read_line("/proc/sys/kernel/ostype"),
        os_release: read_line("/proc/sys/kernel/osrelease"),
        os_full_release: distribution(&read("/etc/os-release")),
        hostname: hostname(),
        machine_arch: std::env::consts::ARCH.to_owned(),
        php_version: String::new(),
        memory: memory_now(),
        uptime: uptime(&read("/proc/uptime")),
        load: load(&read("/proc/loadavg"), cpu.cores),
        cpu,
    }
}

/// Returns the static hostname; see hostname(5). The kernel's would be stale, because the systemd unit gives the daemon
/// a copy made at its start.
pub fn hostname() -> String {
    let configured = read_line("/etc/hostname");
    if configured.is_empty() { read_line("/proc/sys/kernel/hostname") } else { configured }
}

/// Returns the host's memory usage.
pub(crate) fn memory_now() -> MemoryInfo {
    memory(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default())
}

/// Traffic counters of one or more interfaces since their creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct InterfaceCounters {
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Packets received.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
}

/// Returns the sum of the counters of all interfaces except loopback.
pub fn total_counters() -> InterfaceCounters {
    sum(interface_counters().into_iter())
}

fn sum(interfaces: impl Iterator<Item = (String, InterfaceCounters)>) -> InterfaceCounters {
    let mut sum = InterfaceCounters::default();
    for (_, one) in interfaces {
        sum.bytes_in += one.bytes_in;
        sum.packets_in += one.packets_in;
        sum.bytes_out += one.bytes_out;
        sum.packets_out += one.packets_out;
    }
    sum
}

/// Returns the busy and the total CPU ticks since boot.
pub(crate) fn cpu_ticks() -> (u64, u64) {
    ticks(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
}

fn ticks(stat: &str) -> (u64, u64) {
    let line = stat.lines().next().and_then(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    // The guest columns after the eighth are already included in the user time.
    let ticks: Vec<u64> = line.split_whitespace().take(8).filter_map(|n| n.parse().ok()).collect();
    let all = ticks.iter().sum();
    // The fourth and fifth columns are the idle time and the wait for I/O.
    let idle: u64 = ticks.iter().skip(3).take(2).sum();
    (all - idle, all)
}

/// Returns the current and the peak resident memory of this process, in bytes.
pub fn process_memory() -> (u64, u64) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    (kib_field(&status, "VmRSS"), kib_field(&status, "VmHWM"))
}

/// Returns the temperature of each thermal zone in degrees Celsius.
pub fn temperatures() -> Vec<f64> {
    let zones = std::fs::read_dir("/sys/class/thermal").into_iter().flatten().flatten();
    zones.filter_map(|zone| temperature(&zone.path())).collect()
}

/// Reads the temperature of a thermal zone, which the kernel gives in thousandths of a degree.
fn temperature(zone: &std::path::Path) -> Option<f64> {
    let text = std::fs::read_to_string(zone.join("temp")).ok()?;
    Some(text.trim().parse::<f64>().ok()? / 1000.0)
}

/// Returns the domain part of `hostname`, or else the search domain; see resolv.conf(5).
pub fn domain(hostname: &str) -> String {
    if let Some((_, domain)) = hostname.split_once('.') {
        return domain.to_owned();
    }
    let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let mut lines = resolver.lines().map(str::split_whitespace);
    let found = lines.find_map(|mut words| match words.next() {
        Some("domain" | "search") => words.next().map(str::to_owned),
        Some(_) | None => None,
    });
    found.unwrap_or_default()
}

/// Returns the host's time zone; see localtime(5).
pub fn timezone() -> String {
    let link = std::fs::read_link("/etc/localtime").unwrap_or_default();
    let link = link.to_string_lossy().into_owned();
    link.split_once("zoneinfo/").map_or_else(|| "UTC".to_owned(), |(_, zone)| zone.to_owned())
}

/// Returns the names and aliases of all zones in the host's time zone database.
pub fn timezones() -> Vec<String> {
    zones(&std::fs::read_to_string("/usr/share/zoneinfo/tzdata.zi").unwrap_or_default())
}

/// Returns the name that a line of `tzdata.zi` defines: a zone (`Z NAME ...`) or an alias (`L TARGET NAME`).
fn zone_name(line: &str) -> Option<String> {
    let mut words = line.split(' ');
    match words.next()? {
        "Z" => words.next().map(str::to_owned),
        "L" => words.nth(1).map(str::to_owned),
        _ => None,
    }
}

fn zones(tzdata: &str) -> Vec<String> {
    let names: BTreeSet<String> =
        tzdata.lines().filter_map(zone_name).chain(["UTC".to_owned()]).collect();
    names.into_iter().collect()
}

/// `PRETTY_NAME` of os-release(5).
fn distribution(os_release: &str) -> String {
    let name = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.unwrap_or_default().trim_matches('"').to_owned()
}

fn cpu(cpuinfo: &str) -> CpuInfo {
    let mut fields = cpuinfo.lines().filter_map(|line| line.split_once(':'));
    let model = fields.find(|(key, _)| key.trim() == "model name");
    let name = model.map(|(_, value)| value.trim().to_owned()).unwrap_or_default();

    let keys = cpuinfo.lines().filter_map(|line| line.split(':').next());
    let processors = keys.filter(|key| key.trim() == "processor").count();
    CpuInfo { name, cores: u32::try_from(processors).unwrap_or(u32::MAX) }
}

/// Parses a line such as `MemTotal: 4000 kB` into bytes.
fn kib_field(text: &str, name: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let kib = value.and_then(|v| v.split_whitespace().next()).and_then(|v| v.parse().ok());
    kib.unwrap_or(0_u64).saturating_mul(KIB)
}

fn memory(meminfo: &str) -> MemoryInfo {
    let total = kib_field(meminfo, "MemTotal");
    let free = kib_field(meminfo, "MemAvailable").min(total);
    let used = total - free;
    MemoryInfo {
        total,
        free,
        used,
        used_percent: share(used, total),
        free_percent: share(free, total),
    }
}

/// Returns a percentage with two decimals.
fn share(part: u64, whole: u64) -> f64 {
    let hundredths = u128::from(part) * 10_000 / u128::from(whole.max(1));
    f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
}

fn uptime(uptime: &str) -> UptimeInfo {
    let seconds = uptime.split(['.', ' ']).next().and_then(|s| s.trim().parse().ok()).unwrap_or(0);
    UptimeInfo {
        seconds,
        days: seconds / 86_400,
        hours: seconds / 3600 % 24,
        minutes: seconds / 60 % 60,
    }
}

fn load(loadavg: &str, cores: u32) -> LoadInfo {
    let mut averages = loadavg.split_whitespace().map(|v| v.parse::<f64>().unwrap_or(0.0));
    let la1 = averages.next().unwrap_or(0.0);
    let la5 = averages.next().unwrap_or(0.0);
    let la15 = averages.next().unwrap_or(0.0);
    let round = |value: f64| (value * 100.0).round() / 100.0;
    let percent = |average: f64| round(average * 100.0 / f64::from(cores.max(1)));
    LoadInfo {
        la1,
        la5,
        la15,
        load_percent: percent(la1),
        load_percent1: percent(la1),
        load_percent5: percent(la5),
        load_percent15: percent(la15),
        load_avg_percent: percent((la1 + la5 + la15) / 3.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        let cpuinfo = "processor\t: 0\nmodel name\t: Some CPU @ 2 GHz\n\nprocessor\t: 1\nmodel name\t: Some CPU @ 2 GHz\n";
        assert_eq!(cpu(cpuinfo), CpuInfo { name: "Some CPU @ 2 GHz".into(), cores: 2 });
        let memory =
            memory("MemTotal:        4000 kB\nMemFree: 100 kB\nMemAvailable:    1000 kB\n");
        assert_eq!((memory.total, memory.free, memory.used), (4_096_000, 1_024_000, 3_072_000));
        assert_eq!(format!("{} {}", memory.used_percent, memory.free_percent), "75 25");
        let up = uptime("183845.12 300000.00\n");
        assert_eq!((up.seconds, up.days, up.hours, up.minutes), (183_845, 2, 3, 4));
        let load = load("0.50 1.00 2.00 1/234 5678\n", 2);
        let percents = [load.load_percent, load.load_percent5, load.load_percent15];
        assert_eq!(format!("{percents:?} {}", load.load_avg_percent), "[25.0, 50.0, 100.0] 58.33");
        assert_eq!(distribution("NAME=x\nPRETTY_NAME=\"Debian 13\"\n"), "Debian 13");
    }

    #[test]
    fn interface_and_cpu_counters_are_parsed() {
        let dev = "Inter-|   Receive\n face |bytes packets\n    lo: 9 9 0 0 0 0 0 0 9 9 0 0 0 0 0 0\n  eth0: 100 2 0 0 0 0 0 0 300 4 0 0 0 0 0 0\n  eth1:1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n";
        let want =
            InterfaceCounters { bytes_in: 101, bytes_out: 301, packets_in: 3, packets_out: 5 };
        assert_eq!(sum(readings::interfaces(dev)), want);
        assert_eq!(ticks("cpu  10 0 5 80 5 0 0 0 7 0\ncpu0 1"), (15, 100));
        let data = "# version 2025b\nR A 2 o\nZ Europe/Vienna 1:5:21 - LMT\nL Etc/UTC Zulu\n";
        assert_eq!(zones(data), ["Europe/Vienna", "UTC", "Zulu"]);
    }

    #[test]
    fn malformed_input_yields_zeros() {
        assert_eq!(sum(readings::interfaces("")), InterfaceCounters::default());
        assert_eq!(ticks("cpux"), (0, 0));
        assert_eq!(cpu(""), CpuInfo { name: String::new(), cores: 0 });
        assert_eq!(memory("MemTotal: x").total, 0);
        assert_eq!(uptime("").seconds, 0);
        assert_eq!(format!("{}", load("a b", 0).load_percent), "0");
    }
}
