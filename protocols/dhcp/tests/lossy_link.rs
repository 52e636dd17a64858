//! Simulates DHCPv4 clients and a server over a link that drops, duplicates, delays and reorders packets, with slow
//! commits, lost outcomes and failovers. Each run is determined by its seed.
//!
//! Invariants: an address has at most one holder, and no ACK is sent before its lease is committed.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

#[path = "support/faults.rs"]
mod faults;
#[path = "support/table.rs"]
mod table;

use dhcp::client::{self, Client, Event};
use dhcp::wire::{Message, MessageType};
use dhcp::{Action, ClientKey, Commit, Leases, Outcome, PoolConfig, Server, Token};
use faults::{Faults, QUIET_AT_MS};
use model::{Attachment, MacAddr, PortId, Vlans};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use table::LeaseTable;

const CLIENTS: usize = 20;
const END_AT_MS: u64 = 700_000;
const COMMIT_MS_MAX: u64 = 20;
/// Interval between failovers.
const TAKEOVER_MS: u64 = 45_000;

enum SimEvent {
    ToServer {
        client: usize,
        payload: Vec<u8>,
        dst_ip: Ipv4Addr,
    },
    ToClient {
        mac: MacAddr,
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
    cfg: PoolConfig,
    table: LeaseTable,
    server: Server,
    owner: u64,
    clients: Vec<Client>,
    held: BTreeMap<usize, Ipv4Addr>,
    /// The next timer of each client.
    wakes: BTreeMap<usize, u64>,
}

impl Sim {
    fn new(seed: u64, prefix_pool: &str) -> Self {
        let cfg = PoolConfig {
            range: prefix_pool.parse().unwrap(),
            extra_ranges: Vec::new(),
            prefix_len: 24,
            gateway: Ipv4Addr::new(10, 70, 0, 1),
            dns: vec![Ipv4Addr::new(192, 0, 2, 53)],
            lease_s: 20,
            first_lease_s: None,
            mtu: 1500,
            domain: String::new(),
            custom_options: Default::default(),
            relays: Default::default(),
            signer: None,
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
            let fresh = sim.client(client, None);
            sim.clients.push(fresh);
            let (start, restart) = (sim.link.below(1_000), 5_000 + sim.link.below(60_000));
            sim.link.after(start, SimEvent::Start { client });
            sim.link.after(restart, SimEvent::Restart { client });
        }
        sim.link.after(TAKEOVER_MS, SimEvent::Takeover);
        sim
    }

    fn client(&mut self, client: usize, previous: Option<Ipv4Addr>) -> Client {
        let seed = self.link.below(u64::MAX);
        Client::new(
            client::Config {
                client_id: if client.is_multiple_of(2) { vec![] } else { mac(client).0.to_vec() },
                initial_retry: Duration::from_millis(500),
                renew_retry_min: Duration::from_secs(1),
                broadcast_flag: client.is_multiple_of(3),
                previous,
                ..client::Config::new(mac(client))
            },
            seed,
        )
    }

    fn run(&mut self) {
        while let Some(event) = self.link.next(END_AT_MS) {
            self.table.expire(self.link.now());
            self.step(event);
        }
        for client in 0..CLIENTS {
            let key = self.key(client);
            let lease = self.table.by_client(&key).map(|lease| lease.address);
            let held = self.held.get(&client).copied();
            assert!(held.is_some(), "client {client} has no address, seed {}", self.link.seed);
            assert_eq!(lease, held, "client {client}, seed {}", self.link.seed);
        }
    }

