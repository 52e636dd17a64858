//! Installs certificates in files and sends them to webhooks. The API's listener takes its own from the state.

use super::RETRY_S;
use crate::audit::Journal;
use crate::cluster::job::next_turn;
use crate::outbound::{HttpError, call, one_line, trusting_client};
use api::ApiError;
use api::types::acme::{AcmeDelivery, AcmeExport};
use api::types::config::{AcmeConfig, AcmeTargetConfig, AcmeTargetKind};
use context::NodeContext;
use context::settings::certificate::Issued;
use context::settings::{document, running};
use futures::future::join_all;
use model::Collection;
use raft_store::{Expect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

/// Key prefix of a webhook target's [`Sent`] in [`Collection::Config`].
pub(super) const DELIVERY: &str = "acme-delivery/";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);

/// The latest request to a webhook target.
#[derive(Serialize, Deserialize)]
struct Sent {
    /// Digest of the certificate and of the target's settings.
    digest: String,
    delivery: AcmeDelivery,
}

fn sent(state: &State, target: &str) -> Option<Sent> {
    state.document(Collection::Config, &format!("{DELIVERY}{target}")).and_then(document::read)
}

fn digest(target: &AcmeTargetConfig, issued: &Issued) -> String {
    hex::encode(Sha256::digest(
        serde_json::to_vec(&(target, &issued.chain_pem)).unwrap_or_default(),
    ))
}

/// Returns the latest request to each of a certificate's webhook targets.
pub(super) fn deliveries(state: &State, certificate: &str) -> BTreeMap<String, AcmeDelivery> {
    let settings = running(state);
    let targets = settings
        .config
        .acme
        .targets_of(AcmeTargetKind::Webhook)
        .filter(|(_, target)| target.certificate == certificate);
    targets.filter_map(|(name, _)| Some((name.clone(), sent(state, name)?.delivery))).collect()
}

async fn post(
    config: &AcmeConfig,
    target: &AcmeTargetConfig,
    issued: Issued,
) -> Result<(), HttpError> {
    let export = AcmeExport {
        names: issued.names.into_iter().collect(),
        cert_pem: issued.chain_pem,
        key_pem: issued.key_pem,
        expires_at: issued.not_after,
    };
    let mut request =
        trusting_client(REQUEST_TIMEOUT, &config.ca_certificate)?.post(&target.url).json(&export);
    if let Some(header) = &target.auth_header {
        request = request.header(reqwest::header::AUTHORIZATION, header.expose());
    }
    call(request).await.map(drop)
}

async fn deliver(
    context: &NodeContext,
    config: &AcmeConfig,
    name: &str,
    issued: Issued,
) -> Result<(), ApiError> {
    let target = &config.targets[name];
    let digest = digest(target, &issued);
    let error = post(config, target, issued).await.err().map(|why| one_line(&why.to_string()));
    if let Some(why) = &error {
        warn!(
            event = "TANDEM-ACME-FAILED",
            certificate = target.certificate,
            to = name,
            why,
            "cannot send a certificate; retrying"
        );
    }
    let sent = Sent { digest, delivery: AcmeDelivery { at: context.store.now().as_secs(), error } };
    Journal::new(context)
        .write(vec![document::put(
            Collection::Config,
            &format!("{DELIVERY}{name}"),
            &sent,
            Expect::Any,
        )])
        .await
}

/// Sends their certificates to the webhook targets that `is_due` selects.
async fn deliver_all(
    context: &NodeContext,
    is_due: impl Fn(&AcmeTargetConfig, &Issued, Option<Sent>) -> bool,
) -> Result<(), ApiError> {
    let state = context.store.state();
    let config = running(&state).config.acme.clone();
    let mut requests = Vec::new();
    for (name, target) in config.targets_of(AcmeTargetKind::Webhook) {
        if let Some(issued) = Issued::of(&state, &target.certificate)
            && is_due(target, &issued, sent(&state, name))
        {
            requests.push(deliver(context, &config, name, issued));
        }
    }
    drop(state);
    join_all(requests).await.into_iter().collect()
}

/// Sends new certificates, and repeats failed requests.
pub(super) async fn deliver_due(context: &NodeContext) {
    let now = context.store.now().as_secs();
    let is_due = |target: &_, issued: &_, sent: Option<Sent>| {
        let Some(sent) = sent else { return true };
        let has_changed = sent.digest != digest(target, issued);
        let has_failed = sent.delivery.error.is_some();
        has_changed || (has_failed && now >= sent.delivery.at + RETRY_S)
    };
    // If the outcome cannot be stored, the next turn sends it again.
    let _ = deliver_all(context, is_due).await;
}

/// Sends a certificate to its webhook targets now.
///
/// # Errors
/// The outcomes cannot be replicated.
pub async fn publish(context: &NodeContext, certificate: &str) -> Result<(), ApiError> {
    deliver_all(context, |target, _, _| target.certificate == certificate).await
}

/// Makes `dir` hold exactly these files. Each is replaced atomically.
fn sync_files(dir: &Path, files: &BTreeMap<String, String>) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if !files.contains_key(&*entry.file_name().to_string_lossy()) {
            std::fs::remove_file(entry.path())?;
        }
    }

    for (name, text) in files {
        let is_current = std::fs::read(dir.join(name)).is_ok_and(|old| old == text.as_bytes());
        if is_current {
            continue;
        }
        let new = dir.join(".new");
        let mut file =
            std::fs::File::options().write(true).create_new(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(new, dir.join(name))?;
    }
    Ok(())
}

/// Keeps the files of the `file` targets current on this node, until the store stops.
pub(super) async fn write_files(context: NodeContext) {
    let dir = context.config.data_dir.join("certificates");
    let mut written: Option<BTreeMap<String, String>> = None;
    let mut has_failed = false;
    loop {
        // Files must be deleted after their last target is removed, even if an earlier process wrote them.
        let has_files = match &written {
            Some(files) => !files.is_empty(),
            None => dir.exists(),
        };
        let has_work = |state: &State| {
            has_files
                || running(state).config.acme.targets_of(AcmeTargetKind::File).next().is_some()
        };
        let Some(state) = next_turn(&context, &has_work).await else { return };

        let mut files = BTreeMap::new();
        for (name, target) in running(&state).config.acme.targets_of(AcmeTargetKind::File) {
            if let Some(issued) = Issued::of(&state, &target.certificate) {
                files.insert(format!("{name}.key"), issued.key_pem.expose().to_owned());
                files.insert(format!("{name}.crt"), issued.chain_pem);
            }
        }
        if written.as_ref() == Some(&files) {
            continue;
        }

        let dir = dir.clone();
        let synced = tokio::task::spawn_blocking(move || sync_files(&dir, &files).map(|()| files))
            .await
            .unwrap_or_else(|error| Err(error.into()));
        match synced {
            Ok(files) => {
                written = Some(files);
                has_failed = false;
            }
            Err(why) => {
                // Only the first of consecutive failures is logged.
                if !has_failed {
                    warn!(event = "TANDEM-ACME-FAILED", %why, "cannot write the certificate files; retrying");
                }
                has_failed = true;
            }
        }
    }
}
