//! Tests the probes of lines, and what is concluded from them, against hosts with a known delay and loss.

use super::*;
use crate::quality::{Lines, Outcome, Survey};
use config::LimitTree;
use context::peer::counters::Echo;
use raft_store::LeaseGrant;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use status::quality::{LineFault, LineQuality};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the delay of a host's reply to a probe, if it sends one.
type Behaviour<'a> = &'a mut dyn FnMut(Attachment) -> Option<u64>;

struct Site {
    fixture: Fixture,
    lines: Lines,
    /// Replies under way, by their time of arrival and their sender.
    replies: BTreeMap<(u64, Attachment), Vec<u8>>,
    /// The traffic of every host in each direction.
    bps: u64,
    probes: usize,
}

/// Returns host `number` of a VLAN.
fn host(vlan: u16, number: u8) -> Attachment {
    let [_, low] = vlan.to_be_bytes();
    Attachment {
        port: PORT,
        vlans: Vlans { outer: vlan, inner: 0 },
        mac: MacAddr([2, 0, 0, 0, low, number]),
    }
}

impl Site {
    /// Creates 100 DHCP subscribers in VLAN 1, and 100 in VLAN 2.
    fn new() -> Self {
        let mut fixture = Fixture::new(250);
        for attachment in (0..100).flat_map(|number| [host(1, number), host(2, number)]) {
            let ops = vec![SessionOp::LeaseGrant(LeaseGrant::new(attachment, 86_400))];
            fixture.run(Command::Sessions(SessionBatch {
                group: GROUP,
                node: ME,
                epoch: EPOCH,
                ops,
            }));
        }
        fixture.configure(&json!({"line_probes": {"interval_s": 10}}));
        Self { fixture, lines: Lines::default(), replies: BTreeMap::new(), bps: 0, probes: 0 }
    }

    fn run_for_s(&mut self, seconds: u64, behaviour: Behaviour<'_>) {
        let end = self.fixture.now.as_ms() + seconds * 1000;
        while self.fixture.now.as_ms() < end {
            let timer =
                self.fixture.engine.deadline().unwrap().as_ms().max(self.fixture.now.as_ms() + 1);
            if let Some(reply) = self.replies.first_entry().filter(|reply| reply.key().0 <= timer) {
                self.fixture.now = Tick::from_ms(reply.key().0);
                self.fixture.frame(&reply.remove());
                continue;
            }
            for bytes in self.fixture.until(timer) {
                self.on_probe(&bytes, behaviour);
            }
            let wall = ipv6_only::wall(self.fixture.now);
            for Echo(session, rtt_ms) in self.fixture.counters.take_echoes() {
                let Some(session) = self.fixture.state.session(session) else { continue };
                let outcome = Outcome { rtt_ms, bps: model::DownAndUp::both(self.bps) };
                self.lines.add(session, &LimitTree::default(), outcome, wall);
            }
        }
    }

    fn on_probe(&mut self, bytes: &[u8], behaviour: Behaviour<'_>) {
        let frame = Frame::parse(bytes).unwrap();
        let to = Attachment { port: PORT, vlans: frame.vlans, mac: frame.dst };
        self.probes += 1;
        if let Some(delay_ms) = behaviour(to) {
            let payload = &Arp::parse(frame.payload).unwrap().answer(to.mac).emit();
            let reply = Frame { dst: frame.src, src: to.mac, payload, ..frame };
            self.replies.insert((self.fixture.now.as_ms() + delay_ms, to), reply.emit());
        }
    }

    fn survey(&self) -> Survey {
        let now = ipv6_only::wall(self.fixture.now);
        self.lines.survey(&self.fixture.state, &LimitTree::default(), Duration::from_secs(10), now)
    }

    fn remove_stale_lines(&mut self) {
        let stale = self.lines.stale(&self.fixture.state, ipv6_only::wall(self.fixture.now));
        self.lines.remove(&stale);
    }

    fn apply(&mut self, op: SessionOp) {
        let batch = SessionBatch { group: GROUP, node: ME, epoch: EPOCH, ops: vec![op] };
        self.fixture.run(Command::Sessions(batch));
    }

