use super::host::{Host, resolvers};
use super::managers::Managers;
use super::operator::Connection;
use super::plan::{GatewayPlan, NodePlan};
use super::prompt::Prompt;
use super::service::with_address;
use super::*;
use clap::Parser;
use serde_json::Value;

/// A server with a management NIC, an uplink, a trunk with a VLAN device in use, a bond member and two free NICs.
fn host() -> Host {
    let link = |name: &str, address: Option<(&str, u8)>, more: Value| {
        let addresses = address
            .map(|(local, len)| json!({ "local": local, "prefixlen": len, "scope": "global" }));
        let mut link = json!({
            "ifname": name, "link_type": "ether", "flags": ["UP", "LOWER_UP"], "address": "02:00:00:00:00:01",
            "addr_info": Vec::from_iter(addresses),
        });
        link.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        link
    };
    let links = [
        link("eth0", Some(("10.255.0.1", 24)), json!({})),
        link("eth1", Some(("192.0.2.11", 24)), json!({})),
        link("eth2", None, json!({})),
        link(
            "eth2.7",
            Some(("100.64.7.1", 24)),
            json!({ "link": "eth2", "linkinfo": { "info_kind": "vlan" } }),
        ),
        link("eth3", None, json!({ "master": "bond0" })),
        link("eth4", None, json!({ "flags": [] })),
        link("eth5", None, json!({})),
        link("eth6", Some(("3fff:0:aa::2", 64)), json!({})),
    ];
    // The uplink's network has no route of its own here, so no address is probed.
    let routes = json!([
        { "dst": "default", "dev": "eth1", "gateway": "192.0.2.254" },
        { "dst": "10.255.0.0/24", "dev": "eth0" },
    ]);
    Host {
        name: "BNG_1.example.net".to_owned(),
        links: serde_json::from_value(links.to_vec().into()).unwrap(),
        routes: serde_json::from_value(routes).unwrap(),
        resolvers: resolvers(
            "# local\nnameserver 127.0.0.53\nnameserver 10.255.0.53\nnameserver\t198.51.100.53 # ours\n",
        ),
        ssh: Some(Connection { local: [10, 255, 0, 1].into(), remote: [10, 255, 0, 9].into() }),
        ..Host::default()
    }
}

fn args(flags: &str) -> Result<SetupArgs, String> {
    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: SetupArgs,
    }
    let words = ["setup"].into_iter().chain(flags.split_whitespace());
    Ok(Command::try_parse_from(words).map_err(|error| error.to_string())?.args)
}

fn planned_on(host: &Host, flags: &str) -> Result<(NodePlan, GatewayPlan), String> {
    let args = args(flags)?;
    let prompt = if args.yes { Prompt::Defaults } else { Prompt::Script };
    let node = NodePlan::ask(&args, host, None, prompt).map_err(|error| error.to_string())?;
    let gateway =
        GatewayPlan::ask(&args, host, &node, prompt).map_err(|error| error.to_string())?;
    Ok((node, gateway))
}

fn planned(flags: &str) -> Result<(NodePlan, GatewayPlan), String> {
    planned_on(&host(), flags)
}

/// Returns the reason why the flags are refused, or an empty text.
fn refusal_on(host: &Host, flags: &str) -> String {
    planned_on(host, flags).err().unwrap_or_default()
}

fn host_with_routes(routes: Value) -> Host {
    Host { routes: serde_json::from_value(routes).unwrap(), ..host() }
}

fn config(flags: &str) -> Value {
    planned(flags).unwrap().1.cluster.request.config.unwrap()
}

#[test]
fn the_defaults_are_one_server_with_cgnat_on_its_own_address() {
    let (node, gateway) = planned("--yes").unwrap();
    let want = toml::toml! {
        node = { name = "bng-1", role = "data" }
        cluster = { address = "10.255.0.1", profile = "default" }
        dataplane = { core = "eth1", access = [{ interface = "eth5", group = "main", port = 1 }] }
    };
    assert_eq!(node.file().parse::<toml::Table>().unwrap(), want);
    let config = gateway.cluster.request.config.unwrap();
    assert_eq!(config["groups"]["main"]["core_address"], "192.0.2.11/24");
    assert_eq!((config.get("dhcp"), config.get("line_probes")), (None, None), "the defaults hold");
    let nat = json!({ "public": "192.0.2.11", "ports_per_block": 256, "extra_blocks": 3, "last_port": 32_767 });
    // The machine has an address in 100.64.0.0/16, and subscribers cannot reach its first resolver.
    for (pool, gateway) in [("pppoe", "100.65.0.1"), ("dhcp", "100.66.0.1")] {
        let pool = &config["pools"][pool];
        assert_eq!(
            (&pool["gateway"], &pool["nat"], &pool["dns"]),
            (&json!(gateway), &nat, &json!(["198.51.100.53"]))
        );
    }
    assert!(
        gateway.cluster.notes[0].contains("room for 124 of them, or 43 if all"),
        "{:?}",
        gateway.cluster.notes
    );
}

