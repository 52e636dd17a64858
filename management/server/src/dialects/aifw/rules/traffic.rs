//! Conversion of rule match criteria between AiFw's syntax and ours.

use crate::dialects::aifw::{AifwError, bad_request};
use api::types::firewall::{RuleMatchRequest, RuleProtocol};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A port number, or a port alias in a rule that was not created through AiFw.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "a port is a number up to 65535")]
pub(crate) enum Port {
    Number(u16),
    Alias(String),
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Alias(name) => f.write_str(name),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Ports {
    start: Port,
    end: Port,
}

impl Ports {
    /// Parses a port, range or alias in configuration syntax.
    pub(crate) fn of(text: &str) -> Self {
        let (start, end) = text.split_once('-').unwrap_or((text, text));
        match (start.trim().parse(), end.trim().parse()) {
            (Ok(start), Ok(end)) => Self { start: Port::Number(start), end: Port::Number(end) },
            _ => Self { start: Port::Alias(text.to_owned()), end: Port::Alias(text.to_owned()) },
        }
    }
}

/// Formats a port range in configuration syntax; empty means any port.
pub(crate) fn ports(start: Option<&Port>, end: Option<&Port>) -> String {
    match (start, end) {
        (Some(start), Some(end)) if start != end => format!("{start}-{end}"),
        (Some(start), _) => start.to_string(),
        (None, _) => String::new(),
    }
}

/// Source and destination fields of a rule form.
#[derive(Deserialize)]
pub(crate) struct Endpoints {
    src_addr: Option<String>,
    src_port_start: Option<Port>,
    src_port_end: Option<Port>,
    dst_addr: Option<String>,
    dst_port_start: Option<Port>,
    dst_port_end: Option<Port>,
}

impl Endpoints {
    /// Converts the fields. An omitted field means any.
    pub(crate) fn request(&self) -> RuleMatchRequest {
        RuleMatchRequest {
            src_addr: Some(address(self.src_addr.as_deref())),
            src_port: Some(ports(self.src_port_start.as_ref(), self.src_port_end.as_ref())),
            dst_addr: Some(address(self.dst_addr.as_deref())),
            dst_port: Some(ports(self.dst_port_start.as_ref(), self.dst_port_end.as_ref())),
        }
    }
}

/// Converts an address from a form: strips an alias's angle brackets and clears a network's host bits.
pub(crate) fn address(text: Option<&str>) -> String {
    let text = text.unwrap_or_default().trim();
    if matches!(text.to_lowercase().as_str(), "" | "any" | "interface" | "interface address") {
        return "any".to_owned();
    }
    if let Ok(network) = text.parse::<Ipv4Net>() {
        return network.trunc().to_string();
    }
    let alias = text.strip_circumfix('<', '>');
    alias.unwrap_or(text).to_owned()
}

/// Converts an address to AiFw's syntax.
pub(crate) fn aifw_address(text: String) -> String {
    // An IPv6 address can start with a letter too, but it contains a colon.
    let is_alias = text.starts_with(|c: char| c.is_ascii_alphabetic()) && !text.contains(':');
    if is_alias && text != "any" && text != "self" { format!("<{text}>") } else { text }
}

pub(crate) fn protocol(text: &str) -> Result<RuleProtocol, AifwError> {
    Ok(match text.to_lowercase().as_str() {
        "any" | "*" => RuleProtocol::Any,
        "tcp" => RuleProtocol::Tcp,
        "udp" => RuleProtocol::Udp,
        "tcp/udp" | "tcpudp" | "tcp+udp" | "{ tcp udp }" | "{tcp udp}" => RuleProtocol::TcpUdp,
        "icmp" => RuleProtocol::Icmp,
        "icmp6" => RuleProtocol::Icmp6,
        "esp" => RuleProtocol::Esp,
        "ah" => RuleProtocol::Ah,
        "gre" => RuleProtocol::Gre,
        _ => return Err(bad_request(format!("{text:?} is not a supported protocol"))),
    })
}

/// Returns whether `current` equals `before` or is the first port of that range.
pub(crate) fn is_same_or_first_port(before: Option<&String>, current: Option<&String>) -> bool {
    match (before, current) {
        (Some(before), Some(current)) => {
            let rest = before.strip_prefix(current.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        }
        (before, current) => before == current,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn addresses_and_ports_convert_to_and_from_aifw_syntax() {
        for (form, ours, rendered) in [
            ("", "any", "any"),
            ("Interface address", "any", "any"),
            ("<web>", "web", "<web>"),
            ("192.0.2.7/24", "192.0.2.0/24", "192.0.2.0/24"),
            ("192.0.2.7", "192.0.2.7", "192.0.2.7"),
            ("fe80::/10", "fe80::/10", "fe80::/10"),
            ("self", "self", "self"),
        ] {
            assert_eq!(address(Some(form)), ours);
            assert_eq!(aifw_address(ours.to_owned()), rendered);
        }
        for (text, start, end) in [
            ("443", json!(443), json!(443)),
            ("8000-8100", json!(8000), json!(8100)),
            ("web-1", json!("web-1"), json!("web-1")),
        ] {
            let rendered = serde_json::to_value(Ports::of(text)).unwrap();
            assert_eq!(rendered, json!({ "start": start, "end": end }));
            let port = |value: &Value| serde_json::from_value::<Port>(value.clone()).unwrap();
            assert_eq!(ports(Some(&port(&start)), Some(&port(&end))), text);
        }
    }
}
