//! `bngctl session trace` and `bngctl session capture`.

use crate::error::CliError;
use crate::format::{bytes, time};
use crate::output;
use api::types::trace::{CaptureRequest, TraceEvent, TraceRequest};
use clap::Args;
use client::Client;
use std::fs::OpenOptions;
use std::io::{IsTerminal as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct TraceArgs {
    /// A username or MAC address, online or not, or the IPv4 address of a session.
    name: String,
    /// Stop after this many seconds, at most 3600.
    #[arg(long, default_value_t = TraceRequest::default_seconds())]
    seconds: u32,
}

#[derive(Args)]
pub(crate) struct CaptureArgs {
    /// A username or MAC address, online or not, or the IPv4 address of a session.
    name: String,
    /// The file to write, or `-` for standard output.
    #[arg(short, long, value_name = "FILE")]
    write: PathBuf,
    /// Stop after this many seconds, at most 3600.
    #[arg(long, default_value_t = CaptureRequest::default_seconds())]
    seconds: u32,
    /// Stop at this size in MB, at most 1000.
    #[arg(long, default_value_t = CaptureRequest::default_megabytes())]
    megabytes: u32,
    /// Bytes to keep of each frame, 64 to 1600.
    #[arg(short, long, value_name = "BYTES", default_value_t = CaptureRequest::default_snap_bytes())]
    snap_bytes: u32,
}

/// Formats an event as one line, with its time of day in UTC.
pub(crate) fn event_line(event: &TraceEvent) -> String {
    let TraceEvent { at_ms, node, direction, protocol, peer, message } = event;
    let direction = direction.map(|d| d.to_string()).unwrap_or_default();
    let timestamp = time(at_ms / 1000);
    let time = timestamp.split(['T', 'Z']).nth(1).unwrap_or_default();
    output::plain(&format!(
        "{time}.{:03} {node} {direction:3} {protocol:7} {peer}  {message}",
        at_ms % 1000
    ))
}

pub(super) async fn trace(json: bool, client: &Client, args: TraceArgs) -> Result<(), CliError> {
    let mut events = client.trace(&TraceRequest { name: args.name, seconds: args.seconds }).await?;
    while let Some(event) = events.next_line::<TraceEvent>().await? {
        output::line(if json { serde_json::json!(event).to_string() } else { event_line(&event) })?;
    }
    Ok(())
}

pub(super) async fn capture(
    json: bool,
    client: &Client,
    args: CaptureArgs,
) -> Result<(), CliError> {
    let CaptureArgs { name, write, seconds, megabytes, snap_bytes } = args;
    let is_stdout = write.as_os_str() == "-";
    if is_stdout && std::io::stdout().is_terminal() {
        return Err(CliError::Usage(
            "a capture is binary: pipe it to a program, or give -w a file".into(),
        ));
    }
    let mut parts =
        client.capture(&CaptureRequest { name, seconds, megabytes, snap_bytes }).await?;
    let mut out: Box<dyn Write> = if is_stdout {
        Box::new(std::io::stdout())
    } else {
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&write);
        Box::new(file.map_err(|error| CliError::file(&write, error))?)
    };
    output::notice(format!("capturing for {seconds} s; Ctrl-C stops earlier"));
    let mut written = 0;
    while let Some(part) = parts.next_chunk().await? {
        out.write_all(&part)?;
        out.flush()?;
        written += part.len() as u64;
    }
    if is_stdout {
        // A summary would become part of the capture.
        return Ok(());
    }
    if json {
        output::line(serde_json::json!({ "file": write.to_string_lossy(), "bytes": written }))
    } else {
        output::text(format!("{} written to {}", bytes(written), write.display()))
    }
}