#[test]
fn beside_another_gateway_nobody_is_served() {
    assert_eq!(config("-y")["groups"]["main"]["serve"], Value::Null);
    let host =
        Host { other_gateway: Some("the DHCP server 192.0.2.1 on eth5".to_owned()), ..host() };
    let cluster = planned_on(&host, "-y").unwrap().1.cluster;
    let plan = cluster.request.plan().unwrap();
    assert_eq!(plan.groups[0].served_hosts, Some(Default::default()));
    // No pool's network is announced, and no gateway address is answered for.
    assert!(plan.pools.iter().all(|pool| pool.name == "pppoe" && !pool.options.is_beside));
    assert!(cluster.notes[0].contains("192.0.2.1 on eth5, so this gateway serves nobody"));
}

#[test]
fn an_lns_needs_no_access_port() {
    let (node, _) = planned("--yes --access none").unwrap();
    let file = node.file().parse::<toml::Table>().unwrap();
    let want = toml::toml! {
        core = "eth1"
        l2tp_group = "main"
    };
    assert_eq!(file["dataplane"].as_table(), Some(&want));

    // A later run changes one kind of node into the other.
    let with_port = planned("--yes").unwrap().0.file();
    for (from, to) in [(&with_port, &node.file()), (&node.file(), &with_port)] {
        let [old, new] = [from, to].map(|text| NodeFile::parse(text).unwrap());
        let changed = new.answers().apply(from, &old).unwrap();
        assert_eq!(changed.parse::<toml::Table>(), to.parse());
    }
}

#[test]
fn a_spare_address_becomes_the_core_address() {
    for (flags, core, public) in [
        ("--nat 192.0.2.20", "192.0.2.20/24", "192.0.2.20"),
        ("--core-address 192.0.2.20", "192.0.2.20/24", "192.0.2.20"),
        ("--nat 203.0.113.16/28", "192.0.2.11/24", "203.0.113.16/28"),
        ("--nat 203.0.113.16/28 --core-address 192.0.2.1", "192.0.2.1/24", "203.0.113.16/28"),
    ] {
        let config = config(&format!("--yes {flags}"));
        let got =
            (&config["groups"]["main"]["core_address"], &config["pools"]["dhcp"]["nat"]["public"]);
        assert_eq!(got, (&json!(core), &json!(public)), "{flags}");
    }
}

#[test]
fn radius_and_ipv6_are_flags() {
    let config = config(
        "-y --core-address 192.0.2.1 --ipv6 2001:db8::/32 --radius 192.0.2.5,192.0.2.6 --radius-secret s3cret",
    );
    let networks =
        |pool: &str| ["links", "delegated"].map(|key| config["pools"][pool]["ipv6"][key].clone());
    assert_eq!(networks("pppoe"), ["2001:db8::/35", "2001:db8:8000::/33"]);
    assert_eq!(networks("dhcp"), ["2001:db8:2000::/35", "2001:db8:4000::/34"]);
    let radius = &config["radius"];
    assert_eq!(
        (&radius["source"], &radius["nas_address"]),
        (&json!("nas-address"), &json!("192.0.2.1"))
    );
    assert_eq!(
        radius["coa"]["senders"]["radius2"],
        json!({ "address": "192.0.2.6", "secret": "s3cret" })
    );
}

#[test]
fn the_time_zone_is_the_hosts() {
    let host = Host { timezone: Some("America/Sao_Paulo".to_owned()), ..host() };
    for (flags, want) in [("-y", "America/Sao_Paulo"), ("-y --timezone UTC", "UTC")] {
        let config = planned_on(&host, flags).unwrap().1.cluster.request.config.unwrap();
        assert_eq!(config["system"]["timezone"], want);
    }
}

