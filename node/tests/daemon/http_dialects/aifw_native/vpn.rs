//! The VPN page: WireGuard and IPsec tunnels.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn wireguard_peer_secrets_appear_only_in_the_peer_configuration_file() {
    let firewall = Firewall::start().await;
    let form = json!({
        "name": "staff", "listen_port": 51820, "address": "10.10.0.1/24", "private_key": "",
        "dns": "192.0.2.53", "mtu": null, "listen_interface": "any", "split_routes": "100.64.0.0/16, 192.0.2.0/24",
    });
    let mut tunnel = firewall.expect_ok("POST", "vpn/wg", &form).await["data"].take();
    assert_fields(
        &tunnel,
        "id name interface private_key public_key listen_port address dns mtu listen_interface split_routes status
         created_at updated_at",
    );
    assert_eq!((&tunnel["interface"], &tunnel["status"]), (&json!("wg0"), &json!("down")));
    assert!(firewall.refusal("POST", "vpn/wg", &form).await.contains("used by another tunnel"));
    assert!(
        firewall.refusal("POST", "vpn/wg/wg0/start", &Value::Null).await.contains("vpn.address")
    );
    firewall.set("vpn.address", json!("198.51.100.250")).await;
    firewall.expect_ok("POST", "vpn/wg/wg0/start", &Value::Null).await;

    assert_eq!(
        firewall.get("vpn/wg/wg0/peers/next-ip").await,
        json!({ "next_ip": "10.10.0.2/32" })
    );
    let shared = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    let new = json!({ "name": "a\nb", "auto_generate_key": true, "allowed_ips": "auto", "preshared_key": shared, "keepalive": 20 });
    let peer = firewall.expect_ok("POST", "vpn/wg/wg0/peers", &new).await["data"].take();
    assert!(firewall.refusal("POST", "vpn/wg/wg0/peers", &json!({})).await.contains("public_key"));
    let path = format!("vpn/wg/wg0/peers/{}", peer["id"].as_str().unwrap());
    let changed = firewall.expect_ok("PUT", &path, &json!({ "keepalive": 0 })).await["data"].take();
    assert_eq!((&changed["persistent_keepalive"], &changed["name"]), (&Value::Null, &peer["name"]));
    (tunnel["mtu"], tunnel["status"]) = (json!(1380), json!("up"));
    assert_eq!(firewall.expect_ok("PUT", "vpn/wg/wg0", &tunnel).await["data"], tunnel);

    let files = firewall.get(&format!("{path}/config")).await;
    let (private, rest) = files["split_tunnel"].as_str().unwrap().split_once("\nAddress").unwrap();
    let want = format!(
        " = 10.10.0.2/32\nDNS = 192.0.2.53\nMTU = 1380\n\n[Peer]\nPublicKey = {}\nPresharedKey = {shared}\n\
         Endpoint = 198.51.100.250:51820\nAllowedIPs = 10.10.0.0/24, 100.64.0.0/16, 192.0.2.0/24\nPersistentKeepalive = 25\n",
        tunnel["public_key"].as_str().unwrap()
    );
    assert_eq!(rest, want);
    assert!(files["full_tunnel"].as_str().unwrap().contains("AllowedIPs = 0.0.0.0/0, ::/0\n"));
    let private = private.strip_prefix("[Interface]\nPrivateKey = ").unwrap();
    for shown in ["vpn/wg/wg0/peers", "config/export", "auth/audit"] {
        let shown = firewall.get(shown).await.to_string();
        assert!(!shown.contains(private) && !shown.contains(shared), "{shown}");
    }
    assert_eq!(
        firewall.get("vpn/wg/wg0/status").await["running"],
        false,
        "this node has no kernel"
    );
    assert_eq!(firewall.get(&path).await["data"], changed);
    assert_fields(&firewall.expect_ok("POST", "vpn/wg/wg0/stop", &Value::Null).await, "message");
    assert_eq!(firewall.get("vpn/wg/wg0").await["data"]["status"], "down");
    firewall.expect_ok("DELETE", &path, &Value::Null).await;
    firewall.expect_ok("DELETE", "vpn/wg/wg0", &Value::Null).await;
    assert_eq!(firewall.get("vpn/wg").await["data"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ipsec_key_appears_only_in_the_configuration_file() {
    let firewall = Firewall::start().await;
    let form = json!({ "name": "north", "local_addr": "198.51.100.250", "remote_addr": "192.0.2.7", "protocol": "esp", "mode": "tunnel" });
    assert!(firewall.refusal("POST", "vpn/ipsec", &form).await.contains("vpn.address"));
    firewall.set("vpn.address", form["local_addr"].clone()).await;
    for (name, value) in [("protocol", "ah"), ("mode", "transport"), ("local_addr", "198.51.100.9")]
    {
        let mut wrong = form.clone();
        wrong[name] = json!(value);
        assert!(firewall.refusal("POST", "vpn/ipsec", &wrong).await.contains(name));
    }
    let created = firewall.expect_ok("POST", "vpn/ipsec", &form).await["data"].take();
    assert_fields(
        &created,
        "id name src_addr dst_addr protocol mode spi enc_algo auth_algo status local_networks remote_networks created_at updated_at",
    );
    let path = format!("vpn/ipsec/{}", created["id"].as_str().unwrap());
    let file = async || {
        let answer = firewall
            .site
            .call(&firewall.token, "GET", &format!("{path}/config"), &[], &Value::Null)
            .await;
        answer.body["data"]["swanctl"].as_str().unwrap().to_owned()
    };
    let first = file().await;
    assert!(
        first.contains("local_ts = 192.0.2.7/32\n")
            && first.contains("remote_ts = 198.51.100.250/32\n"),
        "{first}"
    );
    let with_host_bits = json!({ "remote_networks": ["192.168.7.1/24"] });
    assert!(firewall.refusal("PUT", &path, &with_host_bits).await.contains("192.168.7.0/24"));
    firewall.expect_ok("PUT", &path, &json!({ "remote_networks": ["192.168.7.0/24"] })).await;
    assert_eq!(file().await, first.replace("192.0.2.7/32", "192.168.7.0/24"), "the key stays");
    assert!(
        firewall.get("config/export").await.to_string().contains(r#""preshared_key":"********""#)
    );
    firewall.expect_ok("DELETE", &path, &Value::Null).await;
    assert_eq!(firewall.get("vpn/ipsec").await["data"], json!([]));
}