    fn step(&mut self, event: SimEvent) {
        let now = self.link.now();
        match event {
            SimEvent::ToServer { client, payload, dst_ip } => {
                let from = self.key(client).attachment;
                let actions =
                    self.server.on_message(&self.table, &payload, from, dst_ip, now, &self.cfg);
                self.run_server_actions(actions);
            }
            SimEvent::ToClient { mac: to, payload } => {
                for client in 0..CLIENTS {
                    if to == mac(client) || to.is_multicast() {
                        self.step_client(client, Event::Message(&payload));
                    }
                }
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
            SimEvent::Takeover => self.take_over(),
        }
    }

    fn restart(&mut self, client: usize) {
        if self.link.now_ms >= QUIET_AT_MS {
            return;
        }
        let held = self.held.remove(&client);
        let mut previous = None;
        if self.link.chance(50) {
            self.step_client(client, Event::Release);
            self.link.count("release");
        } else {
            previous = held.filter(|_| self.link.below(2) == 0);
            self.link.count(if previous.is_some() { "reboot" } else { "power loss" });
        }
        self.clients[client] = self.client(client, previous);
        // Stay off until every copy of the RELEASE has arrived, since a late one would end the next lease. This is
        // often longer than the lease.
        let off = 2_000 + self.link.below(30_000);
        self.link.after(off, SimEvent::Start { client });
        let again = off + 3_000 + self.link.below(60_000);
        self.link.after(again, SimEvent::Restart { client });
    }

    /// Fails over to another node, which shares only the replicated state.
    fn take_over(&mut self) {
        self.owner += 1;
        if self.owner.is_multiple_of(2) {
            self.server.clear();
        } else {
            self.server = Server::new();
        }
        self.link.after(TAKEOVER_MS, SimEvent::Takeover);
    }

    fn step_client(&mut self, client: usize, event: Event<'_>) {
        let now = self.link.now();
        let actions = self.clients[client].step(event, now);
        for action in actions {
            match action {
                client::Action::Send { payload, dst_ip, .. } => {
                    self.link.send(|| SimEvent::ToServer {
                        client,
                        payload: payload.clone(),
                        dst_ip,
                    });
                }
                client::Action::Bound { address, .. } => {
                    self.link.count("bound");
                    self.held.insert(client, address);
                    let holders: Vec<_> =
                        self.held.iter().filter(|(_, a)| **a == address).map(|(c, _)| *c).collect();
                    let (at, seed) = (self.link.now_ms, self.link.seed);
                    assert_eq!(holders, [client], "{address} at {at} ms, seed {seed}");
                }
                client::Action::Lost => {
                    self.link.count("lost");
                    self.held.remove(&client);
                }
            }
        }
        assert_eq!(self.clients[client].address(), self.held.get(&client).copied());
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
                    self.check_reply(&payload);
                    self.link.send(|| SimEvent::ToClient { mac: to.mac, payload: payload.clone() });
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
            // The command is applied late, and its outcome no longer matches a token.
        }
        self.link.after(ms, SimEvent::Apply { owner, token, request });
    }

    fn check_reply(&mut self, payload: &[u8]) {
        let message = Message::decode(payload).unwrap();
        match message.kind {
            MessageType::Ack => {
                let lease = self.table.by_address(message.yiaddr);
                let holder = lease.map(|lease| lease.key.attachment.mac);
                assert_eq!(
                    holder,
                    Some(message.chaddr),
                    "ACK without a lease, seed {}",
                    self.link.seed
                );
            }
            MessageType::Nak => self.link.count("nak"),
            MessageType::Offer => self.link.count("offer"),
            MessageType::Discover
            | MessageType::Request
            | MessageType::Decline
            | MessageType::Release
            | MessageType::Inform
            | MessageType::ForceRenew => panic!("a server sent {:?}", message.kind),
        }
    }

    fn key(&self, client: usize) -> ClientKey {
        let attachment = Attachment { port: PortId(1), vlans: Vlans::NONE, mac: mac(client) };
        let client_id = if client.is_multiple_of(2) { vec![] } else { attachment.mac.0.to_vec() };
        ClientKey { attachment, client_id }
    }
}

fn mac(client: usize) -> MacAddr {
    MacAddr([2, 0, 0, 0, 1, u8::try_from(client).unwrap()])
}

#[test]
fn addresses_are_unique_and_all_clients_bind_after_faults_end() {
    let mut seen = BTreeMap::new();
    for seed in 1..=8 {
        let mut sim = Sim::new(seed, "10.70.0.100-10.70.0.122");
        sim.run();
        for (event, count) in sim.link.seen {
            *seen.entry(event).or_insert(0) += count;
        }
    }
    // Check that the simulation exercised each case.
    for event in [
        "bound",
        "lost",
        "nak",
        "offer",
        "release",
        "reboot",
        "power loss",
        "unknown outcome",
        "outcome for a former owner",
        "commit_pending",
        "unknown_client",
    ] {
        assert!(seen.get(event).is_some_and(|&n| n > 0), "{event} never happened: {seen:?}");
    }
}

#[test]
fn exactly_sufficient_pool_is_fully_used() {
    for seed in 1..=3 {
        Sim::new(seed, "10.70.0.100-10.70.0.119").run();
    }
}
