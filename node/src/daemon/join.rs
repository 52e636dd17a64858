//! Joining an existing cluster with a join token.

use super::{Daemon, START_TIMEOUT, recovery};
use gateway::member::{DataplanePolicy, OpenedDataplane, open_store};
use management::errors::internal;
use model::{Node, NodeId};
use raft_store::{Identity, JoinRequest as KeyRequest};
use tracing::info;

impl Daemon {
    /// Joins the cluster that the ticket names.
    ///
    /// # Errors
    /// [`api::ApiError`] if the node is already a member or the cluster rejects it.
    pub(super) async fn join_cluster(
        &self,
        ticket: api::JoinTicket,
    ) -> Result<api::types::JoinResponse, api::ApiError> {
        let _guard = self.starting.lock().await;
        if self.belongs() {
            return Err(api::ApiError::AlreadyInitialised);
        }
        self.join_with_ticket(ticket).await
    }

    /// Requests admission from the members that the ticket names, and starts as a member with an empty store. The
    /// caller holds the `starting` lock.
    pub(super) async fn join_with_ticket(
        &self,
        ticket: api::JoinTicket,
    ) -> Result<api::types::JoinResponse, api::ApiError> {
        let request = KeyRequest::generate().map_err(internal)?;
        // The cluster assigns the node's ID, so this ID is a placeholder that is not sent.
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

        // The CA's fingerprint in the ticket ensures that only a real member receives the ticket's secret.
        let client = client::Client::new(client::ClientConfig {
            urls: ticket.api_addrs.iter().map(|a| format!("https://{a}")).collect(),
            token: None,
            trust: client::TlsTrust::Fingerprint { sha256: ticket.ca_fingerprint.clone() },
            timeout: START_TIMEOUT,
        })
        .map_err(internal)?;
        let admitted = request_admission(&client, &admit).await.map_err(|e| {
            let why = match e.code() {
                Some("unauthorized") => format!(
                    "the join token is already used, revoked, expired, or not for a node named {0:?}; create a new one with `bngctl cluster add {0}` on a member",
                    self.config.name
                ),
                _ => e.to_string(),
            };
            api::ApiError::conflict(format!("the cluster did not admit this node: {why}"))
        })?;

        // A node that rejoins gives up its old store and identity only now that it has been admitted.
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
        self.become_member(
            identity,
            store,
            OpenedDataplane::open(&self.config),
            DataplanePolicy::Required,
        )
        .await
        .map_err(internal)?;
        info!(event = "TANDEM-NODE-JOINED", node = %admitted.node_id, cluster = %admitted.cluster_id, "joined");
        Ok(api::types::JoinResponse { cluster_id: admitted.cluster_id, node_id: admitted.node_id })
    }

    /// Describes this node, as its configuration file does, under the given ID.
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
}

/// Requests admission, retrying if the response is lost. The request is idempotent for the same key.
async fn request_admission(
    client: &client::Client,
    request: &api::types::AdmitRequest,
) -> Result<api::types::AdmitResponse, client::ClientError> {
    let mut tries = 0;
    loop {
        tries += 1;
        match client.admit(request).await {
            Err(client::ClientError::Timeout { .. } | client::ClientError::Broken { .. })
                if tries < 3 => {}
            response => return response.map(|response| response.data),
        }
    }
}
