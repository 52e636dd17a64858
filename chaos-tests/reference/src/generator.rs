//! Draws the sequence of a seed.

use crate::limits::{Limits, Listed, Named};
use crate::manual::Manual;
use crate::step::{
    Attributes, Customer, Event, Extra, Filter, Mistake, NETWORKS, Plan, Pool, Rates, SUBSCRIBERS,
    Sequence, Spelling, Standing, Step, Vendor, is_dhcp,
};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// All steps together end before a DHCP client renews by itself.
const STEPS: usize = 40;
const EXTRAS: [Extra; 3] = [Extra::Turbo(300), Extra::Turbo(400), Extra::Redirect];

pub(crate) fn sequence(seed: u64) -> Sequence {
    let mut dice = Dice(Pcg64::seed_from_u64(seed));
    let restricts_rejected = dice.0.random();
    // Half of the seeds have two subscribers, so that more happens to each.
    let all: Vec<usize> = match dice.0.random() {
        true => (0..SUBSCRIBERS).collect(),
        false => vec![dice.0.random_range(0..SUBSCRIBERS), dice.0.random_range(0..SUBSCRIBERS)],
    };
    // A separate stream, so that the access types do not affect the steps.
    let mut access = Pcg64::seed_from_u64(!seed);
    let tunnelled = std::array::from_fn(|i| !is_dhcp(i) && access.random_ratio(1, 3));
    let (mut manual, mut steps) = (Manual::new(restricts_rejected, tunnelled), Vec::new());
    while steps.len() < STEPS {
        let step = dice.step(&all);
        if manual.allows(step) {
            manual.apply(step);
            steps.push(step);
        }
    }
    Sequence { restricts_rejected, tunnelled, steps }
}

struct Dice(Pcg64);

impl Dice {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.random_range(0..all.len())]
    }

    /// Returns one of `all` in a third of the draws.
    fn maybe<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        self.0.random_ratio(1, 3).then(|| self.pick(all))
    }

    fn rates(&mut self) -> Rates {
        [self.0.random_range(11..200), self.0.random_range(11..200)]
    }

    fn route(&mut self) -> Option<usize> {
        self.0.random_ratio(1, 3).then(|| self.0.random_range(0..NETWORKS.len()))
    }

    fn listed(&mut self) -> Listed {
        std::array::from_fn(|_| self.0.random_ratio(1, 3))
    }

    fn limits(&mut self) -> Limits {
        Limits {
            has_spare: self.0.random(),
            usernames: self.listed(),
            macs: self.listed(),
            has_networks: self.0.random(),
            circuit_ids: self.listed(),
            vlans: self.listed(),
            has_port: self.0.random_ratio(3, 4),
        }
    }

    fn step(&mut self, subscribers: &[usize]) -> Step {
        match self.0.random_range(0..36) {
            0 => Step::Takeover,
            1 => {
                Step::EditPlan(self.pick(&Plan::ALL), self.rates().map(|mbps| self.maybe(&[mbps])))
            }
            2 => Step::EditPools(self.rates(), self.maybe(&[Plan::Gold, Plan::Half])),
            3..6 => Step::EditLimits(self.limits()),
            6 => {
                let rates = self.rates().map(|mbps| self.pick(&[0, 0, mbps]));
                Step::EditPools(rates, self.maybe(&[Plan::Gold, Plan::Half]))
            }
            7 => Step::DeletePlan(self.pick(&Plan::ALL)),
            8 => Step::IgnoreMistakes(self.0.random_ratio(1, 2)),
            _ => {
                let subscriber = self.pick(subscribers);
                Step::Subscriber(subscriber, self.event(is_dhcp(subscriber)))
            }
        }
    }

    fn event(&mut self, is_dhcp: bool) -> Event {
        match self.0.random_range(0..48) {
            0 => Event::Billing(None),
            1..5 => {
                let reply = Attributes {
                    pool: self.maybe(&Pool::ALL),
                    route: self.route(),
                    has_timeout: is_dhcp && self.0.random_ratio(3, 4),
                    ..self.attributes()
                };
                Event::Billing(Some(self.maybe_mistaken(reply, &Mistake::ALL)))
            }
            5..12 if is_dhcp => Event::Connect(Spelling::Exact),
            5..12 => Event::Connect(self.pick(&Spelling::ALL)),
            12 => Event::Logout,
            13..20 => Event::Renew,
            20..26 => {
                let has_timeout = !is_dhcp && self.0.random_ratio(1, 8);
                let change = Attributes { has_timeout, ..self.attributes() };
                // A CoA cannot change the pool, and one with a bad rate is refused as it is read.
                Event::Coa(self.maybe_mistaken(change, &[Mistake::UnknownPlan]))
            }
            26 => Event::DisconnectRequest,
            27 => Event::IdleTimeout,
            28..33 => Event::Packet,
            33..36 => Event::Traffic,
            36 => Event::OperatorRates(self.rates()),
            40..43 => Event::Activate(self.pick(&EXTRAS)),
            43 | 44 => Event::Deactivate(self.pick(&EXTRAS)),
            45 => Event::DeactivatePlan(self.pick(&Plan::ALL)),
            46 => Event::MistypePlan,
            47 => Event::RemoveCustomer,
            _ => Event::EditCustomer(self.customer()),
        }
    }

    /// Replaces a value of a message by one of `mistakes`, in a quarter of the draws.
    fn maybe_mistaken(&mut self, mut given: Attributes, mistakes: &[Mistake]) -> Attributes {
        if !self.0.random_ratio(1, 4) {
            return given;
        }
        let mistake = self.pick(mistakes);
        match mistake {
            // In Filter-Id, an unknown plan is an unknown filter.
            Mistake::UnknownPlan if given.vendor == Vendor::AccelPpp => return given,
            Mistake::UnknownPlan => given.plan = None,
            Mistake::UnknownPool => given.pool = None,
            Mistake::BadRate => {
                given.rates = [None; 2];
                given.has_minimum = false;
            }
        }
        Attributes { mistake: Some(mistake), ..given }
    }

    fn attributes(&mut self) -> Attributes {
        let vendors = [
            Vendor::Tandem,
            Vendor::Mikrotik,
            Vendor::Cisco,
            Vendor::Huawei,
            Vendor::Juniper,
            Vendor::AccelPpp,
        ];
        let has_both = self.0.random_ratio(1, 4);
        let vendor = self.pick(&vendors);
        Attributes {
            vendor,
            has_minimum: vendor == Vendor::Mikrotik && has_both && self.0.random_ratio(3, 4),
            limit: self.maybe(&[Named::Tower, Named::Tower, Named::Spare, Named::Withdrawn]),
            rates: self.rates().map(|mbps| if has_both { Some(mbps) } else { self.maybe(&[mbps]) }),
            plan: self.maybe(&Plan::ALL),
            filter: self.maybe(&[Filter::Debtors, Filter::Debtors, Filter::Other, Filter::Unknown]),
            ..Attributes::default()
        }
    }

    fn customer(&mut self) -> Customer {
        let rates = self.rates();
        Customer {
            standing: self.pick(&[
                Standing::Active,
                Standing::Active,
                Standing::Restricted,
                Standing::Suspended,
            ]),
            plan: self.maybe(&[Plan::Gold, Plan::Half, Plan::Small, Plan::Small]),
            rates: self.maybe(&[rates]),
            route: self.route(),
        }
    }
}
