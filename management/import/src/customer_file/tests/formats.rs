//! The files of other gateways and RADIUS servers, and the limits of all formats.

use super::*;
use serde_json::json;
use std::assert_matches;

pub(super) const FILES: &[(&str, &[&str])] = &[
    (
        "# users\na\tCleartext-Password := \"x, \\\"y\" # note\n\tFramed-IP-Address = 100.64.0.9,\n\tMikrotik-Rate-Limit = \"1M/5M\"\n\n\"b c\" Auth-Type:=Reject\n",
        &["a password=x, \"y down=5 up=1 address=100.64.0.9", "b c state=suspended"],
    ),
    (
        "set service pppoe-server authentication local-users username a password 'x\\y'\n\
         set service pppoe-server authentication local-users username b disable\n\
         set service pppoe-server authentication local-users username a rate-limit download '20000'\n\
         set system login banner post-login 'open\n",
        &["a password=x\\y down=20 state=active", "b state=suspended"],
    ),
    (
        "set service ipoe-server authentication interface eth1 mac 02:00:00:00:00:01\nset service ipoe-server default-pool 'cable'",
        &["02:00:00:00:00:01 pool=cable state=active"],
    ),
    (
        "service {\n pppoe-server {\n  /* Ann's */\n  authentication {\n   local-users {\n    username a {\n     password \"x y\"\n\
         rate-limit {\n upload 5000\n }\n static-ip 100.64.0.9\n }\n username b {\n disable\n }\n }\n }\n }\n}\n",
        &["a password=x y up=5 address=100.64.0.9 state=active", "b state=suspended"],
    ),
    (
        r#"[{".id":"*2","disabled":true,"name":"a","password":"x"}, {"name":"b","profile":"home"}] "#,
        &["a password=x state=suspended", "b plan=home"],
    ),
    (
        "a,cleartext$x,a@example.net,Ann,Hart\nb,cleartext$y,,,",
        &["a password=x name=Ann Hart email=a@example.net", "b password=y"],
    ),
    (
        "username,groupname,priority\na,home,1\nb,gold,1\nb,daloRADIUS-Disabled-Users,0",
        &["a plan=home", "b plan=gold state=suspended"],
    ),
    ("username,password\na,NULL\nb,\\N", &["a", "b"]),
    ("a Simultaneous-Use := 0\nb Simultaneous-Use := 1", &["a state=suspended", "b"]),
    (
        "[admin@bng] > /ppp secret print terse\n 0   comment=Mill Lane 2 name=a service=pppoe caller-id=\"\" password=x y profile=home \
         remote-address=100.64.8.1 routes= limit-bytes-in=0 last-logged-out=jan/01/1970 00:00:00\n \
         1 X name=b service=any password=\"c=1 d=2\" profile=default\n\n[admin@bng] > /ppp profile print terse\n \
         0   name=home only-one=default rate-limit=10M/50M",
        &[
            "a password=x y address=100.64.8.1 plan=home plan_down=50 state=active note=Mill Lane 2",
            "b password=c=1 d=2 plan=default state=suspended",
        ],
    ),
    (
        "Flags: X - disabled, D - dynamic, B - blocked\n 0   ;;; Ann\n     address=100.65.0.7 mac-address=02:00:00:00:00:07\n     \
         status=bound host-name=\"pc\"\n\n 1 D address=100.65.0.8 mac-address=02:00:00:00:00:08\n\n 2 B mac-address=02:00:00:00:00:09",
        &[
            "02:00:00:00:00:07 address=100.65.0.7 state=active note=Ann",
            "02:00:00:00:00:09 state=suspended",
        ],
    ),
    (
        " 0   name=a profile=home password=hal\nf",
        &["! line 2: continues a line that the terminal has broken: use print terse file=NAME"],
    ),
    (
        "subnet 100.65.0.0 netmask 255.255.255.0 { range 100.65.0.50 100.65.0.99; }\n\
         host ann { hardware ethernet 02:00:00:00:00:01; fixed-address 100.65.0.7; } # a }\n\
         #host old { hardware ethernet 02:00:00:00:00:02; }\ngroup {\n host \"b;o\"\n {\n  hardware ethernet 02:00:00:00:00:03;\n }\n \
         host cid { hardware ethernet 02:00:00:00:00:04; allow booting; }\n deny booting;\n}",
        &[
            "02:00:00:00:00:01 address=100.65.0.7 state=active note=ann",
            "02:00:00:00:00:03 state=suspended note=b;o",
            "02:00:00:00:00:04 state=active note=cid",
        ],
    ),
    ("/ppp/secret/add name=a", &["a state=active"]),
    (
        "/ppp secret\nadd name=a\n/ppp secret disable a",
        &["! line 3: changes an earlier entry: import the router's own export"],
    ),
    ("username,password,pppoe_username,pppoe_password\nportal,p,a,x", &["a password=x"]),
    (
        "/ppp profile\nset *0 rate-limit=2M/10M\nset *FFFFFFFE rate-limit=1M/5M\nadd name=late address-list=isolir\n\
         /ppp secret\nadd name=a\nadd name=b profile=default-encryption\nadd name=c profile=late",
        &[
            "a plan=default plan_down=10 state=active",
            "b plan=default-encryption plan_down=5 state=active",
            "c plan=late state=restricted",
        ],
    ),
    (
        "/ppp profile\nadd name=home rate-limit=1M/5M\n/interface pppoe-server server\nadd default-profile=home\n/ppp secret\nadd name=a",
        &["a plan=home plan_down=5 state=active"],
    ),
];

