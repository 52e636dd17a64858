//! The local certificate authority. Its key and certificates are replicated documents, so every node can sign.
//!
//! It is unrelated to the cluster CA, which authenticates the nodes to each other.

mod x509;

use crate::audit::AuditEvent;
use crate::auth::caller::Caller;
use crate::errors::internal;
use crate::service::Api;
use api::types::ca::{
    Ca, CaRequest, Certificate, CertificateRequest, CertificateStatus, CertificateType,
    IssuedCertificate,
};
use api::{ApiError, ReadLevel};
use context::settings::document;
use model::{Collection, Revision, Secret, UnixMs};
use raft_store::{DocumentOp, Expect, State, fingerprint};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::ops::Range;
use std::sync::Arc;
use x509::Signed;

const COLLECTION: Collection = Collection::Setting;
const ROOT: &str = "ca";
/// The key of a certificate is this and its serial number.
const PREFIX: &str = "ca/";
/// Includes deleted certificates that are still on the revocation list.
const CERTIFICATES_MAX: usize = 1000;
/// Obsolete records that one write deletes.
const PURGE_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
struct RootRecord {
    subject: String,
    signed: Signed,
}

#[derive(Serialize, Deserialize)]
struct CertificateRecord {
    /// The serial number of the CA.
    issuer: String,
    cert_type: CertificateType,
    common_name: String,
    sans: Vec<String>,
    created_at: u64,
    revoked_at: Option<u64>,
    /// Whether the certificate is deleted, and its record is kept only for the revocation list.
    is_deleted: bool,
    signed: Signed,
}

impl CertificateRecord {
    fn view(&self, now: u64) -> Certificate {
        let status = match self.revoked_at {
            Some(_) => CertificateStatus::Revoked,
            None if now > self.signed.not_after => CertificateStatus::Expired,
            None => CertificateStatus::Active,
        };
        Certificate {
            id: self.signed.serial.clone(),
            cert_type: self.cert_type,
            common_name: self.common_name.clone(),
            sans: self.sans.clone(),
            status,
            not_before: self.signed.not_before,
            not_after: self.signed.not_after,
            created_at: self.created_at,
            revoked_at: self.revoked_at,
            certificate_pem: self.signed.certificate_pem.clone(),
        }
    }

    fn audit(&self, action: &'static str) -> AuditEvent {
        let after =
            json!({ "name": self.common_name, "cert_type": self.cert_type, "sans": self.sans });
        AuditEvent::new(action, format!("certificate/{}", self.signed.serial)).after(after)
    }

    /// Whether the record can go: its CA has been replaced, or it was deleted and the revocation list no longer needs it.
    fn is_obsolete(&self, root: &RootRecord, now: u64) -> bool {
        self.issuer != root.signed.serial || (self.is_deleted && now > self.signed.not_after)
    }
}

fn key(id: &str) -> String {
    format!("{PREFIX}{}", id.to_ascii_lowercase())
}

fn records(state: &State) -> impl Iterator<Item = CertificateRecord> {
    let all = state.documents(COLLECTION).filter(|(key, _)| key.starts_with(PREFIX));
    all.filter_map(|(_, stored)| document::read(stored))
}

fn purge(state: &State, root: &RootRecord, now: u64) -> Vec<DocumentOp> {
    let obsolete = records(state).filter(|record| record.is_obsolete(root, now)).take(PURGE_MAX);
    obsolete
        .map(|record| document::delete(COLLECTION, &key(&record.signed.serial), Expect::Any))
        .collect()
}

/// Returns the time for which the CA's own certificate is valid, in Unix seconds, if there is a CA.
pub(crate) fn validity(state: &State) -> Option<Range<u64>> {
    let root: RootRecord = document::read(state.document(COLLECTION, ROOT)?)?;
    Some(root.signed.not_before..root.signed.not_after)
}

/// The CA at one revision and time.
pub struct LocalCa {
    state: Arc<State>,
    now: UnixMs,
    root: RootRecord,
    version: Revision,
}

