//! Shaping as a customer feels it: TCP of two real kernels loads the session, while short questions want quick answers.

use crate::frame::Wrap;
use crate::lab::{Lab, SERVER, Setup, enter, run_unruled, session};
use dataplane::{Overhead, SessionEntry, Shaper, boottime_now};
use model::{Rate, Tick};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const RATE_BPS: u64 = 10_000_000;
/// One way, on the core's side.
const DELAY: &str = "20ms";
/// TCP and the shaper's bucket have settled after this.
const SETTLE: Duration = Duration::from_secs(1);
const WINDOW: Duration = Duration::from_secs(2);
/// A question without an answer is lost after this.
const LOST: Duration = Duration::from_millis(500);
const TCP_PORT: u16 = 5001;
const UDP_PORT: u16 = 5002;

/// What one direction of a loaded session was like.
struct Felt {
    octets: u64,
    within: Duration,
    /// Times to an answer, in order.
    answers_us: Vec<u128>,
    lost: usize,
}

impl Felt {
    /// Of the rate, in octets of TCP's data.
    fn percent(&self) -> u64 {
        let us = u64::try_from(self.within.as_micros()).unwrap().max(1);
        self.octets * 8_000_000 / us * 100 / RATE_BPS
    }

    fn answer_ms(&self, percent: usize) -> f64 {
        let at = (self.answers_us.len() - 1) * percent / 100;
        f64::from(u32::try_from(self.answers_us[at]).unwrap()) / 1000.0
    }
}

fn host<T: Send + 'static>(
    namespace: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let namespace = namespace.to_owned();
    std::thread::spawn(move || {
        enter(&namespace);
        work()
    })
}

/// Sends until nobody listens any more.
fn send(mut stream: TcpStream) {
    let data = vec![0; 16 << 10];
    while stream.write_all(&data).is_ok() {}
}

/// Counts octets over a window.
fn count(mut stream: TcpStream) -> (u64, Duration) {
    let mut data = vec![0; 64 << 10];
    let (begin, mut from, mut octets) = (boottime_now(), None::<Tick>, 0);
    loop {
        let received = stream.read(&mut data).unwrap();
        assert!(received > 0, "the connection ended");
        let now = boottime_now();
        match from {
            None if now.since(begin) >= SETTLE => from = Some(now),
            None => {}
            Some(from) => {
                octets += u64::try_from(received).unwrap();
                if now.since(from) >= WINDOW {
                    return (octets, now.since(from));
                }
            }
        }
    }
}

/// Asks one short question after the other, each as soon as there is an answer.
fn ask(stop: &AtomicBool) -> (Vec<u128>, usize) {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect((SERVER, UDP_PORT)).unwrap();
    socket.set_read_timeout(Some(LOST)).unwrap();
    let (mut answers, mut lost, mut buf) = (Vec::new(), 0, [0; 4]);
    for n in 0_u32.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let asked = boottime_now();
        socket.send(&n.to_be_bytes()).unwrap();
        loop {
            match socket.recv(&mut buf) {
                Ok(_) if buf == n.to_be_bytes() => {
                    answers.push(boottime_now().since(asked).as_micros());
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

fn answer(stop: &AtomicBool) {
    let socket = UdpSocket::bind((SERVER, UDP_PORT)).unwrap();
    socket.set_read_timeout(Some(LOST)).unwrap();
    let mut buf = [0; 4];
    while !stop.load(Ordering::Relaxed) {
        if let Ok((_, from)) = socket.recv_from(&mut buf) {
            socket.send_to(&buf, from).unwrap();
        }
    }
}

/// Loads one direction of the session, and asks meanwhile.
fn feel([subscriber, core]: [String; 2], is_down: bool) -> Felt {
    let stop = Arc::new(AtomicBool::new(false));
    let stops = [stop.clone(), stop.clone()];
    let [asking, answering] = stops;
    let answers = host(&core, move || answer(&answering));
    let listener = host(&core, || TcpListener::bind((SERVER, TCP_PORT)).unwrap()).join().unwrap();
    let client = host(&subscriber, || TcpStream::connect((SERVER, TCP_PORT)).unwrap());
    let server = listener.accept().unwrap().0;
    let client = client.join().unwrap();
    let (from, to) = if is_down { (server, client) } else { (client, server) };
    let sender = std::thread::spawn(move || send(from));
    let questions = host(&subscriber, move || ask(&asking));
    let (octets, within) = count(to);
    stop.store(true, Ordering::Relaxed);
    let (answers_us, lost) = questions.join().unwrap();
    answers.join().unwrap();
    sender.join().unwrap();
    Felt { octets, within, answers_us, lost }
}

#[test]
fn a_loaded_session_has_its_rate_and_quick_answers() {
    for (name, shaper, kind) in [
        ("policer", Shaper::Policer, None),
        ("htb", Shaper::Htb, Some("fq_codel")),
        ("cake", Shaper::Cake(Overhead::RAW), Some("cake")),
    ] {
        run_unruled("felt", Setup { shaper, ..Setup::default() }, async move |lab: &mut Lab| {
            lab.open_fence();
            let rate = Rate { down_bps: RATE_BPS, up_bps: RATE_BPS };
            lab.put(SessionEntry { rate, ..session(Wrap::PLAIN) }).await;
            let queues = lab.node_command("tc", "qdisc show");
            if let Some(kind) = kind.filter(|kind| !queues.contains(&format!("qdisc {kind} "))) {
                println!("SKIPPED: this kernel has no {kind}");
                return;
            }
            let Ok(ends) = lab.make_hosts(DELAY) else {
                println!("SKIPPED: this kernel has no netem");
                return;
            };
            for (way, is_down) in [("down", true), ("up", false)] {
                let ends = ends.clone();
                let felt = tokio::task::spawn_blocking(move || feel(ends, is_down)).await.unwrap();
                println!(
                    "MEASURED: {name} {way}: {} % of the rate, answers after {:.1} ms, one in twenty after {:.1} ms, {} of {} lost",
                    felt.percent(),
                    felt.answer_ms(50),
                    felt.answer_ms(95),
                    felt.lost,
                    felt.lost + felt.answers_us.len(),
                );
                // Both are far from what a busy machine does to them: without a shaper it is many times the rate.
                assert!(felt.percent() <= 150, "{name} {way} is too fast");
                assert!(kind.is_none() || felt.percent() > 20, "{name} {way} is too slow");
                assert!(kind.is_none() || felt.lost <= 1, "{name} {way} loses single packets");
            }
        });
    }
}
