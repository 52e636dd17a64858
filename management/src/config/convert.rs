//! Puts another product's configuration into the candidate.

use super::commit::dry_run;
use super::store::{ConfigStore, check_version, masked_changes};
use super::stored::{CANDIDATE, candidate_tree, check_size, running_tree};
use super::tree::{self, Tree};
use super::{permissions, recipients, secrets};
use crate::audit::Actor;
use crate::auth::caller::Meta;
use crate::scan;
use api::ApiError;
use api::types::config::EditResponse;
use api::types::convert::{ConvertQuery, ConvertReport};
use api::types::{Configuration, FieldError};
use import::config_file::{Conversion, convert};
use serde_json::{Value, json};

/// The sections that no subscriber needs. A user who may not change them can still import the rest of a file.
const OPTIONAL_SECTIONS: [&str; 3] = ["operator_login", "snmp", "vpn"];

/// Removes the values of the optional sections that the actor may not change.
fn remove_forbidden(conversion: &mut Conversion, actor: &Actor) {
    let forbidden = permissions::forbidden(actor);
    for section in OPTIONAL_SECTIONS.into_iter().filter(|section| forbidden.contains_key(section)) {
        let count = conversion.values.len();
        conversion.values.retain(|(keys, _)| keys[0] != section);
        if conversion.values.len() < count {
            let note = format!(
                "The settings for `{section}` are left out, since your role may not change them."
            );
            conversion.report.notes.push(note);
        }
    }
}

/// Refuses an import that leaves out settings which concern access, and names them.
fn check_access(report: &ConvertReport) -> Result<(), ApiError> {
    let skipped = report.skipped_access();
    if skipped.is_empty() {
        return Ok(());
    }
    let why =
        "is needed, since these settings open or shut access or limit rates, and are not taken";
    let mut errors = vec![FieldError::new("acknowledge_access", why)];
    for one in skipped {
        let place = format!("line {}, {}", one.lines_text(), one.setting);
        errors.push(FieldError::new(place, &one.reason));
    }
    Err(ApiError::Invalid { errors })
}

/// Sets the converted values in `tree`, a copy of `old`. Null deletes a key.
fn set_values(
    tree: &mut Tree,
    old: &Tree,
    values: &[(Vec<String>, Value)],
    actor: &Actor,
) -> Result<(), ApiError> {
    for (keys, value) in values {
        let done = if value.is_null() {
            tree::delete(tree, keys)
        } else {
            tree::set(tree, keys, value.clone().into())
        };
        done.map_err(|error| {
            ApiError::conflict(format!("correct or discard the candidate first: {error}"))
        })?;
    }
    secrets::keep(tree, old).map_err(|errors| ApiError::Invalid { errors })?;
    let request = Vec::from_iter(values.iter().map(|(_, value)| value));
    recipients::check(actor, old, tree, &request)
}

impl ConfigStore {
    /// Converts a file, and sets its values in the candidate unless it is a dry run.
    ///
    /// # Errors
    /// As [`convert`] and [`ConfigStore::set`]. [`ApiError::Invalid`] if the import lacks an acknowledgement.
    pub async fn convert(
        &self,
        file: impl AsRef<[u8]> + Send + 'static,
        query: ConvertQuery,
        actor: &Actor,
    ) -> Result<(ConvertReport, Meta), ApiError> {
        let state = self.fresh().await?;
        check_version(&state, CANDIDATE, actor)?;
        let running = running_tree(&state)?;
        let old = candidate_tree(&state, &running);
        let existing = Value::from(&old);
        let is_acknowledged = query.acknowledge_access;
        let work =
            move || convert(file.as_ref(), &query, &Configuration::parse_lenient(existing).0);
        let mut conversion = scan(work).await??;
        remove_forbidden(&mut conversion, actor);
        let Conversion { values, report } = conversion;
        if report.dry_run {
            let mut new = old.clone();
            set_values(&mut new, &old, &values, actor)?;
            permissions::check_edit(actor, &running, &old, &new)?;
            check_size(new.embed("config", &json!({})).len())?;
            let changes = masked_changes(&running, &new);
            let errors = dry_run(&new, &state).err().unwrap_or_default();
            return Ok((ConvertReport { changes, errors, ..report }, Meta::at(state.applied())));
        }
        if !is_acknowledged {
            check_access(&report)?;
        }
        crate::cluster::backup::local::before_import(&self.context).await?;
        let change = |tree: &mut Tree, old: &Tree| set_values(tree, old, &values, actor);
        let (EditResponse { changes, errors, .. }, meta) =
            self.edit(actor, "config.convert", &change).await?;
        Ok((ConvertReport { changes, errors, ..report }, meta))
    }
}
