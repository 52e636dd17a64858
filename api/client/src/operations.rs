//! Client calls for cluster maintenance, backups, pools, leases, CGNAT and roles.

use super::{
    Answer, Call, Client, ClientError, Credential, display_url, query_string, receive, transport,
};
use api::types::address::{
    AssignmentBackup, AssignmentBackupRequest, AssignmentsRestored, LeaseList, NatHolders,
    NatQuery, PoolInfo, PoolList,
};
use api::types::network::{CgnatList, PageQuery};
use api::types::operations::{
    BackupInfo, BackupRequest, DrainRequest, Drained, LeaderMoved, LeaderRequest, Promoted,
    RecoverRequest, Recovering, RejoinRequest, Restored,
};
use api::types::{
    AuthSettings, AuthSettingsUpdate, Deleted, JoinResponse, PermissionList, RoleCreate, RoleInfo,
    RoleList, RoleUpdate,
};
use api::{BACKUP_KEY_HEADER, ReadLevel};
use model::{NodeId, Secret};
use reqwest::{Method, Response};
use sha2::{Digest as _, Sha256};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Timeout for downloading or uploading a backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);
/// Chunk size for reading a backup file, in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// A backup download in progress. The chunks from [`BackupDownload::next`] make up the file.
#[derive(Debug)]
pub struct BackupDownload {
    /// The backup's header.
    pub info: BackupInfo,
    url: String,
    response: Response,
    first: Option<Vec<u8>>,
    digest: Sha256,
    received: u64,
}

impl BackupDownload {
    /// Returns the next chunk, or `None` once the data is complete and matches the header's size and checksum.
    ///
    /// # Errors
    /// [`ClientError`]; the data received so far is then not a valid backup.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let chunk = self.response.chunk().await.map_err(|e| transport(&self.url, &e))?;
        if let Some(chunk) = chunk {
            self.digest.update(&chunk);
            self.received += chunk.len() as u64;
            return Ok(Some(chunk.to_vec()));
        }
        let digest = hex::encode(std::mem::take(&mut self.digest).finalize());
        if self.received == self.info.octets && digest == self.info.sha256 {
            return Ok(None);
        }
        let cause = format!(
            "the backup is incomplete or corrupt: received {} of {} bytes",
            self.received, self.info.octets
        );
        Err(ClientError::Broken { url: self.url.clone(), cause })
    }
}

