//! Cluster membership: bootstrap, join and removal of nodes.

use super::{
    ADMIN, Cluster, GROUP, JOIN_TIMEOUT, NodeName, PASSWORD, client_of, eventually, user_name,
};
use crate::lab::topology::{self, VRID};
use anyhow::{Context as _, Result, anyhow, ensure};
use api::types::config::{ApplyRequest, SetRequest};
use api::types::{
    AdminInit, ClusterStatus, GroupInit, InitRequest, JoinRequest, JoinTokenRequest, LoginRequest,
    PoolInit, SubscriberInit,
};
use model::{NodeId, NodeRole, Secret};
use serde_json::json;
use std::time::Duration;

impl Cluster {
    /// Returns the Raft leader, after an election that may be under way.
    ///
    /// # Errors
    /// Fails if none is elected.
    pub async fn leader(&self) -> Result<NodeName> {
        let status = self.wait("a leader", JOIN_TIMEOUT, |status| status.leader.is_some()).await?;
        self.by_name(&status.leader.unwrap_or_default())
    }

    /// Bootstraps the cluster on the first node, and joins the others.
    pub(super) async fn form(&mut self) -> Result<()> {
        self.wait_for_api(NodeName(0)).await?;
        let slow = client_of(0, JOIN_TIMEOUT)?;
        slow.cluster_init(&self.init_request(), &self.bootstrap(NodeName(0))?).await?;
        self.join_others(&slow).await?;
        // The labs' DHCP clients are no customers, and a lab that counts frames must see no probes.
        let settings =
            [("dhcp.customers_only", json!(false)), ("line_probes.interval_s", json!(0))];
        let changes = settings.map(|(path, value)| SetRequest { path: path.to_owned(), value });
        let request = ApplyRequest { changes: changes.into(), comment: "lab".to_owned() };
        let apply =
            async |c: &client::Client| c.with_timeout(JOIN_TIMEOUT).config_apply(&request).await;
        self.request_with_retry("the lab's settings are committed", apply).await?;
        Ok(())
    }

    /// Replaces the cluster with one that is restored from a backup file.
    ///
    /// # Errors
    /// Fails if the backup is refused, or the cluster does not form in time.
    pub async fn restore(&mut self, backup: &std::path::Path, key: &Secret) -> Result<()> {
        for node in (0..self.nodes()).map(NodeName) {
            self.wipe(node)?;
        }
        for node in (0..self.nodes()).map(NodeName) {
            self.spawn(node)?;
        }
        self.wait_for_api(NodeName(0)).await?;
        let slow = client_of(0, JOIN_TIMEOUT)?;
        slow.restore(std::fs::File::open(backup)?, key, false, &self.bootstrap(NodeName(0))?)
            .await?;
        eventually("the restored node leads", JOIN_TIMEOUT, || async {
            ensure!(slow.health().await?.data.has_leader, "there is no leader");
            Ok(())
        })
        .await?;
        self.join_others(&slow).await
    }

    /// Logs in through the first node, and joins the others to it.
    async fn join_others(&mut self, first: &client::Client) -> Result<()> {
        self.log_in(first).await?;
        for i in 1..self.nodes() {
            self.join(NodeName(i)).await?;
        }
        self.wait("all nodes vote and a data node is active", JOIN_TIMEOUT, |s| self.is_ready(s))
            .await?;
        Ok(())
    }

    /// Replaces the clients' token, through the first node.
    ///
    /// # Errors
    /// Fails if the login does.
    pub async fn log_in_again(&mut self) -> Result<()> {
        self.log_in(&client_of(0, JOIN_TIMEOUT)?).await
    }

    /// Gives all clients a new token.
    async fn log_in(&mut self, through: &client::Client) -> Result<()> {
        let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
        let token = through.login(&login).await?.data.access_token;
        self.clients = self.clients.iter().map(|c| c.with_token(token.clone())).collect();
        Ok(())
    }

