//! Converts the configuration of accel-ppp, VyOS, RouterOS or LibreQoS into changes of ours.
//!
//! A reader for each format fills a [`Site`], which becomes the changes. Whatever is not taken is listed by its line and
//! name, and never with its value, which may be a secret.

mod accel_ppp;
mod daemon;
mod l2tp;
mod libreqos;
mod nat;
mod notes;
mod pools;
mod ppp;
mod radius;
mod routeros;
mod site;
#[cfg(test)]
mod tests;
mod vyos;

use super::config::ConfigChange;
use super::syntax::{self, file_error};
use super::{Configuration, FieldError};
use crate::error::ApiError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use site::Site;
use utoipa::{IntoParams, ToSchema};

/// Options for the import of another product's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub struct ConvertQuery {
    /// Report the result without changing the candidate.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The group that gets the pools. Required if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Encoding of the file; detected by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(example = "windows-1251")]
    pub encoding: Option<String>,
}

/// A setting of the file that is not taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SkippedSetting {
    /// Its name, without its value.
    pub setting: String,
    /// Why it is not taken.
    pub reason: String,
    /// The first 1,000 lines that have it.
    pub lines: Vec<u64>,
    /// Number of lines that have it.
    pub count: usize,
}

impl SkippedSetting {
    /// Formats the lines, as in `3-5, 9`. Past eight such parts, the rest is only counted.
    #[must_use]
    pub fn lines_text(&self) -> String {
        let runs = Vec::from_iter(self.lines.chunk_by(|a, b| a + 1 == *b).take(8));
        let text = |run: &&[u64]| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        };
        let shown = Vec::from_iter(runs.iter().map(text)).join(", ");
        match self.count.saturating_sub(runs.iter().map(|run| run.len()).sum()) {
            0 => shown,
            more => format!("{shown} and {more} more"),
        }
    }
}

/// Result of importing another product's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConvertReport {
    /// `accel-ppp`, `VyOS`, `RouterOS` or `LibreQoS`.
    pub format: String,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// The differences between the running configuration and the candidate. Secrets are masked.
    pub changes: Vec<ConfigChange>,
    /// All validation errors that would make a commit fail.
    pub errors: Vec<FieldError>,
    /// The settings that are not taken, in the order of the file.
    pub skipped: Vec<SkippedSetting>,
    /// Checks and steps that are due before the commit.
    pub notes: Vec<String>,
    /// Number of customers in the file. They need `POST /api/v1/subscribers/import`, after the commit.
    pub customers: usize,
}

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
    let (text, mut site) = (&decoded.text, Site::default());
    let named = |mut conversion: Conversion, format: &str| {
        (conversion.report.format, conversion.report.dry_run) = (format.to_owned(), query.dry_run);
        conversion
    };
    if libreqos::read(text, candidate, &mut site)? {
        return Ok(named(site.into_conversion(), "LibreQoS"));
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
    Ok(named(site.finish(query.group.as_deref(), candidate)?, format))
}

fn unknown_format() -> ApiError {
    file_error(
        "is not an accel-ppp.conf with its [modules], a VyOS configuration with a PPPoE, IPoE or L2TP server (without \
         IPsec), a RouterOS export, or the network.json or ShapedDevices.csv of LibreQoS. For Tandem's own JSON, use `bngctl config load`",
    )
}
