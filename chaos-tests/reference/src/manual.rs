//! The manual's rules, as plainly as possible. This file uses nothing of the product.

mod filters;

use crate::limits::{Identity, Limits, Named, PLAN_MINIMUM, RADIUS_MINIMUM};
use crate::step::{
    Account, Attributes, Customer, Event, Extra, Filter, Mistake, NETWORKS, POOL_RATES, Plan, Pool,
    QUOTA_BYTES, RENAMED, Rates, STEP_S, SUBSCRIBERS, Service, SomeRates, Standing, Step, THROTTLE,
    TOP_UP_S, TRAFFIC_BYTES, Tunnelled, Vendor, is_dhcp,
};
use filters::Filters;

#[derive(Clone, Default)]
struct Session {
    /// Sessions are numbered in the order in which they start.
    number: u32,
    pool: Pool,
    is_rejected: bool,
    /// Whether it has the customer's name. A rejected login has not, unless the name is its MAC address.
    is_named: bool,
    /// The server's last answer.
    reply: Attributes,
    /// What the answers and CoA-Requests have set so far.
    rates: SomeRates,
    plan: Option<Plan>,
    /// Whether the plan that RADIUS has named last does not exist.
    has_unknown_plan: bool,
    /// Whether the last answer has left a direction to a shared limit that did not exist then.
    lacks_limit: bool,
    /// Whether a CoA has deactivated the plan, and nothing has named another since.
    is_deactivated: bool,
    /// Whether a renewal asks the server again.
    asks_again: bool,
    filters: Filters,
    limit: Option<Named>,
    /// Whether the CoA that has last set a rate or the plan had guaranteed rates.
    coa_has_minimum: Option<bool>,
    /// Newest first.
    extras: Vec<Extra>,
    operator_rates: SomeRates,
    seconds_left: Option<u32>,
    bytes: u64,
}

/// A DHCP lease whose session has ended.
#[derive(Clone, Copy)]
struct Lease {
    pool: Pool,
    is_named: bool,
    was_disconnected: bool,
}

#[derive(Clone, Default)]
struct Subscriber {
    /// What the server would answer now.
    reply: Attributes,
    is_rejected: bool,
    customer: Customer,
    has_record: bool,
    session: Option<Session>,
    lease: Option<Lease>,
    used_bytes: u64,
    account: Account,
}

pub(crate) struct Manual {
    restricts_rejected: bool,
    tunnelled: Tunnelled,
    subscribers: [Subscriber; SUBSCRIBERS],
    plans: [SomeRates; Plan::ALL.len()],
    pool_rates: Rates,
    pool_plan: Option<Plan>,
    limits: Limits,
    ignores_mistakes: bool,
    /// The subscriber to which each network is routed.
    pub(crate) holders: [Option<usize>; NETWORKS.len()],
    sessions: u32,
}

impl Manual {
    pub(crate) fn new(restricts_rejected: bool, tunnelled: Tunnelled) -> Self {
        Self {
            restricts_rejected,
            tunnelled,
            subscribers: Default::default(),
            plans: Plan::FIRST_RATES,
            pool_rates: POOL_RATES,
            pool_plan: None,
            limits: Limits::default(),
            ignores_mistakes: false,
            holders: Default::default(),
            sessions: 0,
        }
    }

    /// Returns whether a step can happen now. A renewal that gets no answer is left out, since the client would repeat it
    /// at random times.
    pub(crate) fn allows(&self, step: Step) -> bool {
        if let Step::DeletePlan(plan) = step {
            return self.subscribers.iter().any(|Subscriber { customer, session, .. }| {
                customer.plan == Some(plan)
                    || session.as_ref().is_some_and(|own| own.plan == Some(plan))
            });
        }
        let Step::Subscriber(i, event) = step else { return true };
        let Subscriber { session, lease, is_rejected, has_record, .. } = &self.subscribers[i];
        let has_lease = is_dhcp(i) && (session.is_some() || lease.is_some());
        match event {
            Event::Billing(_) | Event::EditCustomer(_) | Event::MistypePlan => true,
            Event::RemoveCustomer => *has_record,
            Event::Connect(_) => {
                !has_lease && (session.is_none() || (self.admits(i) && !is_rejected))
            }
            Event::Renew => has_lease && self.admits(i),
            Event::Packet => lease.is_some(),
            Event::Traffic => session.as_ref().is_some_and(|session| session.is_named),
            Event::Coa(change) => {
                session.is_some()
                    && change != Attributes { vendor: change.vendor, ..Attributes::default() }
            }
            Event::Logout
            | Event::Activate(_)
            | Event::Deactivate(_)
            | Event::DeactivatePlan(_)
            | Event::DisconnectRequest
            | Event::IdleTimeout
            | Event::OperatorRates(_) => session.is_some(),
        }
    }

