//! A small simulated provider, so that a first visitor sees what the web console is for.
//!
//! It has two towers and an OLT. One sector loses packets, one customer is a debtor, and one has a wrong password.

use crate::daemon::Daemon;
use anyhow::{Result, bail};
use context::clock;
use context::peer::counters::Echo;
use context::peer::refusals::Refused;
use dataplane::{Counters, LimitLoad};
use gateway::member::Member;
use management::monitoring::live::Live;
use model::{
    AgentIds, Attachment, Direction, DownAndUp, Epoch, MacAddr, PortId, Rate, Secret, Session,
    Subscriber, UnixMs, Vlans,
};
use raft_store::{Command, LeaseGrant, PppUp, Reply, SessionOp, State};
use rand::RngExt as _;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use subscribers::line_history::{Day, STEP_S, place_key};
use subscribers::proposer::Proposer;
use subscribers::quality::{location_of, places_of};

const FIRST_NAMES: [&str; 12] =
    ["Ada", "Ben", "Carla", "Dev", "Elif", "Femi", "Greta", "Hugo", "Ines", "Jun", "Kofi", "Lena"];
const LAST_NAMES: [&str; 17] = [
    "Abara", "Berg", "Costa", "Diaz", "Evans", "Fujita", "Gill", "Horvat", "Ivanov", "Jansen",
    "Khan", "Lopez", "Moreau", "Novak", "Okafor", "Park", "Rossi",
];
const PLANS: [&str; 5] = ["home-50", "home-100", "home-50", "home-100", "business-300"];
/// The VLANs of the four places. The fibre lines use DHCP, and the radio lines PPPoE.
const VLANS: [u16; 4] = [101, LOSSY_VLAN, 103, FIBRE_VLAN];
const STREETS: [&str; 4] = ["Ridge Road", "Valley Lane", "Silo Street", "Market Square"];
const LOSSY_VLAN: u16 = 102;
const FIBRE_VLAN: u16 = 104;
/// The numbers of two customers.
const DEBTOR: u32 = 2;
const WRONG_PASSWORD: u32 = 4;

/// A household's mean download in each hour of the day, in units of 100 kbit/s.
const DAILY_CURVE: [u64; 24] =
    [18, 10, 6, 4, 4, 5, 8, 13, 16, 18, 19, 20, 21, 21, 22, 24, 27, 31, 37, 44, 50, 50, 41, 29];
const TICK: Duration = Duration::from_secs(1);
const TICKS_PER_PROBE: u64 = 10;
const PROBES_PER_STEP: usize = 30;
/// Only this many lines get a past, so that a large simulation still starts quickly.
const PASTS_MAX: usize = 300;
/// The lossy sector was sound until this many seconds before the start.
const LOSSY_FOR_S: u64 = 5 * 3600;
const PACKET_BYTES: u64 = 900;

pub(super) fn config() -> Value {
    let pool = |service: &str, net: u8| {
        json!({
            "group": super::GROUP, "service": service, "range": format!("100.{net}.0.2-100.{net}.255.254"),
            "prefix_len": 16, "gateway": format!("100.{net}.0.1"), "dns": ["192.0.2.53"], "lease_s": 86_400,
        })
    };
    json!({
        "groups": {super::GROUP: {
            "vrid": 1, "core_address": "10.0.0.1/24", "ac_name": "tandem-dev", "services": ["pppoe", "dhcp"],
        }},
        "pools": {"pppoe": pool("pppoe", 64), "dhcp": pool("dhcp", 65)},
        "plans": {
            "home-50": {"rate_down": "50M", "rate_up": "10M"},
            "home-100": {"rate_down": "100M", "rate_up": "20M"},
            "business-300": {"rate_down": "300M", "rate_up": "100M"},
        },
        "limits": {
            "hilltop": {"rate_down": "1G", "rate_up": "1G"},
            "north": {"parent": "hilltop", "rate_down": "400M", "rate_up": "100M", "vlans": "101"},
            "south": {"parent": "hilltop", "rate_down": "400M", "rate_up": "100M", "vlans": "102"},
            "silo": {"rate_down": "500M", "rate_up": "150M", "vlans": "103"},
            "village-olt": {"rate_down": "2400M", "rate_up": "1200M", "vlans": "104"},
        },
        "walled_garden": {"url": "http://192.0.2.80/pay", "allowed": ["192.0.2.80"]},
    })
}

