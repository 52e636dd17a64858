//! Validates and applies changes to local subscribers.
//!
//! A `Subscriber` is a customer's stored account, not a session. The cluster *level* is the version of the replicated
//! format. Comparisons with it make the log of an older release replay as it did then.

use super::State;
use super::apply::Effects;
use super::config::{check_name, invalid, limit};
use crate::change::Change;
use crate::command::{LEVEL_KEPT_PASSWORDS, Refusal};
use model::{Ipv6Net, Subscriber};
use std::net::Ipv4Addr;
use std::sync::Arc;

const SUBSCRIBERS_MAX: usize = 1 << 20;
/// Maximum routed networks of a subscriber. With three IPv6 prefixes they fill a session's entry in the data plane.
const ROUTES_MAX: usize = 5;
/// Maximum length of a subscriber's free-text fields in bytes.
const TEXT_MAX: usize = 1024;

impl State {
    /// Returns the subscriber whose fixed prefix overlaps `net`.
    pub(super) fn prefix_owner(&self, net: Ipv6Net) -> Option<&str> {
        let (fixed, owner) = self.fixed_prefixes.get_prev(&Ipv6Net::host(net.last()))?;
        fixed.overlaps(net).then_some(owner)
    }

    fn check_fixed_networks(&self, user: &Subscriber) -> Result<(), Refusal> {
        if user.routes.len() > ROUTES_MAX {
            return invalid(format!("a subscriber has at most {ROUTES_MAX} routes"));
        }

        let Some(prefix) = user.prefix else { return Ok(()) };
        // Fixed prefixes are disjoint, so those that overlap this prefix are the last ones before its end.
        let candidates = self.fixed_prefixes.range(..=Ipv6Net::host(prefix.last())).rev();
        let mut overlapping = candidates.take_while(|(fixed, _)| fixed.overlaps(prefix));
        if let Some((fixed, owner)) = overlapping.find(|(_, owner)| **owner != user.username) {
            return Err(Refusal::InUse(format!("{fixed} is the prefix of {owner:?}")));
        }

        let mut delegated =
            self.pools().filter_map(|pool| pool.ipv6.as_ref()?.parts(model::Ipv6Use::Delegated));
        if !delegated.any(|parts| parts.contains(prefix)) && !self.is_external_prefix(prefix) {
            return invalid(format!(
                "{prefix} must be a delegated prefix of a pool, or a global prefix outside all pools"
            ));
        }
        Ok(())
    }

    pub(super) fn move_fixed_prefix(&mut self, old: Option<&Subscriber>, new: Option<&Subscriber>) {
        if let Some(prefix) = old.and_then(|user| user.prefix) {
            self.fixed_prefixes.remove(&prefix);
        }
        if let Some(Subscriber { prefix: Some(prefix), username, .. }) = new {
            self.fixed_prefixes.insert(*prefix, username.clone());
        }
    }

    /// Adds or replaces a customer's record, or refuses before anything is changed.
    pub(super) fn put_subscriber(
        &mut self,
        subscriber: &Subscriber,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let username = &subscriber.username;
        check_name(username, "the user name")?;
        let Subscriber { plan, note, full_name, phone, email, street_address, .. } = subscriber;
        // Every node keeps all records in memory and in each snapshot, so their size and number are limited.
        let texts = [
            (plan, "a plan"),
            (note, "a note"),
            (full_name, "a name"),
            (phone, "a phone number"),
            (email, "an email address"),
            (street_address, "a street address"),
        ];
        for (text, what) in texts {
            if text.len() > TEXT_MAX {
                return invalid(format!("{what} has at most {TEXT_MAX} octets"));
            }
        }

        let old_address = self.subscribers.get(username).and_then(|old| old.address);
        let known = self.subscribers.contains_key(username);
        limit(self.subscribers.len(), known, SUBSCRIBERS_MAX, "subscribers")?;
        if let Some(pool) = &subscriber.pool
            && !self.pools.contains_key(pool)
        {
            return Err(Refusal::UnknownPool);
        }
        self.check_plan_of(subscriber)?;
        // The address must not be another subscriber's fixed address, or reserved for a DHCP client.
        if let Some(address) = subscriber.address
            && (self.fixed_addresses.get(&address).is_some_and(|holder| holder != username)
                || self.reservations_by_address.contains_key(&address))
        {
            return Err(Refusal::AddressTaken);
        }
        self.check_fixed_networks(subscriber)?;

        // An update with an empty password keeps the stored password, so that a caller can edit a record without
        // knowing the password.
        let mut new = subscriber.clone();
        if new.password.expose().is_empty()
            && self.level >= LEVEL_KEPT_PASSWORDS
            && let Some(known) = self.subscribers.get(username)
        {
            new.password = known.password.clone();
        }

        self.move_fixed_address(username, old_address, subscriber.address);
        let new = Arc::new(new);
        let old = self.subscribers.insert(username.clone(), Arc::clone(&new));
        self.recount_customer(old.as_deref(), Some(&new));
        self.move_fixed_prefix(old.as_deref(), Some(subscriber));
        // This index finds the record when RADIUS spells the name differently.
        self.customer_spellings.insert(username);
        // The customer's running sessions get the new plan, rate, restriction and routes at the end of this entry.
        self.note_customer(old.as_deref(), Some(subscriber), effects);
        effects.push(Change::SubscriberChanged(username.clone()));
        Ok(())
    }

    /// Adds or changes several subscribers atomically.
    pub(super) fn put_subscribers(
        &mut self,
        all: &[Subscriber],
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let mut trial = self.clone();
        let mut done = Effects::new(effects.revision);

        // Release their fixed addresses first, so that addresses can move between them.
        for user in all {
            if let Some(old) = trial.subscribers.get(&user.username)
                && old.address.is_some()
            {
                let old = Subscriber::clone(old);
                trial.move_fixed_address(&user.username, old.address, None);
                let without = Arc::new(Subscriber { address: None, ..old.clone() });
                trial.recount_customer(Some(&old), Some(&without));
                trial.subscribers.insert(user.username.clone(), without);
            }
        }
        for user in all {
            trial
                .put_subscriber(user, &mut done)
                .map_err(|refusal| Refusal::Invalid(format!("{:?}: {refusal}", user.username)))?;
        }
        *self = trial;
        effects.join(done);
        Ok(())
    }

    pub(super) fn remove_password(
        &mut self,
        username: &str,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let customer = self.subscribers.get_mut(username).ok_or(Refusal::UnknownSubscriber)?;
        Arc::make_mut(customer).password = model::Secret::default();
        effects.push(Change::SubscriberChanged(username.to_owned()));
        Ok(())
    }

    pub(super) fn remove_subscriber(
        &mut self,
        username: &str,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let old = self.subscribers.remove(username).ok_or(Refusal::UnknownSubscriber)?;
        self.move_fixed_address(username, old.address, None);
        self.move_fixed_prefix(Some(&old), None);
        self.recount_customer(Some(&old), None);
        self.customer_spellings.remove(username);
        self.note_customer(Some(&old), None, effects);
        effects.push(Change::SubscriberChanged(username.to_owned()));
        self.forget_past_sessions(&old);
        Ok(())
    }

    /// Changes a subscriber's fixed address.
    fn move_fixed_address(&mut self, username: &str, old: Option<Ipv4Addr>, new: Option<Ipv4Addr>) {
        if old == new {
            return;
        }
        if let Some(address) = old {
            self.fixed_addresses.remove(&address);
            self.refresh_address(address);
        }
        if let Some(address) = new {
            self.fixed_addresses.insert(address, username.to_owned());
            self.refresh_address(address);
        }
    }
}
