//! Networks behind tunnels of IPsec: their packets pass the core encrypted, or not at all.

use crate::frame::{Wrap, udp};
use crate::lab::{
    ADDRESS, CORE_ADDRESS, GROUP, Lab, ROUTER, SERVER, Setup, drain_udp, enter, ip, receive, run,
    run_unruled, session,
};
use crate::nat::{from_client, from_router, is_data, open, public_source_to, subscriber};
use dataplane::{Door, Services, SessionEntry};
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

const DIALLED: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 250);
/// Where nothing is protected.
const OPEN: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 8);

async fn protect(lab: &Lab) {
    let door = Door {
        group: GROUP,
        address: DIALLED,
        ports: [500].into(),
        protected: [SERVER.into()].into(),
    };
    lab.dp().set_services(&Services { tunnels: Some(door), ..Services::default() }).await.unwrap();
}

#[test]
fn without_keys_nothing_passes_in_the_clear_not_even_of_a_known_flow() {
    run("ipsec-clear", Setup::default(), async |lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (4000, 5000), 1).await;
        protect(lab).await;
        for far in [SERVER, OPEN] {
            lab.client.send(&from_client(&udp((ADDRESS, 4000), (far, 5000), 2, 40))).unwrap();
        }
        let (first, _) =
            receive(&lab.core, "what is not protected", |f| f[12..14] == [8, 0] && f[23] == 17)
                .await;
        assert_eq!(first[30..34], OPEN.octets());
        for far in [SERVER, OPEN] {
            lab.core.send(&from_router(&udp((far, 5000), outside, 3, 40))).unwrap();
        }
        let (first, _) = receive(&lab.client, "what is not protected", is_data).await;
        assert_eq!(first[34..38], OPEN.octets());
        assert_eq!((drain_udp(&lab.core), drain_udp(&lab.client)), (vec![], vec![]));
    });
}

/// Keys and policies at one end, as a daemon for IKE would put them; `at` are the options of `ip` that lead there.
fn keys(at: &str, [ours, theirs]: [(Ipv4Addr, Ipv4Addr); 2]) -> Result<(), String> {
    for (direction, (from, source), (to, destination)) in
        [("out", ours, theirs), ("in", theirs, ours), ("fwd", theirs, ours)]
    {
        let ends = format!("src {from} dst {to} proto esp");
        if direction != "fwd" {
            ip(&format!(
                "{at}xfrm state add {ends} spi 256 mode tunnel aead rfc4106(gcm(aes)) 0x{} 128",
                "17".repeat(20)
            ))?;
        }
        ip(&format!(
            "{at}xfrm policy add src {source} dst {destination} dir {direction} tmpl {ends} mode tunnel"
        ))?;
    }
    Ok(())
}

#[test]
fn a_subscriber_behind_nat_talks_to_another_site_by_its_private_address() {
    run_unruled("ipsec", Setup::default(), async |lab| {
        let ends = [(DIALLED, ADDRESS), (ROUTER, SERVER)];
        if let Err(why) = keys("", ends) {
            return println!(
                "SKIPPED: this kernel has no ESP: {}",
                why.lines().last().unwrap_or_default()
            );
        }
        let [client, site] = lab.make_hosts("0ms").unwrap();
        keys(&format!("-n {site} "), [ends[1], ends[0]]).unwrap();
        ip(&format!("-n {site} route add {DIALLED} via {CORE_ADDRESS}")).unwrap();
        dataplane::wireguard::answer_at(Some(DIALLED)).await.unwrap();
        open(lab).await;
        lab.put(SessionEntry { nat: subscriber().nat, ..session(Wrap::PLAIN) }).await;
        protect(lab).await;
        let socket = |host: String, address: Ipv4Addr| {
            let open = move || {
                enter(&host);
                UdpSocket::bind((address, 5000)).unwrap()
            };
            let socket = std::thread::spawn(open).join().unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            socket
        };
        let (near, far) = (socket(client, ADDRESS), socket(site, SERVER));
        // The site takes nothing in the clear, and later packets of a flow are known ones.
        for (from, to) in [(&near, &far), (&far, &near)].repeat(3) {
            from.send_to(b"x", to.local_addr().unwrap()).unwrap();
            assert_eq!(to.recv_from(&mut [0]).unwrap().1, from.local_addr().unwrap());
        }
        dataplane::wireguard::answer_at(None).await.unwrap();
        assert!(!lab.node_command("ip", "address show dev lo").contains(&DIALLED.to_string()));
    });
}
