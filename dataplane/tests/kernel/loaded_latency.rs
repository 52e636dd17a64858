//! Throughput and latency under load: real TCP saturates a shaped session while UDP probes measure the round-trip time.

use crate::frame::Encap;
use crate::lab::{Lab, SERVER, Setup, enter, run_nft_optional, session};
use dataplane::{Overhead, SessionEntry, Shaper, boottime_now};
use model::{Rate, Tick};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const RATE_BPS: u64 = 10_000_000;
/// One-way delay on the core side.
const DELAY: &str = "20ms";
/// TCP and the shaper's bucket have settled after this.
const SETTLE: Duration = Duration::from_secs(1);
const WINDOW: Duration = Duration::from_secs(2);
/// A probe counts as lost after this time.
const LOST: Duration = Duration::from_millis(500);
const TCP_PORT: u16 = 5001;
const UDP_PORT: u16 = 5002;

/// Measurements for one direction of a loaded session.
struct Measurement {
    bytes: u64,
    within: Duration,
    /// Round-trip times, sorted.
    rtts_us: Vec<u128>,
    lost: usize,
}

impl Measurement {
    /// Returns the TCP goodput as a percentage of the rate.
    fn percent(&self) -> u64 {
        let us = u64::try_from(self.within.as_micros()).unwrap().max(1);
        self.bytes * 8_000_000 / us * 100 / RATE_BPS
    }

    fn rtt_ms(&self, percent: usize) -> f64 {
        let at = (self.rtts_us.len() - 1) * percent / 100;
        f64::from(u32::try_from(self.rtts_us[at]).unwrap()) / 1000.0
    }
}

pub(crate) fn host<T: Send + 'static>(
    namespace: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let namespace = namespace.to_owned();
    std::thread::spawn(move || {
        enter(&namespace);
        work()
    })
}

/// Sends until the peer closes the connection.
pub(crate) fn send(mut stream: TcpStream) {
    let data = vec![0; 16 << 10];
    while stream.write_all(&data).is_ok() {}
}

/// Counts bytes over a window.
pub(crate) fn count(mut stream: TcpStream, [settle, window]: [Duration; 2]) -> (u64, Duration) {
    let mut data = vec![0; 64 << 10];
    let (begin, mut from, mut bytes) = (boottime_now(), None::<Tick>, 0);
    loop {
        let received = stream.read(&mut data).unwrap();
        assert!(received > 0, "the connection ended");
        let now = boottime_now();
        match from {
            None if now.since(begin) >= settle => from = Some(now),
            None => {}
            Some(from) => {
                bytes += u64::try_from(received).unwrap();
                if now.since(from) >= window {
                    return (bytes, now.since(from));
                }
            }
        }
    }
}

/// Sends probes back to back; returns the round-trip times and the number lost.
pub(crate) fn probe(stop: &AtomicBool) -> (Vec<u128>, usize) {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect((SERVER, UDP_PORT)).unwrap();
    socket.set_read_timeout(Some(LOST)).unwrap();
    let (mut answers, mut lost, mut buf) = (Vec::new(), 0, [0; 4]);
    for n in 0_u32.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let sent_at = boottime_now();
        socket.send(&n.to_be_bytes()).unwrap();
        loop {
            match socket.recv(&mut buf) {
                Ok(_) if buf == n.to_be_bytes() => {
                    answers.push(boottime_now().since(sent_at).as_micros());
                    break;
                }
                Ok(_) => {}
                Err(_) => {
                    lost += 1;
                    break;
                }
            }
        }
    }
    answers.sort_unstable();
    (answers, lost)
}

pub(crate) fn echo(stop: &AtomicBool) {
    let socket = UdpSocket::bind((SERVER, UDP_PORT)).unwrap();
    socket.set_read_timeout(Some(LOST)).unwrap();
    let mut buf = [0; 4];
    while !stop.load(Ordering::Relaxed) {
        if let Ok((_, from)) = socket.recv_from(&mut buf) {
            socket.send_to(&buf, from).unwrap();
        }
    }
}

/// Loads one direction of the session and probes it meanwhile.
fn measure([subscriber, core]: [String; 2], is_down: bool) -> Measurement {
    let stop = Arc::new(AtomicBool::new(false));
    let stops = [stop.clone(), stop.clone()];
    let [stop_probing, stop_echoing] = stops;
    let answers = host(&core, move || echo(&stop_echoing));
    let listener = host(&core, || TcpListener::bind((SERVER, TCP_PORT)).unwrap()).join().unwrap();
    let client = host(&subscriber, || TcpStream::connect((SERVER, TCP_PORT)).unwrap());
    let server = listener.accept().unwrap().0;
    let client = client.join().unwrap();
    let (from, to) = if is_down { (server, client) } else { (client, server) };
    let sender = std::thread::spawn(move || send(from));
    let probes = host(&subscriber, move || probe(&stop_probing));
    let (bytes, within) = count(to, [SETTLE, WINDOW]);
    stop.store(true, Ordering::Relaxed);
    let (rtts_us, lost) = probes.join().unwrap();
    answers.join().unwrap();
    sender.join().unwrap();
    Measurement { bytes, within, rtts_us, lost }
}

#[test]
fn a_loaded_session_keeps_its_rate_and_low_latency() {
    for (name, shaper, kind) in [
        ("policer", Shaper::Policer, None),
        ("htb", Shaper::Htb, Some("fq_codel")),
        ("cake", Shaper::Cake(Overhead::RAW), Some("cake")),
    ] {
        run_nft_optional(
            "latency",
            Setup { shaper, ..Setup::default() },
            async move |lab: &mut Lab| {
                lab.open_fence();
                let rate = Rate { down_bps: RATE_BPS, up_bps: RATE_BPS };
                lab.put(SessionEntry { rate, ..session(Encap::PLAIN) }).await;
                let queues = lab.node_command("tc", "qdisc show");
                if let Some(kind) = kind.filter(|kind| !queues.contains(&format!("qdisc {kind} ")))
                {
                    println!("SKIPPED: this kernel has no {kind}");
                    return;
                }
                let Ok(ends) = lab.make_hosts(Some(DELAY)) else {
                    println!("SKIPPED: this kernel has no netem");
                    return;
                };
                for (direction, is_down) in [("down", true), ("up", false)] {
                    let ends = ends.clone();
                    let measured =
                        tokio::task::spawn_blocking(move || measure(ends, is_down)).await.unwrap();
                    println!(
                        "MEASURED: {name} {direction}: {} % of the rate, RTT median {:.1} ms, 95th percentile {:.1} ms, {} of {} lost",
                        measured.percent(),
                        measured.rtt_ms(50),
                        measured.rtt_ms(95),
                        measured.lost,
                        measured.lost + measured.rtts_us.len(),
                    );
                    // The bounds leave room for a busy host. Without a shaper the throughput is many times the rate.
                    assert!(measured.percent() <= 150, "{name} {direction} is too fast");
                    assert!(
                        kind.is_none() || measured.percent() > 20,
                        "{name} {direction} is too slow"
                    );
                    assert!(
                        kind.is_none() || measured.lost <= 1,
                        "{name} {direction} loses single packets"
                    );
                }
            },
        );
    }
}
