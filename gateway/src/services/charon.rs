//! strongSwan: the keys of IPsec. It runs empty on every data node, and the owner's is told the tunnels (`crate::vpn::ipsec`).

use super::daemon::{Daemon, Places, Plan, Reads};
use super::site::Site;
use api::types::Configuration;
use dataplane::Tool;
use dataplane::wireguard::MARK;
use std::collections::BTreeMap;
use std::path::PathBuf;

const MAIN: &str = "strongswan.conf";
const SOCKET: &str = "charon.vici";

/// What speaks IKE. Its file has nothing that operators write, so there is nothing to judge.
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
    reads: Reads::Variable("STRONGSWAN_CONF"),
    arguments: &[],
    reload: None,
    plan,
};

/// Where that of a node takes orders.
pub(crate) fn socket(node: &str) -> PathBuf {
    Places::of(&IPSEC, node).state.join(SOCKET)
}

/// See strongswan.conf(5). Its packets have the mark of tunnels, by which they pass the fence of the group.
fn plan(config: &Configuration, _: &Site, places: &Places) -> Option<Plan> {
    let ipsec = &config.vpn.ipsec;
    ipsec.in_force().next()?;
    let (socket, esp) =
        (places.state.join(SOCKET), if ipsec.userspace { "kernel-libipsec! " } else { "" });
    let socket = socket.display();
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
    Some(Plan { files: BTreeMap::from([(MAIN, text.clone())]), judged: text, ..Plan::default() })
}
