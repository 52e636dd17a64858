//! A learning switch, whose MAC table the gratuitous frames update.

use ether::{Frame, WireError};
use model::MacAddr;
use std::collections::BTreeMap;

/// The device attached to a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Port {
    Speaker(usize),
    Host,
    Trunk,
}

#[derive(Clone, Debug)]
pub(super) struct Switch {
    ports: Vec<Port>,
    learned: BTreeMap<MacAddr, Port>,
}

impl Switch {
    pub(super) fn new(ports: Vec<Port>) -> Self {
        Self { ports, learned: BTreeMap::new() }
    }

    /// Learns the source and returns the ports that the frame leaves by.
    pub(super) fn forward(&mut self, from: Port, bytes: &[u8]) -> Result<Vec<Port>, WireError> {
        let frame = Frame::parse(bytes)?;
        self.learned.insert(frame.src, from);
        let known = self.learned.get(&frame.dst).copied().filter(|_| !frame.dst.is_multicast());
        Ok(match known {
            Some(port) if port == from => vec![],
            Some(port) => vec![port],
            None => self.ports.iter().copied().filter(|port| *port != from).collect(),
        })
    }

    /// Flushes the addresses learned on a port that lost carrier.
    pub(super) fn carrier_lost(&mut self, port: Port) {
        self.learned.retain(|_, learned| *learned != port);
    }
}
