//! IPsec: traffic of protected networks crosses the core encrypted or not at all.

use crate::frame::{Encap, udp};
use crate::lab::{
    ADDRESS, CORE_ADDRESS, GROUP, Lab, ROUTER, SERVER, Setup, drain_udp, enter, ip, receive, run,
    run_nft_optional, session,
};
use crate::nat::{from_client, from_router, is_data, open, public_source_to, subscriber};
use dataplane::{Services, SessionEntry, VpnEndpoint};
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

const ENDPOINT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 250);
/// A host outside the protected networks.
const UNPROTECTED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 8);

async fn protect(lab: &Lab) {
    let endpoint = VpnEndpoint {
        group: GROUP,
        address: ENDPOINT,
        ports: [500].into(),
        protected: [SERVER.into()].into(),
        open_ports: Default::default(),
    };
    lab.dp()
        .set_services(&Services { tunnels: Some(endpoint), ..Services::default() })
        .await
        .unwrap();
}

#[test]
fn without_keys_no_cleartext_passes_even_for_a_cached_flow() {
    run("ipsec-clear", Setup::default(), async |lab| {
        open(lab).await;
        lab.put(subscriber()).await;
        let outside = public_source_to(lab, (4000, 5000), 1).await;
        protect(lab).await;
        for far in [SERVER, UNPROTECTED] {
            lab.client.send(&from_client(&udp((ADDRESS, 4000), (far, 5000), 2, 40))).unwrap();
        }
        let (first, _) =
            receive(&lab.core, "the unprotected packet", |f| f[12..14] == [8, 0] && f[23] == 17)
                .await;
        assert_eq!(first[30..34], UNPROTECTED.octets());
        for far in [SERVER, UNPROTECTED] {
            lab.core.send(&from_router(&udp((far, 5000), outside, 3, 40))).unwrap();
        }
        let (first, _) = receive(&lab.client, "the unprotected packet", is_data).await;
        assert_eq!(first[34..38], UNPROTECTED.octets());
        assert_eq!((drain_udp(&lab.core), drain_udp(&lab.client)), (vec![], vec![]));
    });
}

/// Installs SAs and policies at one end, as an IKE daemon would. `at` holds the `ip` options that select its namespace.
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
    run_nft_optional("ipsec", Setup::default(), async |lab| {
        let ends = [(ENDPOINT, ADDRESS), (ROUTER, SERVER)];
        if let Err(why) = keys("", ends) {
            return println!(
                "SKIPPED: this kernel has no ESP: {}",
                why.lines().last().unwrap_or_default()
            );
        }
        let [client, site] = lab.make_hosts(None).unwrap();
        keys(&format!("-n {site} "), [ends[1], ends[0]]).unwrap();
        ip(&format!("-n {site} route add {ENDPOINT} via {CORE_ADDRESS}")).unwrap();
        dataplane::wireguard::set_endpoint_address(Some(ENDPOINT)).await.unwrap();
        open(lab).await;
        lab.put(SessionEntry { nat: subscriber().nat, ..session(Encap::PLAIN) }).await;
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
        // The remote site rejects cleartext. Repeats exercise the flow cache.
        for (from, to) in [(&near, &far), (&far, &near)].repeat(3) {
            from.send_to(b"x", to.local_addr().unwrap()).unwrap();
            assert_eq!(to.recv_from(&mut [0]).unwrap().1, from.local_addr().unwrap());
        }
        dataplane::wireguard::set_endpoint_address(None).await.unwrap();
        assert!(!lab.node_command("ip", "address show dev lo").contains(&ENDPOINT.to_string()));
    });
}