    pub(crate) fn apply(&mut self, step: Step) {
        match step {
            Step::Subscriber(i, event) => self.on_event(i, event),
            Step::EditPlan(plan, rates) => self.plans[plan as usize] = rates,
            Step::EditPools(rates, plan) => (self.pool_rates, self.pool_plan) = (rates, plan),
            Step::EditLimits(limits) => self.limits = limits,
            Step::IgnoreMistakes(ignores) => self.ignores_mistakes = ignores,
            // The deletion is refused.
            Step::DeletePlan(_) | Step::Takeover => {}
        }
        self.route(None);
        let mut expired = Vec::new();
        for (i, subscriber) in self.subscribers.iter_mut().enumerate() {
            if let Some(Session { seconds_left: Some(left), number, .. }) = &mut subscriber.session
            {
                *left = left.saturating_sub(STEP_S);
                expired.extend((*left == 0).then_some((*number, i)));
            }
        }
        expired.into_iter().for_each(|(_, i)| self.cut_off(i, false));
    }

    fn on_event(&mut self, i: usize, event: Event) {
        let is_unusable = self.service(i).is_some_and(|own| own.restricted_by == Some("unusable"));
        let subscriber = &mut self.subscribers[i];
        match (event, &mut subscriber.session) {
            // The change is refused.
            (Event::MistypePlan, _) => {}
            // RADIUS has admitted every session here, so the record was only a supplement.
            (Event::RemoveCustomer, _) => {
                self.on_event(i, Event::EditCustomer(Customer::default()));
                self.subscribers[i].has_record = false;
            }
            (Event::Billing(reply), _) => {
                (subscriber.reply, subscriber.is_rejected) =
                    (reply.unwrap_or_default(), reply.is_none());
            }
            (Event::EditCustomer(customer), session) => {
                subscriber.customer = customer;
                subscriber.has_record = true;
                let is_named = session.as_ref().is_some_and(|session| session.is_named);
                if is_named && customer.standing == Standing::Suspended {
                    self.cut_off(i, true);
                } else if subscriber
                    .lease
                    .is_some_and(|lease| lease.was_disconnected && lease.is_named)
                {
                    self.restore(i);
                }
            }
            // The LAC ends the old call first, so its networks may pass to another session.
            (Event::Connect(_), _) if self.tunnelled[i] => {
                self.end(i);
                self.login(i, None);
            }
            (Event::Connect(_), _) | (Event::Renew, None) => {
                self.stop_accounting(i);
                self.login(i, None);
            }
            (Event::Renew, Some(_)) => self.renew(i),
            (Event::Logout, _) => self.end(i),
            (Event::DisconnectRequest, _) => self.cut_off(i, true),
            (Event::IdleTimeout, _) => self.cut_off(i, false),
            (Event::Packet, _) => self.restore(i),
            (Event::Coa(change), Some(session)) => {
                if accepts_coa(change, &self.limits, self.ignores_mistakes) {
                    session.change(change, is_unusable);
                }
            }
            (Event::Activate(extra), Some(session)) => {
                if !session.extras.contains(&extra) {
                    session.extras.retain(|one| one.name() != extra.name());
                    session.extras.insert(0, extra);
                    session.operator_rates = [None; 2];
                }
            }
            (Event::Deactivate(extra), Some(session)) => session.extras.retain(|one| *one != extra),
            (Event::DeactivatePlan(plan), Some(session)) => {
                if session.plan == Some(plan) {
                    (session.plan, session.rates, session.operator_rates) = Default::default();
                    session.coa_has_minimum = Some(false);
                    session.is_deactivated = true;
                }
            }
            (Event::OperatorRates(rates), Some(session)) => {
                session.operator_rates = rates.map(Some)
            }
            (Event::Traffic, Some(session)) => {
                session.bytes += TRAFFIC_BYTES;
                subscriber.used_bytes += TRAFFIC_BYTES;
            }
            (_, None) => {}
        }
    }

    /// Returns whether a login would give a session now.
    fn admits(&self, i: usize) -> bool {
        let Subscriber { customer, is_rejected, .. } = self.subscribers[i];
        // After a reject, nothing says which customer the renamed client is.
        let is_suspended =
            customer.standing == Standing::Suspended && !(i == RENAMED && is_rejected);
        !is_suspended && (!is_rejected || self.restricts_rejected)
    }

