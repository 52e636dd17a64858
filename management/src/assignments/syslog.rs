//! Assignment records as syslog messages. RFC 5424.

use super::record::Record;
use api::types::timestamp;
use model::UnixMs;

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