    fn end_session(&mut self, host: Attachment) {
        let session = self.judge(host).session;
        self.apply(SessionOp::Down { session, reason: model::DownReason::LostCarrier });
    }

    fn judge(&self, host: Attachment) -> LineQuality {
        let session = self.fixture.state.sessions_by_attachment(GROUP, &host).next().unwrap();
        self.lines.judge(
            session,
            &LimitTree::default(),
            &self.survey(),
            ipv6_only::wall(self.fixture.now),
        )
    }
}

#[test]
fn loss_and_delay_are_those_of_the_line_or_its_place() {
    let mut site = Site::new();
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    site.run_for_s(1800, &mut |to| {
        let (loss_percent, delay_ms) = match to.vlans.outer {
            1 => (5, 40),
            _ if to == host(2, 7) => (10, 9),
            _ => (0, 9),
        };
        if random.random_range(0..100) < loss_percent { None } else { Some(delay_ms) }
    });

    assert!((35_000..=36_000).contains(&site.probes), "{} probes", site.probes);
    let survey = site.survey();
    let [lossy, sound] = ["port1.1", "port1.2"].map(|name| &survey.places[name]);
    assert!((40..=60).contains(&lossy.loss_permille) && lossy.rtt_ms == Some(40), "{lossy:?}");
    assert!(sound.loss_permille <= 3 && sound.rtt_ms == Some(9), "{sound:?}");
    assert_eq!(survey.worst_places()[0].name, "port1.1");
    let faults = [host(1, 3), host(2, 7), host(2, 8)].map(|host| site.judge(host).fault);
    assert_eq!(faults, [LineFault::PlaceLoses, LineFault::Loses, LineFault::None]);
    assert!(survey.worst_lines.contains(&site.judge(host(2, 7)).session));
}

#[test]
fn a_cut_vlan_is_an_outage_within_a_minute_and_ends_no_session() {
    let mut site = Site::new();
    site.run_for_s(30, &mut |_| Some(5));
    let mut cut =
        |to: Attachment| if to.vlans.outer == 1 || to == host(2, 7) { None } else { Some(5) };
    site.run_for_s(15, &mut cut);
    site.fixture.take_over();
    site.run_for_s(40, &mut cut);
    let summary = site.judge(host(1, 3)).summary;
    assert!(summary.starts_with("100 of 100 lines at port1.1 "), "{summary}");
    assert_eq!(site.judge(host(2, 7)).fault, LineFault::Silent);
    assert_eq!(site.judge(host(2, 8)).fault, LineFault::None);

    // A long silence is an outage, and no loss.
    site.run_for_s(300, &mut cut);
    site.run_for_s(15, &mut |_| Some(5));
    let survey = site.survey();
    assert!(survey.places.values().all(|place| place.loss_permille == 0 && place.silent == 0));
    assert_eq!((site.lines.silences().len(), site.fixture.state.sessions().len()), (101, 200));
}

#[test]
fn each_short_cut_is_remembered_as_a_silence_and_is_no_loss() {
    let mut site = Site::new();
    for _ in 0..3 {
        site.run_for_s(30, &mut |_| Some(5));
        assert_eq!(site.judge(host(1, 3)).summary, "No fault measured.");
        site.run_for_s(45, &mut |to| if to.vlans.outer == 1 { None } else { Some(5) });
    }
    site.run_for_s(15, &mut |_| Some(5));
    assert_eq!(site.judge(host(1, 3)).summary, "This line fell silent 3 times in the last hour.");
    assert_eq!(site.survey().places["port1.1"].loss_permille, 0);
    let silences = site.lines.silences();
    assert!(silences.len() == 300 && silences.iter().all(|silence| silence.until.is_some()));
}

