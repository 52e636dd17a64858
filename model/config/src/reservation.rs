//! DHCP reservations and the text form of client identifiers.

use crate::FieldError;
use model::{Reservation, ReservationKey, octets_text, text_octets};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// A DHCP reservation. Exactly one of `mac`, `client_id` and `circuit_id` is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReservationConfig {
    /// MAC address of the client.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "02:00:00:00:00:01")]
    pub mac: Option<String>,
    /// Client identifier (option 61), as text or in hex such as `0x01020000000001`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 512)]
    pub client_id: Option<String>,
    /// Agent Circuit ID (option 82), as text or in hex with the prefix `0x`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 512)]
    pub circuit_id: Option<String>,
    /// Host name, for display.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 63)]
    pub hostname: String,
    /// Free-text description.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
}

fn parse_identifier(text: &str) -> Result<Vec<u8>, String> {
    text_octets(text).ok_or_else(|| format!("{text:?} must be 0x followed by pairs of hex digits"))
}

impl ReservationConfig {
    /// Converts the reservation to the domain type.
    ///
    /// # Errors
    /// The first invalid field.
    pub(super) fn plan(&self) -> Result<Reservation, FieldError> {
        let client = match (&self.mac, &self.client_id, &self.circuit_id) {
            (Some(mac), None, None) => mac
                .parse()
                .map(ReservationKey::Mac)
                .map_err(|e| FieldError::new("mac", e.to_string()))?,
            (None, Some(id), None) => ReservationKey::ClientId(
                parse_identifier(id).map_err(|problem| FieldError::new("client_id", problem))?,
            ),
            (None, None, Some(id)) => ReservationKey::CircuitId(
                parse_identifier(id).map_err(|problem| FieldError::new("circuit_id", problem))?,
            ),
            _ => {
                return Err(FieldError::new(
                    "",
                    "needs exactly one of mac, client_id and circuit_id",
                ));
            }
        };
        Ok(Reservation {
            client,
            hostname: self.hostname.clone(),
            description: self.description.clone(),
        })
    }
}

/// Parses the key of a reservation or relay agent, which is an IPv4 address.
pub(super) fn address(key: &str) -> Result<Ipv4Addr, FieldError> {
    let address: Option<Ipv4Addr> = key.parse().ok();
    // Require the canonical form, so that an address has only one key.
    let canonical = address.filter(|address| address.to_string() == key);
    canonical.ok_or_else(|| FieldError::new("", "is not an IPv4 address"))
}

impl From<&Reservation> for ReservationConfig {
    fn from(reservation: &Reservation) -> Self {
        let this = Self {
            hostname: reservation.hostname.clone(),
            description: reservation.description.clone(),
            ..Self::default()
        };
        match &reservation.client {
            ReservationKey::Mac(mac) => Self { mac: Some(mac.to_string()), ..this },
            ReservationKey::ClientId(id) => Self { client_id: Some(octets_text(id)), ..this },
            ReservationKey::CircuitId(id) => Self { circuit_id: Some(octets_text(id)), ..this },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_round_trips() {
        let marks = [
            ReservationKey::Mac(model::MacAddr([2, 0, 0, 0, 0, 1])),
            ReservationKey::ClientId(vec![1, 2, 0, 0, 0, 0, 1]),
            ReservationKey::ClientId(b"0x01".to_vec()),
            ReservationKey::CircuitId(b"olt1 0/3/7".to_vec()),
            ReservationKey::CircuitId("dslam-\u{e4}".as_bytes().to_vec()),
        ];
        for client in marks {
            let (hostname, description) = ("nas".to_owned(), String::new());
            let reservation = Reservation { client, hostname, description };
            let written = ReservationConfig::from(&reservation);
            assert_eq!(written.plan(), Ok(reservation), "{written:?}");
        }
    }

    #[test]
    fn a_reservation_needs_exactly_one_valid_identifier() {
        let text = |text: &str| Some(text.to_owned());
        let mac = text("02:00:00:00:00:01");
        let none = ReservationConfig::default();
        let rows = [
            (none.clone(), ""),
            (ReservationConfig { mac, client_id: text("x"), ..none.clone() }, ""),
            (ReservationConfig { mac: text("02-00"), ..none.clone() }, "mac"),
            (ReservationConfig { circuit_id: text("0x123"), ..none }, "circuit_id"),
        ];
        for (config, field) in rows {
            assert_eq!(config.plan().expect_err("must be refused").path, field, "{config:?}");
        }
        for bad in ["", "10.0.0", "010.0.0.1", "10.0.0.1 "] {
            assert!(address(bad).is_err(), "{bad:?}");
        }
    }
}
