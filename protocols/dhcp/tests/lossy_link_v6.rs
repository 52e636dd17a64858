//! Simulates DHCPv6 clients and a server over a link that drops, duplicates, delays and reorders packets, with slow
//! commits, lost outcomes and failovers. Each run is determined by its seed.
//!
//! Invariants: an address or prefix has at most one holder, and no REPLY is sent before its lease is committed.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

#[path = "support/faults.rs"]
mod faults;
#[path = "support/table_v6.rs"]
mod table;

use dhcp::v6::client::{self, Client, Event};
use dhcp::v6::wire::{ALL_SERVERS, Message, MessageType};
use dhcp::v6::{Action, Commit, Datagram, LinkConfig, Outcome, Pool, Server};
use dhcp::{ClientKey, Token};
use faults::{Faults, QUIET_AT_MS};
use model::{Attachment, Ipv6Net, MacAddr, PortId, Vlans};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;
use table::LeaseTable;

const CLIENTS: usize = 14;
const END_AT_MS: u64 = 700_000;
const COMMIT_MS_MAX: u64 = 20;
/// Interval between failovers.
const TAKEOVER_MS: u64 = 45_000;

enum SimEvent {
    ToServer {
        client: usize,
        payload: Vec<u8>,
    },
    ToClient {
        client: usize,
        payload: Vec<u8>,
    },
    Apply {
        owner: u64,
        token: Token,
        request: Commit,
    },
    Outcome {
        owner: u64,
        token: Token,
        outcome: Outcome,
    },
    Wake {
        client: usize,
    },
    /// The client powers off, with or without a RELEASE, and starts again.
    Restart {
        client: usize,
    },
    Start {
        client: usize,
    },
    Takeover,
}

struct Sim {
    link: Faults<SimEvent>,
    cfg: LinkConfig,
    table: LeaseTable,
    server: Server,
    owner: u64,
    clients: Vec<Client>,
    held: BTreeMap<usize, Vec<Ipv6Net>>,
    /// The next timer of each client.
    wakes: BTreeMap<usize, u64>,
}

impl Sim {
    fn new(seed: u64) -> Self {
        let pool = |net: &str, len| Some(Pool { net: net.parse().unwrap(), len });
        let cfg = LinkConfig {
            server_id: b"cluster".to_vec(),
            on_link: "2001:db8:70::/64".parse().ok(),
            addresses: pool("2001:db8:70::100/124", 128),
            prefixes: pool("2001:db8:7000::/52", 56),
            preferred_s: 16,
            valid_s: 20,
            dns: vec![],
            domain: String::new(),
            rapid_commit: true,
            is_routed: false,
            signer: None,
            captive_portal: String::new(),
        };
        let mut sim = Self {
            link: Faults::new(seed),
            table: LeaseTable::new(&cfg),
            cfg,
            server: Server::new(),
            owner: 0,
            clients: vec![],
            held: BTreeMap::new(),
            wakes: BTreeMap::new(),
        };
        for client in 0..CLIENTS {
            let fresh = sim.client(client);
            sim.clients.push(fresh);
            let (start, restart) = (sim.link.below(1_000), 5_000 + sim.link.below(60_000));
            sim.link.after(start, SimEvent::Start { client });
            sim.link.after(restart, SimEvent::Restart { client });
        }
        sim.link.after(TAKEOVER_MS, SimEvent::Takeover);
        sim
    }

    fn client(&mut self, client: usize) -> Client {
        let seed = self.link.below(u64::MAX);
        let cfg = client::Config {
            rapid_commit: client.is_multiple_of(2),
            initial_retry: Duration::from_millis(500),
            renew_retry_min: Duration::from_secs(1),
            ..client::Config::new(key(client).client_id)
        };
        Client::new(cfg, seed)
    }

    fn run(&mut self) {
        while let Some(event) = self.link.next(END_AT_MS) {
            self.table.expire(self.link.now());
            self.step(event);
        }
        for client in 0..CLIENTS {
            let held = self.held.get(&client).map_or(0, Vec::len);
            assert_eq!(held, 2, "address and prefix of client {client}, seed {}", self.link.seed);
            for net in &self.held[&client] {
                let holder = self.table.holder(*net).map(|lease| &lease.key);
                assert_eq!(holder, Some(&key(client)), "{net}, seed {}", self.link.seed);
            }
        }
    }

    fn step(&mut self, event: SimEvent) {
        let now = self.link.now();
        match event {
            SimEvent::ToServer { client, payload } => {
                let (src, dst) = (Ipv6Addr::LOCALHOST, ALL_SERVERS);
                let datagram =
                    Datagram { from: key(client).attachment, src, dst, payload: &payload };
                let actions = self.server.on_message(&self.table, &datagram, now, &self.cfg);
                self.run_server_actions(actions);
            }
            SimEvent::ToClient { client, payload } => {
                self.step_client(client, Event::Message(&payload))
            }
            SimEvent::Apply { owner, token, request } => {
                let outcome = self.table.apply(&request, now);
                let ms = 1 + self.link.below(COMMIT_MS_MAX);
                self.link.after(ms, SimEvent::Outcome { owner, token, outcome });
            }
            SimEvent::Outcome { owner, token, outcome } if owner == self.owner => {
                let actions = self.server.on_committed(token, outcome, now, &self.cfg);
                self.run_server_actions(actions);
            }
            SimEvent::Outcome { .. } => self.link.count("outcome for a former owner"),
            SimEvent::Wake { client } if self.wakes.get(&client) == Some(&self.link.now_ms) => {
                self.wakes.remove(&client);
                self.step_client(client, Event::Deadline);
            }
            SimEvent::Wake { .. } => {} // The deadline has moved since.
            SimEvent::Restart { client } => self.restart(client),
            SimEvent::Start { client } => self.step_client(client, Event::Start),
            SimEvent::Takeover => {
                // Fail over to another node, which shares only the replicated state.
                self.owner += 1;
                self.server = Server::new();
                self.link.after(TAKEOVER_MS, SimEvent::Takeover);
            }
        }
    }

