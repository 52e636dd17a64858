//! Stored audit records: their format, the collection of each kind, and paging across the collections.

use super::{Actor, AuditEvent, contact};
use api::types::{AuditEntry, AuditKind};
use api::url_mask::{mask_url, mask_urls_in};
use context::settings::document;
use model::{Collection, UnixMs, WhenFull};
use raft_store::{DocKey, Document, DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::net::IpAddr;

/// Maximum size of each of a record's `before` and `after` snapshots.
const SNAPSHOT_BYTES_MAX: usize = 4 * 1024;
/// Maximum length of any other text in a record.
const TEXT_CHARS_MAX: usize = 200;
/// Field names whose values are redacted at any depth.
const SECRET_FIELDS: &[&str] =
    &["password", "secret", "hash", "token", "digest", "key", "code", "challenge", "cookie"];

/// Number of bytes of the digest in [`AuditDoc::source`].
const SOURCE_DIGEST_BYTES: usize = 10;

pub(super) fn collection(kind: AuditKind) -> Collection {
    match kind {
        AuditKind::Change => Collection::AuditChange,
        AuditKind::Subscriber => Collection::AuditSubscriber,
        AuditKind::Lookup => Collection::AuditLookup,
        AuditKind::Login => Collection::AuditLogin,
        AuditKind::Refused => Collection::AuditRefused,
    }
}

/// A stored audit record. Its key is derived from the revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AuditDoc {
    /// Digest of who did what. It must be the first field: a full collection evicts by the first bytes of the value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    source: String,
    actor: String,
    role: String,
    credential: String,
    address: Option<IpAddr>,
    request_id: String,
    node: String,
    action: String,
    object: String,
    before: Value,
    after: Value,
    outcome: String,
    /// When it was recorded, in Unix seconds, if its document has been written again since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recorded_at_s: Option<u64>,
}