#[test]
fn an_outage_outlasts_its_sessions_and_a_restart_and_spares_the_wider_place() {
    let mut site = Site::new();
    site.run_for_s(30, &mut |_| Some(5));
    // The cut VLAN is now the larger part of the port.
    for number in 0..20 {
        site.end_session(host(2, number));
    }
    site.run_for_s(60, &mut |to| if to.vlans.outer == 1 { None } else { Some(5) });
    for number in 0..100 {
        site.end_session(host(1, number));
    }

    let peer = std::mem::take(&mut site.lines);
    site.run_for_s(15, &mut |_| Some(5));
    for (key, line) in peer.after(None) {
        site.lines.merge(key, line);
    }
    site.remove_stale_lines();
    let survey = site.survey();
    let [cut, port] = ["port1.1", "port1"].map(|name| &survey.places[name]);
    assert!(cut.outage_since.is_some() && cut.silent == 100, "{cut:?}");
    assert_eq!((port.outage_since, port.lines, survey.measured), (None, 180, 80));
}

#[test]
fn routers_that_are_switched_off_one_by_one_are_no_outage() {
    let mut site = Site::new();
    site.run_for_s(30, &mut |_| Some(5));
    for off in 1..=30 {
        site.run_for_s(30, &mut |to| if to.mac.0[5] < 3 * off { None } else { Some(5) });
        assert!(site.survey().places.values().all(|place| place.outage_since.is_none()), "{off}");
    }
    // The ten that are left in a VLAN can still have one.
    site.run_for_s(60, &mut |to| {
        if to.vlans.outer == 1 || to.mac.0[5] < 90 { None } else { Some(5) }
    });
    assert_eq!(site.judge(host(1, 95)).fault, LineFault::PlaceSilent);
}

#[test]
fn after_a_place_is_repaired_its_lines_are_not_blamed() {
    let mut site = Site::new();
    let mut random = rand::rngs::StdRng::seed_from_u64(2);
    site.run_for_s(900, &mut |to| {
        if to.vlans.outer == 1 && random.random_ratio(1, 10) { None } else { Some(5) }
    });
    site.run_for_s(320, &mut |_| Some(5));
    for number in 0..100 {
        assert_eq!(site.judge(host(1, number)).fault, LineFault::None, "{number}");
    }
    assert_eq!(site.survey().worst_lines, []);
}

#[test]
fn bad_lines_are_blamed_until_they_are_most_of_their_place() {
    const LINES: u8 = 6;
    for bad in 1..=LINES {
        let mut site = Site::new();
        for number in LINES..100 {
            site.end_session(host(1, number));
        }
        let mut probes = BTreeMap::new();
        site.run_for_s(200, &mut |to| {
            let count = probes.entry(to).or_insert(0);
            *count += 1;
            let is_bad = to.vlans.outer == 1 && to.mac.0[5] < bad;
            if is_bad && *count % 4 == 0 { None } else { Some(5) }
        });
        let want = if 2 * bad > LINES { LineFault::PlaceLoses } else { LineFault::Loses };
        assert_eq!(site.judge(host(1, 0)).fault, want, "{bad} bad lines");
        assert_eq!(site.survey().worst_lines.len(), usize::from(bad));
    }
}

#[test]
fn a_place_whose_latency_has_risen_is_slow() {
    let mut site = Site::new();
    site.run_for_s(400, &mut |_| Some(5));
    site.run_for_s(180, &mut |to| Some(if to.vlans.outer == 1 { 300 } else { 5 }));
    let line = site.judge(host(1, 3));
    assert_eq!(line.summary, "Latency at port1.1 is 300 ms, and usually 5 ms.");
    assert_eq!(line.rtt_ms, Some(300));
    assert_eq!(site.judge(host(2, 3)).fault, LineFault::None);
}

#[test]
fn an_outage_lasts_until_most_lines_are_back_or_have_moved() {
    let mut site = Site::new();
    site.run_for_s(30, &mut |_| Some(5));
    site.run_for_s(60, &mut |to| if to.vlans.outer == 1 { None } else { Some(5) });
    let mut partly =
        |to: Attachment| if to.vlans.outer == 1 && to.mac.0[5] < 40 { None } else { Some(5) };
    site.run_for_s(20, &mut partly);
    let summary = site.judge(host(1, 3)).summary;
    assert!(summary.starts_with("40 of 100 lines at port1.1 "), "{summary}");

    for number in 0..40 {
        let moved = Attachment { vlans: Vlans { outer: 3, inner: 0 }, ..host(1, number) };
        site.apply(SessionOp::LeaseGrant(LeaseGrant::new(moved, 86_400)));
    }
    site.run_for_s(30, &mut partly);
    site.remove_stale_lines();
    assert!(site.survey().places.values().all(|place| place.silent == 0));
}

