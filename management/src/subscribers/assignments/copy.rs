//! Copies the files of other nodes for the time before this node joined, and for its gaps.

use super::files;
use super::parts::{self, FileForm, Part};
use super::retention::Limits;
use super::room::Disk;
use super::writer::blocking;
use api::types::problem::HealthCheck;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use context::peer::request::{AssignmentBytes, AssignmentFiles};
use context::{NodeContext, clock};
use model::NodeId;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::time::Duration;
use tracing::{info, warn};

const HEALTH_SOURCE: &str = "assignment copies";
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a new file of its own, a node asks the others at doubling intervals, up to this one.
const INTERVAL_MAX: Duration = Duration::from_secs(600);
/// A pause follows each chunk, so that a copy takes at most 10 MB/s from the cluster's links.
const CHUNK_BYTES: u64 = 256 << 10;
const CHUNK_PAUSE: Duration = Duration::from_millis(35);
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Lists this node's files for another.
pub(crate) async fn offer(context: &NodeContext) -> Result<Vec<Part>, String> {
    let directory = super::directory(context);
    blocking(move || parts::list(&directory)).await.map_err(|error| error.to_string())
}

/// Reads a chunk of a file for another node.
pub(crate) async fn serve(
    context: &NodeContext,
    request: AssignmentBytes,
) -> Result<String, String> {
    let path = parts::path(&super::directory(context), &request.file);
    let read = move || {
        let mut file = File::open(path)?;
        let mut chunk = Vec::new();
        file.seek(SeekFrom::Start(request.offset))?;
        file.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
        Ok(BASE64.encode(chunk))
    };
    blocking(read).await.map_err(|error| error.to_string())
}

/// Returns the offered files that fill a hole and would not be deleted again, newest first.
pub(super) fn wanted(held: &[Part], offered: &[Part], limits: Limits) -> Vec<Part> {
    let Some(current) = held.iter().rfind(|part| part.form != FileForm::Copied) else {
        return Vec::new();
    };
    let mut wanted = parts::needed(held, offered, current.start);
    let (old, too_many) = limits.excess(&[held, &wanted].concat());
    wanted.retain(|part| !old.contains(part) && !too_many.contains(part));
    wanted
}

async fn fetch(context: &NodeContext, node: NodeId, file: Part) -> io::Result<()> {
    let mut content = Vec::new();
    let mut offset = 0;
    while offset < file.bytes.min(FILE_BYTES_MAX) {
        let request = AssignmentBytes { file, offset };
        let text = context.request(node, &request, PEER_TIMEOUT).await.map_err(io::Error::other)?;
        if text.is_empty() {
            break;
        }
        BASE64.decode_vec(text, &mut content).map_err(io::Error::other)?;
        offset = u64::try_from(content.len()).map_err(io::Error::other)?;
        tokio::time::sleep(CHUNK_PAUSE).await;
    }
    let directory = super::directory(context);
    blocking(move || {
        let (copy, content) = parts::as_copy(&file, content)?;
        parts::store(&directory, &copy, &content)
    })
    .await
}

/// Copies what the other nodes have and this one lacks. Returns the number of files.
async fn fill_holes(context: &NodeContext, limits: Limits) -> io::Result<usize> {
    let held = offer(context).await.map_err(io::Error::other)?;
    let others: Vec<_> =
        context.store.state().nodes().map(|node| node.id).filter(|id| *id != context.me).collect();
    let mut sources = BTreeMap::new();
    for node in others {
        // A node that does not respond is asked again in the next round.
        let offered = context.request(node, &AssignmentFiles, PEER_TIMEOUT).await;
        sources.extend(offered.unwrap_or_default().into_iter().map(|part| (part, node)));
    }

    let limits = limits.on_disk(&held, Disk::of(context));
    let wanted = wanted(&held, &Vec::from_iter(sources.keys().copied()), limits);
    let mut result = Ok(wanted.len());
    for (done, part) in wanted.iter().enumerate() {
        let cause = format!("{} is copying the assignment log", context.config.name);
        let next_step =
            format!("Files left: {}. Replace no other node until then.", wanted.len() - done);
        context
            .health
            .report(HEALTH_SOURCE, [HealthCheck::AssignmentLog.warning(cause, next_step)]);
        if let Err(error) = fetch(context, sources[part], *part).await {
            result = Err(error);
        }
    }
    result
}

/// Fills this node's holes until the store stops.
pub(super) async fn run(context: NodeContext) {
    let mut newest = None;
    let mut interval = POLL_INTERVAL;
    let mut due = clock::now();
    while context.store.status().has_changed().is_ok() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let directory = super::directory(&context);
        let current = blocking(move || files::list(&directory)).await.unwrap_or_default().pop();
        // A gap ends a file, so a new file may mean that there is a new hole.
        if current != newest {
            newest = current;
            interval = POLL_INTERVAL;
            due = clock::now();
        }
        let Some(limits) = Limits::in_effect(&context.store.state()) else { continue };
        if clock::now() < due {
            continue;
        }
        let result = fill_holes(&context, limits).await;
        interval = INTERVAL_MAX.min(interval * 2);
        due = clock::now() + interval;
        let problem = result.as_ref().err().map(|error| {
            let cause = format!("{} cannot copy the assignment log", context.config.name);
            HealthCheck::AssignmentLog
                .warning(cause, format!("Cause: {error}. Replace no other node."))
        });
        context.health.report(HEALTH_SOURCE, problem);
        match result {
            Ok(0) => {}
            Ok(files) => info!(files, "copied the assignment log from other nodes"),
            Err(error) => warn!(%error, "cannot copy the assignment log; retrying"),
        }
    }
}
