//! `bngctl cluster`: bootstrap, membership, status, backup and recovery.

mod add;
mod assignments;
pub(crate) mod clock;
mod paths;
pub(crate) mod recovery;

use crate::error::CliError;
use crate::format::{or_dash, time, yes_no};
use crate::global::Global;
use crate::setup::first_settings::{NewCluster, Suggested};
use crate::{group, output};
use api::model::{NodeId, NodeRole, Secret};
use api::types::operations::JoinTokenList;
use api::types::{ClusterStatus, InitRequest, JoinRequest, JoinTokenRequest, Member};
use clap::{Args, Subcommand};
use client::Client;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Maximum size of a configuration or token file, in bytes.
const FILE_BYTES_MAX: u64 = 32 * 1024 * 1024;
const PAIR_NOTICE: &str = "Of two members only the active one votes. If it fails, run `bngctl cluster recover` on the other; \
    the last changes may be lost. Automatic failover needs two data nodes and a witness.";

#[derive(Args)]
pub(crate) struct Bootstrap {
    /// The node's bootstrap token; default: read from its data directory.
    #[arg(long, env = "BNGCTL_BOOTSTRAP_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    bootstrap_token: Option<String>,
    /// Data directory of the node on this host.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/bngd")]
    pub(super) data_dir: PathBuf,
}

/// Role of a joining node.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Role {
    /// Serves subscribers; has access and core interfaces.
    Data,
    /// Only votes in Raft.
    Witness,
}

