//! Conditional writes with `If-Match` (RFC 9110 §13.1.1). The precondition is part of the write's Raft log entry, so
//! check and write are atomic.

use crate::audit::{Actor, Write};
use crate::auth::caller::IfMatch;
use api::ApiError;
use model::{Collection, Revision, SessionId};
use raft_store::{Command, DocumentOp, Expect, Refusal};

/// The resource that `If-Match` refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Subject {
    /// A resource that does not exist yet, so that no version matches.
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
    /// Returns the subject for a document.
    pub fn document(collection: Collection, key: &str) -> Self {
        Self::Document(collection, key.to_owned())
    }

    /// Returns the current version if `refusal` is a version conflict on this subject.
    fn current(&self, refusal: &Refusal) -> Option<Option<Revision>> {
        match (self, refusal) {
            (
                Self::Document(collection, key),
                Refusal::DocumentConflict { collection: conflicting, key: named, revision },
            ) => (collection == conflicting && key == named).then_some(*revision),
            (Self::Session(_), Refusal::SessionConflict { revision }) => Some(Some(*revision)),
            (Self::User, Refusal::ApiUserConflict { revision }) => Some(*revision),
            (Self::New | Self::Document(..) | Self::Session(_) | Self::User, _) => None,
        }
    }

    /// Returns the error for a failed precondition. `object` is the resource's name in the audit log.
    fn outdated(&self, object: &str, current: Option<Revision>) -> ApiError {
        let name = match self {
            Self::Document(collection, key) => format!("{collection}/{key}"),
            Self::New | Self::Session(_) | Self::User => object.to_owned(),
        };
        let message = match current {
            Some(revision) => format!(
                "{name} is at revision {revision}, which does not match If-Match: read it again and retry"
            ),
            None => format!("{name} does not exist, so If-Match cannot match"),
        };
        ApiError::PreconditionFailed { message }
    }
}

impl Write {
    /// Sets the resource that `If-Match` refers to.
    #[must_use]
    pub fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }

    /// Prepends the caller's precondition to the write.
    pub(crate) fn expect(&mut self, actor: &Actor, object: &str) -> Result<(), ApiError> {
        let revision = match actor.if_match() {
            IfMatch::Any => return Ok(()),
            // `If-Match: *` requires only that the resource exists.
            IfMatch::Present if self.subject == Subject::New => {
                return Err(self.subject.outdated(object, None));
            }
            IfMatch::Present => return Ok(()),
            IfMatch::Revision(revision) => revision,
        };
        let expect = match revision {
            // Version 0 is that of a resource that was never modified, and so has no document.
            Revision(0) => Expect::Absent,
            revision => Expect::Revision(revision),
        };
        match &self.subject {
            Subject::New => return Err(self.subject.outdated(object, None)),
            Subject::Document(collection, key) => {
                let check = DocumentOp::Check { collection: *collection, key: key.clone(), expect };
                self.ops.insert(0, check);
            }
            Subject::Session(session) => {
                self.also.insert(0, Command::CheckSession { session: *session, revision });
            }
            Subject::User => {
                // The command that changes a user carries its own precondition.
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

impl Actor {
    /// Returns the precondition error if `If-Match` caused `refusal`.
    pub(crate) fn outdated(
        &self,
        subject: &Subject,
        refusal: &Refusal,
        object: &str,
    ) -> Option<ApiError> {
        let IfMatch::Revision(_) = self.if_match() else { return None };
        Some(subject.outdated(object, subject.current(refusal)?))
    }

    /// Checks `If-Match` early, which also covers requests that turn out to write nothing. A request with an
    /// idempotency key is left to the state machine, which has the original result.
    ///
    /// # Errors
    /// [`ApiError::PreconditionFailed`].
    pub fn check_precondition(&self, subject: &Subject, current: Revision) -> Result<(), ApiError> {
        match self.if_match() {
            IfMatch::Revision(wanted) if wanted != current && !self.is_idempotent() => {
                Err(subject.outdated("", Some(current)))
            }
            IfMatch::Any | IfMatch::Present | IfMatch::Revision(_) => Ok(()),
        }
    }
}