    /// Starts a session if the subscriber is admitted, in the pool of its lease if it keeps that.
    fn login(&mut self, i: usize, lease: Option<Pool>) {
        if !self.admits(i) {
            return;
        }
        self.sessions += 1;
        let asks_again = self.asks_again(i);
        let lacks_limit = self.lacks_limit(i);
        let subscriber = &mut self.subscribers[i];
        let Subscriber { reply, is_rejected, .. } = *subscriber;
        subscriber.lease = None;
        subscriber.account.starts += u32::from(is_dhcp(i) || !is_rejected);
        subscriber.session = Some(Session {
            number: self.sessions,
            pool: lease.or(reply.pool).unwrap_or_default(),
            is_rejected,
            is_named: !is_rejected || (is_dhcp(i) && i != RENAMED),
            reply,
            rates: reply.rates,
            plan: reply.plan,
            has_unknown_plan: reply.has(Mistake::UnknownPlan),
            asks_again,
            lacks_limit,
            filters: Filters::of(reply),
            limit: reply.limit,
            ..Session::default()
        });
        self.route(Some(i));
    }

    /// Returns the pool's rate, or else that of its plan; 0 if there is neither.
    fn pool_rate(&self, direction: usize) -> u32 {
        let of_plan = self.pool_plan.and_then(|plan| self.plans[plan as usize][direction]);
        match self.pool_rates[direction] {
            0 => of_plan.unwrap_or(0),
            own => own,
        }
    }

    /// Returns whether the server's present answer names an unknown shared limit, and not both rates.
    fn lacks_limit(&self, i: usize) -> bool {
        let reply = self.subscribers[i].reply;
        reply.limit.is_some_and(|named| !self.limits.knows(named)) && reply.rates.contains(&None)
    }

    /// Returns whether the server's present answer lasts only until the next renewal. One that restricts the session
    /// because it cannot be honoured does.
    fn asks_again(&self, i: usize) -> bool {
        let Subscriber { reply, customer, .. } = self.subscribers[i];
        let is_mistaken = |mistake| reply.has(mistake) && !self.ignores_mistakes;
        let has_unknown_name = is_mistaken(Mistake::UnknownPlan)
            || is_mistaken(Mistake::UnknownPool)
            || (reply.filter == Some(Filter::Unknown) && !self.ignores_mistakes);

        let lacks_rate = |plan: Option<Plan>, direction: usize| {
            reply.rates[direction].is_none()
                && plan.is_none_or(|plan| self.plans[plan as usize][direction].is_none())
        };
        let lacks_parameter = reply.plan.is_some_and(|plan| plan != Plan::Blocked)
            && (0..2).any(|direction| lacks_rate(reply.plan, direction));
        let plan = reply.plan.or(customer.plan).or(self.pool_plan);
        let has_own_rates = reply.plan.is_none() && customer.rates.is_some();
        let would_be_unlimited = !has_own_rates
            && (0..2)
                .any(|direction| lacks_rate(plan, direction) && self.pool_rate(direction) == 0);

        reply.has_timeout
            || has_unknown_name
            || (would_be_unlimited
                && (lacks_parameter || is_mistaken(Mistake::BadRate) || self.lacks_limit(i)))
    }

    /// The server's new answer applies. It ends what a CoA or an operator has set, as far as it differs from the last.
    fn renew(&mut self, i: usize) {
        let asks_again = self.asks_again(i);
        let lacks_limit = self.lacks_limit(i);
        let Subscriber { session: Some(session), reply, is_rejected, .. } =
            &mut self.subscribers[i]
        else {
            return;
        };
        if !session.asks_again && !session.is_rejected {
            return;
        }
        if !*is_rejected && (!session.is_named || session.pool != reply.pool.unwrap_or_default()) {
            self.end(i);
            return self.login(i, None);
        }
        let tariff = |given: Attributes| (given.rates, given.plan, given.has(Mistake::UnknownPlan));
        if tariff(*reply) != tariff(session.reply) {
            // A reply that only catches up with a CoA changes no rate.
            if tariff(*reply) != (session.rates, session.plan, session.has_unknown_plan) {
                session.operator_rates = [None; 2];
            }
            (session.rates, session.plan, session.has_unknown_plan) = tariff(*reply);
            session.is_deactivated = false;
            session.coa_has_minimum = None;
        }
        if reply.limit != session.reply.limit {
            session.limit = reply.limit;
        }
        session.filters.on_reply(session.reply, *reply);
        session.asks_again = asks_again;
        session.lacks_limit = lacks_limit;
        (session.reply, session.is_rejected) = (*reply, *is_rejected);
    }