impl LocalCa {
    fn of(api: &Api, state: Arc<State>) -> Option<Self> {
        let stored = state.document(COLLECTION, ROOT)?;
        let root = document::read(stored)?;
        let version = stored.modified;
        Some(Self { state, now: api.now(), root, version })
    }

    /// Reads the CA.
    ///
    /// # Errors
    /// [`ApiError::NotFound`] if none has been created.
    pub async fn read(api: &Api, level: ReadLevel) -> Result<Self, ApiError> {
        Self::of(api, api.read(level).await?)
            .ok_or_else(|| ApiError::not_found("local CA (create one with `bngctl ca init`)"))
    }

    /// Creates the CA, or replaces it if the request says so.
    pub async fn create(api: &Api, caller: &Caller, request: &CaRequest) -> Result<Self, ApiError> {
        ApiError::check(request.errors())?;
        let state = api.read(ReadLevel::Linearizable).await?;
        let now = api.now().as_secs();
        let serial = x509::serial(api.secret_for(caller, "local ca")?);
        let expect = match Self::of(api, Arc::clone(&state)) {
            // A retry with the same idempotency key.
            Some(old) if old.root.signed.serial == serial => return Ok(old),
            Some(old) if request.replace => Expect::Revision(old.version),
            Some(_) => {
                return Err(ApiError::conflict(
                    "a local CA exists already; `replace` deletes it with all its certificates",
                ));
            }
            None => Expect::Absent,
        };

        let organization = request.organization.as_ref().map(|name| format!("O={name}, "));
        let root = RootRecord {
            subject: format!("{}CN={}", organization.unwrap_or_default(), request.common_name),
            signed: Signed::root(request, &serial, now).map_err(internal)?,
        };
        let mut ops = purge(&state, &root, now);
        ops.push(document::put(COLLECTION, ROOT, &root, expect));
        let audit = AuditEvent::new("ca.create", "CA")
            .after(json!({ "name": root.subject, "serial": serial }));
        api.commit(&caller.into(), ops, audit).await?;
        Self::read(api, ReadLevel::Linearizable).await
    }