impl From<Role> for NodeRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Data => Self::Data,
            Role::Witness => Self::Witness,
        }
    }
}

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Bootstrap a new cluster with this node as its first member.
    ///
    /// Run it on that node as a user who can read its data directory. On a loopback address the node's certificate is
    /// not verified, because it is still self-signed. Like `setup`, it generates the passwords that the file lacks, and
    /// takes a missing `api.allowed` and `system.timezone` from this machine.
    ///
    /// Example: bngctl cluster init --config cluster.toml
    Init {
        /// Groups, pools, subscribers and the first API user (TOML).
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Password of the first API user, if the file has none. Default: a generated one.
        #[arg(long, env = "BNGCTL_PASSWORD", hide_env_values = true, value_name = "PASSWORD")]
        admin_password: Option<String>,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Join this node to an existing cluster.
    ///
    /// Run it on the new node, with a token from `bngctl cluster token` on a member.
    ///
    /// Example: bngctl cluster join tandem1.eyJzZWNyZXQi...
    Join {
        /// The join token, or `-` to read it from standard input and keep it out of the process list.
        token: String,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Add a node and wait until it has caught up.
    ///
    /// Creates a join token for the name, prints the command to run on the new node, and
    /// waits until it has joined, caught up with the Raft log and been promoted. Promotion
    /// is automatic, but a second member votes only once there is a third. For scripts,
    /// `cluster token` only creates the token.
    ///
    /// Examples:
    ///   bngctl cluster add bng2 --core-address 192.0.2.1
    ///   bngctl cluster add wit --role witness
    ///   bngctl cluster add bng2 --replace
    #[command(verbatim_doc_comment)]
    Add(add::AddArgs),
    /// Create a single-use join token.
    ///
    /// Examples:
    ///   bngctl cluster token --name wit --role witness --ttl 600
    ///   bngctl cluster token --name bng2 --replace
    #[command(verbatim_doc_comment)]
    Token {
        /// Restrict the token to the node with this name.
        #[arg(long)]
        name: Option<String>,
        /// Lifetime of the token in seconds, 60 to 86400; default 3600.
        #[arg(long, value_name = "SECONDS")]
        ttl: Option<u32>,
        /// Role of the node; default: that of the replaced member, otherwise `data`.
        #[arg(long, value_enum)]
        role: Option<Role>,
        /// Replace the member of the same name, which is removed when the new node joins.
        #[arg(long, requires = "name")]
        replace: bool,
    },
    /// List the join tokens that can still be used.
    ///
    /// Example: bngctl cluster tokens
    Tokens,
    /// Revoke a join token.
    ///
    /// Example: bngctl cluster revoke-token 3f9a1c0e5b7d2468
    RevokeToken {
        /// The ID from `cluster tokens`.
        id: String,
    },
    /// Show nodes and redundancy groups, as seen by the responding node.
    ///
    /// Example: bngctl cluster status
    Status,
    /// List all members with their addresses.
    ///
    /// Example: bngctl cluster members
    Members,
    /// Show the network paths between members, and which one Raft uses.
    ///
    /// Example: bngctl cluster paths
    Paths,
    /// Remove a member permanently. If it is running, drain it first.
    ///
    /// Example: bngctl cluster remove bng2
    Remove {
        /// Node name or ID.
        node: String,
    },
    /// Promote a learner to voter now, or show why that is not possible.
    ///
    /// A learner is promoted automatically once it has caught up.
    ///
    /// Example: bngctl cluster promote bng3
    Promote {
        /// Node name or ID.
        node: String,
    },
    /// Transfer Raft leadership to another node.
    ///
    /// This does not move subscribers; use `group failover` for that. The cluster moves leadership away from active and
    /// drained nodes, so a transfer to one of them does not last.
    ///
    /// Example: bngctl cluster transfer-leader --to wit
    TransferLeader {
        /// The new leader; default: the best candidate.
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
    },
    /// Show or correct the cluster time and the nodes' clock offsets.
    ///
    /// Leases, tokens and all record timestamps use the cluster time. If a clock was wrong
    /// when the cluster was bootstrapped or started, --set aligns the cluster time with the
    /// nodes' clocks. No lease expires early: a time that is ahead runs at half speed until
    /// the clocks catch up, and a time that is behind steps forward.
    ///
    /// Examples:
    ///   bngctl cluster clock
    ///   bngctl cluster clock --set
    #[command(verbatim_doc_comment)]
    Clock {
        /// Correct the cluster time.
        #[arg(long)]
        set: bool,
    },
    /// Write a consistent backup of the cluster state to a file, and the assignment log beside it.
    ///
    /// The backup is encrypted with a separate key. File and key together reveal every secret of the cluster. Service
    /// is not interrupted.
    ///
    /// Example: bngctl cluster backup /backup/tandem-$(date +%F) --key-file /root/backup.key
    Backup(recovery::BackupArgs),
    /// Restore a backup as a new cluster with this node as its first member.
    ///
    /// Run it on a node that is not in a cluster. The new cluster gets a new ID and CA; sessions, users, settings and
    /// configuration come from the backup. The old cluster must be shut down.
    ///
    /// Example: bngctl cluster restore /backup/tandem-2026-11-02 --key-file /root/backup.key
    Restore(recovery::RestoreArgs),
    /// Add the assignment log of a backup to the cluster's.
    ///
    /// Example: bngctl cluster restore-assignments /backup/tandem-2026-11-02.assignments --key-file /root/backup.key
    RestoreAssignments(assignments::RestoreArgs),
    /// Recover the cluster from one survivor after the majority is permanently lost.
    ///
    /// Run it on the survivor with the highest revision. It keeps its data, restarts and becomes the only member.
    /// Changes that only the other nodes had are lost. Shut those nodes down first. When one returns, run
    /// `bngctl node rejoin` on it. If every node stops at the same log entry, add --up-to.
    ///
    /// Example: bngctl cluster recover
    Recover(recovery::RecoverArgs),
}

pub(crate) async fn run(global: &Global, command: ClusterCommand) -> Result<(), CliError> {
    match command {
        ClusterCommand::Init { config, admin_password, bootstrap } => {
            init(global, &config, admin_password, &bootstrap).await
        }
        ClusterCommand::Join { token, bootstrap } => join(global, token, &bootstrap).await,
        ClusterCommand::Add(args) => add::run(global, args).await,
        ClusterCommand::Promote { node } => {
            let client = global.client()?;
            let answer = client.promote(resolve(&client, &node).await?).await?;
            output::answer(global.json, &answer, |p| match p.deferred {
                true => format!("node {} ({}) votes once a third member joins", p.name, p.id),
                false => format!("node {} ({}) is a voter", p.name, p.id),
            })
        }
        ClusterCommand::TransferLeader { to } => {
            let answer = global.client()?.move_leader(to).await?;
            output::answer(global.json, &answer, |moved| {
                let from = moved.from.as_ref().map_or_default(|from| format!(" (was {from})"));
                format!("{} is the leader{from}", moved.to)
            })
        }
        ClusterCommand::Clock { set } => {
            let client = global.client()?;
            let answer = if set { client.set_clock().await? } else { client.clock().await? };
            output::answer(global.json, &answer, clock::text)
        }
        ClusterCommand::Backup(args) => recovery::backup(global, &args).await,
        ClusterCommand::RestoreAssignments(args) => assignments::restore(global, &args).await,
        ClusterCommand::Restore(args) => recovery::restore(global, &args).await,
        ClusterCommand::Recover(args) => recovery::recover(global, &args).await,
        ClusterCommand::Token { name, ttl, role, replace } => {
            let request =
                JoinTokenRequest { ttl_s: ttl, name, role: role.map(Into::into), replace };
            let answer = global.client()?.join_token(&request).await?;
            if !global.json {
                let until = time(answer.data.expires_at);
                output::notice(format!("valid for one node until {until}; on that node run:"));
            }
            output::answer(global.json, &answer, |t| {
                format!("bngctl cluster join {}", t.token.expose())
            })
        }
        ClusterCommand::Tokens => {
            output::answer(global.json, &global.client()?.join_tokens().await?, tokens)
        }
        ClusterCommand::RevokeToken { id } => {
            let answer = global.client()?.revoke_join_token(&id).await?;
            output::answer(global.json, &answer, |done| format!("join token {} revoked", done.id))
        }
        ClusterCommand::Status => {
            let answer = global.client()?.cluster().await?;
            output::answer(global.json, &answer, status)
        }
        ClusterCommand::Paths => {
            output::answer(global.json, &global.client()?.cluster().await?, paths::text)
        }
        ClusterCommand::Members => {
            let answer = global.client()?.members().await?;
            output::answer(global.json, &answer, |list| members(&list.members))
        }
        ClusterCommand::Remove { node } => {
            let client = global.client()?;
            let id = resolve(&client, &node).await?;
            let answer = client.remove_member(id).await?;
            output::answer(global.json, &answer, |r| format!("node {} ({}) removed", r.name, r.id))
        }
    }
}

fn tokens(list: &JoinTokenList) -> String {
    let mut table = output::table(&["ID", "ROLE", "CREATED BY", "EXPIRES"]);
    for token in &list.tokens {
        table.add_row([
            token.id.clone(),
            role(token.role).to_owned(),
            or_dash(token.created_by.clone()),
            time(token.expires_at),
        ]);
    }
    output::rows(&table)
}

/// Returns whether there are two members, of which one votes.
fn is_pair(status: &ClusterStatus) -> bool {
    status.nodes.len() == 2 && status.nodes.iter().any(|node| !node.voter)
}

fn read_file(path: &Path) -> Result<String, CliError> {
    let file = std::fs::File::open(path).map_err(|e| CliError::file(path, e))?;
    let mut text = String::new();
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(|e| CliError::file(path, e))?;
    Ok(text)
}

impl Bootstrap {
    pub(crate) fn token(&self) -> Result<Secret, CliError> {
        let text = match &self.bootstrap_token {
            Some(token) => token.clone(),
            None => read_file(&self.data_dir.join("bootstrap-token"))?,
        };
        Ok(Secret::new(text.trim()))
    }
}

async fn init(
    global: &Global,
    config: &Path,
    admin_password: Option<String>,
    bootstrap: &Bootstrap,
) -> Result<(), CliError> {
    let text = read_file(config)?;
    let mut request: InitRequest =
        toml::from_str(&text).map_err(|e| CliError::file(config, e.to_string().trim_end()))?;
    if request.admin.password.expose().is_empty()
        && let Some(password) = admin_password
    {
        request.admin.password = Secret::new(password);
    }
    let token = bootstrap.token()?;
    let cluster = NewCluster::complete(request, &Suggested::read(&token)?);
    let answer = cluster.create(&global.bootstrap_client()?, &token).await?;
    output::answer(global.json, &answer, |created| {
        let user = &cluster.request.admin.username;
        let sha256 = &created.ca_fingerprint;
        format!(
            "cluster {} created, this is node {}\nfingerprint {sha256}\n\
             next: bngctl --fingerprint {sha256} login --username {user}",
            created.cluster_id, created.node_id,
        )
    })
}

async fn join(global: &Global, token: String, bootstrap: &Bootstrap) -> Result<(), CliError> {
    let token = if token == "-" { read_file(Path::new("/dev/stdin"))? } else { token };
    let request = JoinRequest { token: Secret::new(token.trim()) };
    let client = global.bootstrap_client()?;
    let answer = client.cluster_join(&request, &bootstrap.token()?).await?;
    output::answer(global.json, &answer, |done| {
        format!("joined cluster {} as node {}", done.cluster_id, done.node_id)
    })
}

/// Resolves a node name or number to its ID.
pub(crate) async fn resolve(client: &Client, node: &str) -> Result<NodeId, CliError> {
    let members = client.members().await?.data.members;
    if let Some(member) = members.iter().find(|m| m.name == node) {
        return Ok(member.id);
    }
    if let Ok(id) = node.parse() {
        return Ok(NodeId(id));
    }
    let names: Vec<_> = members.iter().map(|m| m.name.as_str()).collect();
    Err(CliError::NotFound(format!("there is no node {node:?}; members are {}", names.join(", "))))
}

fn role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Data => "data",
        NodeRole::Witness => "witness",
    }
}

