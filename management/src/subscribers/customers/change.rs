//! Stores changes of customers. A batch user's password and state go into its login document.

use crate::audit::Write;
use api::ApiError;
use api::types::FieldError;
use api::types::config::no_such_name;
use api::types::local_user::UserState;
use context::settings::{document, users};
use model::{Collection, Secret, Subscriber};
use raft_store::{Command, DocumentBatch, DocumentOp, Expect, State};

/// Logins that one write can change. The audit record takes one operation.
const LOGINS_MAX: usize = DocumentBatch::OPS_MAX - 1;

/// A change of one customer, ready to be stored.
pub struct Change {
    /// An empty password keeps the stored one, which another caller may be changing.
    record: Subscriber,
    login: Option<DocumentOp>,
}

impl Change {
    /// Takes the other fields from `record`, and keeps the stored password and state unless new ones are given.
    ///
    /// # Errors
    /// The record names a plan that does not exist.
    pub fn new(
        state: &State,
        mut record: Subscriber,
        password: Option<&Secret>,
        wanted: Option<UserState>,
    ) -> Result<Self, FieldError> {
        if !state.has_valid_plan(&record) {
            let names = state.plans().plans.iter().map(|plan| &plan.name);
            return Err(FieldError::new("plan", no_such_name("plan", &record.plan, names)));
        }
        let stored = state.subscriber(&record.username);
        match wanted {
            Some(wanted) => {
                record.is_suspended = wanted == UserState::Suspended;
                record.is_restricted = wanted == UserState::Restricted;
            }
            None => {
                record.is_suspended = stored.is_some_and(|old| old.is_suspended);
                record.is_restricted = stored.is_some_and(|old| old.is_restricted);
            }
        }

        let Some((old, revision)) = users::find(state, &record.username) else {
            record.password = password.cloned().unwrap_or_default();
            return Ok(Self { record, login: None });
        };

        // A batch user's password is only in its login document, which must also agree with the state.
        record.password = Secret::default();
        let password = password.unwrap_or(&old.password).clone();
        let is_active = wanted.map_or(old.is_active, |wanted| wanted != UserState::Suspended);
        if password == old.password && is_active == old.is_active {
            return Ok(Self { record, login: None });
        }
        let new = users::UserDoc { password, is_active, ..old };
        let expect = Expect::Revision(revision);
        let login = document::put(Collection::RadiusUser, &record.username, &new, expect);
        Ok(Self { record, login: Some(login) })
    }

    /// Returns the record as it will be stored.
    fn result(&self, state: &State) -> Subscriber {
        let mut record = self.record.clone();
        if record.password.expose().is_empty()
            && let Some(stored) = state.subscriber(&record.username)
        {
            record.password = stored.password.clone();
        }
        record
    }

    /// Whether storing it would alter anything about an existing customer.
    pub fn has_effect(&self, state: &State) -> bool {
        let name = &self.record.username;
        self.login.is_some()
            || self.result(state) != *state.subscriber(name).unwrap_or(&super::empty_record(name))
    }

    /// Whether the customer's sessions must be ended afterwards.
    pub fn suspends(&self, state: &State) -> bool {
        let stored = state.subscriber(&self.record.username);
        self.record.is_suspended && !stored.is_some_and(|old| old.is_suspended)
    }

    /// Returns the write for this change alone.
    pub fn write(self) -> Write {
        Write { ops: Vec::from_iter(self.login), ..Command::PutSubscriber(self.record).into() }
    }

    /// Like [`Self::write`], but leaves no empty record. Such a record existed only to suspend a customer who logs in
    /// elsewhere, unless it admits a DHCP client.
    pub fn write_state(self, state: &State) -> Write {
        let name = self.record.username.clone();
        let new = self.result(state);
        let stored = state.subscriber(&name);
        let admits = context::settings::running(state).config.dhcp.customers_only
            && api::types::local_user::host_mac(&name).is_some();
        let is_needed = new != super::empty_record(&name) || (stored.is_some() && admits);
        let command = if is_needed && stored != Some(&new) {
            Some(Command::PutSubscriber(self.record))
        } else if !is_needed && stored.is_some() {
            Some(Command::RemoveSubscriber(name))
        } else {
            None
        };
        Write { also: Vec::from_iter(command), ..Vec::from_iter(self.login).into() }
    }
}

/// Returns one write for many changes and removals.
///
/// # Errors
/// [`ApiError::Invalid`] for `field`, if they do not fit one Raft log entry. A conflict, if a removal would free a host.
pub fn write_all<'a>(
    state: &State,
    changes: Vec<Change>,
    removed: impl IntoIterator<Item = &'a String>,
    field: &str,
) -> Result<Write, ApiError> {
    let mut write = Write::default();
    let mut records = Vec::with_capacity(changes.len());
    for Change { record, login } in changes {
        records.push(record);
        if let Some(login) = login {
            write.ops.push(login);
        }
    }

    let removed = Vec::from_iter(removed.into_iter().cloned());
    super::removal::check(state, &removed)?;
    let mut removals = Vec::from_iter(state.dismissal(removed.clone()));
    for name in &removed {
        // For an unknown name, the state machine refuses the command or repeats its earlier result.
        removals.push(Command::RemoveSubscriber(name.clone()));
        if let Some((_, revision)) = users::find(state, name) {
            // The state machine does not know a batch's users. With a record, one is removed like any other customer,
            // together with its session history.
            records.push(super::empty_record(name));
            write.ops.push(document::delete(
                Collection::RadiusUser,
                name,
                Expect::Revision(revision),
            ));
        }
    }

    if !records.is_empty() {
        write.also.push(Command::PutSubscribers(records));
    }
    write.also.extend(removals);

    if write.ops.len() > LOGINS_MAX {
        let message = format!(
            "at most {LOGINS_MAX} users of RADIUS batches can change at once: split the list"
        );
        return Err(ApiError::invalid(field, message));
    }
    Ok(write)
}