fn pick<T: Copy>(all: &[T], number: u32) -> T {
    all[number as usize % all.len()]
}

fn attachment(number: u32) -> Attachment {
    let [_, a, b, c] = number.to_be_bytes();
    let vlans = Vlans { outer: pick(&VLANS, number), inner: 0 };
    Attachment { port: PortId(1), vlans, mac: MacAddr([2, 0, 0, a, b, c]) }
}

fn uses_dhcp(number: u32) -> bool {
    pick(&VLANS, number) == FIBRE_VLAN
}

fn customer(number: u32) -> Subscriber {
    let first_name = pick(&FIRST_NAMES, number);
    let last_name = pick(&LAST_NAMES, number);
    let mut customer = Subscriber {
        username: attachment(number).mac.to_string(),
        full_name: format!("{first_name} {last_name}"),
        // Numbers from 555-0100 to 555-0199 are reserved for fiction.
        phone: format!("+1 {} 555 01{:02}", 202 + number / 100 % 100, number % 100),
        email: format!("{first_name}.{last_name}{number}@example.org").to_lowercase(),
        street_address: format!("{} {}", number / 4 + 1, pick(&STREETS, number)),
        plan: pick(&PLANS, number).to_owned(),
        ..Subscriber::default()
    };
    if !uses_dhcp(number) {
        customer.username = format!("{last_name}{number}@example.net").to_lowercase();
        customer.password = Secret::new("simulated");
    }
    if number == DEBTOR {
        customer.is_restricted = true;
        "Two invoices are unpaid".clone_into(&mut customer.note);
    }
    customer
}

/// Adds a customer for each session, and the one who does not get a session.
pub(super) async fn add_customers(member: &Member, sessions: u32) -> Result<()> {
    let all = Vec::from_iter((0..=sessions.max(WRONG_PASSWORD)).map(customer));
    for batch in all.chunks(super::BATCH_SIZE) {
        let committed =
            member.context.store.propose(Command::PutSubscribers(batch.to_vec())).await?;
        if let Reply::Refused(refusal) = committed.reply {
            bail!("the simulated customers were refused: {refusal}");
        }
    }
    Ok(())
}

/// Returns the logins of the first `sessions` customers, without those who are online or suspended.
pub(super) fn logins(sessions: u32, state: &State) -> Vec<SessionOp> {
    let online = BTreeSet::from_iter(state.sessions().map(|session| session.attachment));
    let mut logins = Vec::new();
    let mut free_sids = 1..u16::MAX;
    for number in (0..).filter(|number| *number != WRONG_PASSWORD).take(sessions as usize) {
        let host = attachment(number);
        let username = customer(number).username;
        let may_log_in = state.subscriber(&username).is_some_and(|record| !record.is_suspended);
        let login = if uses_dhcp(number) {
            SessionOp::LeaseGrant(LeaseGrant::new(host, 86_400))
        } else if let Some(sid) = free_sids.next() {
            SessionOp::PppUp(PppUp::new(host, sid, username))
        } else {
            continue;
        };
        if may_log_in && !online.contains(&host) {
            logins.push(login);
        }
    }
    logins
}

/// Returns a household's mean download rate at a Unix time.
fn usual_bps(at_s: u64) -> u64 {
    let hour = (at_s / 3600 % 24) as u32;
    let into_hour_s = at_s % 3600;
    let mixed = pick(&DAILY_CURVE, hour) * (3600 - into_hour_s)
        + pick(&DAILY_CURVE, hour + 1) * into_hour_s;
    mixed * 100_000 / 3600
}

