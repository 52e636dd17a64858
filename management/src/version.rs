//! `If-Match` (RFC 9110 §13.1.1): writes that their caller allows on one version only. What it expects stands in the entry of the
//! write, so that nothing can come between.

use super::audit::{Who, Write};
use crate::caller::IfMatch;
use api::ApiError;
use model::{Collection, Revision, SessionId};
use raft_store::{Command, DocumentOp, Expect, Refusal};

/// What the version in `If-Match` is the version of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Subject {
    /// Something that is not there yet: no version is the present one.
    #[default]
    New,
    /// A document.
    Document(Collection, String),
    /// A session.
    Session(SessionId),
    /// The API user that the write changes.
    User,
}

impl Subject {
    /// A document.
    pub fn document(collection: Collection, key: &str) -> Self {
        Self::Document(collection, key.to_owned())
    }

    /// The version that is there, when a refusal says that it is not the expected one.
    fn present(&self, refusal: &Refusal) -> Option<Option<Revision>> {
        match (self, refusal) {
            (
                Self::Document(collection, key),
                Refusal::DocumentConflict { collection: there, key: named, revision },
            ) => (collection == there && key == named).then_some(*revision),
            (Self::Session(_), Refusal::SessionConflict { revision }) => Some(Some(*revision)),
            (Self::User, Refusal::ApiUserConflict { revision }) => Some(*revision),
            (Self::New | Self::Document(..) | Self::Session(_) | Self::User, _) => None,
        }
    }

    /// Why nothing was done; `object` is what the audit trail calls it.
    fn outdated(&self, object: &str, present: Option<Revision>) -> ApiError {
        let name = match self {
            Self::Document(collection, key) => format!("{collection}/{key}"),
            Self::New | Self::Session(_) | Self::User => object.to_owned(),
        };
        let message = match present {
            Some(revision) => format!(
                "{name} is at revision {revision}, not at the one that If-Match names: read it again, then decide"
            ),
            None => format!("{name} is not there, so If-Match names no version of it"),
        };
        ApiError::PreconditionFailed { message }
    }
}

impl Write {
    /// Names what the caller's version is the version of.
    pub fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }

    /// Puts what the caller expects before all that the write does.
    pub(super) fn expect(&mut self, who: &Who, object: &str) -> Result<(), ApiError> {
        let revision = match who.if_match() {
            IfMatch::Any => return Ok(()),
            IfMatch::Present if self.subject == Subject::New => {
                return Err(self.subject.outdated(object, None));
            }
            IfMatch::Present => return Ok(()),
            IfMatch::Revision(revision) => revision,
        };
        let expect = match revision {
            Revision(0) => Expect::Absent,
            revision => Expect::Revision(revision),
        };
        match &self.subject {
            Subject::New => return Err(self.subject.outdated(object, None)),
            Subject::Document(collection, key) => {
                let (collection, key) = (*collection, key.clone());
                self.ops.insert(0, DocumentOp::Check { collection, key, expect });
            }
            Subject::Session(session) => {
                self.also.insert(0, Command::CheckSession { session: *session, revision });
            }
            Subject::User => {
                for command in &mut self.also {
                    if let Command::ChangeApiUser { expect, .. } = command {
                        *expect = Expect::Revision(revision);
                    }
                }
            }
        }
        Ok(())
    }
}

impl Who {
    /// Why a write was refused, if it is because of the version that the caller named.
    pub(super) fn outdated(
        &self,
        subject: &Subject,
        refusal: &Refusal,
        object: &str,
    ) -> Option<ApiError> {
        let IfMatch::Revision(_) = self.if_match() else { return None };
        Some(subject.outdated(object, subject.present(refusal)?))
    }

    /// Refuses at once what the log would refuse, and what has nothing to write. A repetition is left to the log, which
    /// remembers what was done the first time.
    ///
    /// # Errors
    /// [`ApiError::PreconditionFailed`].
    pub fn demand(&self, subject: &Subject, present: Revision) -> Result<(), ApiError> {
        match self.if_match() {
            IfMatch::Revision(wanted) if wanted != present && !self.may_repeat() => {
                Err(subject.outdated("", Some(present)))
            }
            IfMatch::Any | IfMatch::Present | IfMatch::Revision(_) => Ok(()),
        }
    }
}