#[test]
fn customers_are_pppoe_users_or_mac_addresses() {
    let (_, gateway) =
        planned("-y --customer ann --customer bob=a=b --customer 0200.0000.00AB").unwrap();
    let [ann, bob, client] = &gateway.customers[..] else { panic!() };
    assert!(ann.is_generated && ann.password.as_ref().unwrap().expose().len() == 14);
    assert_eq!(bob.password.as_ref().unwrap().expose(), "a=b");
    assert_eq!((&*client.name, &client.password), ("02:00:00:00:00:ab", &None));
}

#[test]
fn a_wrong_answer_is_refused_with_its_reason() {
    for (flags, want) in [
        ("", "--access: is needed"),
        ("--access eth0", "eth0 carries your SSH connection"),
        ("--access eth1", "eth1 is the uplink"),
        ("--access eth2", "eth2.7, on eth2, has the address 100.64.7.1/24"),
        ("--access eth3", "eth3 is a member of bond0"),
        ("--access eht4", "there is no Ethernet interface eht4; this machine has eth0, eth1"),
        ("--access eth4,eth4", "eth4 is named twice"),
        ("-y --uplink eth0", "the default route leaves by eth1"),
        ("-y --address 10.9.9.9", "no interface of this machine has 10.9.9.9"),
        ("-y --nat nowhere", "nowhere is not an address"),
        ("-y --nat 192.0.2.0/28", "CGNAT can use only one address"),
        ("-y --nat 192.0.2.255", "network or broadcast address"),
        ("-y --nat 10.255.0.1", "this machine uses 10.255.0.1"),
        ("-y --nat 224.0.0.1", "is not a range of unicast addresses"),
        ("-y --core-address 10.255.0.9", "is outside 192.0.2.0/24"),
        ("-y --dns 10.255.0.53", "subscribers cannot reach 10.255.0.53"),
        ("-y --allow office", "office is not an address, a network or `any`"),
        ("-y --dns dns.example", "is not an IPv4 address"),
        ("-y --ipv6 2001:db8::/56", "is not a network of /20 to /48"),
        ("-y --ipv6 3fff:0:aa::/48", "overlaps 3fff:0:aa::/64, the network of eth6"),
        ("-y --radius 192.0.2.5", "needs --radius-secret"),
        ("-y --customer 02:00:00:00:00", "is not a MAC address"),
        ("-y --customer ann=", "the password of ann"),
        ("-y --admin-password short", "8 to 128 characters"),
        ("-y --admin-password change-this-password", "is published"),
        ("-y --timezone Mars/Olympus", "is not a time zone"),
        ("-y --group a/b", "invalid configuration"),
        ("--join x --nat 192.0.2.9", "cannot be used with"),
    ] {
        let got = planned(flags).err().unwrap_or_default();
        assert!(got.contains(want), "{flags}: {got}");
    }
}

#[test]
fn a_new_address_changes_only_its_two_keys() {
    let file = "# 10.0.0.1\r\n[cluster]\r\naddress = '10.0.0.1' # ours\r\nadditional_addresses = [\"10.0.0.1\"]\r\n[api]\r\nlisten = \"10.0.0.1:443\"";
    let want =
        file.replace("'10.0.0.1'", "'2001:db8::1'").replace("10.0.0.1:443", "[2001:db8::1]:443");
    assert_eq!(with_address(file, [10, 0, 0, 1].into(), "2001:db8::1".parse().unwrap()), want);

    let dotted = "cluster.address = \"10.0.0.1\"\napi = { listen = \"10.0.0.1:443\" }\n";
    let want = dotted.replace("10.0.0.1", "10.0.0.2");
    assert_eq!(with_address(dotted, [10, 0, 0, 1].into(), [10, 0, 0, 2].into()), want);
}

#[test]
fn the_api_port_is_in_listen_or_in_its_own_key() {
    for (keys, want) in [
        ("listen = '10.0.0.1:443'", 443),
        ("listen = '10.0.0.1'\nport = 9443", 9443),
        ("port = 9443", 9443),
        ("listen = '::'", 8443),
    ] {
        let file = format!("node.name = 'bng1'\ncluster.address = '10.0.0.1'\n[api]\n{keys}");
        assert_eq!(NodeFile::parse(&file).unwrap().api_port(), want, "{keys}");
    }
}