fn status(s: &ClusterStatus) -> String {
    let head = output::pairs(&[
        ("cluster", s.cluster_id.to_string()),
        ("leader", s.leader.clone().unwrap_or_else(|| "none".to_owned())),
        ("term", s.term.to_string()),
        ("revision", s.revision.to_string()),
    ]);
    let mut table = output::table(&[
        "ID",
        "NODE",
        "ROLE",
        "RAFT",
        "VOTER",
        "REACHABLE",
        "APPLIED",
        "LAG",
        "API",
    ]);
    for n in &s.nodes {
        table.add_row([
            n.id.to_string(),
            n.name.clone(),
            role(n.role).to_owned(),
            n.raft_state.to_string(),
            yes_no(n.voter).to_owned(),
            yes_no(n.reachable).to_owned(),
            or_dash(n.applied),
            or_dash(n.lag),
            n.api_addr.to_string(),
        ]);
    }
    let mut failures = String::new();
    for n in &s.nodes {
        if let Some(failure) = &n.store_failure {
            failures += &format!("\n\nThe store of {} has failed: {failure}", n.name);
        }
    }
    let paths = paths::warning(s);
    let more =
        if s.problems.is_empty() { "" } else { "\n\nThere are problems; see `bngctl status`." };
    let quorum = match s.quorum_notice() {
        Some(notice) => format!("{notice}\n\n"),
        None if is_pair(s) => format!("{PAIR_NOTICE}\n\n"),
        None => String::new(),
    };
    format!(
        "{head}\n\n{quorum}{}\n\n{paths}{}{failures}{more}",
        output::rows(&table),
        group::group_table(&s.groups)
    )
}

fn members(members: &[Member]) -> String {
    let mut table = output::table(&["ID", "NODE", "ROLE", "VOTER", "API", "RAFT", "LEASE"]);
    for m in members {
        table.add_row([
            m.id.to_string(),
            m.name.clone(),
            role(m.role).to_owned(),
            yes_no(m.voter).to_owned(),
            m.api_addr.to_string(),
            m.raft_addr.to_string(),
            m.lease_addr.to_string(),
        ]);
    }
    output::rows(&table)
}
