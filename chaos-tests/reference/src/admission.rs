//! The second kind of sequence: who gets online while routers are replaced and moved, and the server is slow or silent.
//!
//! Each customer has two routers, and only what the *living* routers get is compared. Sessions that dead routers have
//! left behind must make no difference.

mod manual;
mod network;
mod product;

use crate::step::Spelling;
use anyhow::{Result, ensure};
use manual::Manual;
use product::Product;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

const CUSTOMERS: usize = 3;
/// Router `i` belongs to customer `i / 2`.
const ROUTERS: usize = 2 * CUSTOMERS;
const STEPS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Pppoe,
    L2tp,
    Dhcp,
    /// Both routers have the customer's address, and log in at their first packet.
    Static,
}

impl Access {
    fn is_ppp(self) -> bool {
        matches!(self, Self::Pppoe | Self::L2tp)
    }
}

/// A customer, and what the server knows about it.
#[derive(Clone, Copy, Debug)]
struct Customer {
    access: Access,
    is_rejected: bool,
    has_fixed_address: bool,
    has_fixed_prefix: bool,
    /// Whether the server rejects a login while it knows of a session: Simultaneous-Use.
    is_single_use: bool,
}

#[derive(Clone, Copy, Debug)]
struct Site {
    customers: [Customer; CUSTOMERS],
    /// Whether `pppoe.sessions` denies a user's second session.
    denies_second_session: bool,
    /// Whether only the pool's `first_packet` asks for RADIUS, and `radius.dhcp` is `open`.
    is_dhcp_open: bool,
}

/// How a router starts.
#[derive(Clone, Copy, Debug)]
struct Start {
    router: usize,
    spelling: Spelling,
    /// Whether a DHCP router sends a router solicitation first, to which the access node adds no circuit ID.
    solicits_first: bool,
}

/// How the server behaves during a step. It must make no difference to the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Server {
    Fast,
    /// It checks one login at a time, and takes most of a second for each.
    Slow,
    /// It responds only after the first requests have timed out.
    SilentAtFirst,
}

#[derive(Clone, Debug)]
enum Step {
    /// Routers of different customers start at the same time.
    SwitchOn(Vec<Start>, Server),
    /// A router disappears without a word.
    PowerCut(usize),
    Logout(usize),
    /// A customer whose routers are off takes them to another line.
    Move(usize),
    /// A stranger dials on a customer's line with its name, but a wrong password.
    Forge(usize),
    Takeover,
}

#[derive(Clone, Debug)]
pub(crate) struct Sequence {
    site: Site,
    steps: Vec<Step>,
}

/// The holdings of an online router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Service {
    /// Whether the session has the customer's name and rate.
    is_customers: bool,
    has_fixed_address: bool,
    has_fixed_prefix: bool,
}

impl Sequence {
    /// Draws the sequence of a seed.
    pub(crate) fn of(seed: u64) -> Self {
        let mut dice = Pcg64::seed_from_u64(seed);
        let site = Site {
            customers: std::array::from_fn(|_| draw_customer(&mut dice)),
            denies_second_session: dice.random_ratio(1, 3),
            is_dhcp_open: dice.random_ratio(1, 4),
        };
        let mut manual = Manual::new(site);
        let mut steps = Vec::new();
        while steps.len() < STEPS {
            let step = draw_step(&mut dice);
            if manual.allows(&step) {
                manual.apply(&step);
                steps.push(step);
            }
        }
        Self { site, steps }
    }
}

fn pick<T: Copy>(dice: &mut Pcg64, all: &[T]) -> T {
    *all.choose(dice).expect("the lists are not empty")
}

fn draw_customer(dice: &mut Pcg64) -> Customer {
    let access = pick(dice, &[Access::Pppoe, Access::L2tp, Access::Dhcp, Access::Static]);
    Customer {
        access,
        is_rejected: dice.random_ratio(1, 8),
        has_fixed_address: access == Access::Static || dice.random_ratio(1, 3),
        has_fixed_prefix: access != Access::Static && dice.random(),
        is_single_use: dice.random_ratio(1, 4),
    }
}

fn draw_step(dice: &mut Pcg64) -> Step {
    let router = dice.random_range(0..ROUTERS);
    match dice.random_range(0..16) {
        0 => Step::Takeover,
        1 => Step::Move(router / 2),
        2 => Step::Forge(router / 2),
        3 | 4 => Step::Logout(router),
        5..11 => Step::PowerCut(router),
        _ => {
            let mut starts = Vec::new();
            for customer in 0..CUSTOMERS {
                if customer == router / 2 || dice.random_ratio(1, 3) {
                    starts.push(Start {
                        router: 2 * customer + dice.random_range(0..2),
                        spelling: pick(dice, &Spelling::ALL),
                        solicits_first: dice.random(),
                    });
                }
            }
            let server = [Server::Fast, Server::Fast, Server::Slow, Server::SilentAtFirst];
            Step::SwitchOn(starts, pick(dice, &server))
        }
    }
}

impl crate::compare::Playable for Sequence {
    fn len(&self) -> usize {
        self.steps.len()
    }

    fn remove(&mut self, steps: std::ops::Range<usize>) {
        self.steps.drain(steps);
    }

    fn play(&self) -> Result<()> {
        let mut manual = Manual::new(self.site);
        let mut product = Product::new(self.site)?;
        for step in &self.steps {
            if !manual.allows(step) {
                continue;
            }
            manual.apply(step);
            product.apply(step)?;
            for router in 0..ROUTERS {
                let want = manual.service(router);
                let have = product.service(router);
                ensure!(want == have, "router {router} should have {want:?}\n  but has {have:?}");
            }
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let mut text = format!("{:?}", self.site);
        for step in &self.steps {
            text += &format!("\n  {step:?}");
        }
        text
    }
}
