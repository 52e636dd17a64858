//! Deserialisation of rates: a number of bits per second, or text such as `100M`.

use model::parse_rate;
use serde::Deserializer;
use serde::de::{Error, Visitor};
use std::fmt;

struct Bps;

impl Visitor<'_> for Bps {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bits per second, or a rate such as \"100M\"")
    }

    fn visit_u64<E: Error>(self, bps: u64) -> Result<u64, E> {
        Ok(bps)
    }

    fn visit_i64<E: Error>(self, bps: i64) -> Result<u64, E> {
        u64::try_from(bps).map_err(|_| E::invalid_value(serde::de::Unexpected::Signed(bps), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        parse_rate(text).map_err(E::custom)
    }
}

/// Deserialises a rate.
pub(crate) fn bps<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    deserializer.deserialize_any(Bps)
}

/// Deserialises an optional rate.
pub(crate) fn maybe_bps<'de, D: Deserializer<'de>>(d: D) -> Result<Option<u64>, D::Error> {
    #[derive(serde::Deserialize)]
    struct Rate(#[serde(deserialize_with = "bps")] u64);
    Ok(<Option<Rate> as serde::Deserialize>::deserialize(d)?.map(|rate| rate.0))
}

#[cfg(test)]
mod tests {
    use crate::types::RateRequest;
    use crate::types::local_user::LocalUserRequest;
    use serde_json::{Value, json};

    #[test]
    fn a_rate_is_a_number_or_text_with_a_unit() {
        let read = |rate: Value| {
            let request = json!({ "rate_down": rate, "rate_up": 0 });
            serde_json::from_value::<RateRequest>(request).map(|request| request.rate_down)
        };
        assert_eq!(read(json!(100_000_000)).unwrap(), 100_000_000);
        assert_eq!(read(json!("100 Mbit/s")).unwrap(), 100_000_000);
        for (bad, want) in
            [(json!("100"), "write 100M"), (json!(-1), "100M"), (json!(null), "100M")]
        {
            let refused = read(bad).unwrap_err().to_string();
            assert!(refused.contains(want), "{refused}");
        }
        let user = json!({ "rate_down": "1.5G", "rate_up": null });
        let user: LocalUserRequest = serde_json::from_value(user).unwrap();
        assert_eq!((user.rate_down, user.rate_up), (Some(1_500_000_000), None));
    }
}