/// Returns the bytes that a session moves in some seconds from `at`.
fn traffic(session: &Session, at: UnixMs, seconds: u64) -> DownAndUp<u64> {
    let usual_bps = usual_bps(at.as_secs());
    // Households differ, and each has busy and quiet moments.
    let mut down_bps =
        usual_bps * (1 + session.id.0 % 5) / 3 * rand::rng().random_range(20..180) / 100;
    if session.effective.restriction.is_some() {
        down_bps /= 1000;
    }
    let down = down_bps / 8 * seconds;
    DownAndUp { down, up: down / 9 }
}

/// Returns the round-trip time of a probe that was sent `ago_s` before the start, or `None` if it is lost.
fn probe(session: &Session, ago_s: u64) -> Option<u32> {
    let mut random = rand::rng();
    let vlan = session.attachment.vlans.outer;
    if vlan == FIBRE_VLAN {
        Some(random.random_range(2..4))
    } else if vlan != LOSSY_VLAN || ago_s > LOSSY_FOR_S {
        Some(random.random_range(7..14))
    } else if random.random_ratio(7, 100) {
        None
    } else {
        Some(random.random_range(15..60))
    }
}

/// Gives the first lines and their places a past day. Blocks.
fn add_past_days(member: &Member, state: &State) {
    let now = member.context.store.now();
    let limits = context::settings::limit_tree(state);
    let sessions = Vec::from_iter(state.sessions().take(PASTS_MAX));
    let mut days = BTreeMap::<String, Day>::new();
    for steps_ago in (0..86_400 / STEP_S).rev() {
        let ago_s = steps_ago * STEP_S;
        let at = UnixMs(now.0.saturating_sub(ago_s * 1000));
        // The present step is not over yet.
        let seconds = if steps_ago == 0 { now.as_secs() % STEP_S } else { STEP_S };
        for session in &sessions {
            let bytes = traffic(session, at, seconds);
            let times = Vec::from_iter((0..PROBES_PER_STEP).filter_map(|_| probe(session, ago_s)));
            let lost = (PROBES_PER_STEP - times.len()) as u64;
            let answered = times.len() as u64;
            let mean_ms =
                times.iter().sum::<u32>() / u32::try_from(times.len().max(1)).unwrap_or(1);

            let mut keys = Vec::from_iter(
                places_of(&location_of(session, &limits), &limits)
                    .iter()
                    .map(|name| place_key(name)),
            );
            keys.push(session.account().to_owned());
            for key in keys {
                let day = days.entry(key).or_default();
                day.add_traffic(bytes, at);
                day.add_echoes(answered, mean_ms, lost, at);
            }
            let own = days.entry(session.account().to_owned()).or_default();
            for extreme in [times.iter().min(), times.iter().max()].into_iter().flatten() {
                own.add_to_range(*extreme, at);
            }
        }
    }
    for (key, day) in days {
        member.line_history.merge(&key, day);
    }
}

/// Gives the graphs of the whole cluster a past day. Blocks.
#[expect(clippy::cast_precision_loss, reason = "values are only displayed")]
fn add_past_graphs(live: &Live, member: &Member, sessions: usize) {
    live.record_subscribers(member);
    live.simulate_day(|name, at_s| {
        let down_bps = usual_bps(at_s) as f64 * sessions as f64;
        match name.rsplit('.').next() {
            Some("bps_down") => Some(down_bps * rand::rng().random_range(0.7..1.3)),
            Some("bps_up") => Some(down_bps * rand::rng().random_range(0.7..1.3) / 9.0),
            _ if name == "sessions.total" => Some(sessions as f64),
            _ => None,
        }
    });
}

fn probe_all(member: &Member, state: &State) {
    let results =
        Vec::from_iter(state.sessions().map(|session| Echo(session.id, probe(session, 0))));
    for batch in results.chunks(super::BATCH_SIZE) {
        member.line_history.on_echoes(batch);
    }
}

/// Returns the bytes that a rate lets through in one tick.
fn within(rate: Rate, bytes: DownAndUp<u64>) -> DownAndUp<u64> {
    DownAndUp::from_fn(|direction| match rate.bps(direction) {
        0 => bytes[direction],
        bps => bytes[direction].min(bps / 8 * TICK.as_secs()),
    })
}

