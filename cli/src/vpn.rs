//! Tunnels of WireGuard with their peers, and those of IPsec to other sites.

use crate::error::CliError;
use crate::format::{maybe, octets, yes};
use crate::global::Global;
use crate::output;
use api::types::config::{IpsecTunnelConfig, PeerConfig, TunnelConfig};
use api::types::vpn::{IpsecTunnel, Peer, Tunnel, TunnelStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum VpnCommand {
    /// The tunnels.
    ///
    /// Example: bngctl vpn list
    List,
    /// Make a tunnel, with a key of its own. Peers dial `vpn.address` of the configuration.
    ///
    /// Example: bngctl vpn add 10.10.0.1/24 --route 100.64.0.0/15
    Add {
        /// The gateway's address within it, with the prefix length of its network.
        address: String,
        /// Its UDP port.
        #[arg(long, default_value_t = 51820)]
        port: u16,
        /// A network that peers reach through it; may be repeated.
        #[arg(long, value_name = "NETWORK")]
        route: Vec<String>,
    },
    /// Which node has a tunnel, and who is connected.
    ///
    /// Example: bngctl vpn status wg0
    Status {
        /// Its device.
        tunnel: String,
    },
    /// Who may connect.
    ///
    /// Example: bngctl vpn peers wg0
    Peers {
        /// Its device.
        tunnel: String,
    },
    /// Let a peer connect, with the next free address.
    ///
    /// Example: bngctl vpn allow wg0 "Ann's laptop"
    Allow {
        /// The device of the tunnel.
        tunnel: String,
        /// Words about the peer.
        name: String,
        /// Its public key. Without it the cluster makes a pair, and keeps both halves.
        #[arg(long)]
        key: Option<String>,
    },
    /// Print the file that a peer needs, for wg-quick or an app.
    ///
    /// Example: bngctl vpn file wg0 3f2a6c0d9e1b7a55 > tandem.conf
    File {
        /// The device of the tunnel.
        tunnel: String,
        /// Id of the peer.
        peer: String,
    },
    /// Take a peer's right away.
    ///
    /// Example: bngctl vpn revoke wg0 3f2a6c0d9e1b7a55
    Revoke {
        /// The device of the tunnel.
        tunnel: String,
        /// Id of the peer.
        peer: String,
    },
    /// The tunnels of IPsec, and whether they are up.
    ///
    /// Example: bngctl vpn sites
    Sites,
    /// Make a tunnel of IPsec to another site, with a key of its own.
    ///
    /// Example: bngctl vpn add-site 198.51.100.7 --local 100.64.0.0/16 --remote 192.168.7.0/24
    AddSite {
        /// The address of its gateway.
        address: std::net::Ipv4Addr,
        /// A network on this side; may be repeated.
        #[arg(long, value_name = "NETWORK")]
        local: Vec<String>,
        /// A network on its side; may be repeated.
        #[arg(long, value_name = "NETWORK")]
        remote: Vec<String>,
    },
    /// Print the file that a site needs, for strongSwan's swanctl.
    ///
    /// Example: bngctl vpn site-file 3f2a6c0d9e1b7a55 > tandem.conf
    SiteFile {
        /// Id of the tunnel.
        id: String,
    },
}

pub(crate) async fn run(global: &Global, command: VpnCommand) -> Result<(), CliError> {
    let (client, json) = (global.client()?, global.json);
    match command {
        VpnCommand::List => {
            output::answer(json, &client.tunnels().await?, |all| tunnels(&all.tunnels))
        }
        VpnCommand::Add { address, port, route } => {
            let tunnel = TunnelConfig { split_routes: route, ..TunnelConfig::new(address, port) };
            let made = client.create_tunnel(&tunnel).await?;
            output::answer(json, &made, |made| {
                format!("tunnel {} has the key {}", made.id, made.public_key)
            })
        }
        VpnCommand::Status { tunnel } => {
            output::answer(json, &client.tunnel_status(&tunnel).await?, status)
        }
        VpnCommand::Peers { tunnel } => {
            output::answer(json, &client.peers(&tunnel).await?, |all| peers(&all.peers))
        }
        VpnCommand::Allow { tunnel, name, key } => {
            let peer =
                PeerConfig { name, public_key: key.unwrap_or_default(), ..PeerConfig::default() };
            output::answer(
                json,
                &client.create_peer(&tunnel, &peer).await?,
                |Peer { id, peer, .. }| {
                    let address = peer.allowed_ips.join(", ");
                    format!("peer {id} has {address}; its file: bngctl vpn file {tunnel} {id}")
                },
            )
        }
        VpnCommand::File { tunnel, peer } => {
            let files = client.peer_files(&tunnel, &peer).await?;
            output::answer(json, &files, |files| files.split_tunnel.expose().trim_end().to_owned())
        }
        VpnCommand::Sites => {
            output::answer(json, &client.ipsec_tunnels().await?, |all| sites(&all.tunnels))
        }
        VpnCommand::AddSite { address, local, remote } => {
            let (remote_addr, local_networks, remote_networks) = (address, local, remote);
            let new = IpsecTunnelConfig {
                remote_addr,
                local_networks,
                remote_networks,
                ..Default::default()
            };
            output::answer(
                json,
                &client.create_ipsec_tunnel(&new).await?,
                |IpsecTunnel { id, .. }| {
                    format!(
                        "tunnel {id} is made; the file for its other end: bngctl vpn site-file {id}"
                    )
                },
            )
        }
        VpnCommand::SiteFile { id } => {
            output::answer(json, &client.ipsec_file(&id).await?, |file| {
                file.swanctl.expose().trim_end().to_owned()
            })
        }
        VpnCommand::Revoke { tunnel, peer } => {
            let gone = client.delete_peer(&tunnel, &peer).await?;
            output::answer(json, &gone, |gone| format!("peer {} can connect no more", gone.id))
        }
    }
}

fn tunnels(all: &[Tunnel]) -> String {
    let mut table = output::table(&["DEVICE", "ON", "ADDRESS", "PORT", "PEERS", "KEY", "NAME"]);
    for Tunnel { id, public_key, tunnel, peer_count } in all {
        table.add_row([
            id.clone(),
            yes(tunnel.enabled).to_owned(),
            tunnel.address.clone(),
            tunnel.listen_port.to_string(),
            peer_count.to_string(),
            public_key.clone(),
            tunnel.name.clone(),
        ]);
    }
    output::rows(&table)
}

fn sites(all: &[IpsecTunnel]) -> String {
    let mut table =
        output::table(&["ID", "GATEWAY", "NETWORKS", "UP", "NODE", "IN", "OUT", "PROBLEM"]);
    for IpsecTunnel { id, config, state, .. } in all {
        table.add_row([
            id.clone(),
            config.remote_addr.to_string(),
            config.remote_networks.join(","),
            yes(state.is_up).to_owned(),
            maybe(state.node.as_ref()),
            octets(state.bytes_in),
            octets(state.bytes_out),
            maybe(state.problem.as_ref()),
        ]);
    }
    output::rows(&table)
}

fn peers(all: &[Peer]) -> String {
    let mut table = output::table(&["ID", "ADDRESSES", "KEY", "NAME"]);
    for Peer { id, peer, .. } in all {
        table.add_row([
            id.clone(),
            peer.allowed_ips.join(","),
            peer.public_key.clone(),
            peer.name.clone(),
        ]);
    }
    output::rows(&table)
}

fn status(status: &TunnelStatus) -> String {
    let Some(node) = &status.node else {
        let off = "it is off, or nobody serves its group";
        return format!("no node has it: {}", status.problem.as_deref().unwrap_or(off));
    };
    let mut table = output::table(&["NODE", "ADDRESSES", "FROM", "HANDSHAKE", "RECEIVED", "SENT"]);
    for peer in &status.peers {
        table.add_row([
            node.clone(),
            peer.allowed_ips.clone(),
            maybe(peer.endpoint),
            maybe(peer.handshake_s_ago.map(|s| format!("{s} s ago"))),
            octets(peer.bytes_out),
            octets(peer.bytes_in),
        ]);
    }
    if status.peers.is_empty() {
        format!("{node} has it, without peers")
    } else {
        output::rows(&table)
    }
}