#[test]
fn a_listen_address_without_a_port_follows_the_cluster_address() {
    let file = "cluster.address = '10.0.0.1'\napi = { listen = '10.0.0.1', port = 443 }\n";
    let want = file.replace("10.0.0.1", "10.0.0.2");
    assert_eq!(with_address(file, [10, 0, 0, 1].into(), [10, 0, 0, 2].into()), want);
}

#[test]
fn no_pool_has_the_address_of_the_operator() {
    let network = "100.65.0.0/16".parse().unwrap();
    assert!(!host().uses(network));
    let connection = Connection { local: [192, 0, 2, 11].into(), remote: [100, 65, 3, 5].into() };
    assert!(Host { ssh: Some(connection), ..host() }.uses(network));
    assert!(Host { connections: vec![connection], ..host() }.uses(network));
    let vpn = json!([{ "dst": "100.65.3.5", "dev": "tailscale0", "table": "52" }]);
    assert!(host_with_routes(vpn).uses(network));
}

#[test]
fn the_console_is_open_only_to_the_operator() {
    let from_afar = Connection { local: [192, 0, 2, 11].into(), remote: [203, 0, 113, 9].into() };
    for (ssh, flags, want) in [
        (host().ssh, "-y", json!(["10.255.0.0/24"])),
        (Some(from_afar), "-y", json!(["203.0.113.9/32"])),
        (Some(from_afar), "-y --address 10.255.0.1", json!(["10.255.0.0/24", "203.0.113.9/32"])),
        (None, "-y --address 192.0.2.11", json!(["127.0.0.1/32"])),
        (None, "-y --allow 10.1.2.3/8,192.0.2.7", json!(["10.0.0.0/8", "192.0.2.7/32"])),
        (None, "-y --allow any", json!(["0.0.0.0/0", "::/0"])),
    ] {
        let (_, gateway) = planned_on(&Host { ssh, ..host() }, flags).unwrap();
        assert_eq!(gateway.cluster.request.config.unwrap()["api"]["allowed"], want, "{flags}");
    }
}

#[test]
fn a_default_route_may_have_several_next_hops_on_one_interface() {
    for (second, want) in [("eth1", ""), ("eth0", "leaves by both eth1 and eth0")] {
        let hops = json!([{ "dev": "eth1", "gateway": "192.0.2.254" }, { "dev": second, "gateway": "192.0.2.253" }]);
        let got =
            refusal_on(&host_with_routes(json!([{ "dst": "default", "nexthops": hops }])), "-y");
        assert!(got.contains(want) && got.is_empty() == want.is_empty(), "{second}: {got}");
    }
}

#[test]
fn a_port_that_a_dhcp_client_configures_is_refused_with_the_cure() {
    for (ifupdown, client, dhcpcd_conf, want) in [
        (
            "auto eth5\niface eth5 inet dhcp",
            "",
            "",
            "change interfaces:2 to `iface eth5 inet manual`",
        ),
        ("iface eth5 inet manual\n#iface eth5 inet dhcp\niface eth1 inet dhcp", "", "", ""),
        ("", "dhcpcd: [manager] [ip4]", "", "`denyinterfaces eth5`"),
        ("", "dhcpcd: [manager] [ip4]", "denyinterfaces eth4,eth5", ""),
        ("", "dhcpcd: [manager] [ip4]", "allowinterfaces en*", ""),
        ("", "dhclient -4 eth5", "", "stop process 7"),
        ("", "dhcpcd: eth1 [ip4]", "", ""),
    ] {
        let managers = Managers {
            ifupdown: vec![("interfaces".into(), ifupdown.to_owned())],
            dhcp_clients: vec![("7".to_owned(), client.split(' ').map(str::to_owned).collect())],
            dhcpcd_conf: dhcpcd_conf.to_owned(),
            ..Managers::default()
        };
        let got = refusal_on(&Host { managers, ..host() }, "--access eth5");
        assert!(
            got.contains(want) && got.is_empty() == want.is_empty(),
            "{ifupdown}{client}: {got}"
        );
    }
}

#[test]
fn a_list_without_the_operators_ssh_client_gets_a_warning() {
    let remote = host().ssh.unwrap().remote;
    for (allow, warns) in [("198.18.0.0/15", true), ("any", false), (&remote.to_string(), false)] {
        let (_, gateway) = planned(&format!("--yes --allow {allow}")).unwrap();
        let warning = format!("lacks {remote}");
        assert_eq!(
            gateway.cluster.notes.iter().any(|note| note.contains(&warning)),
            warns,
            "{allow}"
        );
    }
}

