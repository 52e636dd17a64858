//! Converts `radius.attributes` to rows of the attribute table.

use ::radius::{AttributeId, Mapping, Meaning};
use config::{AttributeConfig, AttributeMeaning as M, FieldError, RadiusConfig, path};

/// Returns the configured rows.
pub(super) fn mappings(config: &RadiusConfig) -> Vec<Mapping> {
    config.attributes.values().filter_map(mapping).collect()
}

/// Returns an error for each row whose attribute is unknown.
#[must_use]
pub fn table_errors(config: &RadiusConfig) -> Vec<FieldError> {
    let unknown =
        config.attributes.iter().filter(|(_, row)| AttributeId::parse(&row.attribute).is_none());
    let why =
        "is not in the dictionary: give its number, or 26.VENDOR.NUMBER for a vendor's attribute";
    unknown
        .map(|(name, _)| FieldError::new(path(&["radius", "attributes", name, "attribute"]), why))
        .collect()
}

fn mapping(row: &AttributeConfig) -> Option<Mapping> {
    let meaning = match row.meaning {
        M::RateDown => Meaning::RateDown,
        M::RateUp => Meaning::RateUp,
        M::RateDownUp => Meaning::RateDownUp,
        M::RateUpDown => Meaning::RateUpDown,
        M::Plan => Meaning::Plan,
        M::Filter => Meaning::Filter,
        M::Pool => Meaning::Pool,
        M::Limit => Meaning::Limit,
        M::Quota => Meaning::Quota,
        M::Gateway => Meaning::Gateway,
        M::Netmask => Meaning::Netmask,
        M::LeaseTime => Meaning::LeaseTime,
        M::Ignore => Meaning::Ignore,
    };
    Some(Mapping {
        attribute: AttributeId::parse(&row.attribute)?,
        prefix: row.prefix.clone().into(),
        meaning,
        factor: row.factor()?,
    })
}
