//! Status of the routing protocols.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A routing protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RoutingProtocol {
    /// BGP.
    Bgp,
    /// OSPFv2.
    Ospf,
    /// OSPFv3.
    Ospf6,
}

impl std::fmt::Display for RoutingProtocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Bgp => "BGP",
            Self::Ospf => "OSPFv2",
            Self::Ospf6 => "OSPFv3",
        })
    }
}

/// A BGP or OSPF neighbour of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoutingNeighbor {
    /// The protocol.
    pub protocol: RoutingProtocol,
    /// For BGP its address or interface. For OSPF its router ID and interface, or only an interface that has no
    /// neighbour.
    #[schema(example = "10.254.1.0")]
    pub name: String,
    /// FRR's state, such as `Established`, `Idle (PfxCt)` after too many routes, or `Full`.
    pub state: String,
    /// Whether routes are exchanged.
    pub is_up: bool,
    /// Seconds in this state.
    pub uptime_s: u64,
    /// Remote AS number; BGP only.
    pub remote_as: Option<u64>,
    /// Routes accepted from it; BGP only.
    pub prefixes_received: Option<u64>,
    /// Routes announced to it; BGP only.
    pub prefixes_sent: Option<u64>,
}

impl RoutingNeighbor {
    /// Returns whether it has been up long enough to use this node's routes. An OSPF router announces a new adjacency up
    /// to 5 s late (RFC 2328, `MinLSInterval`).
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.is_up && (self.protocol == RoutingProtocol::Bgp || self.uptime_s >= 7)
    }
}

/// A network that a node announces. Routes of single subscribers are not listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Announcement {
    /// The network.
    #[schema(example = "203.0.113.0/26")]
    pub prefix: String,
    /// The group that serves it.
    pub group: String,
    /// The MED or OSPF external metric on a routed core. The active node has the lowest.
    pub metric: Option<u32>,
}

/// The routing state that a node's FRR reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Routing {
    /// Neighbours, by protocol and name.
    pub neighbors: Vec<RoutingNeighbor>,
    /// The networks that it announces.
    pub announced: Vec<Announcement>,
    /// How often a learned route into subscriber or management networks was rejected.
    pub rejected_routes: u64,
    /// Problems, each with a remedy.
    pub warnings: Vec<String>,
}

/// The routing status of a data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeRouting {
    /// Node name.
    pub node: String,
    /// Its status; absent if it does not respond.
    pub routing: Option<Routing>,
}

/// The routing status of all data nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoutingStatus {
    /// One entry for each data node.
    pub nodes: Vec<NodeRouting>,
    /// Number of entries.
    pub count: usize,
}