/// Replaces the secrets in `value` with `***`, and masks its URLs.
fn redact(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let name = name.to_ascii_lowercase();
                let is_secret =
                    SECRET_FIELDS.iter().any(|s| name == *s || name.ends_with(&format!("_{s}")))
                        || name.contains("password");
                if is_secret && (value.is_string() || value.is_array()) {
                    *value = Value::String("***".to_owned());
                } else {
                    redact(value);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(redact),
        // A value that is a URL may contain spaces, at which a URL within a text ends.
        Value::String(text) => *text = mask_urls_in(&mask_url(text)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn snapshot(mut value: Value) -> Value {
    redact(&mut value);
    let bytes = value.to_string().len();
    if bytes > SNAPSHOT_BYTES_MAX { json!({ "too_long_octets": bytes }) } else { value }
}

fn truncate(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

impl AuditDoc {
    pub(super) fn new(actor: &Actor, node: &str, audit: AuditEvent, outcome: &str) -> Self {
        // The permissions distinguish the API keys of one user.
        let Actor { username, credential, permissions, .. } = actor;
        let bits = permissions.bits();
        let action = audit.action;
        // The reason after "refused:" is not part of the source.
        let result = outcome.split(':').next().unwrap_or_default();
        let digest =
            Sha256::digest(format!("{username}\0{credential}\0{bits}\0{action}\0{result}"));
        let mut record = Self {
            source: hex::encode(&digest[..SOURCE_DIGEST_BYTES]),
            actor: truncate(&actor.username),
            role: truncate(&actor.role),
            credential: actor.credential.to_owned(),
            address: actor.address,
            request_id: actor.request_id.clone(),
            node: node.to_owned(),
            action: audit.action.to_owned(),
            object: truncate(&mask_urls_in(&audit.object)),
            before: audit.before,
            after: audit.after,
            outcome: truncate(&mask_urls_in(outcome)),
            recorded_at_s: None,
        };
        record.mask_contact();
        Self { before: snapshot(record.before), after: snapshot(record.after), ..record }
    }

    /// Masks the contact details in a record about a customer. Returns whether it had any.
    pub(super) fn mask_contact(&mut self) -> bool {
        AuditKind::of(&self.action) == AuditKind::Subscriber
            && contact::mask(&mut self.before, &mut self.after)
    }

    /// Keeps the time of a record whose document will be written again.
    pub(super) fn dated(self, written_at: UnixMs) -> Self {
        Self { recorded_at_s: Some(self.recorded_at_s.unwrap_or(written_at.as_secs())), ..self }
    }

    fn kind(&self) -> AuditKind {
        if self.outcome.starts_with("refused") {
            AuditKind::Refused
        } else {
            AuditKind::of(&self.action)
        }
    }

    /// Returns whether the retention period of the record's kind is over.
    pub(super) fn is_expired(&self, written_at: UnixMs, now: UnixMs) -> bool {
        let WhenFull::DropFromLargest { retention_days } =
            collection(self.kind()).limits().when_full
        else {
            return false;
        };
        let age_s =
            now.as_secs().saturating_sub(self.recorded_at_s.unwrap_or(written_at.as_secs()));
        age_s > u64::from(retention_days) * 86_400
    }

    /// Returns the operation that stores this as a new record.
    pub(super) fn append(self) -> DocumentOp {
        let collection = collection(self.kind());
        self.put(collection, DocKey::FromRevision, Expect::Any)
    }

    pub(super) fn put(self, collection: Collection, key: DocKey, expect: Expect) -> DocumentOp {
        document::put_at(collection, key, &self, expect)
    }

    fn entry(mut self, id: &str, document: &Document) -> AuditEntry {
        // During an upgrade, nodes of the former release still store contact details.
        self.mask_contact();
        // Releases up to 0.4.0 stored whole URLs.
        redact(&mut self.before);
        redact(&mut self.after);
        self.outcome = mask_urls_in(&self.outcome);

        let details = format!("{} {}: {}", self.action, self.object, self.outcome);
        AuditEntry {
            id: id.to_owned(),
            revision: document.created,
            created_at: self.recorded_at_s.unwrap_or(document.at.as_secs()),
            actor_id: self.actor.clone(),
            user_id: self.actor,
            role: self.role,
            credential: self.credential,
            action: self.action,
            object: self.object,
            outcome: self.outcome,
            details,
            before: self.before,
            after: self.after,
            ip_addr: self.address.map(|address| address.to_string()),
            request_id: self.request_id,
            node: self.node,
        }
    }
}

/// Returns up to `limit` records of these kinds with IDs below `before`, newest first.
pub fn page(
    state: &State,
    kinds: &[AuditKind],
    before: Option<&str>,
    limit: usize,
) -> Vec<AuditEntry> {
    let wanted = AuditKind::ALL.into_iter().filter(|kind| kinds.contains(kind)).map(collection);
    // `Collection::Audit` holds records of all kinds, from before the cluster supported a collection for each kind.
    let mut collections: Vec<_> = wanted
        .chain([Collection::Audit])
        .map(|of| (of, state.documents_rev(of, before, usize::MAX).peekable()))
        .collect();

    // Merge the collections. IDs grow with the revision, so the largest ID is that of the newest record.
    let mut entries = Vec::new();
    while entries.len() < limit {
        let heads = collections.iter_mut().filter_map(|(of, rest)| {
            let id = rest.peek()?.0;
            Some((id, *of, rest))
        });
        let Some((_, of, rest)) = heads.max_by_key(|(id, ..)| *id) else { break };
        let Some((id, document)) = rest.next() else { break };
        let Some(record) = document::read::<AuditDoc>(document) else { continue };
        if of != Collection::Audit || kinds.contains(&record.kind()) {
            entries.push(record.entry(id, document));
        }
    }
    entries
}

/// Returns the number of stored records of each kind.
pub(crate) fn counts(state: &State) -> [(AuditKind, usize); AuditKind::ALL.len()] {
    AuditKind::ALL.map(|kind| (kind, state.document_count(collection(kind))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Permission, PermissionSet};

    #[test]
    fn snapshots_are_redacted_and_bounded() {
        let value = json!({
            "username": "ann", "password": "hunter2", "password_hash": "$argon2id$x",
            "keys": [{ "key": "tdm_1", "id": "1" }], "totp": { "secret": "ABC", "recovery_code": ["x"] },
            "monkey": "stays", "refresh_token": "r", "token_count": 3,
        });
        let text = snapshot(value).to_string();
        for secret in ["hunter2", "argon2id", "tdm_1", "ABC", "\"x\"", "\"r\""] {
            assert!(!text.contains(secret), "{secret} in {text}");
        }
        assert!(text.contains("stays") && text.contains("ann") && text.contains('3'), "{text}");
        let long = snapshot(json!({ "x": "y".repeat(10_000) })).to_string();
        assert!(long.len() < 100, "{long}");
    }

    #[test]
    fn a_record_stores_no_path_or_query_of_a_url() {
        let after = json!({ "url": "https://a.example/a T0KEN", "text": "+ url https://b/T0KEN" });
        let audit = AuditEvent::new("webhook.create", "webhook").after(after);
        let record = AuditDoc::new(&Actor::system(), "n1", audit, "failed: https://c/?T0KEN: 404");
        let text = serde_json::to_string(&record).unwrap();
        assert!(!text.contains("T0KEN"), "{text}");
        assert_eq!(record.after["url"], "https://a.example/********");
        assert_eq!(record.outcome, "failed: https://c/********: 404");
    }

    #[test]
    fn the_largest_record_fits_its_collection() {
        let text = "\u{1}".repeat(2000); // longest JSON escape
        let half = json!({ "x": "y".repeat(SNAPSHOT_BYTES_MAX - 20) });
        let actor = Actor {
            username: text.clone(),
            role: text.clone(),
            credential: "password",
            address: None,
            request_id: "r".repeat(64),
            ..Actor::system()
        };
        let audit = AuditEvent {
            action: "user.update",
            object: text.clone(),
            before: half.clone(),
            after: half,
        };
        let record = AuditDoc::new(&actor, &"n".repeat(32), audit, &text);
        let bytes = serde_json::to_vec(&record).unwrap().len();
        // An oversized record would make its write fail.
        for of in AuditKind::ALL.map(collection).into_iter().chain([Collection::Audit]) {
            assert!(bytes <= of.limits().value_octets_max, "{of}: {bytes}");
        }
    }

    #[test]
    fn the_source_separates_users_credentials_actions_and_outcomes_but_not_objects() {
        let source = |actor: &Actor, action, object: &str, outcome: &str| {
            let record = AuditDoc::new(actor, "n1", AuditEvent::new(action, object), outcome);
            serde_json::to_vec(&record).unwrap()[..Collection::SOURCE_BYTES].to_vec()
        };
        let ann = Actor { username: "ann".into(), credential: "api_key", ..Actor::system() };
        let first = source(&ann, "config.set", "a", "refused: one reason");
        assert_eq!(first, source(&ann, "config.set", "b", "refused: another reason"));
        assert_ne!(first, source(&ann, "config.set", "a", "done"));
        assert_ne!(first, source(&ann, "config.commit", "a", "refused: one reason"));
        let permissions = PermissionSet::from_iter([Permission::DnsWrite]);
        for other in [
            Actor { username: "bob".into(), ..ann.clone() },
            Actor { credential: "token", ..ann.clone() },
            Actor { permissions, ..ann.clone() },
        ] {
            assert_ne!(
                first,
                source(&other, "config.set", "a", "refused: one reason"),
                "{other:?}"
            );
        }
    }

    #[test]
    fn records_go_to_the_common_collection_until_the_cluster_supports_kinds() {
        let rows = [
            ("config.commit", "done", Collection::AuditChange),
            ("totp.disable", "done", Collection::AuditChange),
            ("group.failover", "requested", Collection::AuditChange),
            ("session.rate", "done", Collection::AuditSubscriber),
            ("local_user.remove", "done", Collection::AuditSubscriber),
            ("address.ask", "done", Collection::AuditLookup),
            ("login", "done", Collection::AuditLogin),
            ("user.register", "done", Collection::AuditLogin),
            ("user.delete", "refused: last administrator", Collection::AuditRefused),
        ];
        for (action, outcome, want) in rows {
            let record =
                AuditDoc::new(&Actor::system(), "n1", AuditEvent::new(action, ""), outcome);
            assert_eq!(collection(record.kind()), want, "{action}");
        }
    }
}
