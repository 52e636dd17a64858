//! Prepares access and core interfaces: flags, MTU and sysctls.

use crate::config::{AccessPort, Config};
use crate::error::DataplaneError;
use crate::sys::syscall;
use nix::net::if_::if_nametoindex;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;

/// Target MTU of an access interface: 1500 bytes for the subscriber plus 8 for PPPoE (RFC 2516 §4) or the inner VLAN
/// tag. The outer tag does not count towards the MTU.
const ACCESS_LINK_MTU_BYTES: i32 = 1508;
const SYSCTLS: &str = "/proc/sys";
/// Longest interface name, without the terminating zero of `IFNAMSIZ`.
const INTERFACE_NAME_BYTES_MAX: usize = 15;

/// Whether two access ports would claim the same frames. Two ports without VLANs would both take all unclaimed VLANs.
fn overlaps(one: &AccessPort, other: &AccessPort) -> bool {
    one.interface == other.interface
        && (one.vlans == other.vlans || !one.vlans.common(&other.vlans).is_empty())
}

/// Whether an interface name is valid for the kernel, and safe in a `tc` or `nft` script.
fn is_valid_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-@".contains(&b));
    !name.is_empty() && name.len() <= INTERFACE_NAME_BYTES_MAX && is_plain && !name.starts_with('.')
}

/// Configures interfaces through a control socket in the data plane's network namespace.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) control: OwnedFd,
}

impl Links {
    /// Opens the control socket.
    pub(crate) fn open() -> Result<Self, DataplaneError> {
        let control = syscall::control_socket().map_err(|source| DataplaneError::Interface {
            name: String::new(),
            action: "open a control socket",
            source,
        })?;
        Ok(Self { control })
    }

    /// Returns the index of an interface.
    pub(crate) fn index(name: &str) -> Result<u32, DataplaneError> {
        if_nametoindex(name).map_err(|_| DataplaneError::InterfaceMissing { name: name.to_owned() })
    }

    /// Checks names, and that each interface exists and has one role.
    pub(crate) fn check(cfg: &Config) -> Result<(), DataplaneError> {
        for (i, port) in cfg.access.iter().enumerate() {
            if cfg.access[..i].iter().any(|earlier| overlaps(port, earlier)) {
                return Err(DataplaneError::InterfaceTwice { name: port.interface.clone() });
            }
        }
        for name in cfg.interfaces() {
            if !is_valid_name(name) {
                return Err(DataplaneError::InterfaceName { name: name.to_owned() });
            }
            Self::index(name)?;
        }
        // Access ports may share an interface, but a core interface has no other role.
        for core in cfg.core.interfaces() {
            if cfg.interfaces().filter(|name| *name == core).count() > 1 {
                return Err(DataplaneError::InterfaceTwice { name: core.to_owned() });
            }
        }
        Ok(())
    }

    /// Prepares an access interface: promiscuous, no kernel ARP or IPv6, and an MTU with room for encapsulation.
    pub(crate) fn prepare_access(&self, name: &str) -> Result<(), DataplaneError> {
        self.prepare(name, libc::IFF_UP | libc::IFF_NOARP | libc::IFF_PROMISC)?;
        // Once a pool has enabled IPv6 it stays enabled across restarts, because disabling it deletes the routes.
        if !is_ipv6_enabled(name) {
            sysctl_if_present(&format!("net/ipv6/conf/{name}/disable_ipv6"), "1")?;
        }
        let mtu = syscall::interface_mtu(&self.control, name)
            .map_err(|source| interface_error(name, "read the MTU", source))?;
        if mtu < ACCESS_LINK_MTU_BYTES
            && let Err(e) = syscall::set_interface_mtu(&self.control, name, ACCESS_LINK_MTU_BYTES)
        {
            tracing::warn!(
                interface = name, mtu, wanted = ACCESS_LINK_MTU_BYTES, error = %e,
                "cannot raise the MTU; full-size PPPoE packets over QinQ may not fit"
            );
        }
        Ok(())
    }

    /// Raises an access interface's MTU again if it has fallen below `before` and lacks room for encapsulation. Returns
    /// the MTU that was found and the MTU that the interface has now.
    pub(crate) fn restore_access_mtu(&self, name: &str, before: Option<i32>) -> Option<[i32; 2]> {
        let found = syscall::interface_mtu(&self.control, name).ok()?;
        let wanted = before.unwrap_or(found).min(ACCESS_LINK_MTU_BYTES);
        if found >= wanted {
            return Some([found, found]);
        }
        if let Err(error) = syscall::set_interface_mtu(&self.control, name, wanted) {
            tracing::warn!(interface = name, found, wanted, %error, "cannot raise an MTU that another program has lowered");
            return Some([found, found]);
        }
        Some([found, wanted])
    }

