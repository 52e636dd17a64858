//! The process: files, TLS, API listener, and what ends it.

mod aifw;
mod files;
mod join;
mod recovery;
mod restore;

use crate::tls::ApiTls;
use api::types::operations::{RecoverRequest, Recovering, Restored};
use api::types::{InitPlan, InitResponse, JoinResponse};
use api::{ApiError, JoinTicket, OctetStream};
use axum::Router;
use axum::middleware::from_fn_with_state;
use files::{
    api_secret, at, bootstrap_token, chain_of, keep_ca, load_ca, load_identity, self_signed,
};
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use gateway::clock;
use gateway::cluster::disk;
use gateway::cluster::ownership::HANDOVER;
use gateway::cluster::raft_membership;
use gateway::config::{Config, Profile};
use gateway::member::{Member, MemberError, PacketSide, Packets, store_config};
use gateway::peer;
use gateway::subscribers::pending_hosts::tell;
use gateway::supervisor;
use management::connections::{self, Connections};
use management::live::{self, Live};
use management::phase::Phase;
use management::process::{Membership, Process};
use management::service::Api;
use management::telemetry;
use model::{MoveReason, Node, NodeId, Secret};
use raft_store::{ClusterCa, Identity, OpenError, Opening, Store};
use server::http::Routers;
use server::operations::live::record;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::ops::Deref;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, SetOnce, watch};
use tracing::{info, warn};

/// How often the own address is looked for while it is missing: one system call each time.
const ADDRESS_POLL: Duration = Duration::from_millis(50);
const BOOTSTRAP_FILE: &str = "bootstrap-token";
/// How long open requests may take when the process begins anew.
const GOODBYE: Duration = Duration::from_secs(2);
/// The same when it ends: they have had the time in which its groups moved.
const LAST_ANSWERS: Duration = Duration::from_millis(500);
/// How long one member may take to hand over the authority.
const AUTHORITY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the first entry of a new cluster, or the admission of a node, may take.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the daemon stopped.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// A file of the data directory.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// Certificates.
    #[error("certificates: {0}")]
    Identity(#[from] raft_store::IdentityError),
    /// The member part did not start.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The API listener.
    #[error("cannot serve the API on {addr}: {source}")]
    Api {
        /// Where.
        addr: std::net::SocketAddr,
        /// Why.
        source: std::io::Error,
    },
    /// The secret of the environment is unusable.
    #[error(
        "ABNG_API_SECRET has fewer than 16 characters; give more, or unset it to use the cluster's own secret"
    )]
    ApiSecret,
    /// The store cannot go on.
    #[error("this node stopped, and its groups go to another one: {0}")]
    Store(String),
    /// The machine cannot keep the timer profile.
    #[error(transparent)]
    Profile(#[from] disk::FastRefused),
    /// The process has to begin anew, with the same arguments.
    #[error("beginning anew: {0}")]
    Again(&'static str),
}

/// The running process.
pub struct Daemon {
    process: Arc<Process>,
    /// One init or join at a time.
    starting: tokio::sync::Mutex<()>,
    tls: ApiTls,
    /// Ends the process for a new start.
    again: Notify,
}

impl Deref for Daemon {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl Membership for Daemon {
    fn init(&self, plan: InitPlan) -> BoxFuture<'_, Result<InitResponse, ApiError>> {
        Box::pin(self.found(plan))
    }

    fn join(&self, ticket: JoinTicket) -> BoxFuture<'_, Result<JoinResponse, ApiError>> {
        Box::pin(self.be_admitted(ticket))
    }

    fn restore<'a>(
        &'a self,
        backup: OctetStream,
        key: &'a Secret,
        force: bool,
    ) -> BoxFuture<'a, Result<Restored, ApiError>> {
        Box::pin(self.found_from(backup, key, force))
    }

    fn recover<'a>(
        &'a self,
        member: &'a Arc<Member>,
        request: &'a RecoverRequest,
    ) -> BoxFuture<'a, Result<Recovering, ApiError>> {
        Box::pin(self.go_on_alone(member, request))
    }

    fn rejoin<'a>(
        &'a self,
        token: Option<&'a Secret>,
    ) -> BoxFuture<'a, Result<JoinResponse, ApiError>> {
        Box::pin(self.come_back(token))
    }
}

