//! Protobuf conversions for a pool's DHCP relay agents.

use super::field::Field;
use super::{CommandError, proto};
use model::Relay;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

impl Field<Vec<proto::Relay>> for BTreeMap<Ipv4Addr, Relay> {
    fn to_wire(&self) -> Vec<proto::Relay> {
        self.iter()
            .map(|(address, relay)| proto::Relay {
                address: address.to_wire(),
                line: relay.line.to_wire(),
                mac: relay.mac.to_wire(),
            })
            .collect()
    }

    fn read(messages: Vec<proto::Relay>, _field: &'static str) -> Result<Self, CommandError> {
        messages
            .into_iter()
            .map(|message| {
                let line = Field::read(message.line, "relay.line")?;
                let mac = Field::read(message.mac, "relay.mac")?;
                Ok((message.address.into(), Relay { line, mac }))
            })
            .collect()
    }
}
