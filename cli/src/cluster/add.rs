//! `bngctl cluster add`: prints the command for a new node, and waits until that has joined.

use super::{PAIR_NOTICE, Role, is_pair};
use crate::error::CliError;
use crate::global::Global;
use crate::group::address;
use crate::output;
use crate::setup::prompt::{Prompt, Question};
use crate::setup::service::NodeFile;
use api::model::{NodeId, NodeRole};
use api::types::{ClusterStatus, JoinTokenRequest, check_node_name};
use client::Client;
use std::time::Duration;

/// Polling interval while a node joins.
const POLL: Duration = Duration::from_millis(500);
/// Number of polls after which a new node that has not answered is reported.
const SILENT_POLLS: u32 = 40;

#[derive(clap::Args)]
pub(crate) struct AddArgs {
    /// Name of the new node, as in `node.name` of its bngd.toml.
    name: String,
    /// Role of the node; default: that of the replaced member, otherwise `data`.
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Replace the member of the same name, which is removed when the new node joins.
    #[arg(long)]
    replace: bool,
    /// A spare address on the core network, for a group that uses its node's own and so cannot fail over. On a terminal it is
    /// asked for.
    #[arg(long, value_name = "ADDRESS")]
    core_address: Option<String>,
    /// Seconds to wait, 60 to 86400; also the lifetime of the token.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800,
        value_parser = clap::value_parser!(u32).range(60..=86400))]
    within: u32,
}

/// Moves a group from its node's own address to one that a standby can take over.
async fn untie(client: &Client, given: Option<&str>) -> Result<(), CliError> {
    let tied = match address::tied_groups(client).await {
        // Adding a node needs no permission to read the configuration.
        Err(_) if given.is_none() => Vec::new(),
        tied => tied?,
    };
    let Some((group, old)) = tied.first() else {
        if given.is_some() {
            output::notice("No group uses a node's own address, so --core-address has no effect.");
        }
        return Ok(());
    };
    let own = old.addr();
    let text = format!(
        "The group {group} uses {own}, which belongs to one server and cannot fail over. It can move to a spare\n\
         address. Sessions stay up, but connections through CGNAT on {own} end.\nSpare address in {}, or none",
        old.trunc()
    );
    let question = Question { text: &text, flag: "--core-address", given, default: Some("none") };
    let new_address = Prompt::new(false).ask(question, |answer| {
        if answer == "none" { Ok(None) } else { address::parse(answer, *old).map(Some) }
    })?;
    match new_address {
        Some(new) => address::set(client, group, &new.to_string()).await.map(drop),
        None => {
            output::notice(format!(
                "The new node cannot serve {group} until you run `bngctl group set-address {group} ADDRESS`."
            ));
            Ok(())
        }
    }
}

/// Returns the flags that `setup` needs on the new node, besides the token.
fn setup_flags(name: &str, role: NodeRole, status: &ClusterStatus) -> String {
    let mut flags = vec![format!("--name {name}")];
    match role {
        NodeRole::Witness => flags.push("--role witness".to_owned()),
        NodeRole::Data => {
            if let Some(group) = status.groups.first() {
                flags.push(format!("--group {}", group.name));
            }
        }
    }
    // All nodes need the same timer profile. The local bngd.toml shows it only if this machine is a member.
    if let Ok(Some(own)) = NodeFile::read() {
        let is_member = status.nodes.iter().any(|node| node.api_addr.ip() == own.address());
        if is_member && own.profile() != "default" {
            flags.push(format!("--profile {}", own.profile()));
        }
    }
    flags.join(" ")
}

/// Creates a join token and waits until the new node is a voter, or has caught up as the second member.
pub(super) async fn run(global: &Global, args: AddArgs) -> Result<(), CliError> {
    let AddArgs { name, role, replace, core_address, within } = args;
    check_node_name(&name).map_err(CliError::Usage)?;
    let client = global.client()?;
    let before = client.cluster().await?.data;
    let is_working_member =
        before.nodes.iter().any(|node| node.name == name && node.voter && node.reachable);
    if is_working_member && !replace {
        let why = format!("{name} is a member already: choose another name, or add --replace");
        return Err(CliError::Refused(why));
    }
    let role = role.map(Into::into);
    let request = JoinTokenRequest { ttl_s: Some(within), name: Some(name.clone()), role, replace };
    let token = client.join_token(&request).await?.data.token;
    let replaced = if replace { before.nodes.iter().find(|node| node.name == name) } else { None };
    let role = role.or(replaced.map(|node| node.role)).unwrap_or(NodeRole::Data);
    if role == NodeRole::Data {
        untie(&client, core_address.as_deref()).await?;
    }
    if let Some(node) = before.nodes.iter().find(|node| node.api_addr.ip().is_loopback()) {
        output::notice(format!(
            "Other machines cannot reach {}. First run `bngctl setup --address ADDRESS` on it.",
            node.name
        ));
    }
    let flags = setup_flags(&name, role, &before);
    let token = token.expose();
    output::notice(format!(
        "on {name} run:\n  bngctl setup {flags} --join {token}\nor, if you have written its bngd.toml and started bngd:\n  bngctl cluster join {token}"
    ));
    // A member that is being replaced has the same name, so the new node is recognised by its new ID.
    let old_ids: Vec<NodeId> = before.nodes.iter().map(|node| node.id).collect();
    let mut last_step = "";
    let mut silent_polls = 0;
    let wait = async {
        loop {
            // Ignore errors: nodes may be briefly unreachable during a join.
            if let Ok(now) = client.cluster().await
                && let Some(n) =
                    now.data.nodes.iter().find(|n| n.name == name && !old_ids.contains(&n.id))
            {
                // A second member gets no vote until there is a third, so it only has to catch up.
                let is_ready_in_pair = is_pair(&now.data) && n.lag == Some(0);
                if n.voter || is_ready_in_pair {
                    return (n.id, n.voter);
                }
                let step = if n.reachable { "replicating the Raft log" } else { "admitted" };
                if step != last_step {
                    output::notice(format!("{name}: {step} ..."));
                    last_step = step;
                }
                if !n.reachable {
                    silent_polls += 1;
                    if silent_polls == SILENT_POLLS {
                        output::notice(format!(
                            "{name} does not answer at {}. Check that bngd runs there, and that no firewall on it or on the way blocks its cluster ports (by default TCP 7400, UDP 7401 and TCP 8443).",
                            n.api_addr.ip()
                        ));
                    }
                }
            }
            tokio::time::sleep(POLL).await;
        }
    };
    match tokio::time::timeout(Duration::from_secs(within.into()), wait).await {
        Ok((id, _)) if global.json => output::line(serde_json::json!({ "id": id, "name": name })),
        Ok((id, true)) => output::text(format!("node {name} ({id}) joined and is a voter")),
        Ok((id, false)) => output::text(format!("node {name} ({id}) joined. {PAIR_NOTICE}")),
        Err(_) => Err(CliError::NotYet(format!("{name} is not a voter after {within} s"))),
    }
}