    /// Returns the revision of the state that this was read from.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.state.applied()
    }

    fn records(&self) -> impl Iterator<Item = CertificateRecord> {
        records(&self.state).filter(|record| !record.is_obsolete(&self.root, self.now.as_secs()))
    }

    fn record(&self, id: &str) -> Result<(CertificateRecord, Revision), ApiError> {
        // The records of a replaced CA remain until they are purged.
        if let Some(stored) = self.state.document(COLLECTION, &key(id))
            && let Some(record) = document::read::<CertificateRecord>(stored)
            && !record.is_deleted
            && record.issuer == self.root.signed.serial
        {
            return Ok((record, stored.modified));
        }
        Err(ApiError::not_found(format!("certificate {id}")))
    }

    /// Returns the CA's own certificate.
    #[must_use]
    pub fn certificate_pem(&self) -> String {
        self.root.signed.certificate_pem.clone()
    }

    /// Describes the CA, with a new revocation list.
    pub fn view(&self) -> Result<Ca, ApiError> {
        let revoked = Vec::from_iter(
            self.records().filter_map(|record| Some((record.signed.serial, record.revoked_at?))),
        );
        let RootRecord { subject, signed } = &self.root;
        Ok(Ca {
            subject: subject.clone(),
            serial: signed.serial.clone(),
            not_before: signed.not_before,
            not_after: signed.not_after,
            fingerprint: fingerprint(&signed.certificate_pem),
            certificate_pem: signed.certificate_pem.clone(),
            crl_pem: signed.crl(&revoked, self.now).map_err(internal)?,
        })
    }

    /// Returns the certificates, oldest first.
    #[must_use]
    pub fn certificates(&self) -> Vec<Certificate> {
        let kept = self.records().filter(|record| !record.is_deleted);
        let mut all = Vec::from_iter(kept.map(|record| record.view(self.now.as_secs())));
        all.sort_by_key(|certificate| certificate.created_at);
        all
    }

    /// Returns the certificate with this serial number.
    pub fn certificate(&self, id: &str) -> Result<Certificate, ApiError> {
        Ok(self.record(id)?.0.view(self.now.as_secs()))
    }

    /// Returns a certificate's key, once the audit log has a record of that.
    pub async fn private_key(
        &self,
        api: &Api,
        caller: &Caller,
        id: &str,
    ) -> Result<Secret, ApiError> {
        let (record, _) = self.record(id)?;
        api.commit(&caller.into(), Vec::new(), record.audit("certificate.export_key")).await?;
        Ok(record.signed.key_pem)
    }

    /// Issues a certificate.
    pub async fn issue(
        &self,
        api: &Api,
        caller: &Caller,
        request: &CertificateRequest,
    ) -> Result<(IssuedCertificate, Revision), ApiError> {
        ApiError::check(request.errors())?;
        let now = self.now.as_secs();
        if now >= self.root.signed.not_after {
            return Err(ApiError::conflict(
                "the local CA has expired: replace it with `bngctl ca init --replace`",
            ));
        }
        if self.records().count() >= CERTIFICATES_MAX {
            return Err(ApiError::conflict(format!(
                "the local CA holds {CERTIFICATES_MAX} certificates, its limit: delete expired ones"
            )));
        }

        let serial = x509::serial(api.secret_for(caller, "certificate")?);
        let record = CertificateRecord {
            issuer: self.root.signed.serial.clone(),
            cert_type: request.cert_type,
            common_name: request.common_name.clone(),
            sans: request.alternative_names(),
            created_at: now,
            revoked_at: None,
            is_deleted: false,
            signed: self.root.signed.issue(request, &serial, now).map_err(internal)?,
        };
        let revision =
            self.store(api, caller, &record, Expect::Absent, "certificate.create").await?;

        // Read the record back: after a retry, the stored key is that of the first request.
        let (record, _) = Self::read(api, ReadLevel::Linearizable).await?.record(&serial)?;
        let ca_certificate_pem = self.certificate_pem();
        let issued = IssuedCertificate {
            certificate: record.view(now),
            private_key_pem: record.signed.key_pem,
            ca_certificate_pem,
        };
        Ok((issued, revision))
    }

    /// Puts a certificate on the revocation list, unless it is there already.
    pub async fn revoke(
        &self,
        api: &Api,
        caller: &Caller,
        id: &str,
    ) -> Result<(Certificate, Revision), ApiError> {
        self.revoke_with(api, caller, id, "certificate.revoke", |_| ()).await
    }

    /// Revokes a certificate and erases its key. It stays on the revocation list until it expires.
    pub async fn delete(
        &self,
        api: &Api,
        caller: &Caller,
        id: &str,
    ) -> Result<(Certificate, Revision), ApiError> {
        let erase = |record: &mut CertificateRecord| {
            record.is_deleted = true;
            record.signed.key_pem = Secret::new("");
        };
        self.revoke_with(api, caller, id, "certificate.delete", erase).await
    }

    async fn revoke_with(
        &self,
        api: &Api,
        caller: &Caller,
        id: &str,
        action: &'static str,
        change: fn(&mut CertificateRecord),
    ) -> Result<(Certificate, Revision), ApiError> {
        let (mut record, version) = self.record(id)?;
        record.revoked_at.get_or_insert(self.now.as_secs());
        change(&mut record);
        let revision = self.store(api, caller, &record, Expect::Revision(version), action).await?;
        Ok((record.view(self.now.as_secs()), revision))
    }

    /// Writes a record, unless the CA has been replaced meanwhile.
    async fn store(
        &self,
        api: &Api,
        caller: &Caller,
        record: &CertificateRecord,
        expect: Expect,
        action: &'static str,
    ) -> Result<Revision, ApiError> {
        let mut ops = purge(&self.state, &self.root, self.now.as_secs());
        ops.push(DocumentOp::Check {
            collection: COLLECTION,
            key: ROOT.to_owned(),
            expect: Expect::Revision(self.version),
        });
        ops.push(document::put(COLLECTION, &key(&record.signed.serial), record, expect));
        Ok(api.commit(&caller.into(), ops, record.audit(action)).await?.revision)
    }
}