#[test]
fn each_format_reads_the_same_with_any_encoding_and_line_ending() {
    for (text, want) in FILES {
        for bytes in variants(text) {
            assert_eq!(read_with(&bytes, &ImportQuery::default()), *want, "{text}");
        }
    }
}

#[test]
fn whatever_may_block_a_customer_elsewhere_needs_an_option() {
    let listed = |address| {
        format!(
            "/ppp secret\nadd name=a remote-address=100.64.0.9\n/ip firewall address-list\nadd address={address} list=late"
        )
    };
    let (late, restricted) =
        (json!({ "states": "late=restricted" }), "a address=100.64.0.9 state=restricted");
    let skip = |title| json!({ "columns": format!("{title}=skip") });
    let pools = "/ppp profile\nadd name=p remote-address=one\nadd name=q remote-address=two\n/ppp secret\nadd name=a profile=q";
    for (text, settled, want) in [
        (&*listed("100.64.0.9"), late.clone(), restricted),
        (&listed("100.64.0.0/24"), late.clone(), restricted),
        (&listed("100.64.0.3-100.64.0.11"), late.clone(), restricted),
        ("username,groupname\na,home\na,late", late, "a plan=home state=restricted"),
        (pools, json!({ "columns": "profile pool=pool" }), "a pool=two plan=q state=active"),
        (
            "/ppp secret\nadd name=a caller-id=02:00:00:00:00:01",
            skip("caller-id"),
            "a state=active",
        ),
        (
            "/user-manager user\nadd name=b\n/ppp secret\nadd name=a",
            skip("user-manager user"),
            "a state=active",
        ),
        (
            "DEFAULT Auth-Type := Reject\na Cleartext-Password := x",
            skip("DEFAULT entries"),
            "a password=x",
        ),
        (
            "/ppp secret\nadd name=a remote-address=100.64.0.9\n/ip firewall filter\nadd action=drop chain=forward src-address=100.64.0.9",
            json!({ "states": "firewall rule=restricted" }),
            restricted,
        ),
        ("a1,x", json!({ "columns": "1=username,2=password" }), "a1 password=x"),
    ] {
        assert_matches!(&read(text)[..], [one] if one.starts_with('!') && one.contains("--"), "{:?}",
            read(text));
        assert_eq!(read_with(text.as_bytes(), &options(settled)), [want], "{text}");
    }
    assert_eq!(read(&listed("100.64.0.8")), ["a address=100.64.0.9 state=active"]);
}

#[test]
fn a_burst_and_a_plan_for_debtors_are_reported() {
    let file =
        |text: &str, given| CustomerFile::read(text.as_bytes(), &options(given), NOW).unwrap();
    assert_eq!(file(ROUTEROS, json!({})).unused, ["the burst in profile rate-limit"]);
    let text = "user,plan\na,Morosos\nb,home";
    assert!(file(text, json!({})).rows.iter().map(|row| row.has_debtors_plan).eq([true, false]));
    let settled = &file(text, json!({ "states": "morosos=restricted" })).rows[0];
    assert_eq!(
        (settled.has_debtors_plan, settled.request.state),
        (false, Some(UserState::Restricted))
    );
}

#[test]
fn a_limit_ends_the_reading() {
    let many = |row: &str| row.repeat(CUSTOMERS_MAX + 1);
    let profile = format!("/ppp profile\nset *0 rate-limit={}\n/ppp secret\n", "1".repeat(500_000));
    // Each file ends in an open quote, which would be the error if it were reached.
    for (text, want) in [
        (many("a * x\n"), "more than 100000 customers"),
        (format!("[{}", many("{},")), "more than 100000 customers"),
        (profile + &"add name=a\n".repeat(300), "too much text"),
        (format!("user{}\n", ",a".repeat(200)), "more than 200 columns"),
        (format!("user{}\n", ",a".repeat(600_000)), "longer than 1 MiB"),
    ] {
        let lines = read(&(text + "add \""));
        assert_matches!(&lines[..], [one] if one.contains(want));
    }
}

