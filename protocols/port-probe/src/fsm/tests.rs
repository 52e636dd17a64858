use super::*;
use crate::congestion::UNANSWERED_MAX;
use Evidence::{Confirmed, Heard, Lost, Silent, Unverified};
use model::{GroupId, PortId};

const KEY: [u8; 32] = [7; 32];
const START: Tick = Tick::from_ms(10_000);

fn mac(node: usize) -> MacAddr {
    MacAddr([2, 0, 0, 0, 0, u8::try_from(node).unwrap()])
}

fn prober(node: usize, port: u16) -> Prober {
    let access = (port != 0).then_some((GroupId(1), PortId(port)));
    let endpoint = Endpoint { node: NodeId(node as u64 + 1), access };
    Prober::new(Config { endpoint, key: KEY.to_vec(), nonce: 99 << (node + 50) }, START)
}

/// The active node (0) and the standby (1) on one switch.
struct Site {
    probers: [Prober; 2],
    now: Tick,
    vlans: Vec<Vlans>,
    /// Whether the switch passes a frame between the nodes.
    passes: fn(&Frame<'_>) -> bool,
    /// Whether each node's questions are answered.
    is_answered: [bool; 2],
    heard_at: [Option<Tick>; 2],
    broadcasts: usize,
    /// The nodes that must reply to the active one.
    required: Vec<NodeId>,
    /// The traffic that arrives at the active node in each round.
    arrivals: u32,
    /// The share of the frames to the active node that a full queue drops.
    loss_percent: u64,
    /// The state of the generator that picks these frames.
    seed: u64,
}

impl Site {
    fn new([first, second]: [u16; 2]) -> Self {
        Self {
            probers: [prober(0, first), prober(1, second)],
            now: START,
            vlans: vec![Vlans::NONE],
            passes: |_| true,
            is_answered: [true; 2],
            heard_at: [None; 2],
            broadcasts: 0,
            required: Vec::new(),
            arrivals: 0,
            loss_percent: 0,
            seed: 0,
        }
    }

    /// Returns a site whose nodes hear each other, and whose active node receives traffic.
    fn busy(port: u16) -> Self {
        let mut site = Self { arrivals: 60, ..Self::new([port; 2]) };
        assert_eq!(site.run(2_000), [Confirmed; 2]);
        site
    }

    /// Returns whether the queue towards a node drops the next frame.
    fn drops(&mut self, to: usize) -> bool {
        // Knuth's linear congruential generator.
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        to == 0 && (self.seed >> 33) % 100 < self.loss_percent
    }

    fn deliver(&mut self, to: usize, bytes: &[u8]) {
        let frame = Frame::parse(bytes).unwrap();
        self.broadcasts += usize::from(frame.dst == MacAddr::BROADCAST);
        if (self.passes)(&frame)
            && !self.drops(to)
            && let Received::Request(reply) = self.probers[to]
                .on_frame(&frame, mac(to), |_| Standing::default(), self.now)
                .unwrap()
        {
            self.deliver(1 - to, &reply);
        }
    }

