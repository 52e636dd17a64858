//! The log of address assignments.

use super::is_default;
use super::problems::Problems;
use crate::{Address, FieldError, Section};
use model::Permission;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        level: 9,
        errors: |config, _| config.assignment_log.errors(),
        ..Section::new("assignment_log")
    },
    Section {
        level: 9,
        // Lower limits delete the legal record.
        permissions: &[Permission::HaManage],
        ..Section::new("assignment_log.days")
    },
    Section {
        level: 9,
        permissions: &[Permission::HaManage],
        ..Section::new("assignment_log.size_mb")
    },
];

/// The record of who had which address, prefix and port block. Every node keeps it on its own disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AssignmentLogConfig {
    /// Days for which records are kept. With 0 none are written or exported, and existing ones are deleted. A lower value deletes after seven days.
    #[schema(maximum = 3660)]
    pub days: u32,
    /// Disk space in megabytes. Beyond it the oldest records are deleted early. By default the log may use the free disk.
    #[schema(minimum = 256, maximum = 10_000_000)]
    #[serde(skip_serializing_if = "is_default")]
    pub size_mb: Option<u32>,
    /// A syslog server (RFC 5424); by default on TCP port 514.
    #[serde(skip_serializing_if = "is_default")]
    pub syslog: Option<CollectorConfig>,
    /// An IPFIX collector (RFC 8158); by default on UDP port 4739.
    #[serde(skip_serializing_if = "is_default")]
    pub ipfix: Option<CollectorConfig>,
    /// How syslog messages are separated in TCP (RFC 6587). By default `lines` on port 514, and `octet-counting` on others.
    #[serde(skip_serializing_if = "is_default")]
    pub syslog_framing: Option<SyslogFraming>,
}

/// The separation of syslog messages in a TCP stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SyslogFraming {
    /// A line feed ends each message.
    Lines,
    /// Each message follows its length.
    OctetCounting,
}

impl Default for AssignmentLogConfig {
    fn default() -> Self {
        Self { days: 400, size_mb: None, syslog: None, ipfix: None, syslog_framing: None }
    }
}

/// A server that receives the records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CollectorConfig {
    /// IP address.
    #[schema(value_type = String, example = "192.0.2.20")]
    pub address: Address,
    /// Port.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 1, maximum = 65_535)]
    pub port: Option<u16>,
    /// Transport. Only with TCP is every loss noticed and repaired.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transport: Option<CollectorTransport>,
}

/// The transport to a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CollectorTransport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

impl CollectorConfig {
    /// Returns the socket address, with `port` as the default. `None` only in an unvalidated configuration.
    #[must_use]
    pub fn socket(&self, port: u16) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.address.unicast()?, self.port.unwrap_or(port)))
    }
}

impl AssignmentLogConfig {
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("assignment_log");
        for (key, collector) in [("syslog", &self.syslog), ("ipfix", &self.ipfix)] {
            let Some(collector) = collector else { continue };
            if collector.address.unicast().is_none() {
                problems.reject(&[key, "address"], "is not a unicast IP address");
            } else if self.days == 0 {
                let why = "needs assignment_log.days above 0: records are sent from the disk";
                problems.reject(&[key], why);
            }
        }
        problems.into_errors()
    }
}
