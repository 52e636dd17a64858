//! The traffic of households: packets of all sizes, in trains, of conversations that begin and end.
//!
//! Each subscriber has one conversation at a time, and begins the next when that ends. The subscribers take turns. In a
//! *turn*, a subscriber sends a train of packets and gets one in reply.

mod mix;
mod packet;
mod path;

pub use path::{Path, while_routes_change};

use crate::frames::{Access, BLOCK_PORTS, End, Framing, Mix, Subscriber};
use crate::gateway::Direction;
use mix::{CLASSES, Class, Service};
use packet::{ACK, FIN, Packet, SYN};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The subscribers of a gateway that carries this traffic: half of them behind NAT, all with IPv6.
pub const ACCESS: Access = Access { framing: Framing::Pppoe, nat: true, mix: Mix::Provider };

/// The packets of a full turn, in both directions together.
const TURN_PACKETS: u32 = 12;
/// The packets of each subscriber's two opening turns.
const OPENING_PACKETS: u32 = 4;
/// The most turns in a window.
const WINDOW_TURNS: usize = 1000;
const PACKET_BYTES_MAX: u32 = 1492;
/// The size of an acknowledgement other than TCP's.
const ACK_BYTES: u32 = 64;
const IPV6_PERCENT: u32 = 45;
/// One in so many conversations is an upload.
const UPLOAD_ONE_IN: u32 = 8;
const SERVERS: u16 = 16_384;
const RESOLVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 53);

/// Returns an address in a /24 of its own. These are spread over 11.0.0.0 to 98.255.255.255.
fn server4(n: u16) -> Ipv4Addr {
    let network = (11 << 16) + u32::from(n) * 331 % (88 << 16);
    Ipv4Addr::from(network << 8 | 1)
}

/// The packets of some subscribers' turns. Those for the subscribers are replies, and so must be sent second.
#[derive(Default)]
pub struct Window {
    up: Vec<Packet>,
    down: Vec<Packet>,
}

impl Window {
    fn of(&self, direction: Direction) -> &[Packet] {
        match direction {
            Direction::Up => &self.up,
            Direction::Down => &self.down,
        }
    }

    /// Returns the number of packets in a direction.
    pub fn packets(&self, direction: Direction) -> u64 {
        self.of(direction).len() as u64
    }

    /// Returns the bytes of the IP packets in a direction.
    pub fn bytes(&self, direction: Direction) -> u64 {
        self.of(direction).iter().map(|packet| u64::from(packet.bytes())).sum()
    }
}

/// A subscriber's current conversation.
struct Conversation {
    subscriber: Subscriber,
    class: Class,
    inside: End,
    far: End,
    /// The direction of its large packets.
    data: Direction,
    /// The packets that it has yet to send, in both directions together.
    left: u32,
    has_begun: bool,
    /// TCP's next sequence numbers.
    up_seq: u32,
    down_seq: u32,
}

impl Conversation {
    /// Adds the packets of the next turn, at most `packets_max` of them.
    fn take_turn(&mut self, packets_max: u32, window: &mut Window) {
        let is_tcp = self.class.service == Service::Tcp;
        let mean_bytes = self.class.packet_bytes;
        if !self.has_begun || (is_tcp && self.left == 2) {
            let flags = if self.has_begun { FIN | ACK } else { SYN };
            let bytes = if is_tcp { 0 } else { mean_bytes };
            self.send(Direction::Up, flags, bytes, window);
            self.send(Direction::Down, flags | ACK, bytes, window);
            self.has_begun = true;
            return;
        }

        // TCP keeps two packets for its FINs.
        let packets = packets_max.min(if is_tcp { self.left - 2 } else { self.left });
        // The largest means leave room for fewer acknowledgements.
        let acks = (packets / if mean_bytes > 1000 { 6 } else { 3 }).max(1);
        let data_bytes = (packets * mean_bytes - acks * ACK_BYTES) / (packets - acks);
        for direction in [Direction::Up, Direction::Down] {
            let (count, bytes) = if direction == self.data {
                (packets - acks, data_bytes.min(PACKET_BYTES_MAX))
            } else {
                (acks, if is_tcp { 0 } else { ACK_BYTES })
            };
            for _ in 0..count {
                self.send(direction, ACK, bytes, window);
            }
        }
    }

    /// Adds a packet of this size, or of the size of its headers if that is more.
    fn send(&mut self, direction: Direction, flags: u8, bytes: u32, window: &mut Window) {
        let (seq, ack, packets) = match direction {
            Direction::Up => (&mut self.up_seq, self.down_seq, &mut window.up),
            Direction::Down => (&mut self.down_seq, self.up_seq, &mut window.down),
        };
        let service = self.class.service;
        let mut packet = Packet {
            subscriber: self.subscriber,
            service,
            direction,
            inside: self.inside,
            far: self.far,
            flags,
            seq: *seq,
            ack: if flags == SYN { 0 } else { ack },
            payload_bytes: 0,
        };
        packet.payload_bytes = bytes.saturating_sub(packet.bytes());
        *seq = seq.wrapping_add(packet.payload_bytes + u32::from(flags & (SYN | FIN) != 0));
        packets.push(packet);
        self.left -= 1;
    }
}

/// An endless stream of traffic, which is the same in every run.
pub struct Households {
    random: Pcg64,
    /// One for each subscriber, in the order of their turns.
    conversations: Vec<Conversation>,
    /// Whose turn is next.
    next: usize,
}

