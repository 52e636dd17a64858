//! Assignment records as syslog messages. RFC 5424.

use super::record::Record;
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
    let message = |resource: String| {
        let (mac, address) = (record.mac.to_string(), record.address.to_string());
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
        let escape =
            |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace(']', "\\]");
        let parameters = parameters.iter().filter(|(_, value)| !value.is_empty());
        let parameters: Vec<_> =
            parameters.map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
        let (kind, parameters) = (record.kind.label(), parameters.join(" "));
        // Common log formats drop the structured data, so the text repeats it.
        format!(
            "<{PRIORITY}>1 {time} {host} tandem - {kind} [assignment@{} {parameters}] {kind} {parameters}",
            radius::vendor::TANDEM
        )
    };
    record.resources.iter().map(|resource| message(resource.to_string()).into_bytes()).collect()
}

/// Joins messages for TCP. RFC 6587 §3.4.
///
/// A counted message ends with a line feed too, so that a collector that expects lines still keeps each one whole.
pub(super) fn stream(messages: &[Vec<u8>], framing: Option<SyslogFraming>, port: u16) -> Vec<u8> {
    let is_counted =
        framing.map_or(port != PORT, |framing| framing == SyslogFraming::OctetCounting);
    let frame = |message: &Vec<u8>| {
        let count = if is_counted { format!("{} ", message.len() + 1) } else { String::new() };
        [count.as_bytes(), message, b"\n"].concat()
    };
    messages.iter().flat_map(frame).collect()
}
