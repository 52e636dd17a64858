//! `bngctl vpn`: WireGuard tunnels and peers, and site-to-site IPsec.

use crate::error::CliError;
use crate::format::{bytes, or_dash, yes_no};
use crate::global::Global;
use crate::output;
use api::types::config::{IpsecTunnelConfig, Network, PeerConfig, TunnelConfig};
use api::types::vpn::{IpsecTunnel, Peer, Tunnel, TunnelStatus};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum VpnCommand {
    /// List the WireGuard tunnels.
    ///
    /// Example: bngctl vpn list
    List,
    /// Create a WireGuard tunnel with a new key. Peers connect to the configured `vpn.address`.
    ///
    /// Example: bngctl vpn add 10.10.0.1/24 --route 100.64.0.0/15
    Add {
        /// The gateway's address inside the tunnel, with prefix length.
        address: String,
        /// UDP listen port.
        #[arg(long, default_value_t = 51820)]
        port: u16,
        /// Network that peers route through the tunnel; repeatable.
        #[arg(long, value_name = "NETWORK")]
        route: Vec<Network>,
    },
    /// Show the node that terminates a tunnel and its connected peers.
    ///
    /// Example: bngctl vpn status wg0
    Status {
        /// Tunnel device, such as wg0.
        tunnel: String,
    },
    /// List the peers of a tunnel.
    ///
    /// Example: bngctl vpn peers wg0
    Peers {
        /// Tunnel device, such as wg0.
        tunnel: String,
    },
    /// Add a peer with the next free address.
    ///
    /// Example: bngctl vpn allow wg0 "Ann's laptop"
    Allow {
        /// Tunnel device, such as wg0.
        tunnel: String,
        /// Description of the peer.
        name: String,
        /// The peer's public key. Without it, the cluster generates and stores a key pair.
        #[arg(long)]
        key: Option<String>,
    },
    /// Print a peer's configuration file for wg-quick or a WireGuard app.
    ///
    /// Example: bngctl vpn file wg0 3f2a6c0d9e1b7a55 > tandem.conf
    File {
        /// Tunnel device, such as wg0.
        tunnel: String,
        /// Peer ID.
        peer: String,
    },
    /// Remove a peer.
    ///
    /// Example: bngctl vpn revoke wg0 3f2a6c0d9e1b7a55
    Revoke {
        /// Tunnel device, such as wg0.
        tunnel: String,
        /// Peer ID.
        peer: String,
    },
    /// List the IPsec tunnels with their state.
    ///
    /// Example: bngctl vpn sites
    Sites,
    /// Create a site-to-site IPsec tunnel with a new pre-shared key.
    ///
    /// Example: bngctl vpn add-site 198.51.100.7 --local 100.64.0.0/16 --remote 192.168.7.0/24
    AddSite {
        /// Address of the remote gateway.
        address: std::net::Ipv4Addr,
        /// Local network; repeatable.
        #[arg(long, value_name = "NETWORK")]
        local: Vec<Network>,
        /// Remote network; repeatable.
        #[arg(long, value_name = "NETWORK")]
        remote: Vec<Network>,
    },
    /// Print the remote site's configuration file for strongSwan's swanctl.
    ///
    /// Example: bngctl vpn site-file 3f2a6c0d9e1b7a55 > tandem.conf
    SiteFile {
        /// Tunnel ID.
        id: String,
    },
}

pub(crate) async fn run(global: &Global, command: VpnCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        VpnCommand::List => {
            output::answer(json, &client.tunnels().await?, |all| tunnels(&all.tunnels))
        }
        VpnCommand::Add { address, port, route } => {
            let tunnel =
                TunnelConfig { split_routes: route, ..TunnelConfig::new(address.into(), port) };
            let created = client.create_tunnel(&tunnel).await?;
            output::answer(json, &created, |created| {
                format!("tunnel {} has the key {}", created.id, created.public_key)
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
            let new = IpsecTunnelConfig {
                remote_addr: address,
                local_networks: local,
                remote_networks: remote,
                ..Default::default()
            };
            output::answer(
                json,
                &client.create_ipsec_tunnel(&new).await?,
                |IpsecTunnel { id, .. }| {
                    format!(
                        "tunnel {id} created; configuration for the remote end: bngctl vpn site-file {id}"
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
            let deleted = client.delete_peer(&tunnel, &peer).await?;
            output::answer(json, &deleted, |deleted| format!("peer {} revoked", deleted.id))
        }
    }
}

fn tunnels(all: &[Tunnel]) -> String {
    let mut table =
        output::table(&["DEVICE", "ENABLED", "ADDRESS", "PORT", "PEERS", "KEY", "NAME"])
            .csv_title("ENABLED", "ON");
    for Tunnel { id, public_key, tunnel, peer_count } in all {
        table.add_row([
            id.clone(),
            yes_no(tunnel.enabled).to_owned(),
            tunnel.address.to_string(),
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
            yes_no(state.is_up).to_owned(),
            or_dash(state.node.as_ref()),
            bytes(state.bytes_in),
            bytes(state.bytes_out),
            or_dash(state.problem.as_ref()),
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
        let off = "it is disabled, or its group has no active node";
        return format!(
            "no node terminates the tunnel: {}",
            status.problem.as_deref().unwrap_or(off)
        );
    };
    let mut table =
        output::table(&["NODE", "ADDRESSES", "ENDPOINT", "HANDSHAKE", "RECEIVED", "SENT"])
            .csv_title("ENDPOINT", "FROM");
    for peer in &status.peers {
        table.add_row([
            node.clone(),
            peer.allowed_ips.clone(),
            or_dash(peer.endpoint),
            or_dash(peer.handshake_s_ago.map(|s| format!("{s} s ago"))),
            bytes(peer.bytes_out),
            bytes(peer.bytes_in),
        ]);
    }
    if status.peers.is_empty() {
        format!("{node} terminates the tunnel; it has no peers")
    } else {
        output::rows(&table)
    }
}
