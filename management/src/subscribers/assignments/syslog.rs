//! Assignment records as syslog messages. RFC 5424.

use super::record::{Record, Resource};
use api::types::config::SyslogFraming;
use api::types::timestamp;
use model::UnixMs;

/// The default port.
pub(super) const PORT: u16 = 514;
/// Facility local0, severity informational.
const PRIORITY: u8 = 16 * 8 + 6;

/// Returns one message for each resource. `host` names the cluster.
pub(super) fn messages(record: &Record, host: &str) -> Vec<Vec<u8>> {
    let ms = record.at.0 % 1000;
    let time = format!("{}.{ms:03}Z", timestamp(UnixMs(record.at.0 - ms)).trim_end_matches('Z'));
    let host: String = host.chars().filter(char::is_ascii_graphic).take(255).collect();
    record
        .resources
        .iter()
        .map(|resource| message(record, *resource, &time, &host).into_bytes())
        .collect()
}

/// Returns the message for one of a record's resources.
fn message(record: &Record, resource: Resource, time: &str, host: &str) -> String {
    let resource = resource.to_string();
    let mac = record.mac.to_string();
    let address = record.address.to_string();
    let parameters = [
        ("assigned", &resource),
        ("user", &record.username),
        ("address", &address),
        ("mac", &mac),
        ("line", &record.line),
        ("circuit-id", &record.circuit_id),
        ("remote-id", &record.remote_id),
        ("session", &record.session),
    ];
    let parameters: Vec<_> = parameters
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name}=\"{}\"", escape(value)))
        .collect();
    let parameters = parameters.join(" ");
    let kind = record.kind.label();
    // Common log formats drop the structured data, so the text repeats it.
    format!(
        "<{PRIORITY}>1 {time} {host} tandem - {kind} [assignment@{} {parameters}] {kind} {parameters}",
        radius::vendor::TANDEM
    )
}

/// Escapes a value of structured data. RFC 5424 §6.3.3.
fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace(']', "\\]")
}

/// Joins messages for TCP. RFC 6587 §3.4.
///
/// A counted message ends with a line feed too, so that a collector that expects lines still keeps each one whole.
pub(super) fn stream(messages: &[Vec<u8>], framing: Option<SyslogFraming>, port: u16) -> Vec<u8> {
    let is_counted = match framing {
        Some(framing) => framing == SyslogFraming::OctetCounting,
        // By default, messages are lines on port 514, and are preceded by their length on other ports.
        None => port != PORT,
    };
    let frame = |message: &Vec<u8>| {
        let count = if is_counted { format!("{} ", message.len() + 1) } else { String::new() };
        [count.as_bytes(), message, b"\n"].concat()
    };
    messages.iter().flat_map(frame).collect()
}