impl Households {
    /// Returns the traffic of this many subscribers.
    pub fn new(subscribers: usize) -> Self {
        let mut random = Pcg64::seed_from_u64(1);
        let mut conversations = Vec::new();
        for subscriber in (0..subscribers).map(Subscriber::nth) {
            // At any moment, most subscribers are somewhere inside one of the rare long conversations.
            let class = draw(&mut random, |class| u64::from(class.flows) * u64::from(turns(class)));
            let mut conversation = begin(subscriber, class, 0, &mut random);
            let turns_left = random.random_range(0..turns(&class));
            conversation.left = OPENING_PACKETS + packets_in(turns_left, class.service);
            conversations.push(conversation);
        }
        conversations.shuffle(&mut random);
        Self { random, conversations, next: 0 }
    }

    /// Returns the windows that open every subscriber's conversation. They come before all others.
    pub fn opening(&mut self) -> Vec<Window> {
        // The first turn is the handshake, and the second fills a gateway's caches.
        let windows = 2 * self.conversations.len().div_ceil(WINDOW_TURNS);
        (0..windows).map(|_| self.window_of(2)).collect()
    }

    /// Returns the next packets.
    pub fn window(&mut self) -> Window {
        self.window_of(TURN_PACKETS)
    }

    /// Gives each subscriber at most one turn, because its next packets depend on the replies.
    fn window_of(&mut self, turn_packets: u32) -> Window {
        let mut window = Window::default();
        let end = self.conversations.len().min(self.next + WINDOW_TURNS);
        for conversation in &mut self.conversations[self.next..end] {
            if conversation.left == 0 {
                let class = draw(&mut self.random, |class| class.flows.into());
                let port = conversation.inside.port().wrapping_add(1);
                *conversation = begin(conversation.subscriber, class, port, &mut self.random);
            }
            conversation.take_turn(turn_packets, &mut window);
        }
        self.next = end % self.conversations.len();
        window
    }
}

/// Returns the number of turns that a conversation of this class takes.
fn turns(class: &Class) -> u32 {
    // The first turn has two packets, and so has the last turn of TCP.
    let short_turns = if class.service == Service::Tcp { class.packets.min(2) } else { 1 };
    short_turns + (2 * (class.packets - short_turns)).div_ceil(TURN_PACKETS)
}

/// Returns the packets in the last turns of a long conversation.
fn packets_in(turns: u32, service: Service) -> u32 {
    if service == Service::Tcp && turns > 0 {
        return (turns - 1) * TURN_PACKETS + 2;
    }
    turns * TURN_PACKETS
}

fn draw(random: &mut Pcg64, weight: impl Fn(&Class) -> u64) -> Class {
    *CLASSES.choose_weighted(random, weight).unwrap_or(&CLASSES[0])
}

/// Returns a new conversation. Its port is inside the subscriber's block, which every NAT then preserves, so that the
/// replies can be built in advance.
fn begin(subscriber: Subscriber, class: Class, port: u16, random: &mut Pcg64) -> Conversation {
    let first_port = subscriber.block(ACCESS).map_or(32_768, |block| block.first_port);
    let may_be_ipv6 = matches!(class.service, Service::Tcp | Service::Udp | Service::Dns);
    let server = random.random_range(0..SERVERS);
    let (inside, far): (IpAddr, IpAddr) = if may_be_ipv6 && random.random_ratio(IPV6_PERCENT, 100) {
        let server = if class.service == Service::Dns { 53 } else { server };
        let far = Ipv6Addr::new(0x3fff, server % 4096, server, 0, 0, 0, 0, 1);
        (subscriber.address6().into(), far.into())
    } else {
        let far = match class.service {
            Service::Dns => RESOLVER,
            // Neighbours cannot have tunnels to one server.
            Service::Esp => server4(subscriber.0),
            Service::Tcp | Service::Udp | Service::Icmp => server4(server),
        };
        (subscriber.address(ACCESS).into(), far.into())
    };
    let is_upload = random.random_ratio(1, UPLOAD_ONE_IN);
    Conversation {
        subscriber,
        class,
        inside: (inside, first_port + port % BLOCK_PORTS).into(),
        far: (far, if class.service == Service::Dns { 53 } else { 443 }).into(),
        data: if is_upload { Direction::Up } else { Direction::Down },
        left: 2 * class.packets,
        has_begun: false,
        up_seq: random.random(),
        down_seq: random.random(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::track::precise;

    #[test]
    fn the_traffic_has_the_published_means() {
        let mut households = Households::new(20_000);
        households.opening();
        let mut packets = Vec::new();
        for _ in 0..60 {
            let window = households.window();
            packets.extend(window.up.into_iter().chain(window.down));
        }
        let share = |is: fn(&Packet) -> bool| {
            precise(packets.iter().filter(|packet| is(packet)).count() as u64)
                / precise(packets.len() as u64)
        };
        let bytes: u64 = packets.iter().map(|packet| u64::from(packet.bytes())).sum();
        let syns = share(|packet| packet.service == Service::Tcp && packet.flags & SYN != 0);
        let tcp = share(|packet| packet.service == Service::Tcp);
        let other = share(|packet| matches!(packet.service, Service::Icmp | Service::Esp));
        for (name, got, published) in [
            ("bytes of a packet", precise(bytes) / precise(packets.len() as u64), 870.6),
            ("share of TCP", tcp, 0.8351),
            ("share of other protocols", other, 0.0048),
            ("packets of a TCP flow", tcp / syns, 121.9),
            ("share of DNS", share(|packet| packet.service == Service::Dns), 0.1601 * 0.024_691),
        ] {
            assert!((got / published - 1.0).abs() < 0.15, "{name}: {got}, not {published}");
        }
    }
}