impl Daemon {
    /// Prepares files and TLS; starts nothing yet.
    ///
    /// # Errors
    /// [`DaemonError`].
    pub async fn prepare(config: Config) -> Result<Arc<Self>, DaemonError> {
        let dir = &config.data_dir;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at(dir))?;
        if config.profile == Profile::Fast {
            let measured = dir.clone();
            tokio::task::spawn_blocking(move || disk::check_fast(&measured))
                .await
                .map_err(|e| at(dir)(std::io::Error::other(e)))??;
        }
        let bootstrap = bootstrap_token(&dir.join(BOOTSTRAP_FILE))?;
        let tls = api_tls(&config)?;
        let phase = Phase::new(dir.join("identity").exists());
        let process = Process {
            config,
            member: SetOnce::new(),
            bootstrap,
            api_secret: api_secret()?,
            connections: Connections::default(),
            phase,
            started: clock::now(),
            live: Live::default(),
            aifw_fault: watch::Sender::default(),
        };
        Ok(Arc::new(Self {
            process: Arc::new(process),
            starting: tokio::sync::Mutex::new(()),
            tls,
            again: Notify::new(),
        }))
    }

    /// What its API does.
    #[must_use]
    pub fn api(self: &Arc<Self>) -> Arc<Api> {
        Arc::new(Api::new(self.process.clone(), self.clone()))
    }

    /// Serves until a signal or a fatal error.
    ///
    /// # Errors
    /// [`DaemonError`]; the caller exits with failure.
    pub async fn run(self: Arc<Self>) -> Result<(), DaemonError> {
        let addr = self.config.api_listen;
        await_address(addr.ip()).await;
        let node: Arc<str> = self.config.name.as_str().into();
        let api = self.api();
        let watched = |router: Router| {
            router
                .layer(from_fn_with_state(self.process.clone(), live::count))
                .layer(from_fn_with_state(node.clone(), telemetry::traced))
        };
        let Routers { own, aifw } = server::http::routers(api.clone());
        let router = console::over(own.clone(), watched(own))
            .into_make_service_with_connect_info::<std::net::SocketAddr>();
        let handle = axum_server::Handle::new();
        let server = connections::server(addr, self.tls.config(), self.connections.clone());
        let server = server.handle(handle.clone()).serve(router);
        let mut server = tokio::spawn(server);
        tokio::select! {
            // `None` says that it never will, and then it ends.
            Some(_) = handle.listening() => {}
            ended = &mut server => return api_ended(addr, ended),
        }
        let reload = tokio::spawn(self.tls.clone().follow_files());
        let recording = tokio::spawn(record(api));
        let aifw = aifw::follow(self.process.clone(), self.tls.clone(), watched(aifw));
        let aifw = tokio::spawn(aifw);
        info!(%addr, name = self.config.name, "API listening");
        supervisor::ready();
        let alive = self.clone();
        let lease = move || alive.member.get().map(|member| member.local.lease.clone());
        tokio::spawn(supervisor::watchdog(lease));
        self.clone().resume().await?;
        let ended = tokio::select! {
            ended = &mut server => api_ended(addr, ended),
            () = terminated() => Ok(()),
            () = self.again.notified() => Err(DaemonError::Again("as asked through the API")),
            () = self.is_mended() => Err(DaemonError::Again("the data plane opens now")),
            fatal = self.store_failed() => Err(self.store_ended(fatal)),
        };
        reload.abort();
        recording.abort();
        aifw.abort();
        supervisor::stopping();
        // Before anything is handed over: from here on another node takes the writes.
        self.phase.stopping();
        match &ended {
            Err(DaemonError::Store(_)) => self.let_go().await,
            Err(DaemonError::Again(_)) => {
                // Whoever asked for it gets its answer.
                handle.graceful_shutdown(Some(GOODBYE));
                let _ = server.await;
                self.let_go().await;
            }
            Ok(()) => {
                self.hand_over().await;
                handle.graceful_shutdown(Some(LAST_ANSWERS));
                let _ = server.await;
            }
            Err(_) => self.hand_over().await,
        }
        if let Some(member) = self.member.get() {
            member.local.store.clone().shutdown().await;
        }
        ended
    }

    /// Takes up the membership that the data directory tells of. An init or join that comes meanwhile waits, and one that
    /// came first has written what would be read here.
    ///
    /// A store that cannot be used leaves the API running, and the node serves nobody.
    async fn resume(self: Arc<Self>) -> Result<(), DaemonError> {
        let _one = self.starting.lock().await;
        if self.member.get().is_some() {
            return Ok(());
        }
        let Some(identity) = load_identity(&self.config)? else {
            let token = self.config.data_dir.join(BOOTSTRAP_FILE);
            info!(bootstrap_token = %token.display(), "belongs to no cluster: run `bngctl cluster init` or `bngctl cluster join`");
            supervisor::status("belongs to no cluster yet: `bngctl cluster init` or `join`");
            return Ok(());
        };
        info!(node = %identity.node, cluster = %identity.cluster_id, "member of a cluster");
        await_address(self.config.raft_addr.ip()).await;
        let node = self.node_record(identity.node);
        let (config, who) = (self.config.clone(), identity.clone());
        let recovered =
            tokio::task::spawn_blocking(move || recovery::recover(&config, &who, &node));
        let recovered = recovered.await.map_err(|e| DaemonError::Store(e.to_string()))??;
        if let Some(reason) = recovery::taken_out(&self.config) {
            self.bar(reason);
            return Ok(());
        }
        // Neither needs the other, and both take their time.
        let config = self.config.clone();
        let packets = tokio::spawn(async move { Packets::open(&config).await });
        let packets = packets.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        let store = match self.open_store(&identity).await {
            Ok(store) => store,
            Err(error) => {
                // Not left half open: who joins anew opens it once more.
                drop(packets.await);
                return self.clone().without_store(error);
            }
        };
        self.phase.starting("opening its data plane".to_owned());
        let member = self.become_member(identity, store, packets, PacketSide::Missed).await?;
        if recovered {
            tokio::spawn(restore::record_recovery(member));
        }
        Ok(())
    }

    /// What becomes of a member whose store does not open.
    fn without_store(self: Arc<Self>, error: OpenError) -> Result<(), DaemonError> {
        if !recovery::is_lost(&error) {
            return Err(MemberError::Store(error).into());
        }
        self.bar(error.to_string());
        if let Some(missing) = error.awaited() {
            // Its device may only be late.
            tokio::spawn(async move {
                recovery::appears(missing).await;
                self.again.notify_one();
            });
        } else if self.config.auto_rejoin && matches!(error, OpenError::Corrupt { .. }) {
            tokio::spawn(self.rejoin_by_itself());
        }
        Ok(())
    }

    /// Opens the store, and tells callers and supervisor how far it is.
    async fn open_store(&self, identity: &Identity) -> Result<Store, OpenError> {
        let opening = watch::Sender::new(Opening::Reading);
        let mut told = opening.subscribe();
        let opened = Store::open_watched(store_config(&self.config, identity), opening);
        tokio::pin!(opened);
        loop {
            self.phase.starting(told.borrow_and_update().to_string());
            tokio::select! {
                opened = &mut opened => return opened,
                Ok(()) = told.changed() => {}
            }
        }
    }

    fn bar(&self, reason: String) {
        tracing::error!(
            event = "TANDEM-OUT-OF-SERVICE",
            reason,
            "this node serves nobody: run `bngctl node rejoin` here"
        );
        self.phase.out_of_service(reason);
    }

    /// What the end of the store means; a former member remembers that it is one.
    fn store_ended(&self, reason: String) -> DaemonError {
        if reason.starts_with(raft_store::TAKEN_OUT) {
            return match recovery::note_taken_out(&self.config, &reason) {
                Ok(()) => DaemonError::Again("the node was taken out of its cluster"),
                Err(error) => error,
            };
        }
        DaemonError::Store(reason)
    }

    async fn store_failed(&self) -> String {
        failure(&mut self.member.wait().await.local.store.fatal()).await
    }

    async fn is_mended(&self) {
        self.member.wait().await.is_mended().await;
    }

    /// Shuts all fences at once: what this node would promise from here on is not kept.
    async fn let_go(&self) {
        let Some(member) = self.member.get() else { return };
        let local = &member.local;
        // Also what is not open yet; of a group that is not held this does nothing.
        for group in local.store.state().groups() {
            local.lease.release(group.id);
        }
        let mut lease = local.lease.status();
        let shut = lease.wait_for(|s| s.open.is_empty());
        if tokio::time::timeout(HANDOVER, shut).await.is_err() {
            warn!("the lease thread does not answer; the kernel's fences fall by themselves");
        }
    }

    /// Hands over what this node owns, then lets go of it.
    async fn hand_over(&self) {
        let Some(member) = self.member.get() else { return };
        let local = &member.local;
        let open = local.lease.status().borrow().open.clone();
        for (group, epoch) in open {
            match member.manager.move_away(group, MoveReason::Stopping).await {
                Ok(moved) => {
                    let mut lease = local.lease.status();
                    let gone = lease.wait_for(|s| !s.open.contains_key(&group));
                    let _ = tokio::time::timeout(HANDOVER, gone).await;
                    let told = member.traffic.parted(group);
                    let _ = tokio::time::timeout(HANDOVER, told).await;
                    tell::tell(local, &member.waiting, group, epoch).await;
                    info!(%group, to = %moved.to, "handed over");
                }
                Err(error) => {
                    warn!(%group, error, "not handed over; the fence is shut now and the leader finds another owner");
                    local.lease.release(group);
                }
            }
        }
    }

    async fn become_member(
        &self,
        identity: Identity,
        store: Store,
        packets: impl Future<Output = Packets>,
        side: PacketSide,
    ) -> Result<Arc<Member>, DaemonError> {
        let ca = load_ca(&self.config)?;
        if self.config.api_tls.is_none() {
            let (chain, key) = chain_of(&identity);
            self.tls.replace(&chain, &key).map_err(at(&self.config.data_dir))?;
        }
        let mut fatal = store.fatal();
        let started = async {
            let packets = (packets.await, side);
            Member::start(&self.config, identity, ca, store, packets, management::above()).await
        };
        let member = tokio::select! {
            member = started => member?,
            reason = failure(&mut fatal) => return Err(DaemonError::Store(reason)),
        };
        management::start(&member);
        supervisor::keep(raft_membership::run(
            member.local.clone(),
            gateway::member::lease_timing(self.config.profile),
        ));
        if member.ca.get().is_none() {
            tokio::spawn(fetch_authority(member.clone(), self.config.data_dir.join("ca")));
        }
        supervisor::status(&format!(
            "node {} of cluster {}",
            member.identity.node, member.identity.cluster_id
        ));
        let _ = self.member.set(member.clone());
        self.phase.serving();
        let dir = self.config.data_dir.clone();
        tokio::spawn(recovery::remember_members(member.local.clone(), dir));
        tokio::spawn(compare_addresses(member.clone(), self.node_record(member.local.me)));
        Ok(member)
    }
}