#[test]
fn a_line_keeps_its_loss_across_a_reconnect() {
    let mut site = Site::new();
    let bad = host(1, 1);
    let mut probes = 0;
    site.run_for_s(200, &mut |to| {
        probes += usize::from(to == bad);
        if to == bad && probes % 4 == 0 { None } else { Some(5) }
    });
    site.end_session(bad);
    site.apply(SessionOp::LeaseGrant(LeaseGrant::new(bad, 86_400)));
    site.run_for_s(15, &mut |_| Some(5));
    assert_eq!(site.judge(bad).fault, LineFault::Loses);
}

#[test]
fn a_router_that_ignores_probes_counts_in_no_figure() {
    let mut site = Site::new();
    site.bps = 10_000;
    site.run_for_s(30, &mut |to| if to == host(1, 1) { None } else { Some(5) });
    site.run_for_s(120, &mut |to| {
        if to == host(1, 1) || to == host(1, 2) { None } else { Some(5) }
    });
    for number in [1, 2] {
        let line = site.judge(host(1, number));
        assert_eq!((line.fault, line.loss_permille), (LineFault::NotMeasurable, None));
    }
    let place = &site.survey().places["port1.1"];
    assert_eq!((place.lines, place.silent, place.loss_permille), (98, 0, 0));
}

#[test]
fn latency_that_rises_while_the_line_is_busy_is_queueing() {
    let mut site = Site::new();
    site.run_for_s(30, &mut |_| Some(9));
    site.bps = 1_000_000;
    site.run_for_s(40, &mut |to| Some(if to == host(1, 1) { 180 } else { 12 }));
    assert_eq!(
        site.judge(host(1, 1)).summary,
        "Latency rises from 9 to 180 ms while this line is busy."
    );
    assert_eq!(site.judge(host(1, 2)).fault, LineFault::None);
}

#[test]
fn a_forged_or_late_reply_is_no_answer_and_a_stall_is_no_loss() {
    let mut site = Site::new();
    site.run_for_s(20, &mut |to| Some(if to == host(1, 1) { 2500 } else { 300 }));
    assert_eq!(site.judge(host(1, 1)).fault, LineFault::NotMeasurable);

    // The daemon stalls while replies are under way.
    site.replies.clear();
    for bytes in site.fixture.until(site.fixture.now.as_ms() + 5000) {
        site.on_probe(&bytes, &mut |to| if to == host(1, 1) { None } else { Some(300) });
    }
    let victim =
        site.fixture.state.sessions_by_attachment(GROUP, &host(1, 1)).next().unwrap().address;
    for _ in 0..20 {
        site.run_for_s(1, &mut |to| if to == host(1, 1) { None } else { Some(300) });
        site.fixture.arp_reply(host(1, 2), victim);
    }
    assert_eq!(site.judge(host(1, 1)).fault, LineFault::NotMeasurable);
    assert_eq!(site.survey().places["port1"].loss_permille, 0);
}

#[test]
fn a_ppp_link_is_measured_by_lcp_echoes() {
    let mut fixture = Fixture::new(10);
    let mut router = PppoeClient::new("right");
    router.connect(&mut fixture);
    fixture.configure(&json!({"line_probes": {"interval_s": 10}}));
    for _ in 0..120 {
        let frames = fixture.until(fixture.now.as_ms() + 493);
        fixture.now = Tick::from_ms(fixture.now.as_ms() + 7);
        let replies = frames.iter().flat_map(|frame| router.on_frame(frame, fixture.now)).collect();
        router.exchange_frames(&mut fixture, replies);
    }
    let times =
        Vec::from_iter(fixture.counters.take_echoes().into_iter().map(|Echo(_, rtt_ms)| rtt_ms));
    assert_eq!(times, [Some(7); 5]);
}
