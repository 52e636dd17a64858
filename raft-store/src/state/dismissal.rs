//! Ends the sessions of customers who are removed.
//!
//! Without its record, a session would lose the customer's rates and restriction, and so get more than before. A session
//! that RADIUS has authorised stays, since its record was only a supplement.

use super::State;
use super::apply::Effects;
use crate::command::Command;
use model::{DownReason, Session, SessionKind};
use std::collections::BTreeSet;

/// Returns whether a session has no other right to be online than its customer's record or login.
fn is_admitted_locally(session: &Session) -> bool {
    let authorisation = session.authorisation.as_ref();
    match session.kind {
        // A session from before level 15 does not say who has admitted it. If it was RADIUS, its router dials in again.
        SessionKind::Ppp(_) => authorisation.is_none_or(|given| !given.answer.terms.is_from_server),
        SessionKind::Dhcp(_) => authorisation.is_none(),
        // An operator or RADIUS has admitted it by its address.
        SessionKind::Static(_) => false,
    }
}

impl State {
    /// Returns the command that ends the sessions of these customers, if the cluster has the level for it.
    #[must_use]
    pub fn dismissal(&self, names: Vec<String>) -> Option<Command> {
        if names.is_empty() {
            return None;
        }
        Some(Command::DismissCustomers(names)).filter(|command| command.fits_level(self.level))
    }

    pub(super) fn dismiss_customers(&mut self, names: &[String], effects: &mut Effects) {
        let names = BTreeSet::from_iter(names.iter().cloned());
        for id in self.sessions_of_customers(&names) {
            let Some(session) = self.session(id) else { continue };
            // Another spelling may be the name of another record. A user of a batch may have no record at all.
            let owner = self.customer_of(session).map_or(&session.username, |own| &own.username);
            if names.contains(owner) && is_admitted_locally(session) {
                self.take_down(id, DownReason::AdminReset, effects);
            }
        }
    }
}