/// What the API shows: the configured certificate, else the cluster's, else one of its own.
fn api_tls(config: &Config) -> Result<ApiTls, DaemonError> {
    let of_pem = |(chain, key): (Vec<u8>, Vec<u8>)| {
        ApiTls::of_pem(&chain, &key).map_err(at(&config.data_dir))
    };
    let cluster = load_identity(config)?.map(|identity| chain_of(&identity));
    let Some((chain, key)) = &config.api_tls else {
        return of_pem(cluster.map_or_else(|| self_signed(config), Ok)?);
    };
    match (ApiTls::of_files(chain, key), cluster) {
        (Err(error), Some(cluster)) => {
            // A member is needed for more than its API.
            warn!(event = "TANDEM-TLS-REFUSED", chain = %chain.display(), %error, "showing the cluster's certificate until this one can be used");
            Ok(of_pem(cluster)?.until(chain, key))
        }
        (given, _) => given.map_err(at(chain)),
    }
}

/// Says so when the other members know this node under addresses that it does not have any more: they would wait for it there.
async fn compare_addresses(member: Arc<Member>, own: Node) {
    // What its own disk says: at other addresses it may hear nothing new.
    let mut applied = member.local.store.applied();
    while member.local.store.state().node(own.id).is_none() {
        if applied.changed().await.is_err() {
            return;
        }
    }
    let state = member.local.store.state();
    let addresses = |node: &Node| [node.raft_addr, node.lease_addr, node.api_addr];
    if let Some(known) = state.node(own.id).filter(|known| addresses(known) != addresses(&own)) {
        let (known, own) = (addresses(known), addresses(&own));
        warn!(
            event = "TANDEM-ADDRESS-CHANGED",
            ?known,
            ?own,
            "the members look for this node at the addresses with which it joined; put them back, or let it join anew"
        );
    }
}

