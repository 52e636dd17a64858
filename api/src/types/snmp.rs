//! Status of the SNMP agents.

use super::service::ServiceInfo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The SNMP agents of all data nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnmpStatus {
    /// Whether SNMP is enabled in the configuration.
    pub enabled: bool,
    /// The object identifier of Tandem's MIB.
    #[schema(example = ".1.3.6.1.4.1.32473.7400")]
    pub mib: String,
    /// One entry per data node.
    pub agents: Vec<SnmpAgent>,
}

/// The SNMP agent of one data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SnmpAgent {
    /// Name of the node.
    pub node: String,
    /// The address and UDP port at which it is polled.
    #[schema(value_type = String, example = "192.0.2.11:161")]
    pub address: std::net::SocketAddr,
    /// Its SNMPv3 engine ID in hexadecimal, which a receiver of its SNMPv3 traps needs.
    #[schema(example = "80001f88051f0c6a52d9e3b7408a15c2de")]
    pub engine_id: String,
    /// Its snmpd; `null` if the node does not respond or runs no managed services.
    pub service: Option<ServiceInfo>,
    /// The causes of its problems in the health check `snmp`.
    pub problems: Vec<String>,
}
