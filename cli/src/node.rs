//! `bngctl node`: drain, undrain, rejoin and ports.

use crate::cluster::{Bootstrap, resolve};
use crate::error::CliError;
use crate::global::Global;
use crate::output;
use api::model::{Fence, Secret};
use api::types::ClusterStatus;
use api::types::interface::InterfaceDetailList;
use api::types::operations::{DrainRequest, Drained, RejoinRequest};
use clap::Subcommand;
use client::Client;
use std::time::Duration;

/// Polling interval while a node drains.
const POLL: Duration = Duration::from_millis(200);
/// Limits the wait after a drain, during which the vote of a pair moves.
const SETTLE_MAX: Duration = Duration::from_secs(8);

#[derive(Subcommand)]
pub(crate) enum NodeCommand {
    /// Drain a node for maintenance: move its groups and Raft leadership to other nodes.
    ///
    /// The node stays drained until `undrain`, across restarts and leader changes. It serves a group only if no other
    /// node can. The command waits at most --timeout seconds for the moves to finish.
    ///
    /// Example: bngctl node drain bng2 && ssh bng2 systemctl restart bngd && bngctl node undrain bng2
    Drain {
        /// Node name or ID.
        node: String,
        /// Do not wait until its groups have moved.
        #[arg(long)]
        no_wait: bool,
        /// Drain even if another member is down, so that stopping this node costs the quorum.
        #[arg(long)]
        force: bool,
    },
    /// Return a drained node to service.
    ///
    /// Only groups with `preempt` fail back automatically.
    ///
    /// Example: bngctl node undrain bng2
    Undrain {
        /// Node name or ID.
        node: String,
    },
    /// Show the XDP mode of a node's access and core ports, and the reason for it.
    ///
    /// CPUS is the number of CPUs across which a port's PPPoE and QinQ sessions are spread.
    ///
    /// Example: bngctl node ports bng2
    Ports {
        /// Node name; default: the node that responds.
        node: Option<String>,
    },
    /// Rejoin the cluster after this node's store is damaged, its storage key is lost, or another node ran `cluster recover`.
    ///
    /// Run it on that node. The cluster removes the old membership, and the node joins with a new ID and replicates the
    /// state again. A token is needed only if the node has already been removed: create it on a member with `bngctl
    /// cluster token --name NODE --replace`.
    ///
    /// Example: bngctl node rejoin
    Rejoin {
        /// A join token created with `--replace`.
        #[arg(long)]
        token: Option<String>,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
}

/// Formats the ports, and the members of those that are bonds.
fn ports(list: &InterfaceDetailList) -> String {
    if !list.interfaces.iter().any(|detail| detail.interface.role == "access") {
        return "this node has no access port; name a data node: bngctl node ports NODE".to_owned();
    }
    let mut table = output::table(&["INTERFACE", "ROLE", "STATE", "XDP", "CPUS", "REASON"]);
    for detail in &list.interfaces {
        let port = &detail.interface;
        let [mode, cpus, reason] = match &detail.xdp {
            Some(xdp) => [
                xdp.mode.clone(),
                xdp.cpus.map_or("-".to_owned(), |n| n.to_string()),
                xdp.reason.clone(),
            ],
            None if matches!(&*port.role, "access" | "core") => ["-", "-", "-"].map(str::to_owned),
            None => continue,
        };
        table.add_row([
            port.name.clone(),
            port.role.clone(),
            port.status.clone(),
            mode,
            cpus,
            reason,
        ]);
    }
    output::rows(&table)
}

pub(crate) async fn run(global: &Global, command: NodeCommand) -> Result<(), CliError> {
    match command {
        NodeCommand::Ports { node } => {
            output::answer(global.json, &global.client()?.interface_details(node).await?, ports)
        }
        NodeCommand::Drain { node, no_wait, force } => {
            let client = global.client()?;
            let id = resolve(&client, &node).await?;
            let answer = client.drain(id, DrainRequest { drained: true, force }).await?;
            if !no_wait {
                wait_drained(&client, &answer.data, Duration::from_secs(global.timeout)).await?;
            }
            output::answer(global.json, &answer, |done| {
                let left =
                    if no_wait { "is handing over" } else { "is drained and has handed over" };
                match done.owns.as_slice() {
                    [] => format!("{} is drained; it was not active for any group", done.name),
                    groups => format!("{} {left} {}", done.name, groups.join(", ")),
                }
            })
        }
        NodeCommand::Undrain { node } => {
            let client = global.client()?;
            let id = resolve(&client, &node).await?;
            let answer = client.drain(id, DrainRequest { drained: false, force: false }).await?;
            output::answer(global.json, &answer, |done| format!("{} is back in service", done.name))
        }
        NodeCommand::Rejoin { token, bootstrap } => {
            let request = RejoinRequest { token: token.map(Secret::new) };
            let client = global.bootstrap_client()?;
            let answer = match client.rejoin(&request, &bootstrap.token()?).await {
                Err(error) if error.code() == Some("stopping") => {
                    output::notice("bngd is restarting to close its store ...");
                    wait_out_of_service(&client, Duration::from_secs(global.timeout)).await?;
                    client.rejoin(&request, &bootstrap.token()?).await?
                }
                answer => answer?,
            };
            output::answer(global.json, &answer, |done| {
                let cluster = &done.cluster_id;
                let id = done.node_id;
                format!(
                    "back in cluster {cluster} as node {id}; `bngctl cluster status` shows when it has caught up"
                )
            })
        }
    }
}

async fn wait_out_of_service(client: &Client, limit: Duration) -> Result<(), CliError> {
    let poll = async {
        while !client.health().await.is_ok_and(|health| health.data.out_of_service) {
            tokio::time::sleep(POLL).await;
        }
    };
    let late =
        |_| CliError::NotYet("bngd has not restarted; start it, and run this again".to_owned());
    tokio::time::timeout(limit, poll).await.map_err(late)
}

/// Waits until the new active nodes forward, and the vote of a pair has followed the groups.
async fn wait_settled(client: &Client, done: &Drained) -> Result<(), CliError> {
    loop {
        let now = client.cluster().await?.data;
        let mut moved = now.groups.iter().filter(|group| done.owns.contains(&group.name));
        let has_vote =
            now.nodes.len() == 2 && now.nodes.iter().any(|node| node.id == done.id && node.voter);
        if !has_vote && moved.all(|group| group.fence == Some(Fence::Open)) {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the name of a group's active node.
fn owner_of<'a>(status: &'a ClusterStatus, group: &str) -> Option<&'a String> {
    status.groups.iter().find(|g| g.name == group)?.owner.as_ref()
}

/// Waits until the node is neither active for a group nor the Raft leader.
async fn wait_drained(client: &Client, done: &Drained, limit: Duration) -> Result<(), CliError> {
    let mut left = done.owns.clone();
    let poll = async {
        loop {
            let now = client.cluster().await?.data;
            for moved in left.extract_if(.., |group| owner_of(&now, group) != Some(&done.name)) {
                let owner = owner_of(&now, &moved).cloned().unwrap_or_default();
                output::notice(format!("{moved} moved to {owner}"));
            }
            if left.is_empty() && now.leader.as_ref() != Some(&done.name) {
                return Ok::<_, CliError>(());
            }
            tokio::time::sleep(POLL).await;
        }
    };
    if let Ok(result) = tokio::time::timeout(limit, poll).await {
        result?;
        // The drain itself is complete, so a cluster that is slow to settle is not an error.
        return tokio::time::timeout(SETTLE_MAX, wait_settled(client, done))
            .await
            .unwrap_or(Ok(()));
    }
    let name = &done.name;
    Err(CliError::NotYet(if left.is_empty() {
        format!(
            "{name} is drained but still the leader: no other member can take over; see `bngctl cluster status`"
        )
    } else {
        let groups = left.join(", ");
        format!(
            "{name} is drained but still active for {groups}: no other node is eligible, or serves as much; see `bngctl status`"
        )
    }))
}