/// Waits until the machine has an address: after a power cut, the switch on its cable may be back later than this daemon, and what it
/// is set to by hand comes only then.
async fn await_address(address: IpAddr) {
    let mut is_told = false;
    while let Err(error) = std::net::UdpSocket::bind((address, 0))
        && error.kind() == ErrorKind::AddrNotAvailable
    {
        if !is_told {
            is_told = true;
            warn!(event = "TANDEM-ADDRESS-MISSING", %address, "no interface has the address of this node; waiting for it");
            supervisor::status(&format!("waiting until an interface has the address {address}"));
        }
        clock::until(Some(clock::now() + ADDRESS_POLL)).await;
    }
}

/// Waits until the store fails, and says why.
async fn failure(fatal: &mut watch::Receiver<Option<String>>) -> String {
    let failed = fatal.wait_for(Option::is_some).await.map(|f| f.clone());
    failed.ok().flatten().unwrap_or_else(|| "the store has stopped".into())
}

fn api_ended(
    addr: std::net::SocketAddr,
    ended: Result<std::io::Result<()>, tokio::task::JoinError>,
) -> Result<(), DaemonError> {
    let ended = ended.unwrap_or_else(|e| Err(std::io::Error::other(e)));
    ended.map_err(|source| DaemonError::Api { addr, source })
}

/// Copies the cluster's authority from a member, so that this node can admit others later.
async fn fetch_authority(member: Arc<Member>, dir: PathBuf) {
    let local = &member.local;
    loop {
        let others: Vec<NodeId> =
            local.store.state().nodes().map(|n| n.id).filter(|n| *n != local.me).collect();
        for node in others {
            let answer: Result<(String, String), String> =
                local.ask(node, &peer::Request::Authority, AUTHORITY_TIMEOUT).await;
            if let Ok((cert_pem, key)) = answer {
                let ca = ClusterCa { cert_pem, key_pem: Secret::new(key) };
                if let Err(error) = keep_ca(&dir, &ca) {
                    warn!(%error, "the cluster's authority could not be kept");
                }
                let _ = member.ca.set(ca);
                return;
            }
        }
        clock::until(Some(clock::now() + AUTHORITY_TIMEOUT)).await;
    }
}

async fn terminated() {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut term), Ok(mut int)) =
        (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    info!("stopping");
}
