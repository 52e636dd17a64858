//! strongSwan, the IKE daemon. It runs without connections on every data node; `crate::vpn::ipsec` loads the tunnels on
//! the active node.
//!
//! A group is the set of subscribers that fails over together, and one data node is active for it. The fence is the
//! kernel's gate that lets only that node send the group's traffic. A `Plan` is the generated configuration of a
//! daemon; `None` means that the daemon must not run.

use super::daemon::{ConfigSource, Daemon, Dirs, Plan};
use super::site::Site;
use config::Configuration;
use dataplane::Tool;
use dataplane::wireguard::MARK;
use std::collections::BTreeMap;
use std::path::PathBuf;

const MAIN: &str = "strongswan.conf";
const SOCKET: &str = "charon.vici";

/// The IKE daemon. Its file contains no operator input, so it needs no checker.
pub(super) static IPSEC: Daemon = Daemon {
    name: "ipsec",
    section: "vpn.ipsec",
    tool: Tool { program: "charon-systemd", package: "charon-systemd" },
    version: None,
    checker: None,
    unit: "tandem-ipsec.service",
    other_unit: "strongswan.service",
    user: "tandem-ipsec",
    main_file: MAIN,
    config_source: ConfigSource::Variable("STRONGSWAN_CONF"),
    arguments: &[],
    reload: None,
    plan,
};

/// Returns the path of a node's VICI socket.
pub(crate) fn socket(node: &str) -> PathBuf {
    Dirs::of(&IPSEC, node).state.join(SOCKET)
}

/// Generates strongswan.conf(5). IKE packets carry the tunnel fwmark, which lets them pass the group's fence.
fn plan(config: &Configuration, _: &Site, dirs: &Dirs) -> Option<Plan> {
    let ipsec = &config.vpn.ipsec;
    // The daemon runs only while a tunnel is enabled.
    ipsec.enabled_tunnels().next()?;
    let socket = dirs.state.join(SOCKET);
    // `kernel-libipsec` does ESP in the daemon, for a kernel that lacks it. It is listed before `kernel-netlink` so
    // that it is the one used. A `!` makes the daemon fail to start without that plugin.
    let esp = if ipsec.userspace { "kernel-libipsec! " } else { "" };
    let socket = socket.display();
    // The log goes to standard output, so the daemon's own journal logger is silenced with -1.
    let text = format!(
        "# Written by bngd from the section `vpn.ipsec` of the configuration.
charon-systemd {{
  load = random nonce openssl aes sha1 sha2 hmac kdf gcm gmp {esp}kernel-netlink socket-default! vici!
  install_routes = no
  journal {{
    default = -1
  }}
  filelog {{
    stdout {{
      default = 1
      enc = 0
      net = 0
      flush_line = yes
    }}
  }}
  plugins {{
    vici {{
      socket = unix://{socket}
    }}
    socket-default {{
      fwmark = {MARK}
    }}
    kernel-netlink {{
      fwmark = !{MARK}
    }}
    kernel-libipsec {{
      allow_peer_ts = yes
    }}
  }}
}}
"
    );
    Some(Plan { files: BTreeMap::from([(MAIN, text.clone())]), checked: text, ..Plan::default() })
}