    /// Gives a DHCP client a session for its lease, unless it is to have an address of another pool.
    fn restore(&mut self, i: usize) {
        let Subscriber { lease: Some(lease), reply, is_rejected, customer, .. } =
            self.subscribers[i]
        else {
            return;
        };
        let is_suspended = lease.is_named && customer.standing == Standing::Suspended;
        if !is_suspended && (is_rejected || lease.pool == reply.pool.unwrap_or_default()) {
            self.login(i, Some(lease.pool));
        }
    }

    /// The gateway ends a session. A PPPoE router dials again, and a DHCP client keeps its lease.
    fn cut_off(&mut self, i: usize, was_disconnected: bool) {
        let session = self.subscribers[i].session.clone();
        self.end(i);
        if is_dhcp(i) {
            self.subscribers[i].lease = session.map(|Session { pool, is_named, .. }| Lease {
                pool,
                is_named,
                was_disconnected,
            });
        } else {
            self.login(i, None);
        }
        if was_disconnected {
            self.restore(i);
        }
    }

    fn end(&mut self, i: usize) {
        self.stop_accounting(i);
        self.route(None);
    }

    fn stop_accounting(&mut self, i: usize) {
        let Subscriber { session, account, .. } = &mut self.subscribers[i];
        if let Some(session) = session.take().filter(|session| is_dhcp(i) || !session.is_rejected) {
            account.stops += 1;
            account.bytes += session.bytes;
        }
    }

    /// A network stays with the session that has it. Otherwise it goes to a `new` session that asks for it, or to the oldest.
    fn route(&mut self, new: Option<usize>) {
        for (network, holder) in self.holders.iter_mut().enumerate() {
            let claim = |i: usize| {
                let Subscriber { session, customer, .. } = &self.subscribers[i];
                let session = session.as_ref()?;
                let routes = [session.reply.route, customer.route.filter(|_| session.is_named)];
                routes.contains(&Some(network)).then_some((session.number, i))
            };
            let oldest = (0..SUBSCRIBERS).filter_map(claim).min();
            *holder = holder.and_then(claim).or(new.and_then(claim)).or(oldest).map(|(_, i)| i);
        }
    }

    /// Returns whether a subscriber's router has an address, with or without a session.
    pub(crate) fn has_address(&self, i: usize) -> bool {
        self.subscribers[i].session.is_some() || self.subscribers[i].lease.is_some()
    }

    pub(crate) fn account(&self, i: usize) -> Account {
        let Subscriber { session, account, .. } = &self.subscribers[i];
        let accounted = session.as_ref().filter(|session| is_dhcp(i) || !session.is_rejected);
        Account { extras: accounted.map_or(0, |session| session.extras.len()), ..*account }
    }

    pub(crate) fn service(&self, i: usize) -> Option<Service> {
        let Subscriber { session, customer, used_bytes, .. } = &self.subscribers[i];
        let session = session.as_ref()?;
        let customer = if session.is_named { *customer } else { Customer::default() };
        let plan = session.plan.or(customer.plan).or(self.pool_plan);
        let is_throttled =
            plan == Some(Plan::Small) && session.is_named && *used_bytes >= QUOTA_BYTES;
        // The rate that something other than the pool gives.
        let granted = |direction: usize| {
            let candidates = [
                is_throttled.then_some(THROTTLE[direction]),
                session.operator_rates[direction],
                session.extras.iter().find_map(|extra| match extra {
                    Extra::Turbo(mbps) => (direction == 0).then_some(*mbps),
                    Extra::Redirect => Some(THROTTLE[direction]),
                }),
                session.rates[direction],
                customer.rates.filter(|_| session.plan.is_none()).map(|rates| rates[direction]),
                plan.and_then(|plan| self.plans[plan as usize][direction]),
            ];
            candidates.into_iter().flatten().next()
        };
        let granted = [granted(0), granted(1)];
        let rates = [0, 1].map(|direction| granted[direction].unwrap_or(self.pool_rate(direction)));

        // A session never has more than something explicitly grants. Every plan here expects its rates as parameters.
        let is_unlimited = rates.contains(&0);
        let has_mistake = session.has_unknown_plan
            || session.filters.contains(Filter::Unknown)
            || session.reply.has(Mistake::UnknownPool)
            || (session.reply.has(Mistake::BadRate) && is_unlimited);
        let is_unusable = (has_mistake && !self.ignores_mistakes)
            || ((plan.is_some() || session.lacks_limit) && is_unlimited);
        let has_no_service = session.is_deactivated && plan.is_none() && granted.contains(&None);
        let restrictions = [
            (session.is_rejected, "reject"),
            (customer.standing == Standing::Restricted, "customer"),
            (session.filters.contains(Filter::Debtors), "filter"),
            (
                plan == Some(Plan::Blocked)
                    || customer.plan == Some(Plan::Blocked)
                    || session.extras.contains(&Extra::Redirect),
                "plan",
            ),
            (session.pool == Pool::Restricted, "pool"),
            (is_unusable, "unusable"),
            (has_no_service, "no_service"),
        ];
        let routes = NETWORKS.iter().zip(self.holders).filter(|(_, holder)| *holder == Some(i));
        Some(Service {
            pool: session.pool.name(i),
            rates,
            plan: plan.map(|plan| plan.name().to_owned()),
            restricted_by: restrictions
                .into_iter()
                .find_map(|(applies, why)| applies.then_some(why)),
            routes: routes.map(|(network, _)| (*network).to_owned()).collect(),
            limit: self.limit(i, session, plan, rates),
        })
    }