    /// Restores the flags and sysctls of an interface that forwarding needs. Returns whether any were restored.
    pub(crate) fn restore_settings(&self, name: &str, flags: i32) -> bool {
        let Ok(has) = syscall::interface_flags(&self.control, name) else { return false };
        let is_changed = has & flags != flags
            || PORT_SYSCTLS
                .iter()
                .any(|(setting, value)| differs(&format!("net/ipv4/conf/{name}/{setting}"), value));
        if !is_changed {
            return false;
        }
        if let Err(error) = self.prepare(name, flags) {
            tracing::warn!(interface = name, %error, "cannot restore an interface's settings");
            return false;
        }
        true
    }

    /// Prepares a core interface: promiscuous on a shared segment, and no ARP replies for addresses of other interfaces.
    pub(crate) fn prepare_core(&self, name: &str, is_routed: bool) -> Result<(), DataplaneError> {
        self.prepare(name, libc::IFF_UP | if is_routed { 0 } else { libc::IFF_PROMISC })?;
        if is_routed {
            // A route with several next hops skips this link as soon as it loses its carrier.
            for family in ["ipv4", "ipv6"] {
                sysctl_if_present(
                    &format!("net/{family}/conf/{name}/ignore_routes_with_linkdown"),
                    "1",
                )?;
            }
            // BGP unnumbered sends router advertisements, whose default route would hide those of BGP.
            sysctl_if_present(&format!("net/ipv6/conf/{name}/accept_ra_defrtr"), "0")?;
        }
        // Standby nodes also have the gateway addresses and must not answer ARP for them.
        sysctl(&format!("net/ipv4/conf/{name}/arp_ignore"), "1")?;
        sysctl(&format!("net/ipv4/conf/{name}/arp_announce"), "2")
    }

    fn prepare(&self, name: &str, flags: i32) -> Result<(), DataplaneError> {
        syscall::add_interface_flags(&self.control, name, flags)
            .map_err(|source| interface_error(name, "set flags", source))?;
        PORT_SYSCTLS.iter().try_for_each(|(setting, value)| {
            sysctl(&format!("net/ipv4/conf/{name}/{setting}"), value)
        })
    }

    /// Returns the MAC address.
    pub(crate) fn mac(&self, name: &str) -> Result<[u8; 6], DataplaneError> {
        syscall::interface_mac(&self.control, name)
            .map_err(|source| interface_error(name, "read the address", source))
    }

    /// Returns the MTU in bytes, saturating at `u16::MAX`.
    pub(crate) fn mtu(&self, name: &str) -> Option<u16> {
        let bytes = syscall::interface_mtu(&self.control, name).ok()?;
        Some(u16::try_from(bytes.max(0)).unwrap_or(u16::MAX))
    }

    /// Whether the interface exists and is administratively up.
    pub(crate) fn is_enabled(&self, name: &str) -> bool {
        syscall::interface_flags(&self.control, name).is_ok_and(|flags| flags & libc::IFF_UP != 0)
    }

    /// Whether the interface is up with carrier.
    pub(crate) fn carrier(&self, name: &str) -> bool {
        let wanted = libc::IFF_UP | libc::IFF_RUNNING;
        syscall::interface_flags(&self.control, name).is_ok_and(|flags| flags & wanted == wanted)
    }
}

/// The IPv4 sysctls of every access and core interface.
const PORT_SYSCTLS: [(&str, &str); 4] =
    [("rp_filter", "0"), ("send_redirects", "0"), ("accept_redirects", "0"), ("forwarding", "1")];
/// The kernel uses the stricter of the `all` and the per-interface value.
const HOST_SYSCTLS: [(&str, &str); 3] = [
    ("net/ipv4/ip_forward", "1"),
    ("net/ipv4/conf/all/rp_filter", "0"),
    ("net/ipv4/conf/all/send_redirects", "0"),
];
/// The least time between ICMP errors to one address, after a burst of six. With the kernel's default of up to a second,
/// traceroute and mtr show loss at the gateway.
const ICMP_INTERVAL_MS: &str = "4";
const IPV6_FORWARDING: &str = "net/ipv6/conf/all/forwarding";

fn differs(path: &str, value: &str) -> bool {
    read_sysctl(path).is_some_and(|now| now != value)
}

/// Sets the host-wide sysctls.
pub(crate) fn prepare_host() -> Result<(), DataplaneError> {
    // The kernel rounds this one to its timer ticks, so an audit would find it changed.
    sysctl("net/ipv4/icmp_ratelimit", ICMP_INTERVAL_MS)?;
    HOST_SYSCTLS.iter().try_for_each(|(path, value)| sysctl(path, value))
}

/// Returns the host-wide sysctls that another program has changed.
pub(crate) fn changed_host_sysctls() -> Vec<&'static str> {
    HOST_SYSCTLS
        .iter()
        .filter(|(path, value)| differs(path, value))
        .map(|(path, _)| *path)
        .collect()
}

