//! The servers that the cluster itself uses. They trust its addresses, which CGNAT may share with subscribers.

use crate::radius::{ACCOUNTING_PORT, AUTHENTICATION_PORT};
use crate::{Configuration, FlowCollectorConfig, OperatorLoginConfig, SnmpReceiverConfig};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

impl Configuration {
    /// Returns the sockets of the RADIUS servers for subscribers and for operators.
    #[must_use]
    pub fn radius_sockets(&self) -> BTreeSet<SocketAddr> {
        let mut sockets = BTreeSet::new();
        for (servers, default_port) in [
            (&self.radius.authentication.servers, AUTHENTICATION_PORT),
            (&self.radius.accounting.servers, ACCOUNTING_PORT),
            (&self.operator_login.servers, OperatorLoginConfig::PORT),
        ] {
            sockets.extend(servers.values().filter_map(|server| server.socket(default_port)));
        }
        sockets
    }

    /// Returns the addresses of the RADIUS servers, CoA clients, collectors and trap receivers.
    #[must_use]
    pub fn server_addresses(&self) -> BTreeSet<IpAddr> {
        let mut sockets = self.radius_sockets();
        let flows = &self.flow_export.collectors;
        sockets.extend(flows.values().filter_map(FlowCollectorConfig::socket));
        sockets.extend(self.snmp.receivers.values().filter_map(SnmpReceiverConfig::socket));

        let mut addresses: BTreeSet<IpAddr> = sockets.iter().map(SocketAddr::ip).collect();
        addresses.extend(self.radius.hosts());
        let log = &self.assignment_log;
        for collector in log.syslog.iter().chain(&log.ipfix) {
            addresses.extend(collector.address.unicast());
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_kind_of_server_is_listed() {
        let server = |address| json!({ "a": { "address": address, "secret": "s" } });
        let config: Configuration = serde_json::from_value(json!({
            "radius": {
                "authentication": { "servers": server("192.0.2.1") },
                "accounting": { "servers": server("192.0.2.2") },
                "coa": { "senders": server("192.0.2.3") },
            },
            "operator_login": { "servers": server("192.0.2.4") },
            "flow_export": { "collectors": { "a": { "address": "192.0.2.5" } } },
            "assignment_log": {
                "syslog": { "address": "192.0.2.6" }, "ipfix": { "address": "192.0.2.7" },
            },
            "snmp": { "receivers": { "a": { "address": "192.0.2.8" } } },
        }))
        .unwrap();
        let all = (1..=8).map(|host| IpAddr::from([192, 0, 2, host]));
        assert_eq!(config.server_addresses(), all.collect());
        let sockets = ["192.0.2.1:1812", "192.0.2.2:1813", "192.0.2.4:1812"];
        assert_eq!(config.radius_sockets(), sockets.map(|text| text.parse().unwrap()).into());
    }
}