    fn run(&mut self, ms: u64) -> [Evidence; 2] {
        let end = self.now + Duration::from_millis(ms);
        while self.now < end {
            self.now = self.now + ROUND;
            for node in 0..2 {
                let round = Round {
                    mac: mac(node),
                    peers: 1,
                    required: self.required.iter().copied().filter(|_| node == 0).collect(),
                    vlans: self.vlans.clone(),
                    heard_at: self.heard_at[node],
                    expects_answer: node == 0 || self.probers[node].is_core(),
                    arrivals: if node == 0 { self.arrivals } else { 0 },
                    ..Round::default()
                };
                let actions = self.probers[node].round(&round, self.now);
                actions.frames.iter().for_each(|frame| self.deliver(1 - node, frame));
                if actions.asks && self.is_answered[node] && !self.drops(node) {
                    self.heard_at[node] = Some(self.now + Duration::from_millis(1));
                }
            }
        }
        [0, 1].map(|node| self.probers[node].evidence())
    }
}

#[test]
fn when_replies_stop_the_hosts_behind_the_port_decide() {
    // port, whose questions are answered, the evidence after 1.4 s and for the next minute
    let rows = [
        (1, [false, true], [Silent, Heard], "the active node is deaf"),
        (
            1,
            [false, false],
            [Silent, Lost],
            "the same, with subscribers that the standby cannot ask",
        ),
        (1, [true, false], [Heard, Lost], "the standby is deaf"),
        (1, [true, true], [Heard, Heard], "only the probes are lost"),
        (0, [true, false], [Heard, Silent], "the standby's core port is deaf"),
        (0, [true, true], [Heard, Heard], "only the probes on the core are lost"),
    ];
    for (port, is_answered, want, what) in rows {
        let mut site = Site::new([port; 2]);
        assert_eq!(site.run(2_000), [Confirmed; 2], "{what}");
        site.passes = |_| false;
        site.is_answered = is_answered;
        assert_eq!(site.run(1_400), want, "{what}");
        assert!((0..300).all(|_| site.run(200) == want), "{what}");
        site.passes = |_| true;
        assert_eq!(site.run(400), [Confirmed; 2], "{what}");
    }
}

#[test]
fn a_port_that_goes_silent_while_the_other_node_is_away_is_found_too() {
    let mut site = Site::new([1, 1]);
    site.run(1_000);
    site.passes = |_| false;
    assert_eq!(site.run(60_000)[0], Heard);
    site.is_answered[0] = false;
    assert_eq!(site.run(2_400)[0], Silent);
}

#[test]
fn isolated_nodes_are_never_silent_when_their_subscribers_switch_off() {
    let mut site = Site { passes: |_| false, is_answered: [true, false], ..Site::new([1, 1]) };
    assert_eq!(site.run(1_000), [Heard, Unverified]);
    site.is_answered = [false; 2];
    assert!((0..600).all(|_| !site.run(200).contains(&Silent)));
    assert_eq!(site.run(200), [Unverified; 2]);
    site.broadcasts = 0;
    site.run(10_000);
    assert_eq!(site.broadcasts, 20, "one a second from each node");
}

#[test]
fn an_active_port_that_has_never_heard_anything_is_silent_until_it_does() {
    let mut site = Site { passes: |_| false, is_answered: [false; 2], ..Site::new([1, 1]) };
    assert_eq!(site.run(800), [Silent, Unverified]);
    site.is_answered[0] = true;
    assert_eq!(site.run(1_200), [Heard, Unverified]);
}

#[test]
fn a_confirmed_port_sends_no_broadcast() {
    let mut site = Site::new([1, 1]);
    site.run(1_000);
    site.broadcasts = 0;
    site.run(10_000);
    assert_eq!(site.broadcasts, 0);
}

#[test]
fn a_reply_from_another_port_number_confirms_nothing_and_is_reported() {
    let mut site = Site { is_answered: [true, false], ..Site::new([1, 2]) };
    assert_eq!(site.run(5_000), [Heard, Unverified]);
    assert_eq!(site.probers[1].miswired_to(), Some(site.probers[0].config.endpoint));
    site.passes = |_| false;
    site.run(3_000);
    assert_eq!(site.probers[1].miswired_to(), None);
}

#[test]
fn a_vlan_that_a_trunk_lacks_is_reported_whichever_tpid_the_switch_uses() {
    let vlans = [100, 200].map(|outer| Vlans { outer, inner: 7 }).to_vec();
    let switches: [fn(&Frame<'_>) -> bool; 2] =
        [|f| f.vlans.outer == 100 && f.s_tag, |f| f.vlans.outer == 100 && !f.s_tag];
    for passes in switches {
        let mut site = Site { vlans: vlans.clone(), passes, ..Site::new([1, 1]) };
        assert_eq!(site.run(4_000), [Confirmed; 2]);
        assert_eq!(Vec::from_iter(site.probers[1].missing_vlans()), [200]);
        site.passes = |_| true;
        site.run(400);
        assert_eq!(site.probers[1].missing_vlans().count(), 0);
    }
}

#[test]
fn a_switch_that_passes_both_tpids_gives_the_s_tag_in_any_round() {
    for untagged_rounds in 0..4 {
        let mut site = Site::new([1, 1]);
        site.run(untagged_rounds * u64::try_from(ROUND.as_millis()).unwrap());
        site.vlans = vec![Vlans { outer: 100, inner: 7 }];
        site.run(1_000);
        assert_eq!(site.probers.each_ref().map(Prober::s_tag), [Some(true); 2]);
    }
}

#[test]
fn forged_and_replayed_replies_confirm_nothing() {
    let (mut asker, mut other) = (prober(0, 1), prober(1, 1));
    let receive = |prober: &mut Prober, bytes: &[u8], now| {
        prober.on_frame(&Frame::parse(bytes).unwrap(), mac(1), |_| Standing::default(), now)
    };
    let round = Round { mac: mac(0), peers: 1, vlans: vec![Vlans::NONE], ..Round::default() };
    let request = asker.round(&round, START).frames.remove(0);
    assert_eq!(receive(&mut asker, &request, START), Ok(Received::Own));
    let Ok(Received::Request(reply)) = receive(&mut other, &request, START) else { panic!() };
    // Every bit of the source address and of the payload counts.
    for bit in (7 * 8..12 * 8).chain(14 * 8..(14 + 45) * 8) {
        let mut forged = reply.clone();
        forged[bit / 8] ^= 1 << (bit % 8);
        assert!(receive(&mut asker, &forged, START).is_err(), "bit {bit}");
    }
    let late = START + REPLY_AGE_MAX + ROUND;
    assert_eq!(receive(&mut asker, &reply, late), Err(WireError::Stale));
    let mut restarted = Prober::new(Config { nonce: 5, ..asker.config.clone() }, START);
    assert_eq!(receive(&mut restarted, &reply, START), Err(WireError::Stale));
    asker.round(&round, late);
    assert_eq!(asker.evidence(), Unverified);
}

#[test]
fn of_two_nodes_that_have_removed_each_other_exactly_one_leaves() {
    let standing = |is_requester_removed, is_active| Standing {
        is_requester_removed,
        is_active,
        ..Standing::default()
    };
    let (low, high) = (NodeId(1), NodeId(2));
    for (low_is_active, high_is_active) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let leaving = |low_removes, high_removes| {
            let (a, b) =
                (standing(low_removes, low_is_active), standing(high_removes, high_is_active));
            (a.must_leave(low, b, high), b.must_leave(high, a, low))
        };
        assert_eq!(leaving(false, false), (false, false));
        assert_eq!(leaving(true, false), (false, true));
        assert_eq!(leaving(false, true), (true, false));
        let high_stays = high_is_active && !low_is_active;
        assert_eq!(leaving(true, true), (high_stays, !high_stays));
    }
}

#[test]
fn a_reply_does_not_confirm_the_port_while_a_required_node_is_missing() {
    let mut site = Site::new([1, 1]);
    assert_eq!(site.run(1_000), [Confirmed; 2]);
    (site.required, site.is_answered) = (vec![NodeId(2), NodeId(3)], [false; 2]);
    assert_eq!(site.run(1_400), [Silent, Confirmed], "the two are cut off together");
    site.is_answered = [true; 2];
    assert_eq!(site.run(1_400), [Heard, Confirmed], "the third node is");
}

#[test]
fn a_full_port_is_congested_and_never_silent() {
    for port in [0, 1] {
        for loss_percent in [50, 75, 95] {
            for seed in 0..5 {
                let what = format!("port {port}, {loss_percent} % loss, seed {seed}");
                let mut site = Site { loss_percent, seed, ..Site::busy(port) };
                let mut congested_rounds = 0;
                for _ in 0..300 {
                    assert!(!site.run(200).contains(&Silent), "{what}");
                    congested_rounds += u32::from(site.probers[0].is_congested());
                }
                assert!(congested_rounds > 200, "{what}: {congested_rounds}");
                assert!(!site.probers[1].is_congested(), "{what}");

                site.loss_percent = 0;
                assert_eq!(site.run(10_000), [Confirmed; 2], "{what}");
                assert!(!site.probers[0].is_congested(), "{what}");
            }
        }
    }
}

#[test]
fn a_busy_port_that_cannot_send_is_silent_without_delay() {
    for port in [0, 1] {
        let mut site = Site::busy(port);
        site.passes = |frame| frame.src != mac(0);
        site.is_answered[0] = false;
        assert_eq!(site.run(1_400)[0], Silent, "port {port}");
        assert!(!site.probers[0].is_congested(), "port {port}");
    }
}

#[test]
fn a_full_port_that_dies_is_silent_without_delay() {
    for port in [0, 1] {
        let mut site = Site { loss_percent: 75, ..Site::busy(port) };
        site.run(20_000);
        assert!(site.probers[0].is_congested(), "port {port}");
        site.loss_percent = 100;
        site.arrivals = 0;
        assert_eq!(site.run(2_200)[0], Silent, "port {port}");
    }
}

#[test]
fn traffic_does_not_excuse_a_port_on_which_nothing_ever_answers() {
    let mut site = Site { loss_percent: 100, ..Site::busy(0) };
    assert_eq!(site.run(200 * u64::from(UNANSWERED_MAX))[0], Lost);
    assert_eq!(site.run(2_000)[0], Silent);
    assert!(!site.probers[0].is_congested());
}

#[test]
fn the_restart_of_a_peer_is_no_congestion() {
    let mut site = Site::busy(1);
    let phases: [fn(&Frame<'_>) -> bool; 2] = [|_| false, |_| true];
    for passes in phases {
        site.passes = passes;
        for _ in 0..25 {
            site.run(200);
            assert!(!site.probers[0].is_congested());
        }
    }
}

#[test]
fn a_reply_tells_that_the_port_is_impaired() {
    let standing = Standing { is_port_impaired: true, ..Standing::default() };
    let probe = prober(0, 1).request(standing, START);
    assert_eq!(Probe::parse(&probe.emit(&KEY, mac(0)), &KEY, mac(0)), Ok(probe));
}