    /// Returns a session's shared limit, and its guaranteed rates.
    fn limit(
        &self,
        i: usize,
        session: &Session,
        plan: Option<Plan>,
        rates: Rates,
    ) -> Option<(String, Rates)> {
        let identity = Identity {
            named: session.limit,
            has_username: session.is_named && (!is_dhcp(i) || i == RENAMED),
            has_listed_network: session.pool == Pool::OnRequest || self.holders[0] == Some(i),
            is_tunnelled: self.tunnelled[i],
        };
        let minimum = if session.coa_has_minimum.unwrap_or(session.reply.has_minimum) {
            RADIUS_MINIMUM
        } else if plan.is_some_and(Plan::has_minimum) {
            PLAN_MINIMUM
        } else {
            [0; 2]
        };
        let name = self.limits.of(i, &identity)?.to_owned();
        let within_rate = |direction: usize| match rates[direction] {
            0 => minimum[direction],
            rate => minimum[direction].min(rate),
        };
        Some((name, [0, 1].map(within_rate)))
    }
}

/// Returns whether a CoA-Request is acknowledged. One that names an unknown limit, plan or service is not.
fn accepts_coa(change: Attributes, limits: &Limits, ignores_mistakes: bool) -> bool {
    // An acknowledgement would tell the server that a service is active, even if its name is ignored.
    let is_ignored = ignores_mistakes && change.vendor != Vendor::Juniper;
    change.limit.is_none_or(|named| limits.knows(named))
        && (is_ignored || !change.has(Mistake::UnknownPlan))
}

impl Session {
    /// Applies a CoA-Request. `is_unusable` says whether an unusable value restricts the session now.
    fn change(&mut self, mut change: Attributes, is_unusable: bool) {
        // An unknown plan is accepted only if it is ignored. It then replaces nothing but another unknown name.
        let replaces_unknown_plan = change.has(Mistake::UnknownPlan) && self.has_unknown_plan;
        let as_sent = change;
        if replaces_unknown_plan {
            change.rates =
                [0, 1].map(|direction| change.rates[direction].or(self.rates[direction]));
        }
        let names_plan = change.plan.is_some() || replaces_unknown_plan;
        self.limit = change.limit.or(self.limit);
        if names_plan || change.rates != [None; 2] {
            self.coa_has_minimum = Some(change.has_minimum);
        }
        if names_plan {
            (self.plan, self.rates, self.operator_rates) = (change.plan, [None; 2], [None; 2]);
            self.has_unknown_plan = change.has(Mistake::UnknownPlan);
            self.is_deactivated = false;
        }
        for direction in (0..2).filter(|direction| change.rates[*direction].is_some()) {
            (self.rates[direction], self.operator_rates[direction]) =
                (change.rates[direction], None);
        }
        self.filters.on_coa(as_sent);
        // Nothing postpones the next login of a session that waits for a better answer.
        let awaits_login = (self.is_rejected || is_unusable) && self.seconds_left.is_some();
        if change.has_timeout && !awaits_login {
            self.seconds_left = Some(TOP_UP_S);
        }
    }
}
