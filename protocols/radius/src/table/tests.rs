use super::*;
use crate::{Accept, Names};
use model::Burst;

fn attributes(rows: &[(&str, &[u8])]) -> Attributes {
    let mut all = Attributes::default();
    rows.iter()
        .for_each(|(name, value)| all.push(AttributeId::parse(name).unwrap(), &value.to_vec()));
    all
}

/// Returns the resolved limits and the names of the attributes with problems.
fn read(rows: &[(&str, &[u8])], table: &[Mapping]) -> (Limits, Vec<String>) {
    let Accept { mut limits, mut problems, .. } = Accept::read_with(&attributes(rows), table);
    problems.extend(
        limits
            .resolve(Names { is_filter: &|name| name == "late", is_plan: &|name| name == "gold" }),
    );
    (limits, problems.iter().map(|problem| problem.attribute.to_string()).collect())
}

#[test]
fn every_vendors_way_to_name_a_plan_gives_the_plan() {
    let rows: [(&str, &[u8]); 10] = [
        ("Tandem-Plan", b"gold"),
        ("Mikrotik-Group", b"gold"),
        ("Filter-Id", b"gold"),
        ("ERX-Service-Activate", b"\x01gold(20M,5M)"),
        ("ERX-Egress-Policy-Name", b"gold"),
        ("Huawei-Qos-Profile-Name", b"gold"),
        ("NetElastic-Qos-Profile-Name", b"gold"),
        ("Cisco-Account-Info", b"Agold"),
        ("Cisco-AVPair", b"ip:sub-qos-policy-out=gold"),
        ("Cisco-AVPair", b"subscriber:sa=gold"),
    ];
    for row in rows {
        let (limits, problems) = read(&[row], &[]);
        assert_eq!(
            (limits.plan(), problems.len(), limits.filters.len()),
            (Some("gold"), 0, 0),
            "{}",
            row.0
        );
    }
}

#[test]
fn an_unknown_plan_is_reported_unless_it_is_a_rate() {
    let (limits, problems) = read(&[("Mikrotik-Group", b"silver")], &[]);
    assert_eq!((limits.plan(), problems), (Some("silver"), vec!["Mikrotik-Group".to_owned()]));
    let (limits, problems) =
        read(&[("ERX-Egress-Policy-Name", b"out"), ("ERX-Ingress-Policy-Name", b"gold")], &[]);
    assert_eq!(
        (limits.plan(), problems),
        (Some("gold"), vec!["ERX-Egress-Policy-Name".to_owned()])
    );
    let (limits, problems) =
        read(&[("ERX-Egress-Policy-Name", b"20M"), ("ERX-Ingress-Policy-Name", b"5M")], &[]);
    let rate = RateLimit { down_bps: Some(20_000_000), up_bps: Some(5_000_000) };
    assert_eq!((limits.plan(), limits.rate, problems.len()), (None, rate, 0));
}

#[test]
fn volume_limits_keep_their_direction_and_upper_bits() {
    let quota = |rows: &[(&str, &[u8])]| {
        let Quota { total_bytes, down_bytes, up_bytes } = read(rows, &[]).0.quota.unwrap();
        [total_bytes, down_bytes, up_bytes]
    };
    let (one, two, five): (&[u8], &[u8], &[u8]) = (&[0, 0, 0, 1], &[0, 0, 0, 2], &[0, 0, 0, 5]);
    assert_eq!(quota(&[("Session-Octets-Limit", five)]), [5, 0, 0]);
    assert_eq!(quota(&[("Session-Octets-Limit", five), ("Octets-Direction", two)]), [0, 5, 0]);
    assert_eq!(
        quota(&[("Mikrotik-Total-Limit", five), ("Mikrotik-Total-Limit-Gigawords", one)]),
        [(1 << 32) + 5, 0, 0]
    );
    assert_eq!(quota(&[("Mikrotik-Recv-Limit", five), ("Mikrotik-Xmit-Limit", two)]), [0, 2, 5]);
}

