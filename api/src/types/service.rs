//! Managed services: third-party daemons that run on every data node.

use serde::{Deserialize, Serialize};
pub use status::service::ServiceInfo;
use utoipa::{IntoParams, ToSchema};

/// The managed services of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeServices {
    /// Name of the node.
    pub node: String,
    /// Services; `null` if the node does not respond.
    pub services: Option<Vec<ServiceInfo>>,
}

/// The managed services of all data nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceList {
    /// One entry per node.
    pub nodes: Vec<NodeServices>,
    /// Number of nodes.
    pub count: usize,
}

/// Service log query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ServiceLogQuery {
    /// Number of most recent lines; default 200.
    #[param(minimum = 1, maximum = 1000)]
    pub lines: Option<u32>,
    /// Only lines that contain this text, ignoring case.
    pub search: Option<String>,
}

impl ServiceLogQuery {
    /// Default number of lines.
    pub const LINES_DEFAULT: u32 = 200;
    /// Maximum number of lines.
    pub const LINES_MAX: u32 = 1000;
}

/// The most recent lines of a service's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceLog {
    /// Name of the responding node.
    pub node: String,
    /// Lines, oldest first.
    pub lines: Vec<String>,
    /// Number of entries.
    pub count: usize,
}

/// Result of enabling or disabling a service on all data nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceSwitched {
    /// Its configuration section.
    pub name: String,
    /// Whether the service is enabled.
    pub enabled: bool,
    /// Nodes on which the service does not work yet, with the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