/// Counts a tick's traffic for each session and its shared limits. `loads` has the sums of each limit so far.
fn forward(member: &Member, state: &State, loads: &mut BTreeMap<String, DownAndUp<LimitLoad>>) {
    let Some(plane) = &member.context.dataplane else { return };
    let limits = context::settings::limit_tree(state);
    let mut offers = Vec::new();
    let mut demands = BTreeMap::<&str, DownAndUp<u64>>::new();
    for session in state.sessions() {
        let wanted = traffic(session, member.context.store.now(), TICK.as_secs());
        let lowest = limits.of_session(session).map(|(lowest, _)| lowest);
        let path = Vec::from_iter(lowest.into_iter().flat_map(|lowest| limits.upwards(lowest)));
        for limit in &path {
            let demand = demands.entry(&limit.name).or_default();
            *demand = demand.saturating_add(within(session.effective.rate, wanted));
        }
        offers.push((session, wanted, path));
    }

    // A full limit slows all its members by the same factor.
    for limit in limits.limits() {
        let demand = demands.get(limit.name.as_str()).copied().unwrap_or_default();
        let allowed = within(limit.rate, demand);
        let load = loads.entry(limit.name.clone()).or_default();
        for direction in [Direction::Down, Direction::Up] {
            let share = (allowed[direction] * 1000).checked_div(demand[direction]).unwrap_or(1000);
            load[direction].share_permille = u16::try_from(share).unwrap_or(1000);
            if share < 1000 {
                load[direction].congested_ms += TICK.as_secs() * 1000;
            }
        }
    }
    for (session, wanted, path) in offers {
        let bytes = DownAndUp::from_fn(|direction| {
            let shares = path.iter().map(|limit| loads[&limit.name][direction].share_permille);
            within(session.effective.rate, wanted)[direction]
                * u64::from(shares.min().unwrap_or(1000))
                / 1000
        });
        let counters = Counters {
            bytes_down: bytes.down,
            bytes_up: bytes.up,
            packets_down: bytes.down / PACKET_BYTES,
            packets_up: bytes.down / PACKET_BYTES / 2,
            dropped_down: (wanted.down - bytes.down) / PACKET_BYTES,
            dropped_up: (wanted.up - bytes.up) / PACKET_BYTES,
        };
        // A session that has just begun is not in the data plane yet.
        if !plane.raise_counters(session.id, counters) {
            continue;
        }
        for limit in path {
            let load = loads.entry(limit.name.clone()).or_default();
            load.down.bytes += bytes.down;
            load.up.bytes += bytes.up;
        }
    }
    for (name, load) in loads {
        plane.simulate_limit_load(name, *load);
    }
}

fn refuse_wrong_password(member: &Member) {
    let name = customer(WRONG_PASSWORD).username;
    let reason = api::refusal::WRONG_PASSWORD;
    let now = member.context.store.now();
    member.counters.refused.note(Refused::new(
        &name,
        &attachment(WRONG_PASSWORD),
        &AgentIds::default(),
        reason,
        now,
    ));
}

/// Makes up the last day. Blocks.
pub(super) fn add_past(daemon: &Daemon, member: &Member) {
    let state = member.context.store.state();
    add_past_days(member, &state);
    add_past_graphs(&daemon.live, member, state.sessions().len());
    if state.sessions().len() <= PASTS_MAX {
        for _ in 0..PROBES_PER_STEP {
            probe_all(member, &state);
        }
    }
}

/// Makes up traffic, probes and reconnects for as long as the node runs.
pub(super) async fn simulate(member: Arc<Member>, proposer: Proposer, epoch: Epoch, sessions: u32) {
    let mut loads = BTreeMap::new();
    for tick in 0..=u64::MAX {
        let state = member.context.store.state();
        forward(&member, &state, &mut loads);
        if tick % TICKS_PER_PROBE == 0 {
            probe_all(&member, &state);
            refuse_wrong_password(&member);
            if state.sessions().len() < sessions as usize {
                // A router that is refused tries again later, so the outcome does not matter.
                for login in logins(sessions, &state) {
                    drop(proposer.propose(epoch, login));
                }
            }
        }
        drop(state);
        clock::until(Some(clock::now() + TICK)).await;
    }
}
