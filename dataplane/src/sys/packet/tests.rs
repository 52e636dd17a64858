use super::*;

/// Runs a filter over a frame as the kernel would; `None` when it reads past the end.
fn run(program: &[CbpfInsn], frame: &[u8]) -> Option<u32> {
    let (mut a, mut x, mut pc) = (0_u32, 0_u32, 0_usize);
    let byte = |at: u32| frame.get(at as usize).map(|&b| u32::from(b));
    let half = |at: u32| Some(byte(at)? << 8 | byte(at + 1)?);
    loop {
        let (code, jt, jf, k) = program[pc];
        pc += 1;
        let mut jump = |taken: bool| pc += usize::from(if taken { jt } else { jf });
        match code {
            LDX_IMM => x = k,
            LDH_ABS => a = half(k)?,
            LDW_IND => a = half(x + k)? << 16 | half(x + k + 2)?,
            LDH_IND => a = half(x + k)?,
            LDB_ABS => a = byte(k)?,
            LDB_IND => a = byte(x + k)?,
            ALU_AND => a &= k,
            ALU_LSH => a <<= k,
            ALU_ADD_X => a += x,
            TAX => x = a,
            JA => pc += k_usize(k),
            JEQ => jump(a == k),
            JGE => jump(a >= k),
            JSET => jump(a & k != 0),
            RET => return Some(k),
            other => panic!("unknown instruction {other:#x}"),
        }
    }
}

fn k_usize(k: u32) -> usize {
    usize::try_from(k).unwrap()
}

fn frame(tags: &[u16], ethertype: u16, payload: &[u8]) -> Vec<u8> {
    let mut f = vec![0; 12];
    for tag in tags {
        f.extend(tag.to_be_bytes());
        f.extend([0, 7]);
    }
    f.extend(ethertype.to_be_bytes());
    f.extend(payload);
    f
}

fn udp(dst_port: u16, fragment: u16, options: usize) -> Vec<u8> {
    let mut p = vec![0; 20 + 4 * options + 8];
    p[0] = 0x45 + u8::try_from(options).unwrap();
    p[6..8].copy_from_slice(&fragment.to_be_bytes());
    p[9] = 17;
    let at = 20 + 4 * options;
    p[at + 2..at + 4].copy_from_slice(&dst_port.to_be_bytes());
    p
}

/// An IPv6 packet whose destination starts with the 16 bits `to`.
fn ipv6(to: u16, next_header: u8, payload: &[u8]) -> Vec<u8> {
    let mut p = vec![0; 40];
    p[0] = 0x60;
    p[6] = next_header;
    p[24..26].copy_from_slice(&to.to_be_bytes());
    p.extend(payload);
    p
}

/// Wraps an IPv6 packet in a PPPoE session header.
fn in_pppoe(packet: &[u8]) -> Vec<u8> {
    [&[0x11, 0, 0, 7, 0, 60, 0x00, 0x57], packet].concat()
}

/// Name, tags, EtherType, payload, whether it passes.
type Row<'a> = (&'a str, &'a [u16], u16, &'a [u8], bool);

