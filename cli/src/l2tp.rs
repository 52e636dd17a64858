//! `bngctl l2tp`: L2TP tunnels.

use crate::error::CliError;
use crate::format::{or_dash, rate, time};
use crate::global::Global;
use crate::output;
use api::types::l2tp::{L2tpCall, L2tpTunnel};
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum L2tpCommand {
    /// List the tunnels with their LACs and session counts.
    ///
    /// Example: bngctl l2tp list
    List {
        /// Read the node's local state, which works without a quorum but may be stale.
        #[arg(long)]
        local: bool,
    },
    /// Show a tunnel.
    ///
    /// Example: bngctl l2tp show 7
    Show {
        /// The local tunnel ID.
        id: u16,
    },
    /// Refuse new calls in a tunnel, and close it after the last one. This cannot be undone.
    ///
    /// Example: bngctl l2tp drain 7
    Drain {
        /// The local tunnel ID.
        id: u16,
    },
    /// Close a tunnel and disconnect its subscribers. The LAC may open another.
    ///
    /// Example: bngctl l2tp close 7
    Close {
        /// The local tunnel ID.
        id: u16,
    },
}

pub(crate) async fn run(global: &Global, command: L2tpCommand) -> Result<(), CliError> {
    let client = global.client()?;
    match command {
        L2tpCommand::List { local } => {
            let answer = client.l2tp_tunnels(crate::session::level(local)).await?;
            if answer.data.address.is_none() && !global.json {
                output::notice("L2TP is disabled: set l2tp.address and l2tp.lacs");
            }
            output::answer(global.json, &answer, |list| table(&list.tunnels))
        }
        L2tpCommand::Show { id } => {
            output::answer(global.json, &client.l2tp_tunnel(id).await?, show)
        }
        L2tpCommand::Drain { id } => {
            output::answer(global.json, &client.drain_l2tp_tunnel(id).await?, summary)
        }
        L2tpCommand::Close { id } => {
            output::answer(global.json, &client.close_l2tp_tunnel(id).await?, summary)
        }
    }
}

fn summary(tunnel: &L2tpTunnel) -> String {
    format!("tunnel {} is {}; sessions: {}", tunnel.id, tunnel.state.label(), tunnel.sessions)
}

fn table(tunnels: &[L2tpTunnel]) -> String {
    let mut table = output::table(&[
        "ID",
        "LAC",
        "ADDRESS",
        "HOST NAME",
        "PEER ID",
        "STATE",
        "SESSIONS",
        "SINCE",
    ]);
    for tunnel in tunnels {
        table.add_row([
            tunnel.id.to_string(),
            or_dash(tunnel.lac.as_ref()),
            format!("{}:{}", tunnel.peer_address, tunnel.peer_port),
            tunnel.host_name.clone(),
            tunnel.peer_id.to_string(),
            tunnel.state.label().to_owned(),
            tunnel.sessions.to_string(),
            time(tunnel.since),
        ]);
    }
    output::rows(&table)
}

fn show(tunnel: &L2tpTunnel) -> String {
    output::pairs(&[
        ("id", tunnel.id.to_string()),
        ("state", tunnel.state.label().to_owned()),
        ("lac", or_dash(tunnel.lac.as_ref())),
        ("address", format!("{}:{}", tunnel.peer_address, tunnel.peer_port)),
        ("host name", tunnel.host_name.clone()),
        ("peer id", tunnel.peer_id.to_string()),
        ("local address", tunnel.local_address.to_string()),
        ("group", tunnel.group.clone()),
        ("sessions", tunnel.sessions.to_string()),
        ("calls", tunnel.calls.to_string()),
        ("since", time(tunnel.since)),
    ])
}

/// Returns the rows of `session show` for an L2TP session.
pub(crate) fn call_rows(call: &L2tpCall) -> [(&'static str, String); 7] {
    let [down, up] = [call.speed_down_bps, call.speed_up_bps].map(|bps| or_dash(bps.map(rate)));
    [
        (
            "lac",
            format!("{} ({}, {})", or_dash(call.lac.as_ref()), call.peer_address, call.host_name),
        ),
        ("l2tp tunnel", format!("{} ({} at the LAC)", call.tunnel_id, call.peer_tunnel_id)),
        ("l2tp session", format!("{} ({} at the LAC)", call.session_id, call.peer_session_id)),
        ("call serial", call.serial_number.to_string()),
        ("calling number", or_dash(call.calling_number.as_ref())),
        ("called number", or_dash(call.called_number.as_ref())),
        ("connect speed", format!("{down} down, {up} up")),
    ]
}
