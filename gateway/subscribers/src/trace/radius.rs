//! Describes RADIUS packets for a trace.

use ::radius::{AttributeId, Code, Packet, attr, describe as describe_value};
use model::MacAddr;

/// Returns the username and MAC address that a request is about; `None` for a response.
pub(super) fn subscriber(packet: &Packet) -> Option<(String, Option<MacAddr>)> {
    let requests = [
        Code::AccessRequest,
        Code::AccountingRequest,
        Code::CoaRequest,
        Code::DisconnectRequest,
        Code::StatusServer,
    ];
    if !requests.contains(&packet.code) {
        return None;
    }
    let username = packet.attributes.get(attr::USER_NAME).unwrap_or_default();
    let station = packet.attributes.get(attr::CALLING_STATION_ID).unwrap_or_default();
    let mac = String::from_utf8_lossy(station).parse().ok();
    Some((String::from_utf8_lossy(username).into_owned(), mac))
}

/// Formats a value. Opaque ones are masked, because they may be encrypted passwords or derive from the shared secret.
fn value(id: AttributeId, octets: &[u8]) -> String {
    let text = describe_value(id, octets);
    let lower = format!("{id} {text}").to_lowercase();
    let is_secret = ["password", "secret", "chap2-success"].iter().any(|word| lower.contains(word));
    let is_message = [attr::USER_NAME, attr::REPLY_MESSAGE].contains(&id);
    let is_opaque = text.starts_with("0x");
    if is_opaque || (is_secret && !is_message) { "***".to_owned() } else { text }
}

pub(super) fn describe(packet: &Packet) -> String {
    let code = match packet.code {
        Code::AccessRequest => "Access-Request",
        Code::AccessAccept => "Access-Accept",
        Code::AccessReject => "Access-Reject",
        Code::AccountingRequest => "Accounting-Request",
        Code::AccountingResponse => "Accounting-Response",
        Code::AccessChallenge => "Access-Challenge",
        Code::StatusServer => "Status-Server",
        Code::DisconnectRequest => "Disconnect-Request",
        Code::DisconnectAck => "Disconnect-ACK",
        Code::DisconnectNak => "Disconnect-NAK",
        Code::CoaRequest => "CoA-Request",
        Code::CoaAck => "CoA-ACK",
        Code::CoaNak => "CoA-NAK",
    };
    let attributes =
        packet.attributes.iter().map(|(id, octets)| format!("{id} = {}", value(id, octets)));
    super::frames::with_details(format!("{code} id {}", packet.id), attributes)
}