#[test]
fn a_port_that_netplan_matches_under_another_id_is_refused() {
    for (id, is_refused) in [("eth5", false), ("all-en", true)] {
        let netplan_ids = [("eth5".to_owned(), id.to_owned())].into();
        let managers = Managers { netplan_ids, ..Managers::default() };
        let got = refusal_on(&Host { managers, ..host() }, "--access eth5");
        assert_eq!(got.contains("definition `all-en` matches eth5"), is_refused, "{id}: {got}");
    }
}

#[test]
fn a_lease_from_a_customers_router_is_given_up_unless_a_connection_uses_it() {
    let mut host = host_with_routes(json!([
        { "dst": "default", "dev": "eth7", "gateway": "192.168.1.1" },
        { "dst": "default", "dev": "eth1", "gateway": "192.0.2.254" },
    ]));
    let lease =
        json!({ "local": "192.168.1.7", "prefixlen": 24, "scope": "global", "dynamic": true });
    let link = json!({ "ifname": "eth7", "link_type": "ether", "addr_info": [lease] });
    host.links.push(serde_json::from_value(link).unwrap());
    let unnamed = host.check_access("eth7", "eth1").unwrap_err().to_string();
    assert!(unnamed.contains("`bngctl setup --access eth7`"), "{unnamed}");

    host.connections
        .push(Connection { local: [192, 168, 1, 7].into(), remote: [192, 168, 1, 9].into() });
    host.disregard_learned("eth7");
    assert!(host.check_access("eth7", "eth1").is_err());

    host.connections.clear();
    host.disregard_learned("eth7");
    assert_eq!(refusal_on(&host, "--access eth7"), "");
}

/// Returns the text of a file after a second run with these flags.
fn changed(text: &str, flags: &str) -> Option<String> {
    let file = NodeFile::parse(text).unwrap();
    Answers::ask(&args(flags).unwrap(), &host(), &file).unwrap().apply(text, &file)
}

#[test]
fn a_second_run_gives_the_file_that_a_first_run_would() {
    // These are all pairs in which no interface that stays would get another port number from a first run.
    let pairs = [
        ("eth4", ["eth4", "eth5", "eth4,eth5"].as_slice()),
        ("eth5", &["eth4", "eth5", "eth5,eth4"]),
        ("eth4,eth5", &["eth4", "eth4,eth5"]),
        ("eth5,eth4", &["eth5", "eth5,eth4"]),
    ];
    for (first, seconds) in pairs {
        let text = planned(&format!("--access {first}")).unwrap().0.file();
        for second in seconds {
            let second = format!("--access {second} --profile wan");
            let want = planned(&second).unwrap().0.file();
            assert_eq!(changed(&text, &second), Some(want), "{first}, then {second}");
        }
    }
}

#[test]
fn an_interface_that_stays_keeps_its_port_number() {
    let mut text = planned("--access eth4").unwrap().0.file();
    let runs: [(&str, &[(&str, u16)]); 5] = [
        ("eth5,eth4", &[("eth4", 1), ("eth5", 2)]),
        ("eth4,eth5", &[("eth4", 1), ("eth5", 2)]),
        ("eth5", &[("eth5", 2)]),
        ("eth4", &[("eth4", 2)]),
        ("eth4,eth5", &[("eth4", 2), ("eth5", 1)]),
    ];
    for (names, want) in runs {
        text = changed(&text, &format!("--access {names}")).unwrap();
        assert_eq!(NodeFile::parse(&text).unwrap().port_numbers(), want, "{names}");
    }
}

#[test]
fn a_second_run_keeps_the_rest_of_a_file_by_hand() {
    let text = "node.name = 'a'\ncluster.address = '10.255.0.1'\n[dataplane]\ncore = \"eth9\" # ours\n\
        access = [{ interface = \"eth4\", group = 'a', vlans = '7' }, { interface = \"eth4\", group = 'b', port = 2 }]\n";
    let want = text.replace("eth9", "eth1").replace("eth4", "eth5");
    assert_eq!(changed(text, "--uplink eth1 --access eth5"), Some(want));
    assert_eq!(changed(text, "--access eth4,eth5"), None);
}
