//! Protobuf conversions for a pool's DHCP reservations.

use super::field::Field;
use super::proto::reservation::Client;
use super::{CommandError, proto};
use imbl::OrdMap;
use model::{Reservation, ReservationKey};
use std::net::Ipv4Addr;

impl Field<Vec<proto::Reservation>> for OrdMap<Ipv4Addr, Reservation> {
    fn to_wire(&self) -> Vec<proto::Reservation> {
        self.iter()
            .map(|(address, reservation)| proto::Reservation {
                address: address.to_wire(),
                client: Some(match &reservation.client {
                    ReservationKey::Mac(mac) => Client::Mac(mac.to_wire()),
                    ReservationKey::ClientId(id) => Client::ClientId(id.clone()),
                    ReservationKey::CircuitId(id) => Client::CircuitId(id.clone()),
                }),
                hostname: reservation.hostname.clone(),
                description: reservation.description.clone(),
            })
            .collect()
    }

    fn read(messages: Vec<proto::Reservation>, _field: &'static str) -> Result<Self, CommandError> {
        messages.into_iter().map(read_reservation).collect()
    }
}

/// Decodes a reservation and its address.
fn read_reservation(message: proto::Reservation) -> Result<(Ipv4Addr, Reservation), CommandError> {
    let proto::Reservation { address, client, hostname, description } = message;
    let client = match client {
        Some(Client::Mac(mac)) => ReservationKey::Mac(Field::read(mac, "reservation.mac")?),
        Some(Client::ClientId(id)) => ReservationKey::ClientId(id),
        Some(Client::CircuitId(id)) => ReservationKey::CircuitId(id),
        None => return Err(CommandError::UnknownVariant("reservation.client")),
    };
    Ok((Ipv4Addr::from(address), Reservation { client, hostname, description }))
}
