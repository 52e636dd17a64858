//! Certificates and API keys.
//!
//! The cluster CA and the node certificates are absent because they do not expire, and IPsec has only pre-shared keys.

use super::{DAY_S, Deadline, HOUR_S, Kind, Resource, time};
use crate::addons::{acme, ca};
use crate::auth::external::key_expiry;
use api::types::resource_history::{CertificateFile, KeyUse};
use context::settings::{document, running};
use model::Collection;
use raft_store::State;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The time that an operator gets to replace a certificate or a key.
const NOTICE_S: u64 = 14 * DAY_S;
/// The same for the local CA, all of whose certificates must be replaced with it.
const CA_NOTICE_S: u64 = 60 * DAY_S;
/// A key counts as in use for this long after a request.
const KEY_IN_USE_S: u64 = 7 * DAY_S;
/// An expired key is a problem for this long after a client has tried it.
const KEY_REFUSED_S: u64 = HOUR_S;

/// Returns the notice for a credential that is replaced regularly. A short-lived one would otherwise always warn.
fn notice_for_life_s(start: u64, end: u64) -> u64 {
    NOTICE_S.min(end.saturating_sub(start) / 4)
}

/// Returns a credential that ends at a fixed time. Its expiry is a new problem, so that an acknowledgement of the
/// warning does not hide it.
fn expiring(
    kind: Kind,
    name: String,
    subject: &str,
    deadline: Deadline,
    advice: &str,
    now: u64,
) -> Resource {
    let end = time(deadline.at);
    let (cause, next_step) = if deadline.at > now {
        (format!("{subject} expires soon"), format!("It expires at {end}. {advice}"))
    } else {
        (format!("{subject} has expired"), format!("It expired at {end}. {advice}"))
    };
    Resource { kind, name, amount: None, deadline: Some(deadline), cause, next_step }
}

/// Returns the ACME certificates and the local CA.
pub(super) fn of_cluster(state: &State, now: u64) -> Vec<Resource> {
    let mut all = Vec::new();
    let settings = running(state);
    for name in settings.config.acme.certificates.keys() {
        let Some(expiry) = acme::expiry(state, &settings.config.acme, name) else { continue };
        let deadline = Deadline::fixed(expiry.at, expiry.at.saturating_sub(expiry.overdue_at));
        let subject = format!("The certificate {name}");
        let advice = format!("Run `bngctl acme renew {name}`.");
        all.push(expiring(
            Kind::Certificate,
            format!("acme {name}"),
            &subject,
            deadline,
            &advice,
            now,
        ));
    }
    if let Some(validity) = ca::validity(state) {
        // A CA that was made for a short time does not warn from its first day.
        let notice_s = CA_NOTICE_S.min(validity.end.saturating_sub(validity.start) / 2);
        let deadline = Deadline::fixed(validity.end, notice_s);
        let subject = "The certificate of the local CA";
        let advice = "Run `bngctl ca init --replace`, and issue its certificates again.";
        all.push(expiring(
            Kind::Certificate,
            "local CA".to_owned(),
            subject,
            deadline,
            advice,
            now,
        ));
    }
    all
}

/// Returns a certificate that `node` serves from a file.
pub(super) fn of_file(node: &str, path: &Path, file: CertificateFile, now: u64) -> Resource {
    let mut notice_s = NOTICE_S;
    // Some CAs issue certificates for a few days, and their clients renew them when a third of that time is left.
    if file.is_renewed {
        notice_s = notice_for_life_s(file.not_before, file.not_after);
    }
    let path = path.display().to_string();
    let subject = format!("The certificate {path} on {node}");
    let deadline = Deadline::fixed(file.not_after, notice_s);
    expiring(Kind::Certificate, path, &subject, deadline, "Replace the file and its key.", now)
}

/// The fields of a stored API key that matter here.
#[derive(Deserialize)]
struct Key {
    name: String,
    owner: String,
    created_at_s: u64,
    expires_at_s: Option<u64>,
}

impl Key {
    /// Returns whether this is a successor of `old`: it has the same owner and name, and lasts longer.
    fn replaces(&self, old: &Self) -> bool {
        let lasts_longer = self.expires_at_s.is_none() || self.expires_at_s > old.expires_at_s;
        self.owner == old.owner && self.name == old.name && lasts_longer
    }
}

fn is_within(at: Option<u64>, span_s: u64, now: u64) -> bool {
    at.is_some_and(|at| now < at + span_s)
}

/// Returns the API keys with an end that clients use on `node`. Nobody misses the others.
pub(super) fn api_keys(
    state: &State,
    node: &str,
    used: &BTreeMap<String, KeyUse>,
    now: u64,
) -> Vec<Resource> {
    let mut keys = Vec::new();
    for (id, usage) in used {
        if let Some(mut key) =
            state.document(Collection::ApiKey, id).and_then(document::read::<Key>)
        {
            key.expires_at_s = key_expiry(state, &key.owner, key.created_at_s, key.expires_at_s);
            keys.push((id, key, usage));
        }
    }
    let mut all = Vec::new();
    for (id, key, usage) in &keys {
        let Some(expires_at) = key.expires_at_s else { continue };
        let is_needed = if expires_at > now {
            let is_replaced = keys.iter().any(|(_, other, _)| other.replaces(key));
            is_within(usage.accepted_at, KEY_IN_USE_S, now) && !is_replaced
        } else {
            is_within(usage.refused_at, KEY_REFUSED_S, now)
        };
        if !is_needed {
            continue;
        }
        let subject = format!("The API key {} ({id}), which is used on {node},", key.name);
        let advice = format!("Give its client a new key, and run `bngctl key revoke {id}`.");
        let deadline = Deadline::fixed(expires_at, notice_for_life_s(key.created_at_s, expires_at));
        all.push(expiring(Kind::ApiKey, (*id).clone(), &subject, deadline, &advice, now));
    }
    all
}