#[test]
fn every_way_in_which_routeros_blocks_a_host_needs_a_decision() {
    let lease = "/ip dhcp-server lease\nadd address=10.32.0.21 mac-address=02:11:00:00:00:2A";
    let rows = [
        (
            "/ip firewall filter\nadd action=drop chain=forward src-mac-address=02:11:00:00:00:2A",
            true,
        ),
        (
            "/interface bridge filter\nadd action=drop chain=input src-mac-address=02:11:00:00:00:2A/FF:FF:FF:FF:FF:FF",
            true,
        ),
        (
            "/ip firewall filter\nadd action=jump chain=forward jump-target=cut src-address=10.32.0.21",
            true,
        ),
        (
            "/ip firewall nat\nadd action=dst-nat chain=dstnat src-address=10.32.0.21 to-addresses=192.0.2.80",
            true,
        ),
        ("/ip arp\nadd address=10.32.0.21 disabled=yes", true),
        ("/ip route\nadd blackhole dst-address=10.32.0.21/32", true),
        ("/ip route\nadd dst-address=10.32.0.21/32 type=blackhole", true),
        ("/ip route\nadd blackhole dst-address=10.32.0.0/16", false),
        ("/ip arp\nadd address=10.32.0.21", false),
        (
            "/ip firewall nat\nadd action=redirect chain=dstnat src-address=10.32.0.0/16 protocol=udp dst-port=53",
            false,
        ),
    ];
    for (block, want) in rows {
        let got = read(&format!("{lease}\n{block}"));
        assert_eq!(got[0].starts_with('!') && got[0].contains("--state"), want, "{block}: {got:?}");
    }
}

#[test]
fn vyos_commands_that_cannot_be_followed_are_refused_without_their_values() {
    let user = "service pppoe-server authentication local-users username a";
    for more in [format!("\ndelete {user}"), format!("set {user} disable")] {
        let got = read(&format!("set {user} password 'secret'{more}"));
        assert_matches!(&got[..], [one] if one.starts_with("! line") && !one.contains("secret"));
    }
}

#[test]
fn stray_quotes_that_join_rows_are_refused_and_a_note_of_several_lines_is_not() {
    let got = read(
        "username,password,note,state\na,x,\"5 inch,active\nb,x,,suspended\nc,x,dish 24\",active",
    );
    assert!(got[0].contains("check its quotes"), "{got:?}");
    let got = read("username,password,note,state\na,x,\"one, two\nthree\",active");
    assert!(!got[0].starts_with('!'), "{got:?}");
}

#[test]
fn a_firewall_that_names_a_customer_needs_a_decision() {
    let user =
        "set service pppoe-server authentication local-users username a static-ip '10.50.0.9'";
    let secret = "/ppp secret\nadd name=a\n/ip firewall filter\nadd action=drop chain=forward";
    let rows = [
        (format!("{user}\nset firewall group address-group DEBT address '10.50.0.9'"), true),
        (format!("{user}\nset firewall ipv4 forward filter rule 1 source address '10.50.0.9/32'"), true),
        (format!("{user}\nset firewall group address-group DEBT address '10.50.0.8'"), false),
        (format!("{secret} in-interface=<pppoe-a>"), true),
        (format!("{secret} in-interface=<pppoe-b>"), false),
        (format!("{secret} in-interface=all-ppp"), true),
        ("/ppp secret\nadd name=a remote-address=10.0.0.9\n/routing rule\nadd action=unreachable src-address=10.0.0.9/32".into(), true),
    ];
    for (text, want) in rows {
        let got = read(&text);
        assert_eq!(got[0].starts_with('!') && got[0].contains("--"), want, "{text}: {got:?}");
    }
}

#[test]
fn a_suggested_option_names_a_property_since_its_number_changes() {
    let text = "/ppp secret\nadd name=a caller-id=x\n/queue tree\nadd name=q";
    let errors = read(text).join("\n");
    assert!(
        errors.contains("--column caller-id=skip") && errors.contains("--column queue-tree=skip"),
        "{errors}"
    );
    let settled = options(json!({ "columns": "caller-id=skip,queue-tree=skip" }));
    assert_eq!(read_with(text.as_bytes(), &settled), ["a state=active"]);
}

#[test]
fn a_rate_or_address_ends_when_a_gateway_no_longer_has_it() {
    let existing = Subscriber {
        rate: Some(Rate { down_bps: 5_000_000, up_bps: 1_000_000 }),
        address: Some([100, 64, 0, 9].into()),
        ..Subscriber::default()
    };
    let rows = [
        ("/ppp secret\nadd name=a", "", [false; 2]),
        ("a * x", "", [false; 2]),
        ("a Cleartext-Password := x", "", [false; 2]),
        (
            "set service pppoe-server authentication local-users username a password x",
            "",
            [false; 2],
        ),
        ("a * x 100.64.0.8", "remote-address=skip", [false, true]),
        (
            "/ppp profile\nset *0 rate-limit=1M\n/ppp secret\nadd name=a",
            "profile rate-limit=skip",
            [true, false],
        ),
        ("user,password\na,x", "", [true; 2]),
    ];
    for (text, columns, kept) in rows {
        let query = options(json!({ "columns": columns }));
        let mut file = CustomerFile::read(text.as_bytes(), &query, NOW).unwrap();
        let request = &mut file.rows[0].request;
        // Without a plan, the rate would be the customer's last limit, which stays.
        request.plan = Some("gold".to_owned());
        fill_missing(request, file.present_columns, Some(&existing));
        assert_eq!([request.rate_down.is_some(), request.address.is_some()], kept, "{text}");
    }
}
