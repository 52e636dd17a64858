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
    AgentIds, Attachment, DownAndUp, MacAddr, PortId, Secret, Session, Subscriber, UnixMs, Vlans,
};
use raft_store::{Command, LeaseGrant, PppUp, Reply, SessionOp, State};
use rand::Rng as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use subscribers::line_history::{Day, STEP_S, place_key};
use subscribers::quality::places_of;

const FIRST_NAMES: [&str; 12] =
    ["Ada", "Ben", "Carla", "Dev", "Elif", "Femi", "Greta", "Hugo", "Ines", "Jun", "Kofi", "Lena"];
const LAST_NAMES: [&str; 11] = [
    "Abara", "Berg", "Costa", "Diaz", "Evans", "Fujita", "Gill", "Horvat", "Ivanov", "Jansen",
    "Khan",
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
        "line_probes": {"interval_s": 10},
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
        phone: format!("+1 202 555 01{:02}", number % 100),
        email: format!("{first_name}.{last_name}@example.org").to_lowercase(),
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

pub(super) fn logins(sessions: u32) -> Vec<SessionOp> {
    let mut logins = Vec::new();
    let mut free_sids = 1..u16::MAX;
    for number in (0..).filter(|number| *number != WRONG_PASSWORD).take(sessions as usize) {
        let host = attachment(number);
        if uses_dhcp(number) {
            logins.push(SessionOp::LeaseGrant(LeaseGrant::new(host, 86_400)));
        } else if let Some(sid) = free_sids.next() {
            logins.push(SessionOp::PppUp(PppUp::new(host, sid, customer(number).username)));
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
    if session.policy.restriction.is_some() {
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

            let mut keys =
                Vec::from_iter(places_of(session, &limits).iter().map(|name| place_key(name)));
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

/// Counts a tick's traffic for each session and its shared limits. `totals` has the bytes of each limit so far.
fn forward(member: &Member, state: &State, totals: &mut BTreeMap<String, DownAndUp<u64>>) {
    let Some(plane) = &member.context.dataplane else { return };
    let limits = context::settings::limit_tree(state);
    for session in state.sessions() {
        let bytes = traffic(session, member.context.store.now(), TICK.as_secs());
        let counters = Counters {
            bytes_down: bytes.down,
            bytes_up: bytes.up,
            packets_down: bytes.down / PACKET_BYTES,
            packets_up: bytes.down / PACKET_BYTES / 2,
            ..Counters::default()
        };
        if plane.raise_counters(session.id, counters)
            && let Some((lowest, _)) = limits.of_session(session)
        {
            for limit in limits.upwards(lowest) {
                let total = totals.entry(limit.name.clone()).or_default();
                *total = total.saturating_add(bytes);
            }
        }
    }
    for (name, total) in totals {
        let load =
            total.map(|bytes| LimitLoad { bytes, share_permille: 1000, ..LimitLoad::default() });
        plane.simulate_limit_load(name, load);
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

/// Makes up traffic and probes for as long as the node runs.
pub(super) async fn simulate(member: Arc<Member>) {
    let mut totals = BTreeMap::new();
    for tick in 0.. {
        let state = member.context.store.state();
        forward(&member, &state, &mut totals);
        if tick % TICKS_PER_PROBE == 0 {
            probe_all(&member, &state);
            refuse_wrong_password(&member);
        }
        drop(state);
        clock::until(Some(clock::now() + TICK)).await;
    }
}
