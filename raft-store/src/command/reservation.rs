//! Protobuf conversions for a pool's DHCP reservations.

use super::field::Field;
use super::proto::reservation::Client;
use super::{CommandError, proto};
use imbl::OrdMap;
use model::{Reservation, ReservationKey};
use std::net::Ipv4Addr;

impl Field<Vec<proto::Reservation>> for OrdMap<Ipv4Addr, Reservation> {
    fn to_wire(&self) -> Vec<proto::Reservation> {
        let message = |(address, reservation): (&Ipv4Addr, &Reservation)| proto::Reservation {
            address: address.to_wire(),
            client: Some(match &reservation.client {
                ReservationKey::Mac(mac) => Client::Mac(mac.to_wire()),
                ReservationKey::ClientId(id) => Client::ClientId(id.clone()),
                ReservationKey::CircuitId(id) => Client::CircuitId(id.clone()),
            }),
            hostname: reservation.hostname.clone(),
            description: reservation.description.clone(),
        };
        self.iter().map(message).collect()
    }

    fn read(messages: Vec<proto::Reservation>, _field: &'static str) -> Result<Self, CommandError> {
        let decode = |message: proto::Reservation| {
            let client = match message.client {
                Some(Client::Mac(mac)) => ReservationKey::Mac(Field::read(mac, "reservation.mac")?),
                Some(Client::ClientId(id)) => ReservationKey::ClientId(id),
                Some(Client::CircuitId(id)) => ReservationKey::CircuitId(id),
                None => return Err(CommandError::UnknownVariant("reservation.client")),
            };
            let (hostname, description) = (message.hostname, message.description);
            Ok((Ipv4Addr::from(message.address), Reservation { client, hostname, description }))
        };
        messages.into_iter().map(decode).collect()
    }
}
