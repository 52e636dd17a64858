//! The resources of one node: its disk, its flow tables, and the credentials that only it sees.

use super::{Amount, DAY_S, Deadline, HOUR_S, Kind, Resource, credentials};
use api::types::problem::{CheckResult, HealthCheck};
use api::types::resource_history::{CertificateFile, DiskSample};
use context::NodeContext;
use context::settings::running;
use gateway::member::Member;
use model::NodeRole;
use raft_store::StoreMetrics;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use x509_parser::pem::Pem;

/// No certificate chain is larger than this.
const CERTIFICATE_BYTES_MAX: u64 = 1 << 20;
/// The free space that a disk should have beyond the store's reserve.
const DISK_MARGIN_BYTES: u64 = 512 << 20;
/// A disk that will be full within this time is a problem.
const DISK_NOTICE_S: u64 = 4 * DAY_S;
/// The disk is sampled once an hour, and the samples span at most a day.
const DISK_SAMPLES_MAX: usize = 25;
/// A forecast needs six hours of samples.
const DISK_SAMPLES_MIN: usize = 7;

/// Samples the disk and reads the certificate files. Returns a result for each file that cannot be read.
pub(super) async fn observe(member: &Member, now: u64) -> Vec<CheckResult> {
    let context = &member.context;
    let mut results = Vec::new();
    let mut files = BTreeMap::new();
    for path in certificate_paths(context) {
        match read_certificate(&path).await {
            Ok(file) => {
                files.insert(path, file);
            }
            Err(why) => {
                let cause = format!(
                    "{} cannot read the certificate {}",
                    context.config.name,
                    path.display()
                );
                let next_step = format!("Cause: {why}. Put the certificate there, in PEM format.");
                results.push(CheckResult::Bad(HealthCheck::Certificates.warning(cause, next_step)));
            }
        }
    }
    let free_bytes = context.store.metrics().disk_free_bytes;

    let mut history = member.resource_history();
    for (path, file) in &mut files {
        if let Some(old) = history.certificates.get(path) {
            file.is_renewed = old.is_renewed || file.not_after > old.not_after;
        }
    }
    history.certificates = files;
    // After the clock was set back, the samples say nothing about a rate.
    if history.disk.back().is_some_and(|last| last.at > now) {
        history.disk.clear();
    }
    if history.disk.back().is_none_or(|last| now >= last.at + HOUR_S) {
        history.disk.push_back(DiskSample { at: now, free_bytes });
    }
    if history.disk.len() > DISK_SAMPLES_MAX {
        history.disk.pop_front();
    }
    results
}

/// Returns the files of the certificates that the API and the reverse proxy serve.
fn certificate_paths(context: &NodeContext) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::new();
    if let Some((chain, _key)) = &context.config.api_tls {
        paths.insert(chain.clone());
    }
    let settings = running(&context.store.state());
    let proxy = &settings.config.proxy;
    if proxy.enabled && context.config.role == NodeRole::Data {
        let own = proxy.tls_certs.values().filter(|certificate| certificate.acme.is_none());
        paths.extend(own.map(|certificate| PathBuf::from(&certificate.cert_file)));
    }
    paths
}

/// Returns the validity of the first certificate in a file, which is the server's own.
async fn read_certificate(path: &Path) -> Result<CertificateFile, String> {
    // The path comes from the configuration, and a device or a pipe would never end.
    let metadata = tokio::fs::metadata(path).await.map_err(|error| error.to_string())?;
    if !metadata.is_file() || metadata.len() > CERTIFICATE_BYTES_MAX {
        return Err("it is not a certificate file".to_owned());
    }
    let text = tokio::fs::read(path).await.map_err(|error| error.to_string())?;
    // The file may hold the key too.
    let mut blocks = Pem::iter_from_buffer(&text).map_while(Result::ok);
    let block = blocks.find(|block| block.label == "CERTIFICATE").ok_or("it has no certificate")?;
    let certificate = block.parse_x509().map_err(|_| "its certificate is malformed")?;
    let validity = certificate.validity();
    Ok(CertificateFile {
        not_before: validity.not_before.timestamp().try_into().unwrap_or(0),
        not_after: validity.not_after.timestamp().try_into().unwrap_or(0),
        is_renewed: false,
    })
}

pub(super) fn resources(member: &Member, now: u64) -> Vec<Resource> {
    let context = &member.context;
    let node = &context.config.name;
    let history = member.resource_history().clone();
    let mut all = Vec::from_iter(disk(context, &context.store.metrics(), &history.disk, now));
    for (path, file) in &history.certificates {
        all.push(credentials::of_file(node, path, *file, now));
    }
    all.extend(credentials::api_keys(&context.store.state(), node, &history.keys_used, now));
    if context.has_kernel()
        && let Some(plane) = &context.dataplane
    {
        all.extend(flows(node, "conntrack table", dataplane::tracked_flows()));
        all.extend(flows(node, "flow table", plane.flow_table_usage()));
    }
    all
}

fn disk(
    context: &NodeContext,
    store: &StoreMetrics,
    samples: &VecDeque<DiskSample>,
    now: u64,
) -> Option<Resource> {
    // The store reports no reserve if it cannot measure its disk.
    if store.disk_reserve_bytes == 0 {
        return None;
    }
    let left = store.disk_free_bytes.saturating_sub(store.disk_reserve_bytes);
    let mut deadline = None;
    if let Some(seconds) = seconds_until_full(samples, left) {
        let at = now.saturating_add(seconds);
        deadline = Some(Deadline { at, notice_s: DISK_NOTICE_S, is_forecast: true });
    }
    Some(Resource {
        kind: Kind::Disk,
        name: "store".to_owned(),
        amount: Some(Amount::new(left, DISK_MARGIN_BYTES)),
        deadline,
        cause: format!("The disk of {} is running out of space", context.config.name),
        next_step: format!(
            "{} MiB are free, and below {} MiB the node cannot be active. Free up space on the disk of {}, or enlarge it.",
            store.disk_free_bytes >> 20,
            store.disk_reserve_bytes >> 20,
            context.config.data_dir.display()
        ),
    })
}

/// Returns when `left` bytes are used up, if the free space has fallen steadily and that is within a year.
///
/// The slowest of three periods counts, so that one large file, such as a download, is not taken for a trend.
pub(super) fn seconds_until_full(samples: &VecDeque<DiskSample>, left: u64) -> Option<u64> {
    if samples.len() < DISK_SAMPLES_MIN {
        return None;
    }
    let last = samples.len() - 1;
    let mut longest_s = 0;
    for third in 0..3 {
        let from = samples[last * third / 3];
        let to = samples[last * (third + 1) / 3];
        let lost_bytes = from.free_bytes.saturating_sub(to.free_bytes);
        let seconds = left.saturating_mul(to.at - from.at).checked_div(lost_bytes)?;
        longest_s = longest_s.max(seconds);
    }
    if longest_s <= 365 * DAY_S { Some(longest_s) } else { None }
}

/// `usage` is the number of entries, and the table's size.
fn flows(node: &str, table: &str, usage: Option<(u64, u64)>) -> Option<Resource> {
    let (used, total) = usage?;
    // A size of 0 is no limit.
    if total == 0 {
        return None;
    }
    Some(Resource {
        kind: Kind::Flows,
        name: table.to_owned(),
        amount: Some(Amount::of_total(total.saturating_sub(used), total)),
        deadline: None,
        cause: format!("The {table} of {node} is nearly full"),
        next_step: format!(
            "{used} of {total} entries are in use. Find the source in `GET /api/v1/connections`, or raise `firewall.max_states`."
        ),
    })
}
