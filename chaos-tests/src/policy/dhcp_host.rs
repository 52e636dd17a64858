//! The DHCP host of the policy test.

use dataplane::boottime_now;
use dhcp::client::{Action, Client, Config, Event};
use ether::{Frame, Udp4, ethertype};
use model::{MacAddr, Vlans};
use std::time::Duration;

const CLIENT_PORT: u16 = 68;
const SERVER_PORT: u16 = 67;
/// Initial retransmission timeout.
const RETRY: Duration = Duration::from_millis(500);

pub(super) struct DhcpHost {
    mac: MacAddr,
    client: Client,
}

impl DhcpHost {
    /// Creates an idle client; [`DhcpHost::request_new_lease`] starts it.
    pub(super) fn new(mac: MacAddr) -> Self {
        let cfg = Config { initial_retry: RETRY, ..Config::new(mac) };
        Self { mac, client: Client::new(cfg, 1) }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.client.address().is_some()
    }

    /// Releases any lease and requests a new one. Returns the frames to send.
    pub(super) fn request_new_lease(&mut self) -> Vec<Vec<u8>> {
        [Event::Release, Event::Start].into_iter().flat_map(|event| self.step(event)).collect()
    }

    pub(super) fn on_time(&mut self) -> Vec<Vec<u8>> {
        let is_due = self.client.deadline().is_some_and(|at| at <= boottime_now());
        if is_due { self.step(Event::Deadline) } else { Vec::new() }
    }

    pub(super) fn on_frame(&mut self, frame: &Frame<'_>) -> Vec<Vec<u8>> {
        match Udp4::parse(frame.payload) {
            Ok(Some(udp)) if frame.dst == self.mac && udp.dst_port == CLIENT_PORT => {
                self.step(Event::Message(udp.payload))
            }
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    fn step(&mut self, event: Event<'_>) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        for action in self.client.step(event, boottime_now()) {
            let Action::Send { payload, src_ip: src, dst_ip: dst, .. } = action else { continue };
            let (src_port, dst_port) = (CLIENT_PORT, SERVER_PORT);
            let packet = Udp4 { src, dst, src_port, dst_port, ttl: 64, payload: &payload }.emit();
            let frame = Frame {
                dst: MacAddr::BROADCAST,
                src: self.mac,
                vlans: Vlans::NONE,
                s_tag: false,
                ethertype: ethertype::IPV4,
                payload: &packet,
            };
            frames.push(frame.emit());
        }
        frames
    }
}