#[test]
fn the_access_filter_passes_pppoe_and_control_frames_and_nothing_else() {
    let discovery = [0x11, 0x09, 0, 0, 0, 4, 0, 0, 0, 0];
    let lcp = [0x11, 0, 0, 7, 0, 6, 0xc0, 0x21, 9, 1];
    let ipcp = [0x11, 0, 0, 7, 0, 6, 0x80, 0x21, 1, 1];
    let ppp_ipv4 = [0x11, 0, 0, 7, 0, 6, 0x00, 0x21, 0x45, 0];
    let dhcpv6 = [2, 34, 2, 35, 0, 8, 0, 0];
    let c = 0x8100;
    let s = 0x88a8;
    let rows: &[Row<'_>] = &[
        ("padi", &[], 0x8863, &discovery, true),
        ("padi, one tag", &[c], 0x8863, &discovery, true),
        ("padi, two tags", &[s, c], 0x8863, &discovery, true),
        ("lcp", &[], 0x8864, &lcp, true),
        ("ipcp, one tag", &[c], 0x8864, &ipcp, true),
        ("ipcp, two tags", &[c, c], 0x8864, &ipcp, true),
        ("data of an unknown session", &[], 0x8864, &ppp_ipv4, true),
        ("data of an unknown session, two tags", &[s, c], 0x8864, &ppp_ipv4, true),
        ("arp", &[c], 0x0806, &[0; 28], true),
        ("dhcp", &[], 0x0800, &udp(67, 0, 0), true),
        ("dhcp, two tags", &[s, c], 0x0800, &udp(67, 0, 0), true),
        ("dhcp, ip options", &[c], 0x0800, &udp(67, 0, 3), true),
        ("to the client port", &[], 0x0800, &udp(68, 0, 0), false),
        ("don't fragment", &[], 0x0800, &udp(67, 0x4000, 0), true),
        ("later fragment", &[], 0x0800, &udp(67, 0x0010, 0), false),
        ("no IPv6 payload", &[], 0x86dd, &[0; 60], false),
        ("router solicitation", &[], 0x86dd, &ipv6(0xff02, 58, &[133, 0, 0, 0]), true),
        ("neighbour advertisement", &[c], 0x86dd, &ipv6(0xfe80, 58, &[136, 0, 0, 0]), true),
        ("redirect", &[c], 0x86dd, &ipv6(0xfe80, 58, &[137, 0, 0, 0]), false),
        ("echo request", &[], 0x86dd, &ipv6(0xfe80, 58, &[128, 0, 0, 0]), true),
        ("echo reply", &[], 0x86dd, &ipv6(0xfe80, 58, &[129, 0, 0, 0]), false),
        ("dhcpv6, two tags", &[s, c], 0x86dd, &ipv6(0xff02, 17, &dhcpv6), true),
        ("dhcpv6 to the internet", &[], 0x86dd, &ipv6(0x2001, 17, &dhcpv6), false),
        ("relayed dhcpv6", &[s, c], 0x86dd, &ipv6(0x2001, 17, &[2, 35, 2, 35, 0, 8, 0, 0]), true),
        ("dhcpv6 in pppoe", &[c], 0x8864, &in_pppoe(&ipv6(0xff02, 17, &dhcpv6)), true),
        ("solicitation in pppoe", &[], 0x8864, &in_pppoe(&ipv6(0xff02, 58, &[135, 0])), true),
        ("ipv6 of an unknown session", &[c], 0x8864, &in_pppoe(&ipv6(0x2001, 17, &[0; 8])), true),
        ("three tags", &[c, c, c], 0x0806, &[0; 28], false),
    ];
    for &(name, tags, ethertype, payload, want) in rows {
        let got = run(&ACCESS_FILTER, &frame(tags, ethertype, payload)).unwrap_or(0);
        assert_eq!(got != 0, want, "{name}");
    }
    let tcp = {
        let mut p = udp(67, 0, 0);
        p[9] = 6;
        p
    };
    assert_eq!(run(&ACCESS_FILTER, &frame(&[], 0x0800, &tcp)), Some(0));
    assert_eq!(run(&ACCESS_FILTER, &frame(&[], 0x0800, &[0x45])), None, "short frame is dropped");
}

#[test]
fn the_core_filter_passes_only_arp_and_solicitations() {
    let rows = [
        ("arp", 0x0806, vec![0; 28], true),
        ("solicitation", 0x86dd, ipv6(0xff02, 58, &[135, 0, 0, 0]), true),
        ("advertisement", 0x86dd, ipv6(0xff02, 58, &[136, 0, 0, 0]), false),
        ("ipv6 data", 0x86dd, ipv6(0x2001, 17, &[135, 0, 0, 0]), false),
        ("ipv4", 0x0800, udp(67, 0, 0), false),
    ];
    for (name, ethertype, payload, want) in rows {
        let got = run(&CORE_FILTER, &frame(&[], ethertype, &payload));
        assert_eq!(got, Some(if want { WHOLE } else { 0 }), "{name}");
    }
}

#[test]
fn the_probe_filter_passes_probes_and_arp_replies_only_if_wanted() {
    let arp = |operation| [&[0, 1, 8, 0, 6, 4, 0, operation][..], &[0; 20]].concat();
    // frame, whether it passes without and with ARP
    let rows = [
        (frame(&[], 0x88b5, &[0; 46]), [true, true]),
        (frame(&[0x8100], 0x88b5, &[0; 46]), [true, true]),
        (frame(&[0x88a8, 0x8100], 0x88b5, &[0; 46]), [true, true]),
        (frame(&[], 0x0806, &arp(2)), [false, true]),
        (frame(&[], 0x0806, &arp(1)), [false, false]),
        (frame(&[], 0x0800, &[0x88, 0xb5].repeat(20)), [false, false]),
        (frame(&[0x8100], 0x0800, &[0x88, 0xb5].repeat(20)), [false, false]),
    ];
    for (frame, want) in rows {
        let passes = |hears_arp| run(&probe_filter(hears_arp), &frame) == Some(WHOLE);
        assert_eq!([false, true].map(passes), want, "{frame:02x?}");
    }
}

#[test]
fn the_stripped_vlan_tag_is_reinserted() {
    // As received: addresses, a gap of four bytes, EtherType and payload.
    let mut buf = [0_u8; 32];
    buf[..12].copy_from_slice(&[1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2]);
    buf[16..20].copy_from_slice(&[0x88, 0x63, 0xaa, 0xbb]);
    let mut plain = buf;

    let raw = RawReceived { len: 16, tag: Some((0x88a8, 0x2064)), ..RawReceived::default() };
    assert_eq!(finish(raw, &mut buf).len, 20);
    assert_eq!(buf[12..20], [0x88, 0xa8, 0x20, 0x64, 0x88, 0x63, 0xaa, 0xbb]);

    assert_eq!(finish(RawReceived { tag: None, ..raw }, &mut plain).len, 16);
    assert_eq!(plain[12..16], [0x88, 0x63, 0xaa, 0xbb]);
}