/// `addr_gen_mode` without a link-local address, which keeps the kernel from sending on the interface.
const NO_ADDRESS: &str = "1";

/// Whether [`enable_ipv6`] has configured an interface, which its `addr_gen_mode` shows.
fn is_ipv6_enabled(name: &str) -> bool {
    let mode = fs::read_to_string(format!("{SYSCTLS}/net/ipv6/conf/{name}/addr_gen_mode"));
    mode.is_ok_and(|mode| mode.trim() == NO_ADDRESS)
}

/// Whether an interface could have the settings of [`enable_ipv6`], but has others.
pub(crate) fn has_lost_ipv6(name: &str) -> bool {
    let Some(disabled) = read_sysctl(&format!("net/ipv6/conf/{name}/disable_ipv6")) else {
        return false;
    };
    disabled != "0" || !is_ipv6_enabled(name) || differs(IPV6_FORWARDING, "1")
}

/// Enables IPv6 on the access interfaces and turns on IPv6 forwarding.
pub(crate) fn enable_ipv6<'a>(access: impl Iterator<Item = &'a str>) -> Result<(), DataplaneError> {
    // The gateway addresses are on the loopback interface.
    sysctl("net/ipv6/conf/lo/disable_ipv6", "0")?;
    sysctl("net/ipv6/icmp/ratelimit", ICMP_INTERVAL_MS)?;
    for name in access {
        let of = |setting: &str| format!("net/ipv6/conf/{name}/{setting}");
        sysctl(&of("accept_ra"), "0")?;
        if !is_ipv6_enabled(name) {
            // This removes a link-local address.
            sysctl(&of("disable_ipv6"), "1")?;
        }
        sysctl(&of("addr_gen_mode"), NO_ADDRESS)?;
        sysctl(&of("disable_ipv6"), "0")?;
    }

    if read_sysctl(IPV6_FORWARDING).is_some_and(|now| now == "1") {
        return Ok(());
    }
    // With forwarding on, `accept_ra = 1` ignores router advertisements. Switch to 2 so that the host keeps routes
    // learned from them, such as its management route.
    let conf = format!("{SYSCTLS}/net/ipv6/conf");
    let interfaces = fs::read_dir(&conf).into_iter().flatten().flatten();
    for name in interfaces.filter_map(|entry| entry.file_name().into_string().ok()) {
        let setting = format!("net/ipv6/conf/{name}/accept_ra");
        if fs::read_to_string(format!("{SYSCTLS}/{setting}")).is_ok_and(|now| now.trim() == "1") {
            sysctl(&setting, "2")?;
        }
    }
    sysctl(IPV6_FORWARDING, "1")
}

fn interface_error(name: &str, action: &'static str, source: io::Error) -> DataplaneError {
    match source.raw_os_error() {
        Some(libc::EPERM) => {
            DataplaneError::Privilege { action: format!("{action} on interface {name}") }
        }
        Some(libc::ENODEV) => DataplaneError::InterfaceMissing { name: name.to_owned() },
        _ => DataplaneError::Interface { name: name.to_owned(), action, source },
    }
}

/// Reads a sysctl, if the kernel has it.
pub(crate) fn read_sysctl(path: &str) -> Option<String> {
    Some(fs::read_to_string(format!("{SYSCTLS}/{path}")).ok()?.trim().to_owned())
}

/// Writes a sysctl, unless it already has the value.
pub(crate) fn sysctl(path: &str, value: &'static str) -> Result<(), DataplaneError> {
    let file = format!("{SYSCTLS}/{path}");
    if read_sysctl(path).is_some_and(|now| now == value) {
        return Ok(());
    }
    fs::write(&file, value).map_err(|source| DataplaneError::Sysctl {
        path: path.to_owned(),
        value,
        source,
    })
}

pub(super) fn sysctl_if_present(path: &str, value: &'static str) -> Result<(), DataplaneError> {
    match sysctl(path, value) {
        Err(DataplaneError::Sysctl { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Ok(())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Shaper, XdpMode};
    use std::assert_matches;

    #[test]
    fn a_name_that_would_break_a_script_is_refused() {
        for name in ["", "a b", "x;drop", "\"", "sixteen-octets-x", "../x"] {
            let cfg = Config {
                access: vec![],
                core: crate::Core::Shared(name.to_owned()),
                management: None,
                xdp: XdpMode::Auto,
                shaper: Shaper::Policer,
                fast: true,
                pin_dir: "/sys/fs/bpf/x".into(),
            };
            let got = Links::check(&cfg);
            assert_matches!(got, Err(DataplaneError::InterfaceName { .. }), "{name:?}: {got:?}");
        }
    }
}
