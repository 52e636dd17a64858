//! The machine's kernel, cores and memory, and whether the selftest can run on it.

use super::{SelftestError, thousands};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;
use std::{fmt, fs};

/// `CAP_NET_ADMIN`, `CAP_NET_RAW` and `CAP_SYS_ADMIN`.
const CAPABILITIES: u64 = 1 << 12 | 1 << 13 | 1 << 21;
/// Memory for the maps and the test's frames, with a margin.
const NEEDED_MB: u64 = 768;
const CPUS: &str = "/sys/devices/system/cpu";

/// Facts about this machine.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Host {
    /// Kernel release.
    pub(super) kernel: String,
    /// Online cores. The hyperthreads of a core count as one.
    pub(super) cores: u64,
    /// RAM in units of 2^20 bytes.
    pub(super) memory_mb: u64,
    #[serde(skip)]
    available_mb: u64,
    #[serde(skip)]
    capabilities: u64,
    #[serde(skip)]
    has_ipv6: bool,
}

impl Host {
    pub(super) fn read() -> Result<Self, SelftestError> {
        let memory = read_proc("/proc/meminfo")?;
        let status = read_proc("/proc/self/status")?;
        let cpus =
            fs::read_dir(CPUS).map_err(|source| SelftestError::Read { path: CPUS, source })?;
        // Only online CPUs have this file. The hyperthreads of a core have the same list, so the set counts cores.
        let cores: BTreeSet<_> = cpus
            .flatten()
            .filter_map(|cpu| fs::read(cpu.path().join("topology/thread_siblings_list")).ok())
            .collect();
        Ok(Self {
            kernel: dataplane::host::kernel_release(),
            cores: cores.len().max(1) as u64,
            memory_mb: field(&memory, "MemTotal:", 10) / 1024,
            available_mb: field(&memory, "MemAvailable:", 10) / 1024,
            capabilities: field(&status, "CapEff:", 16),
            has_ipv6: Path::new("/proc/sys/net/ipv6").exists(),
        })
    }

    /// Checks that the test can run, and takes no memory that a running daemon needs.
    pub(super) fn check(&self) -> Result<(), SelftestError> {
        if !dataplane::host::is_tested_kernel(&self.kernel) {
            Err(SelftestError::KernelTooOld { release: self.kernel.clone() })
        } else if self.capabilities & CAPABILITIES != CAPABILITIES {
            Err(SelftestError::NotRoot)
        } else if !self.has_ipv6 {
            Err(SelftestError::NoIpv6)
        } else if self.available_mb < NEEDED_MB {
            Err(SelftestError::Memory { needed_mb: NEEDED_MB, available_mb: self.available_mb })
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kernel, cores, memory_mb, .. } = self;
        let plural = if *cores == 1 { "" } else { "s" };
        write!(
            f,
            "Machine: Linux {kernel}, {cores} core{plural}, {} MB of memory",
            thousands(*memory_mb)
        )
    }
}

/// Reads a file of `/proc`.
fn read_proc(path: &'static str) -> Result<String, SelftestError> {
    fs::read_to_string(path).map_err(|source| SelftestError::Read { path, source })
}

/// Returns the number after `name` in a file of `/proc`, or zero.
fn field(text: &str, name: &str, radix: u32) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    value.and_then(|value| u64::from_str_radix(value, radix).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsuitable_machine_is_refused_with_the_next_step() {
        let rows = [
            // kernel, capabilities, IPv6, available MB, part of the message
            ("6.1.0-32-amd64", u64::MAX, true, 768, None),
            ("6.12.48+deb13-amd64", u64::MAX, true, 768, None),
            ("7.0-rc1", CAPABILITIES, true, 768, None),
            ("5.15.0-91-generic", u64::MAX, true, 768, Some("boot Linux 6.1")),
            ("6.0.19", u64::MAX, true, 768, Some("boot Linux 6.1")),
            ("6.1.0", 1 << 12, true, 768, Some("sudo")),
            ("6.1.0", u64::MAX, false, 768, Some("ipv6.disable")),
            ("6.1.0", u64::MAX, true, 767, Some("standby")),
        ];
        for (kernel, capabilities, has_ipv6, available_mb, want) in rows {
            let kernel = kernel.to_owned();
            let host =
                Host { kernel, cores: 4, memory_mb: 2048, available_mb, capabilities, has_ipv6 };
            let error = host.check().err().map(|error| error.to_string());
            assert_eq!(error.is_some(), want.is_some(), "{host:?}: {error:?}");
            assert!(error.zip(want).is_none_or(|(error, want)| error.contains(want)), "{host:?}");
        }
    }
}
