//! How a node comes to belong to a cluster: it makes one, or is let into one.

use super::files::keep_ca;
use super::{Daemon, DaemonError, START_TIMEOUT, recovery};
use gateway::clock;
use gateway::member::{PacketSide, Packets, open_store};
use management::errors::internal;
use model::{ClusterId, Epoch, Group, Node, NodeId, Placement, Revision, Secret};
use raft_store::{Bootstrap, ClusterCa, Command, Identity, JoinRequest as KeyRequest, Reply};
use server::operations::auth::hash_user;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tracing::info;

impl Daemon {
    /// Makes a new cluster with this node as its only member.
    ///
    /// # Errors
    /// [`api::ApiError`].
    pub(super) async fn found(
        &self,
        plan: api::types::InitPlan,
    ) -> Result<api::types::InitResponse, api::ApiError> {
        let _one = self.starting.lock().await;
        if self.belongs() {
            return Err(api::ApiError::AlreadyInitialised);
        }
        let own = self.config.raft_addr.ip();
        if let Some(pool) = plan.pools.iter().find(|pool| pool.leads_to(own)) {
            let why =
                format!("the network of pool {:?} holds {own}, this node's own address", pool.name);
            return Err(api::ApiError::invalid("pools", why));
        }
        let cluster_id = ClusterId(format!("{}-{:08x}", plan.cluster_name, rand::random::<u32>()));
        let ca = ClusterCa::generate(&cluster_id).map_err(internal)?;
        let node = self.node_record(NodeId(1));
        let cert = ca.issue(node.id, &cluster_id, &self.addresses()).map_err(internal)?;
        let identity = Identity {
            node: node.id,
            cluster_id: cluster_id.clone(),
            ca_pem: ca.cert_pem.clone(),
            cert_pem: cert.cert_pem,
            key_pem: cert.key_pem,
        };
        // What an earlier try left.
        recovery::set_aside(&self.config).map_err(internal)?;
        let config = plan.config.clone();
        let bootstrap =
            bootstrap_command(plan, cluster_id.clone(), node.clone(), self.api_secret.clone())?;
        let store = open_store(&self.config, &identity).await.map_err(internal)?;
        if let Err(error) = begin(&store, &node, bootstrap, config).await {
            // The next try needs its address.
            store.shutdown().await;
            return Err(error);
        }
        self.keep(&identity, &ca).map_err(internal)?;
        self.become_member(identity, store, Packets::open(&self.config), PacketSide::Needed)
            .await
            .map_err(internal)?;
        info!(event = "TANDEM-CLUSTER-CREATED", cluster = %cluster_id, "cluster created");
        Ok(api::types::InitResponse {
            cluster_id,
            node_id: node.id,
            ca_fingerprint: raft_store::fingerprint(&ca.cert_pem),
            ca_pem: ca.cert_pem,
        })
    }

    /// Joins the cluster that a ticket names.
    ///
    /// # Errors
    /// [`api::ApiError`].
    pub(super) async fn be_admitted(
        &self,
        ticket: api::JoinTicket,
    ) -> Result<api::types::JoinResponse, api::ApiError> {
        let _one = self.starting.lock().await;
        if self.belongs() {
            return Err(api::ApiError::AlreadyInitialised);
        }
        self.enter(ticket).await
    }

    pub(super) async fn enter(
        &self,
        ticket: api::JoinTicket,
    ) -> Result<api::types::JoinResponse, api::ApiError> {
        let request = KeyRequest::generate().map_err(internal)?;
        let me = self.node_record(NodeId(0));
        let admit = api::types::AdmitRequest {
            token: ticket.secret.clone(),
            name: me.name,
            role: me.role,
            csr_pem: request.csr_pem,
            raft_addr: me.raft_addr,
            lease_addr: me.lease_addr,
            api_addr: me.api_addr,
        };
        let client = api::Client::new(api::ClientConfig {
            urls: ticket.api_addrs.iter().map(|a| format!("https://{a}")).collect(),
            token: None,
            trust: api::TlsTrust::Fingerprint { sha256: ticket.ca_fingerprint.clone() },
            timeout: START_TIMEOUT,
        })
        .map_err(internal)?;
        let admitted = admitted(&client, &admit).await.map_err(|e| {
            let why = match e.code() {
                Some("unauthorized") => format!(
                    "the join token is used up, too old, or for a node of another name than {0:?}; `bngctl cluster add {0}` on a member makes a new one",
                    self.config.name
                ),
                _ => e.to_string(),
            };
            api::ApiError::conflict(format!("the cluster did not admit this node: {why}"))
        })?;
        recovery::set_aside(&self.config).map_err(internal)?;
        let identity = Identity {
            node: admitted.node_id,
            cluster_id: admitted.cluster_id.clone(),
            ca_pem: admitted.ca_pem,
            cert_pem: admitted.cert_pem,
            key_pem: request.key_pem,
        };
        identity.save(&self.config.data_dir.join("identity")).map_err(internal)?;
        let store = open_store(&self.config, &identity).await.map_err(internal)?;
        self.become_member(identity, store, Packets::open(&self.config), PacketSide::Needed)
            .await
            .map_err(internal)?;
        info!(event = "TANDEM-NODE-JOINED", node = %admitted.node_id, cluster = %admitted.cluster_id, "joined");
        Ok(api::types::JoinResponse { cluster_id: admitted.cluster_id, node_id: admitted.node_id })
    }