#[test]
fn a_mikrotik_burst_lasts_as_long_as_routeros_would_allow() {
    // The example of the RouterOS manual: 2M for 1.5M × 16 s / 2M.
    let (limits, problems) =
        read(&[("Mikrotik-Rate-Limit", b"512k/1M 0/2M 0/1500k 16/16 8 0/0")], &[]);
    assert_eq!(
        limits.burst,
        Some(Burst { down_bps: 2_000_000, down_ms: 12_000, up_bps: 0, up_ms: 0 })
    );
    assert_eq!(problems, [""; 0]);
    let (limits, problems) = read(&[("Mikrotik-Rate-Limit", b"1M/2M 0/0 0/0 0/0 5 500k/1M")], &[]);
    assert_eq!((limits.burst, limits.rate.down_bps, problems.len()), (None, Some(2_000_000), 1));
}

#[test]
fn a_configured_row_replaces_the_built_in_meaning() {
    let row = |name, meaning, factor| Mapping {
        factor,
        ..row(AttributeId::parse(name).unwrap(), "", meaning)
    };
    let table = [
        row("Filter-Id", Meaning::RateUpDown, 1_000_000),
        row("26.999.1", Meaning::RateDown, 1000),
        row("26.999.2", Meaning::Quota, 1_000_000),
        row("Port-Limit", Meaning::Ignore, 1),
    ];
    let rate = |rows: &[(&str, &[u8])]| {
        let (limits, problems) = read(rows, &table);
        (limits.rate.down_bps, limits.rate.up_bps, problems.len())
    };
    assert_eq!(
        rate(&[("Filter-Id", b"5/20"), ("Port-Limit", &[0, 0, 0, 1])]),
        (Some(20_000_000), Some(5_000_000), 0)
    );
    assert_eq!(rate(&[("26.999.1", &2048_u32.to_be_bytes())]), (Some(2_048_000), None, 0));
    assert_eq!(rate(&[("26.999.1", b"2048")]), (Some(2_048_000), None, 0));
    assert_eq!(rate(&[("Filter-Id", b"fast")]), (None, None, 1));
    assert_eq!(rate(&[("Filter-Id", b"99999999/1")]), (None, None, 1));
    assert_eq!(
        read(&[("26.999.2", &[0, 0, 0, 3])], &table).0.quota.unwrap().total_bytes,
        3_000_000
    );
}

#[test]
fn a_netmask_is_an_address_or_a_length() {
    let len = |name, value: [u8; 4]| read(&[(name, &value)], &[]).0.dhcp.prefix_len;
    assert_eq!(len("Framed-IP-Netmask", [255, 255, 252, 0]), Some(22));
    assert_eq!(len("DHCP-Mask", [0, 0, 0, 24]), Some(24));
    assert_eq!(len("Framed-IP-Netmask", [255, 0, 255, 0]), None);
}

#[test]
fn a_services_parameter_is_a_rate_or_is_reported() {
    let (down, up, both) = (Meaning::RateDown, Meaning::RateUp, Meaning::RateDownUp);
    // value, meanings, Mbit/s down and up, problems
    type Row<'a> = (&'a [u8], &'a [Meaning], [Option<u64>; 2], usize);
    let rows: [Row<'_>; 5] = [
        (b"\x01gold(110000k)", &[both], [Some(110); 2], 0),
        (b"gold(20M, 5000000, voice)", &[down, up, Meaning::Ignore], [Some(20), Some(5)], 0),
        (b"\x02gold(20M,5M)", &[down], [Some(20), None], 1),
        (b"gold(fast)", &[both], [None; 2], 1),
        (b"gold()", &[], [None; 2], 0),
    ];
    for (value, meanings, mbps, count) in rows {
        let (mut limits, _) = read(&[("ERX-Service-Activate", value)], &[]);
        let problems = limits.read_services(|_| meanings.to_vec());
        let rates = [limits.rate.down_bps, limits.rate.up_bps].map(|bps| Some(bps? / 1_000_000));
        assert_eq!((rates, problems.len()), (mbps, count), "{}", value.escape_ascii());
    }
}

