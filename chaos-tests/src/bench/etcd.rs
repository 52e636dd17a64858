//! Baseline for replicated writes: three etcd members in the nodes' namespaces, on the same disk, with the same kind of
//! TLS certificates.

use crate::lab::cluster::eventually;
use crate::lab::topology::{SCRATCH_DIR, mgmt, node_name, node_ns};
use anyhow::{Context as _, Result, ensure};
use model::{ClusterId, NodeId};
use raft_store::{ClusterCa, Identity};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

const MEMBERS: usize = 3;
/// Timeout for electing a leader.
const FORMING: Duration = Duration::from_secs(30);

/// A running etcd cluster, killed on drop.
pub(super) struct Etcd {
    members: Vec<Child>,
    identity: Identity,
}

impl Etcd {
    /// Starts three members that keep their data in `dir`, and waits until they have a leader.
    ///
    /// # Errors
    /// Fails if the members do not start; their logs are in `dir`.
    pub(super) async fn start(dir: &Path) -> Result<Self> {
        let cluster = ClusterId("etcd".into());
        let ca = ClusterCa::generate(&cluster)?;
        let member = |i: usize| NodeId(u64::try_from(i + 1).unwrap_or(u64::MAX));
        let own = ca.issue(member(MEMBERS), &cluster, &[])?;
        let identity = Identity {
            node: member(MEMBERS),
            cluster_id: cluster.clone(),
            ca_pem: ca.cert_pem.clone(),
            cert_pem: own.cert_pem,
            key_pem: own.key_pem,
        };
        let mut this = Self { members: vec![], identity };
        for i in 0..MEMBERS {
            let certificate = ca.issue(member(i), &cluster, &[mgmt(i).into()])?;
            let home = dir.join(format!("etcd-{}", node_name(i)));
            std::fs::create_dir_all(&home)?;
            std::fs::write(home.join("ca.pem"), &ca.cert_pem)?;
            std::fs::write(home.join("cert.pem"), certificate.cert_pem)?;
            std::fs::write(home.join("key.pem"), certificate.key_pem.expose())?;
            this.members.push(spawn(i, &home)?);
        }
        let led = || async { this.leader().await.map(drop) };
        eventually("etcd has a leader", FORMING, led)
            .await
            .with_context(|| format!("logs are in {}", dir.display()))?;
        Ok(this)
    }

    /// A connection to one member.
    pub(super) fn connect(&self, i: usize) -> Result<Channel> {
        let peer = NodeId(u64::try_from(i + 1)?);
        Ok(Endpoint::from_shared(format!("https://{}:2379", mgmt(i)))?
            .tls_config(self.identity.tonic_client(peer))?
            .tcp_nodelay(true)
            .connect_lazy())
    }

    /// Returns the index of the leader.
    ///
    /// # Errors
    /// Fails if there is no leader.
    pub(super) async fn leader(&self) -> Result<usize> {
        for i in 0..MEMBERS {
            if generators::requests::etcd::is_leader(&self.connect(i)?).await? {
                return Ok(i);
            }
        }
        anyhow::bail!("etcd has no leader")
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for child in &mut self.members {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn spawn(i: usize, home: &Path) -> Result<Child> {
    let url = |i: usize, port: u16| format!("https://{}:{port}", mgmt(i));
    let all: Vec<_> = (0..MEMBERS).map(|i| format!("{}={}", node_name(i), url(i, 2380))).collect();
    let file = |name: &str| home.join(name).display().to_string();
    let log = File::create(home.join("etcd.log"))?;
    let flags = [
        ("name", node_name(i)),
        ("data-dir", file("data")),
        ("listen-client-urls", url(i, 2379)),
        ("advertise-client-urls", url(i, 2379)),
        ("listen-peer-urls", url(i, 2380)),
        ("initial-advertise-peer-urls", url(i, 2380)),
        ("initial-cluster", all.join(",")),
        ("cert-file", file("cert.pem")),
        ("key-file", file("key.pem")),
        ("peer-cert-file", file("cert.pem")),
        ("peer-key-file", file("key.pem")),
        ("peer-trusted-ca-file", file("ca.pem")),
        ("logger", "zap".to_owned()),
        ("log-level", "warn".to_owned()),
    ];
    Command::new("nsenter")
        .arg(format!("--net=/run/netns/{}", node_ns(i)))
        .arg("etcd")
        .args(flags.iter().map(|(name, value)| format!("--{name}={value}")))
        .arg("--peer-client-cert-auth")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot run etcd; is the package etcd-server installed?")
}

/// On-disk data directory for both clusters; removed with the lab.
pub(super) struct Scratch(PathBuf);

impl Scratch {
    /// Creates the directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub(super) fn new() -> Result<Self> {
        let dir = PathBuf::from(SCRATCH_DIR);
        std::fs::create_dir_all(&dir)?;
        ensure!(dir.is_dir(), "{} is not a directory", dir.display());
        Ok(Self(dir))
    }

    /// The directory's path.
    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}
