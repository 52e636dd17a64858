//! Files in the data directory (identity, CA, bootstrap token) and the API secret from the environment.

use super::DaemonError;
use context::node_config::Config;
use model::Secret;
use raft_store::files::{write_private, write_private_dir};
use raft_store::{ClusterCa, Identity};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// Returns a function that attaches `path` to an I/O error.
pub(super) fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> DaemonError + use<> {
    let path = path.to_owned();
    move |source| DaemonError::File { path, source }
}

/// Loads the node's identity; `None` before init or join. If the node's address has changed and it has a copy
/// of the CA, the identity gets a new certificate for that address.
pub(super) fn load_identity(config: &Config) -> Result<Option<Identity>, DaemonError> {
    let dir = config.data_dir.join("identity");
    if !dir.exists() {
        return Ok(None);
    }
    let mut identity = Identity::load(&dir)?;
    if !identity.has_address(config.api_addr.ip())
        && let Some(ca) = load_ca(config)?
    {
        let new = ca.issue(identity.node, &identity.cluster_id, &certified_addresses(config))?;
        identity.cert_pem = new.cert_pem;
        identity.key_pem = new.key_pem;
    }
    Ok(Some(identity))
}

/// Returns the addresses for which the node's certificate must be valid.
pub(super) fn certified_addresses(config: &Config) -> [IpAddr; 2] {
    [config.api_addr.ip(), Ipv4Addr::LOCALHOST.into()]
}

/// Loads the cluster CA, if this node has a copy.
pub(super) fn load_ca(config: &Config) -> Result<Option<ClusterCa>, DaemonError> {
    let dir = config.data_dir.join("ca");
    if !dir.exists() {
        return Ok(None);
    }
    let cert_pem = read_text(&dir.join("ca.pem"))?;
    let key_pem = Secret::new(read_text(&dir.join("ca.key"))?);
    Ok(Some(ClusterCa { cert_pem, key_pem }))
}

/// Reads a file, and names it in the error.
fn read_text(path: &Path) -> Result<String, DaemonError> {
    std::fs::read_to_string(path).map_err(file_error(path))
}

/// Loads the bootstrap token, creating it at the first start. It proves that a caller can read the data directory.
pub(super) fn bootstrap_token(path: &Path) -> Result<Secret, DaemonError> {
    match std::fs::read_to_string(path) {
        Ok(text) if !text.trim().is_empty() => return Ok(Secret::new(text.trim())),
        // A power cut can leave an empty file, which must not count as a token.
        Ok(_) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(source) => return Err(DaemonError::File { path: path.to_owned(), source }),
    }
    let token = hex::encode(rand::random::<[u8; 32]>());
    write_private(path, token.as_bytes()).map_err(file_error(path))?;
    Ok(Secret::new(token))
}

/// Returns a member's certificate chain and key as PEM, for the API listener.
pub(super) fn chain_of(identity: &Identity) -> (Vec<u8>, Vec<u8>) {
    let chain = format!("{}{}", identity.cert_pem, identity.ca_pem);
    (chain.into_bytes(), identity.key_pem.expose().as_bytes().to_vec())
}

/// Generates a self-signed certificate for a node that is not yet a member. It is not stored.
pub(super) fn self_signed(config: &Config) -> Result<(Vec<u8>, Vec<u8>), DaemonError> {
    let names = vec!["localhost".to_owned(), config.name.clone(), config.api_addr.ip().to_string()];
    let generated = rcgen::generate_simple_self_signed(names)
        .map_err(|e| DaemonError::Identity(raft_store::IdentityError::Generate(e)))?;
    Ok((generated.cert.pem().into_bytes(), generated.signing_key.serialize_pem().into_bytes()))
}

/// Saves the cluster CA.
pub(super) fn save_ca(dir: &Path, ca: &ClusterCa) -> Result<(), DaemonError> {
    let cert = ca.cert_pem.as_bytes();
    let key = ca.key_pem.expose().as_bytes();
    write_private_dir(dir, &[("ca.pem", cert), ("ca.key", key)]).map_err(file_error(dir))
}

/// Environment variable with the secret that signs tokens. It must be the same on all nodes.
const SECRET_VARIABLE: &str = "ABNG_API_SECRET";
/// Minimum length of that secret.
const SECRET_BYTES_MIN: usize = 16;

/// Returns the token-signing secret from the environment, which overrides the replicated one.
pub(super) fn api_secret() -> Result<Option<Secret>, DaemonError> {
    match std::env::var(SECRET_VARIABLE) {
        Ok(secret) if secret.len() >= SECRET_BYTES_MIN => Ok(Some(Secret::new(secret))),
        Ok(_) => Err(DaemonError::ApiSecret),
        Err(std::env::VarError::NotPresent) => Ok(None),
        Err(std::env::VarError::NotUnicode(_)) => Err(DaemonError::ApiSecret),
    }
}