    pub(super) fn node_record(&self, id: NodeId) -> Node {
        Node {
            id,
            name: self.config.name.clone(),
            role: self.config.role,
            raft_addr: self.config.raft_addr,
            lease_addr: self.config.lease_addr,
            api_addr: self.config.api_addr,
        }
    }

    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        vec![self.config.api_addr.ip(), IpAddr::V4(Ipv4Addr::LOCALHOST)]
    }

    /// Keeps what makes this node the first of a cluster. The identity comes last: with it the node is a member, and nobody
    /// else has the authority.
    pub(super) fn keep(&self, identity: &Identity, ca: &ClusterCa) -> Result<(), DaemonError> {
        keep_ca(&self.config.data_dir.join("ca"), ca)?;
        Ok(identity.save(&self.config.data_dir.join("identity"))?)
    }
}

/// Asks to be admitted. An answer that was lost is asked for again: the same key gets the same one.
async fn admitted(
    client: &api::Client,
    request: &api::types::AdmitRequest,
) -> Result<api::types::AdmitResponse, api::ClientError> {
    let mut tries = 0;
    loop {
        tries += 1;
        match client.admit(request).await {
            Err(api::ClientError::Timeout { .. } | api::ClientError::Broken { .. })
                if tries < 3 => {}
            answer => return answer.map(|answer| answer.data),
        }
    }
}

/// Writes the first entries of a new cluster. Nobody belongs to it yet: if one is refused, or the power goes, the next try begins anew.
async fn begin(
    store: &raft_store::Store,
    node: &Node,
    bootstrap: Command,
    config: Option<serde_json::Value>,
) -> Result<(), api::ApiError> {
    let members = std::iter::once((node.id, node.raft_addr)).collect();
    store.initialize(members).await.map_err(internal)?;
    propose_first(store, bootstrap).await?;
    if let Some(tree) = config {
        propose_first(store, management::config::first(&tree, &store.state())?).await?;
    }
    Ok(())
}

async fn propose_first(store: &raft_store::Store, command: Command) -> Result<(), api::ApiError> {
    let give_up = clock::now() + START_TIMEOUT;
    let reply = loop {
        match store.propose(command.clone()).await {
            Ok(committed) => break committed.reply,
            Err(error) if clock::now() >= give_up => return Err(internal(error)),
            Err(_) => clock::until(Some(clock::now() + Duration::from_millis(50))).await,
        }
    };
    if let Reply::Refused(refusal) = reply {
        return Err(api::ApiError::conflict(refusal.to_string()));
    }
    Ok(())
}

fn bootstrap_command(
    plan: api::types::InitPlan,
    cluster_id: ClusterId,
    node: Node,
    given: Option<Secret>,
) -> Result<Command, api::ApiError> {
    let mut admin = hash_user(&plan.admin.username, &plan.admin.password)?;
    admin.created_at = clock::wall();
    let preferred =
        |names: &[String]| names.iter().filter(|n| **n == node.name).map(|_| node.id).collect();
    let awaited = |names: &[String]| {
        let is_here = names.iter().all(|name| *name == node.name);
        if is_here { Vec::new() } else { names.to_vec() }
    };
    let groups = plan
        .groups
        .iter()
        .map(|g| Group {
            id: g.id,
            name: g.name.clone(),
            vrid: g.vrid,
            core_address: g.core_address,
            core_prefix_len: g.core_prefix_len,
            preferred: preferred(&g.preferred),
            placement: Placement { awaited: awaited(&g.preferred), ..Placement::default() },
            ac_name: g.ac_name.clone(),
            services: g.services.clone(),
            owner: None,
            epoch: Epoch(0),
            revision: Revision(0),
        })
        .collect();
    let generated = || Secret::new(hex::encode(rand::random::<[u8; 32]>()));
    Ok(Command::Bootstrap(Box::new(Bootstrap {
        level: raft_store::LEVEL_SUPPORTED,
        cluster_id,
        nodes: vec![node],
        groups,
        pools: plan.pools,
        subscribers: plan.subscribers,
        api_users: vec![admin],
        jwt_secret: given.unwrap_or_else(generated),
        cookie_key: rand::random(),
    })))
}
