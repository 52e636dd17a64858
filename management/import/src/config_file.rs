//! Converts the configuration of accel-ppp, VyOS, RouterOS or LibreQoS into changes of ours.
//!
//! A reader for each format fills a [`Site`], which becomes the changes. Whatever is not taken is listed by its line and
//! name, and never with its value, which may be a secret. Its [`site::Reason`] says whether it concerns access.

mod accel_ppp;
mod assigned;
mod daemon;
mod garden;
mod l2tp;
mod libreqos;
mod nat;
mod notes;
mod old_networks;
mod operators;
mod pools;
mod ports;
mod ppp;
mod radius;
mod routeros;
mod site;
mod snmp;
mod subscribers;
#[cfg(test)]
mod tests;
mod vyos;
mod wireguard;

use super::syntax::{self, file_error};
use api::ApiError;
use api::types::Configuration;
use api::types::convert::{ConvertQuery, ConvertReport};
use serde_json::Value;
use site::Site;

/// A converted file.
pub struct Conversion {
    /// The values to set, each with its keys. A section comes before its members. Null deletes a key.
    pub values: Vec<(Vec<String>, Value)>,
    /// The report, without changes and errors.
    pub report: ConvertReport,
}

/// Converts a file into changes of `candidate`.
///
/// # Errors
/// [`ApiError::Invalid`] if an option is wrong, or the file has nothing to take or exceeds a limit.
pub fn convert(
    bytes: &[u8],
    query: &ConvertQuery,
    candidate: &Configuration,
) -> Result<Conversion, ApiError> {
    let encoding = syntax::encoding(query.encoding.as_deref())?;
    let decoded = crate::table::decode(bytes, encoding).map_err(|_| unknown_format())?;
    if decoded.is_malformed {
        let name = decoded.encoding.name();
        return Err(file_error(format!("is not valid {name}: name its encoding with --encoding")));
    }

    let text = &decoded.text;
    let mut site = Site::default();
    // LibreQoS has no servers or pools, so its values need neither a group nor `Site::finish`.
    if libreqos::read(text, candidate, &mut site)? {
        return Ok(labelled(site.into_conversion(), "LibreQoS", query));
    }

    let format = if accel_ppp::is_configuration(text) {
        accel_ppp::read(text, &mut site).map(|()| "accel-ppp")
    } else if syntax::vyos::has_server(text) {
        vyos::read(text, &mut site).map(|()| "VyOS")
    } else if routeros::is_export(text) {
        routeros::read(text, encoding, &mut site).map(|()| "RouterOS")
    } else {
        Err(unknown_format())
    }?;
    if site.services.is_empty() {
        return Err(file_error("has no enabled PPPoE, L2TP, IPoE or DHCP server"));
    }
    let conversion = site.finish(query.group.as_deref(), candidate)?;
    Ok(labelled(conversion, format, query))
}

/// Adds the file's format to the report, and whether this is a dry run.
fn labelled(mut conversion: Conversion, format: &str, query: &ConvertQuery) -> Conversion {
    conversion.report.format = format.to_owned();
    conversion.report.dry_run = query.dry_run;
    conversion
}

fn unknown_format() -> ApiError {
    file_error(
        "is not an accel-ppp.conf with its [modules], a VyOS configuration with a PPPoE, IPoE or L2TP server (without \
         IPsec), a RouterOS export, or the network.json or ShapedDevices.csv of LibreQoS. For Tandem's own JSON, use `bngctl config load`",
    )
}