    fn restart(&mut self, client: usize) {
        if self.link.now_ms >= QUIET_AT_MS {
            return;
        }
        self.held.remove(&client);
        if self.link.chance(50) {
            self.step_client(client, Event::Release);
            self.link.count("release");
        } else {
            self.link.count("power loss");
        }
        self.clients[client] = self.client(client);
        // Stay off until every copy of the RELEASE has arrived. This is often longer than the lease.
        let off = 2_000 + self.link.below(30_000);
        self.link.after(off, SimEvent::Start { client });
        let again = off + 3_000 + self.link.below(60_000);
        self.link.after(again, SimEvent::Restart { client });
    }

    fn step_client(&mut self, client: usize, event: Event<'_>) {
        let now = self.link.now();
        for action in self.clients[client].step(event, now) {
            match action {
                client::Action::Send(payload) => {
                    self.link.send(|| SimEvent::ToServer { client, payload: payload.clone() });
                }
                client::Action::Bound { address, prefix, .. } => {
                    self.link.count("bound");
                    let nets: Vec<_> =
                        address.map(Ipv6Net::host).into_iter().chain(prefix).collect();
                    for (other, held) in self.held.iter().filter(|(other, _)| **other != client) {
                        let is_shared = nets.iter().any(|net| held.contains(net));
                        assert!(
                            !is_shared,
                            "{nets:?} of {client} and {other}, seed {}",
                            self.link.seed
                        );
                    }
                    self.held.insert(client, nets);
                }
                client::Action::Lost => {
                    self.link.count("lost");
                    self.held.remove(&client);
                }
            }
        }
        if let Some(at) = self.clients[client].deadline() {
            let at_ms = at.as_ns().div_ceil(1_000_000).max(self.link.now_ms);
            if self.wakes.insert(client, at_ms) != Some(at_ms) {
                self.link.after(at_ms - self.link.now_ms, SimEvent::Wake { client });
            }
        }
    }

    fn run_server_actions(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Reply { to, payload } => {
                    let client = usize::from(to.attachment.mac.0[5]);
                    self.check_reply(client, &payload);
                    self.link.send(|| SimEvent::ToClient { client, payload: payload.clone() });
                }
                Action::Commit { token, request } => self.commit(token, request),
                Action::Drop(reason) => self.link.count(reason.label()),
            }
        }
    }

    fn commit(&mut self, token: Token, request: Commit) {
        let owner = self.owner;
        let ms = 1 + self.link.below(COMMIT_MS_MAX);
        if self.link.chance(5) {
            self.link.count("unknown outcome");
            self.link.after(ms, SimEvent::Outcome { owner, token, outcome: Outcome::Unknown });
            if self.link.chance(50) {
                return; // The command is not applied either.
            }
        }
        self.link.after(ms, SimEvent::Apply { owner, token, request });
    }

    fn check_reply(&mut self, client: usize, payload: &[u8]) {
        let message = Message::decode(payload).unwrap();
        if message.kind != MessageType::Reply {
            return self.link.count("advertise");
        }
        for ia in message.options.ias().unwrap() {
            if ia.status.is_some() {
                self.link.count("refused association");
            }
            for lease in ia.leases.iter().filter(|lease| lease.valid_s > 0) {
                let holder = self.table.holder(lease.net).map(|lease| &lease.key);
                let at = (self.link.now_ms, self.link.seed);
                assert_eq!(holder, Some(&key(client)), "REPLY without a lease, {at:?}");
            }
        }
    }
}

fn key(client: usize) -> ClientKey {
    let mac = MacAddr([2, 0, 0, 0, 1, u8::try_from(client).unwrap()]);
    let attachment = Attachment { port: PortId(1), vlans: Vlans::NONE, mac };
    ClientKey { attachment, client_id: [&[0, 3, 0, 1][..], &mac.0].concat() }
}

#[test]
fn leases_are_unique_and_all_clients_bind_after_faults_end() {
    let mut seen = BTreeMap::new();
    for seed in 1..=8 {
        let mut sim = Sim::new(seed);
        sim.run();
        for (event, count) in sim.link.seen {
            *seen.entry(event).or_insert(0) += count;
        }
    }
    // Check that the simulation exercised each case.
    for event in [
        "bound",
        "lost",
        "advertise",
        "release",
        "power loss",
        "refused association",
        "unknown outcome",
        "outcome for a former owner",
        "commit_pending",
    ] {
        assert!(seen.get(event).is_some_and(|&n| n > 0), "{event} never happened: {seen:?}");
    }
}
