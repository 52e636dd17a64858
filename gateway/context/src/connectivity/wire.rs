//! The JSON form of a node's connectivity, which nodes of older releases read: one set of ports for each property.

use super::{PortState, Ports, Proof, WorkingPort};
use model::PortId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Connectivity {
    working: Ports,
    #[serde(skip_serializing_if = "Ports::is_empty")]
    unstable: Ports,
    #[serde(skip_serializing_if = "Ports::is_empty")]
    lost: Ports,
    #[serde(skip_serializing_if = "Ports::is_empty")]
    unverified: Ports,
    #[serde(skip_serializing_if = "Ports::is_empty")]
    confirmed: Ports,
    #[serde(skip_serializing_if = "Ports::is_empty")]
    once_confirmed: Ports,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    down: BTreeMap<PortId, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    silent: BTreeMap<PortId, String>,
    #[serde(skip_serializing_if = "Not::not")]
    is_core_silent: bool,
    #[serde(skip_serializing_if = "Not::not")]
    lacks_ipv4: bool,
    #[serde(skip_serializing_if = "Not::not")]
    lacks_ipv6: bool,
    #[serde(skip_serializing_if = "Not::not")]
    lacks_vlans: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    suspected_fault: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    has_router: Option<bool>,
}

impl Connectivity {
    fn add_working(&mut self, port: PortId, working: WorkingPort) {
        self.working.insert(port);
        if working.is_new {
            self.unstable.insert(port);
        }
        if working.was_confirmed {
            self.once_confirmed.insert(port);
        }
        let with_proof = match working.proof {
            Proof::Confirmed => &mut self.confirmed,
            Proof::Lost => &mut self.lost,
            Proof::Unverified => &mut self.unverified,
            Proof::Heard => return,
        };
        with_proof.insert(port);
    }

    fn working_port(&self, port: PortId) -> WorkingPort {
        let proof = if self.confirmed.contains(&port) {
            Proof::Confirmed
        } else if self.lost.contains(&port) {
            Proof::Lost
        } else if self.unverified.contains(&port) {
            Proof::Unverified
        } else {
            Proof::Heard
        };
        WorkingPort {
            proof,
            is_new: self.unstable.contains(&port),
            was_confirmed: self.once_confirmed.contains(&port),
        }
    }
}

impl From<super::Connectivity> for Connectivity {
    fn from(typed: super::Connectivity) -> Self {
        let mut wire = Self {
            lacks_ipv4: typed.lacks_ipv4,
            lacks_ipv6: typed.lacks_ipv6,
            lacks_vlans: typed.lacks_vlans,
            suspected_fault: typed.possible_fault,
            has_router: typed.has_router,
            ..Self::default()
        };
        for (port, state) in typed.ports {
            match state {
                PortState::Working(working) => wire.add_working(port, working),
                PortState::Down(interface) => {
                    wire.down.insert(port, interface);
                }
                PortState::Silent(interface) => {
                    wire.silent.insert(port, interface);
                }
                PortState::CoreSilent(interface) => {
                    wire.silent.insert(port, interface);
                    wire.is_core_silent = true;
                }
            }
        }
        wire
    }
}

impl From<Connectivity> for super::Connectivity {
    fn from(wire: Connectivity) -> Self {
        let mut ports = BTreeMap::new();
        for port in &wire.working {
            ports.insert(*port, PortState::Working(wire.working_port(*port)));
        }
        for (port, interface) in wire.down {
            ports.insert(port, PortState::Down(interface));
        }
        for (port, interface) in wire.silent {
            let state = if wire.is_core_silent {
                PortState::CoreSilent(interface)
            } else {
                PortState::Silent(interface)
            };
            ports.insert(port, state);
        }
        Self {
            ports,
            lacks_ipv4: wire.lacks_ipv4,
            lacks_ipv6: wire.lacks_ipv6,
            lacks_vlans: wire.lacks_vlans,
            possible_fault: wire.suspected_fault,
            has_router: wire.has_router,
        }
    }
}