    /// Returns the first node's API for requests that take long.
    ///
    /// # Errors
    /// Fails if the login does.
    pub async fn slow_client(&self) -> Result<client::Client> {
        let login = LoginRequest { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) };
        let client = client_of(0, JOIN_TIMEOUT)?;
        Ok(client.with_token(client.login(&login).await?.data.access_token))
    }

    /// Joins a fresh node to the cluster.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn join(&self, node: NodeName) -> Result<NodeId> {
        let role = if self.is_witness(node) { NodeRole::Witness } else { NodeRole::Data };
        let request = JoinTokenRequest { role: Some(role), ..JoinTokenRequest::default() };
        self.wait_for_api(node).await?;
        let what = format!("{node} joins");
        let joined = eventually(&what, JOIN_TIMEOUT, || async {
            let ticket = self.request(async |c| c.join_token(&request).await).await?;
            let join = JoinRequest { token: ticket.token };
            let client = client_of(node.0, JOIN_TIMEOUT)?;
            Ok(client.cluster_join(&join, &self.bootstrap(node)?).await?.data.node_id)
        });
        joined.await.with_context(|| format!("log: {}", self.log_path(node).display()))
    }

    /// Simulates replacing a machine: removes the member, waits for the membership change, kills the daemon, wipes its
    /// data and starts it unconfigured.
    ///
    /// # Errors
    /// Fails if the removal does not commit in time; the node then remains a member.
    pub async fn retire(&mut self, node: NodeName, within: Duration) -> Result<NodeId> {
        let name = node.to_string();
        let members = self.request(async |c| c.members().await).await?.members;
        let member = members.iter().find(|m| m.name == name);
        let id = member.with_context(|| format!("{name} is not a member"))?.id;
        let removed = self.request(async |c| c.remove_member(id).await).await;
        let gone = self.wait("the member is removed", within, |s| is_removed(s, id)).await;
        // The response may be lost although the member was removed. Raft's own membership change may also lack a
        // quorum; it completes when the quorum returns.
        if removed.is_err() {
            gone?;
        }
        self.wipe(node)?;
        self.spawn(node)?;
        Ok(id)
    }

    /// Kills a node's daemon and deletes its data.
    fn wipe(&mut self, node: NodeName) -> Result<()> {
        if self.is_running(node) {
            self.kill(node)?;
        }
        for entry in std::fs::read_dir(self.data(node))? {
            let path = entry?.path();
            if path.is_dir() {
                std::fs::remove_dir_all(&path)?
            } else {
                std::fs::remove_file(&path)?
            }
        }
        Ok(())
    }

    /// Returns the token that proves access to a node's data directory.
    pub(crate) fn bootstrap(&self, node: NodeName) -> Result<Secret> {
        let path = self.data(node).join("bootstrap-token");
        Ok(Secret::new(std::fs::read_to_string(&path).with_context(|| path.display().to_string())?))
    }

    /// Waits until a node's API responds.
    async fn wait_for_api(&self, node: NodeName) -> Result<()> {
        eventually(&format!("{node} is up"), JOIN_TIMEOUT, || async {
            self.clients[node.0].health().await.map(|_| ()).map_err(|e| anyhow!(e))
        })
        .await
        .map_err(|e| anyhow!("{e:#}; log: {}", self.log_path(node).display()))
    }

    fn init_request(&self) -> InitRequest {
        let mut request = InitRequest {
            config: None,
            cluster_name: "lab".into(),
            admin: AdminInit { username: ADMIN.0.into(), password: Secret::new(ADMIN.1) },
            groups: vec![GroupInit {
                name: GROUP.into(),
                vrid: u32::from(VRID),
                core_address: format!("{}/24", topology::CORE_VIP),
                ac_name: "tandem-lab".into(),
                services: vec!["pppoe".into(), "dhcp".into()],
                preferred: vec![],
            }],
            pools: vec![self.default_pool("pppoe", 64), self.default_pool("dhcp", 65)],
            subscribers: (0..self.settings.users)
                .map(|i| SubscriberInit {
                    username: user_name(i),
                    password: Secret::new(PASSWORD),
                    rate: None,
                    address: None,
                    pool: None,
                })
                .collect(),
        };
        (self.settings.adjust)(&mut request);
        request
    }

    /// Returns a pool that is named after its service, with DNS servers and the lab's lease time.
    fn default_pool(&self, service: &str, net: u8) -> PoolInit {
        PoolInit {
            dns: vec!["192.0.2.53".into(), "192.0.2.54".into()],
            lease_s: self.settings.lease_s,
            ..pool(service, service, net)
        }
    }
}

/// Whether the member `id` has left the cluster, and one of the remaining members leads it.
fn is_removed(status: &ClusterStatus, id: NodeId) -> bool {
    let is_member = status.nodes.iter().any(|node| node.id == id);
    let has_leader = status.nodes.iter().any(|node| status.leader.as_ref() == Some(&node.name));
    !is_member && has_leader
}

/// Returns a pool for 100.`net`.0.0/16. The last address is left free so that tests can move the gateway there.
pub(crate) fn pool(name: &str, service: &str, net: u8) -> PoolInit {
    PoolInit {
        name: name.into(),
        group: GROUP.into(),
        service: service.into(),
        range: format!("100.{net}.0.2-100.{net}.255.253"),
        extra_ranges: Vec::new(),
        prefix_len: 16,
        gateway: format!("100.{net}.0.1"),
        dns: vec![],
        lease_s: 3600,
        nat: None,
        rate: None,
        ipv6: None,
    }
}