#[test]
fn a_mapping_reads_tagged_texts_integers_and_rates_with_a_burst() {
    let mapped = |name, prefix, meaning| Mapping {
        factor: 1000,
        ..row(AttributeId::parse(name).unwrap(), prefix, meaning)
    };
    let table = [
        mapped("ERX-Service-Activate", "block-", Meaning::Filter),
        mapped("26.64999.7", "", Meaning::Filter),
        mapped("Mikrotik-Rate-Limit", "", Meaning::RateUpDown),
    ];
    let rows: [(&str, &[u8]); 3] = [
        ("ERX-Service-Activate", b"\x01block-late"),
        ("26.64999.7", &[0, 0, 0, 1]),
        ("Mikrotik-Rate-Limit", b"1000/2000 3000/4000 500/500 8/8"),
    ];
    let (limits, _) = read(&rows, &table);
    assert_eq!(limits.filters, ["late", "1"]);
    assert_eq!(limits.rate, RateLimit { down_bps: Some(2_000_000), up_bps: Some(1_000_000) });
}

#[test]
fn junipers_and_ciscos_deactivations_are_read() {
    let name: (&str, &[u8]) = ("Cisco-AVPair", b"subscriber:service-name=gold");
    let rows: [&[(&str, &[u8])]; 5] = [
        &[("ERX-Service-Deactivate", b"gold")],
        &[("ERX-Service-Deactivate", b"\x01gold")],
        &[("Cisco-AVPair", b"subscriber:sd=gold")],
        &[("Cisco-Account-Info", b"Ngold")],
        &[name, ("Cisco-AVPair", b"subscriber:command=deactivate-service")],
    ];
    for row in rows {
        let (limits, problems) = read(row, &[]);
        assert_eq!(limits, Limits { deactivated: vec!["gold".to_owned()], ..Limits::default() });
        assert_eq!(problems.len(), 0);
    }
}

#[test]
fn ciscos_parameters_are_read_by_position() {
    let (mut limits, _) = read(&[("Cisco-AVPair", b"subscriber:sa=gold(down=20M, up=5M)")], &[]);
    assert_eq!(limits.read_services(|_| vec![Meaning::RateDown, Meaning::RateUp]), []);
    assert_eq!(limits.rate, RateLimit { down_bps: Some(20_000_000), up_bps: Some(5_000_000) });
}

#[test]
fn the_last_field_of_a_mikrotik_rate_is_guaranteed() {
    let rate = |down_bps, up_bps| Some(model::Rate { down_bps, up_bps });
    let rows = [
        ("5M/20M 0/0 0/0 0/0 8 1M/4M", rate(4_000_000, 1_000_000), 0),
        ("5M/20M 0/0 0/0 0/0 8 512k", rate(512_000, 512_000), 0),
        ("5M/20M 0/0 0/0 0/0 3 0/1", rate(1, 0), 1),
        ("5M/20M 0/0 0/0 0/0 8 0/0", None, 0),
        ("5M/20M", None, 0),
        ("5M/20M 0/0 0/0 0/0 8 1M/4X", None, 1),
    ];
    for (text, want, problem_count) in rows {
        let (limits, problems) = read(&[("Mikrotik-Rate-Limit", text.as_bytes())], &[]);
        assert_eq!(limits.rate.down_bps, Some(20_000_000), "{text}");
        assert_eq!((limits.guaranteed, problems.len()), (want, problem_count), "{text}");
    }
}

#[test]
fn a_configured_attribute_names_the_shared_limit_before_tandems() {
    let rows: [(&str, &[u8]); 2] = [("Tandem-Limit", b"north"), ("Filter-Id", b"site=south")];
    let name = |table: &[Mapping]| read(&rows, table).0.shared_limit.unwrap().1;
    assert_eq!(name(&[]), "north");
    assert_eq!(name(&[row(attr::FILTER_ID, "site=", Meaning::Limit)]), "south");
}
