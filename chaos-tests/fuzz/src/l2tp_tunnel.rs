//! Fuzz target for the L2TP network server. Each step of the input is an octet of flags, a length and a datagram.

use l2tp::avp::Message;
use l2tp::wire::Packet;
use l2tp::{Action, Config, Lac, Lns};
use model::{Secret, Tick};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

const STEPS_MAX: usize = 200;
/// Flags of a step. The higher bits are seconds to wait.
const WITH_SECRET: u8 = 1;
const STALLS: u8 = 2;
const FAILS_OVER: u8 = 4;

pub(crate) fn server(mut data: &[u8]) {
    let peer = |flags: u8| SocketAddr::from(([192, 0, 2, 1 + (flags & WITH_SECRET)], 1701));
    let lac = |flags| Lac { tunnels_max: 2, sessions_max: 2, ..Lac::new(peer(flags).ip().into()) };
    let cfg = Config::new(
        "lns",
        vec![lac(0), Lac { secret: Some(Secret::new("s")), ..lac(WITH_SECRET) }],
    );
    let (mut lns, mut store, mut commits, mut now) =
        (Lns::default(), BTreeMap::new(), BTreeMap::new(), Tick::ZERO);
    for _ in 0..STEPS_MAX {
        let Some(&[flags, length]) = data.split_off(..2) else { return };
        let datagram = data.split_off(..data.len().min(length.into())).unwrap_or_default();
        if let Ok(packet) = Packet::parse(datagram) {
            assert_eq!(Packet::parse(&packet.emit()), Ok(packet));
        }
        now = now + Duration::from_secs((flags >> 3).into());
        if flags & FAILS_OVER != 0 {
            commits.clear();
            lns = Lns::resume(store.clone(), now);
        }
        lns.on_datagram(peer(flags), datagram, [0; 18], now, &cfg);
        for action in lns.poll(now, &cfg) {
            if let Action::Commit { tunnel, update } = action {
                assert!(commits.insert(tunnel, update).is_none(), "one commit at a time");
            } else if let Action::Send { datagram, .. } = action {
                let Ok(Packet::Control(sent)) = Packet::parse(&datagram) else {
                    panic!("{datagram:x?}")
                };
                assert!(sent.body.is_empty() || Message::parse(sent.body, None).flaw.is_none());
            }
        }
        assert!(lns.deadline().is_none_or(|at| at > now));
        for (tunnel, update) in commits.extract_if(.., |_, _| flags & STALLS == 0) {
            update.apply(tunnel, &mut store);
            lns.on_committed(tunnel);
        }
        assert!(store.len() <= 4 && store.values().all(|tunnel| tunnel.calls.len() <= 2));
    }
}
