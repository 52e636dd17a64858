//! The number of customers who need an address from a pool. It is kept up to date with every change, so that the health
//! checks need not read all records.

use super::State;
use model::{GroupService, MacAddr, Subscriber};

/// The parts of a customer's record that choose the pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CustomerClass {
    /// DHCP for a record that has a MAC address as its name, and otherwise PPPoE.
    pub service: GroupService,
    /// The pool that the record names.
    pub pool: Option<String>,
    /// The plan, which may name pools.
    pub plan: String,
    /// The part of the name after `@`, in lower case, by which a pool may select the customer.
    pub realm: String,
}

impl CustomerClass {
    /// Returns `None` for a customer who takes no free address: one who is suspended, or has a fixed address.
    fn of(customer: &Subscriber) -> Option<Self> {
        if customer.is_suspended || customer.address.is_some() {
            return None;
        }
        // A PPP user name of twelve digits reads as a MAC address too, but it has a password.
        let is_host =
            customer.password.expose().is_empty() && customer.username.parse::<MacAddr>().is_ok();
        let service = if is_host { GroupService::Dhcp } else { GroupService::Pppoe };
        let realm = model::realm_of(&customer.username).to_lowercase();
        Some(Self { service, pool: customer.pool.clone(), plan: customer.plan.clone(), realm })
    }
}

impl State {
    /// Returns the number of customers of each class.
    pub fn customer_counts(&self) -> impl Iterator<Item = (&CustomerClass, u64)> + '_ {
        self.customer_counts.iter()
    }

    /// Updates the counts for a record that has changed from `old` to `new`.
    pub(super) fn recount_customer(&mut self, old: Option<&Subscriber>, new: Option<&Subscriber>) {
        if let Some(old) = old {
            if let Some(class) = CustomerClass::of(old) {
                self.customer_counts.remove(&class);
            }
            self.customers_by_plan.remove(&old.plan);
        }
        if let Some(new) = new {
            if let Some(class) = CustomerClass::of(new) {
                self.customer_counts.add(class);
            }
            self.customers_by_plan.add(new.plan.clone());
        }
    }
}