/// Cluster maintenance, pools, leases, CGNAT, roles and authentication settings. All methods fail with [`ClientError`].
#[allow(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl Client {
    /// Returns the body of any `GET` as text, for support bundles. `path` must not have a query.
    pub async fn text(&self, path: &str) -> Result<String, ClientError> {
        let path: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
        Ok(self.send(Call::new(Method::GET, &path)).await?.body)
    }

    /// `PUT /api/v1/cluster/members/{id}/drain`.
    pub async fn drain(
        &self,
        id: NodeId,
        request: DrainRequest,
    ) -> Result<Answer<Drained>, ClientError> {
        let id = id.to_string();
        let path = ["api", "v1", "cluster", "members", &id, "drain"];
        self.enveloped(Call::new(Method::PUT, &path).json(&request)).await
    }

    /// `POST /api/v1/cluster/members/{id}/promote`.
    pub async fn promote(&self, id: NodeId) -> Result<Answer<Promoted>, ClientError> {
        let id = id.to_string();
        let path = ["api", "v1", "cluster", "members", &id, "promote"];
        self.enveloped(Call::new(Method::POST, &path)).await
    }

    /// `POST /api/v1/cluster/doctor`.
    pub async fn diagnose(&self) -> Result<Answer<api::types::problem::Diagnosis>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "cluster", "doctor"])).await
    }

    /// `POST /api/v1/cluster/leader`.
    pub async fn move_leader(
        &self,
        to: Option<String>,
    ) -> Result<Answer<LeaderMoved>, ClientError> {
        let path = ["api", "v1", "cluster", "leader"];
        self.enveloped(Call::new(Method::POST, &path).json(&LeaderRequest { to })).await
    }

    /// `POST /api/v1/cluster/backup`.
    pub async fn backup(&self, key: Secret) -> Result<BackupDownload, ClientError> {
        let path = ["api", "v1", "cluster", "backup"];
        let call = Call::new(Method::POST, &path).json(&BackupRequest { key });
        let mut tried = Vec::new();
        for base in self.urls.iter() {
            let url = display_url(base);
            match self.request(base, &call).timeout(BACKUP_TIMEOUT).send().await {
                Ok(response) if response.status().is_success() => {
                    return download(url, response).await;
                }
                Ok(response) => match receive(url.clone(), response).await {
                    // This node did nothing, for example because it is stopping, so try the next node.
                    Err(e) if e.allows_next_node() => tried.push((url, e.to_string())),
                    Err(e) => return Err(e),
                    Ok(_) => tried.push((url, "unexpected response".to_owned())),
                },
                Err(e) => {
                    let error = transport(&url, &e);
                    let ClientError::Unreachable { tried: one } = error else { return Err(error) };
                    tried.extend(one);
                }
            }
        }
        Err(ClientError::Unreachable { tried })
    }

    /// `POST /api/v1/cluster/backup/assignments`.
    pub async fn back_up_assignments(
        &self,
        request: &AssignmentBackupRequest,
    ) -> Result<Answer<AssignmentBackup>, ClientError> {
        let path = ["api", "v1", "cluster", "backup", "assignments"];
        self.with_timeout(BACKUP_TIMEOUT)
            .enveloped(Call::new(Method::POST, &path).json(request))
            .await
    }

    /// `POST /api/v1/cluster/restore/assignments` on the first node, with one line of a backup.
    pub async fn restore_assignments(
        &self,
        line: Vec<u8>,
        key: &Secret,
    ) -> Result<Answer<AssignmentsRestored>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "cluster", "restore", "assignments"]);
        self.upload(&call, key, line.into()).await?.enveloped()
    }

    /// Sends a backup and its key to the first node.
    async fn upload(
        &self,
        call: &Call<'_>,
        key: &Secret,
        body: reqwest::Body,
    ) -> Result<super::RawResponse, ClientError> {
        let Some(base) = self.urls.first() else { return Err(ClientError::NoUrl) };
        let request = self.request(base, call).header(BACKUP_KEY_HEADER, key.expose().trim());
        let url = display_url(base);
        let response = request.timeout(BACKUP_TIMEOUT).body(body).send().await;
        receive(url.clone(), response.map_err(|e| transport(&url, &e))?).await
    }

    /// `POST /api/v1/cluster/restore` on the first node; `file` is read to its end.
    pub async fn restore(
        &self,
        file: std::fs::File,
        key: &Secret,
        force: bool,
        bootstrap: &Secret,
    ) -> Result<Answer<Restored>, ClientError> {
        let path = ["api", "v1", "cluster", "restore"];
        let mut call = Call::new(Method::POST, &path).credential(Credential::Bootstrap(bootstrap));
        if force {
            call.query = Some("force=true".to_owned());
        }
        let body = reqwest::Body::wrap_stream(api::file_stream(file, CHUNK_BYTES));
        self.upload(&call, key, body).await?.enveloped()
    }

    /// `POST /api/v1/cluster/recover` on the first node.
    pub async fn recover(
        &self,
        request: &RecoverRequest,
        local: &Secret,
    ) -> Result<Answer<Recovering>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "cluster", "recover"]).json(request);
        self.enveloped(call.credential(Credential::Bootstrap(local)).first_only()).await
    }

    /// `POST /api/v1/cluster/rejoin` on the first node.
    pub async fn rejoin(
        &self,
        request: &RejoinRequest,
        local: &Secret,
    ) -> Result<Answer<JoinResponse>, ClientError> {
        let call = Call::new(Method::POST, &["api", "v1", "cluster", "rejoin"]).json(request);
        self.enveloped(call.credential(Credential::Bootstrap(local)).first_only()).await
    }

    /// `GET /api/v1/pools`.
    pub async fn pools(&self, level: ReadLevel) -> Result<Answer<PoolList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "pools"]).level(level)).await
    }

    /// `GET /api/v1/pools/{pool}`.
    pub async fn pool(&self, name: &str) -> Result<Answer<PoolInfo>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "pools", name])).await
    }

    /// `DELETE /api/v1/dhcp/v4/leases/{ip}`: the DHCP client must request a new lease.
    pub async fn end_lease(&self, address: Ipv4Addr) -> Result<Answer<Deleted>, ClientError> {
        let path = ["api", "v1", "dhcp", "v4", "leases", &address.to_string()];
        self.enveloped(Call::new(Method::DELETE, &path)).await
    }

    /// `GET /api/v1/leases`.
    pub async fn leases(&self, query: &PageQuery) -> Result<Answer<LeaseList>, ClientError> {
        self.page(&["api", "v1", "leases"], query).await
    }

    /// `GET /api/v1/cgnat/sessions`.
    pub async fn cgnat_sessions(
        &self,
        query: &PageQuery,
    ) -> Result<Answer<CgnatList>, ClientError> {
        self.page(&["api", "v1", "cgnat", "sessions"], query).await
    }

    async fn page<T: serde::de::DeserializeOwned>(
        &self,
        path: &[&str],
        query: &PageQuery,
    ) -> Result<Answer<T>, ClientError> {
        let mut call = Call::new(Method::GET, path);
        call.query = query_string(&[
            ("limit", query.limit.map(|n| n.to_string())),
            ("after", query.after.map(|id| id.to_string())),
        ]);
        self.enveloped(call).await
    }

    /// Lists the service plans.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn plans(&self) -> Result<Answer<api::types::plan::PlanList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "plans"])).await
    }

    /// `GET /api/v1/cgnat/holders/{address}`.
    pub async fn nat_holders(
        &self,
        address: std::net::IpAddr,
        query: NatQuery,
    ) -> Result<Answer<NatHolders>, ClientError> {
        let address = address.to_string();
        let path = ["api", "v1", "cgnat", "holders", &address];
        let mut call = Call::new(Method::GET, &path);
        call.query = query_string(&[
            ("port", query.port.map(|n| n.to_string())),
            ("at", query.at),
            ("zone", query.zone),
        ]);
        self.enveloped(call).await
    }

    /// `GET /api/v1/auth/roles`.
    pub async fn roles(&self) -> Result<Answer<RoleList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "auth", "roles"])).await
    }

    /// `GET /api/v1/auth/permissions`.
    pub async fn permissions(&self) -> Result<Answer<PermissionList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "auth", "permissions"])).await
    }

    /// `POST /api/v1/auth/roles`.
    pub async fn create_role(&self, request: &RoleCreate) -> Result<Answer<RoleInfo>, ClientError> {
        let path = ["api", "v1", "auth", "roles"];
        self.enveloped(Call::new(Method::POST, &path).json(request)).await
    }

    /// `PUT /api/v1/auth/roles/{id}`.
    pub async fn update_role(
        &self,
        id: &str,
        request: &RoleUpdate,
    ) -> Result<Answer<RoleInfo>, ClientError> {
        let path = ["api", "v1", "auth", "roles", id];
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }

    /// `DELETE /api/v1/auth/roles/{id}`.
    pub async fn delete_role(&self, id: &str) -> Result<Answer<Deleted>, ClientError> {
        self.enveloped(Call::new(Method::DELETE, &["api", "v1", "auth", "roles", id])).await
    }

    /// `GET /api/v1/auth/settings`.
    pub async fn auth_settings(&self) -> Result<Answer<AuthSettings>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "auth", "settings"])).await
    }

    /// `PUT /api/v1/auth/settings`.
    pub async fn update_auth_settings(
        &self,
        request: &AuthSettingsUpdate,
    ) -> Result<Answer<AuthSettings>, ClientError> {
        let path = ["api", "v1", "auth", "settings"];
        self.enveloped(Call::new(Method::PUT, &path).json(request)).await
    }
}

/// Reads the backup's header line and starts the download.
async fn download(url: String, mut response: Response) -> Result<BackupDownload, ClientError> {
    let mut first = Vec::new();
    let end = loop {
        if let Some(end) = first.iter().position(|byte| *byte == b'\n') {
            break end;
        }
        let chunk = response.chunk().await.map_err(|e| transport(&url, &e))?;
        match chunk {
            Some(chunk) if first.len() <= BackupInfo::HEADER_BYTES_MAX => {
                first.extend_from_slice(&chunk);
            }
            // The body has ended, or its first line is too long for a header.
            Some(_) | None => {
                let status = response.status().as_u16();
                let cause = "no backup header".to_owned();
                return Err(ClientError::Foreign { url, status, cause });
            }
        }
    };

    let info = BackupInfo::parse(&String::from_utf8_lossy(&first[..end])).map_err(|cause| {
        ClientError::Foreign { url: url.clone(), status: response.status().as_u16(), cause }
    })?;

    // The header's size and checksum cover only the data after the header line.
    let data = &first[end + 1..];
    let digest = Sha256::new_with_prefix(data);
    let received = data.len();
    Ok(BackupDownload {
        info,
        url,
        response,
        first: Some(first),
        digest,
        received: received as u64,
    })
}
