/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * CGNAT translation of skbs on the core port, using the mappings of nat.h. The stack, nftables and conntrack thus
 * see inside addresses in both directions.
 */
#ifndef TANDEM_NAT_SKB_H
#define TANDEM_NAT_SKB_H

#include "nat.h"

/* The offset of the IP header in a frame without tags, and that of a field in a header. */
#define AT_IP ((__u32)sizeof(struct ethhdr))
#define IN(type, field) ((__u32)__builtin_offsetof(struct type, field))

/* Defined here because linux/icmp.h needs libc headers. RFC 792. */
#define ICMP_UNREACHABLE 3
#define ICMP_QUENCH 4
#define ICMP_EXCEEDED 11
#define ICMP_PARAMETER 12
#define ICMP_HEADER_LEN 8

/* Translation results. NAT_REWRITE_FAILED means that a rewrite failed partway, so the packet must be dropped. */
enum { NAT_DONE, NAT_NOT_OURS, NAT_NO_PORT, NAT_MALFORMED, NAT_OTHER_PROTOCOL, NAT_REWRITE_FAILED };

/*
 * Key for the non-first fragments of an inbound or hairpinned packet. The stack has reassembled and refragmented it, so they
 * arrive in order and few are in flight at once.
 */
struct fragment {
	__be32 from;
	__be32 to;
	__be16 id;
	__u8 protocol;
	__u8 pad;
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct fragment);
	__type(value, __be32); /* inside address */
} pieces SEC(".maps");

/* A parsed packet, with the offsets of the endpoint to translate. */
struct nat_packet {
	struct iphdr ip;
	struct endpoint endpoint;
	__u32 l4;     /* offset of the transport header */
	__u32 port_at; /* 0 if the protocol has no ports */
	__u32 quoted; /* offset of the IP header quoted in an ICMP error; otherwise 0 */
};

static __always_inline bool is_icmp_error(__u8 type)
{
	return type == ICMP_UNREACHABLE || type == ICMP_QUENCH || type == ICMP_EXCEEDED ||
	       type == ICMP_PARAMETER;
}

/* Parses the packet quoted in an ICMP error. It travelled the other way, so source and destination swap roles. */
static __always_inline int parse_quoted(struct __sk_buff *skb, struct nat_packet *v, bool out)
{
	struct iphdr ip;
	__be16 ports[2];
	__u32 l4;

	v->quoted = v->l4 + ICMP_HEADER_LEN;
	if (bpf_skb_load_bytes(skb, v->quoted, &ip, sizeof(ip)) || ip.ihl < 5)
		return NAT_MALFORMED;
	l4 = v->quoted + ip.ihl * 4;
	v->endpoint.effect = EFFECT_ERROR;
	v->endpoint.protocol = ip.protocol;
	v->endpoint.address = out ? ip.daddr : ip.saddr;
	v->endpoint.remote = out ? ip.saddr : ip.daddr;

	if (is_esp_or_gre(ip.protocol)) {
		v->endpoint.port = tunnel_port(v->endpoint.remote);
		return NAT_DONE;
	}

	/* The identifier of an ICMP query serves as its port. */
	if (ip.protocol == IPPROTO_ICMP) {
		v->port_at = l4 + 4;
		if (bpf_skb_load_bytes(skb, v->port_at, ports, sizeof(ports[0])))
			return NAT_MALFORMED;
		v->endpoint.port = ports[0];
		return NAT_DONE;
	}

	/* Only TCP and UDP have ports, and only in the first fragment. */
	if ((ip.protocol != IPPROTO_TCP && ip.protocol != IPPROTO_UDP) ||
	    (ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET)) ||
	    bpf_skb_load_bytes(skb, l4, ports, sizeof(ports)))
		return NAT_MALFORMED;
	v->port_at = out ? l4 + 2 : l4;
	v->endpoint.port = out ? ports[1] : ports[0];
	v->endpoint.remote_port = out ? ports[0] : ports[1];
	return NAT_DONE;
}

/* Parses the transport header of an unfragmented packet or a first fragment. */
static __always_inline int parse_endpoint(struct __sk_buff *skb, struct nat_packet *v, bool out)
{
	__be16 ports[4]; /* or an ICMP header */
	__u8 flags = 0;

	v->l4 = AT_IP + v->ip.ihl * 4;
	v->endpoint.tick = now_tick();
	v->endpoint.protocol = v->ip.protocol;
	v->endpoint.address = out ? v->ip.saddr : v->ip.daddr;
	v->endpoint.remote = out ? v->ip.daddr : v->ip.saddr;
	if (is_esp_or_gre(v->ip.protocol)) {
		v->endpoint.port = tunnel_port(v->endpoint.remote);
		return NAT_DONE;
	}
	if (v->ip.protocol != IPPROTO_TCP && v->ip.protocol != IPPROTO_UDP && v->ip.protocol != IPPROTO_ICMP)
		return NAT_OTHER_PROTOCOL;
	if (v->ip.ihl < 5 || bpf_skb_load_bytes(skb, v->l4, ports, sizeof(ports)))
		return NAT_MALFORMED;

	if (v->ip.protocol == IPPROTO_ICMP) {
		if (is_icmp_error(*(__u8 *)ports))
			return parse_quoted(skb, v, out);
		/* The identifier of an ICMP query serves as its port. */
		v->port_at = v->l4 + 4;
		v->endpoint.port = ports[2];
		return NAT_DONE;
	}

	v->port_at = out ? v->l4 : v->l4 + 2;
	v->endpoint.port = out ? ports[0] : ports[1];
	v->endpoint.remote_port = out ? ports[1] : ports[0];
	if (v->ip.protocol == IPPROTO_TCP && bpf_skb_load_bytes(skb, v->l4 + TCP_FLAGS_AT, &flags, sizeof(flags)))
		return NAT_MALFORMED;
	v->endpoint.effect = packet_effect(v->ip.protocol, flags, v->endpoint.remote_port);
	return NAT_DONE;
}

static __always_inline int put_address(struct __sk_buff *skb, __u32 ip_at, __u32 field, __be32 old,
				       __be32 new)
{
	return bpf_l3_csum_replace(skb, ip_at + IN(iphdr, check), old, new, sizeof(new)) ||
	       bpf_skb_store_bytes(skb, ip_at + field, &new, sizeof(new), 0);
}

/*
 * Rewrites an endpoint's address and port. In an ICMP error, the quoted IP checksum offsets the address change, so
 * the ICMP checksum changes only by the port. The quoted transport checksum is left as it is.
 */
static __always_inline int put_endpoint(struct __sk_buff *skb, struct nat_packet *v, bool out, __be32 address,
				   __be16 port)
{
	__u32 field = out ? IN(iphdr, saddr) : IN(iphdr, daddr);
	__u32 quoted_field = out ? IN(iphdr, daddr) : IN(iphdr, saddr);
	__be32 outer = out ? v->ip.saddr : v->ip.daddr;
	__u32 sum = v->l4 + 2;
	__u64 mangled = 0;

	if (v->quoted) {
		if (put_address(skb, v->quoted, quoted_field, v->endpoint.address, address))
			return NAT_REWRITE_FAILED;
		/* Errors from the node itself or from a router keep their source address. */
		if (out && outer != v->endpoint.address && !is_private(outer))
			outer = 0;
	} else if (v->port_at && v->ip.protocol != IPPROTO_ICMP) {
		/*
		 * TCP and UDP checksums cover the address. A UDP checksum of 0 means that there is none, and must stay
		 * 0.
		 */
		sum = v->l4 + (v->ip.protocol == IPPROTO_TCP ? TCP_SUM_AT : UDP_SUM_AT);
		mangled = v->ip.protocol == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0;
		if (bpf_l4_csum_replace(skb, sum, v->endpoint.address, address,
					BPF_F_PSEUDO_HDR | mangled | sizeof(address)))
			return NAT_REWRITE_FAILED;
	}
	if (v->port_at && (bpf_l4_csum_replace(skb, sum, v->endpoint.port, port, mangled | sizeof(port)) ||
			   bpf_skb_store_bytes(skb, v->port_at, &port, sizeof(port), 0)))
		return NAT_REWRITE_FAILED;
	return outer && put_address(skb, AT_IP, field, outer, address) ? NAT_REWRITE_FAILED : NAT_DONE;
}

/* Translates the inside endpoint of an outbound packet. */
static __always_inline int translate_out(struct __sk_buff *skb, struct nat_packet *v)
{
	struct down_value *session;
	struct counters *counters;
	__be16 port;
	int verdict;

	/* A non-first fragment has no ports, so only its address is translated. */
	if (v->ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET)) {
		session = bpf_map_lookup_elem(&sessions_down, &v->ip.saddr);
		if (!session || !session->block.size)
			return NAT_NOT_OURS;
		return put_address(skb, AT_IP, IN(iphdr, saddr), v->ip.saddr, session->block.public) ?
			       NAT_REWRITE_FAILED : NAT_DONE;
	}

	verdict = parse_endpoint(skb, v, true);
	if (verdict)
		return verdict;
	session = bpf_map_lookup_elem(&sessions_down, &v->endpoint.address);
	if (!session || !session->block.size)
		return NAT_NOT_OURS;
	counters = bpf_map_lookup_elem(&session_flows, &session->path.index);
	if (!counters)
		return NAT_NOT_OURS;
	port = nat_out(&session->block, counters, &v->endpoint);
	if (!port)
		return NAT_NO_PORT;
	return put_endpoint(skb, v, true, session->block.public, port);
}

#define GRE_VERSION_MASK 0x0007
#define GRE_VERSION_PPTP 1

/* Returns the mapping of the PPTP call that an inbound packet names, or NULL. RFC 2637 section 4.1. */
static __always_inline struct mapping *call_of(struct __sk_buff *skb, struct nat_packet *v, struct outside *at)
{
	__be16 header[4]; /* flags and version, protocol, length, call ID */
	struct mapping *m;

	if (v->ip.protocol != IPPROTO_GRE || bpf_skb_load_bytes(skb, v->l4, header, sizeof(header)) ||
	    (bpf_ntohs(header[0]) & GRE_VERSION_MASK) != GRE_VERSION_PPTP)
		return NULL;
	at->port = call_port(v->endpoint.remote, header[3]);
	m = nat_in(at, &v->endpoint);
	if (!m)
		at->port = v->endpoint.port;
	return m;
}

/*
 * Translates the outside endpoint of an inbound packet and marks it with its session. `flags` are added to the
 * mapping.
 */
static __always_inline int translate_in(struct __sk_buff *skb, struct nat_packet *v, __u8 flags)
{
	bool is_fragment = v->ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS);
	struct fragment fragment = { v->ip.saddr, v->ip.daddr, v->ip.id, v->ip.protocol, 0 };
	struct down_value *session;
	struct outside at = {};
	struct mapping *m;
	__u32 mark;
	__be32 to;
	int verdict;

	/* A later fragment has no ports, so it gets the inside address that was recorded for the first fragment. */
	if (v->ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET)) {
		__be32 *inside = bpf_map_lookup_elem(&pieces, &fragment);

		if (!inside)
			return NAT_NOT_OURS;
		to = *inside;
		session = bpf_map_lookup_elem(&sessions_down, &to);
		if (!session)
			return NAT_NOT_OURS;
		if (put_address(skb, AT_IP, IN(iphdr, daddr), v->ip.daddr, to))
			return NAT_REWRITE_FAILED;
		skb->mark = MARK_SIGN_FLOW | (session->path.index & MARK_INDEX_MASK);
		return NAT_DONE;
	}

	verdict = parse_endpoint(skb, v, false);
	if (verdict)
		return verdict;
	at.address = v->endpoint.address;
	at.port = v->endpoint.port;
	at.protocol = v->endpoint.protocol;
	m = call_of(skb, v, &at);
	if (!m)
		m = nat_in(&at, &v->endpoint);
	if (!m)
		return NAT_NOT_OURS;
	to = m->address;
	session = bpf_map_lookup_elem(&sessions_down, &to);

	/* The inside address may have gone to another session since the mapping was made. */
	if (!session || !belongs_to(&at, m, &session->block))
		return NAT_NOT_OURS;

	mark = MARK_SIGN_FLOW | (session->path.index & MARK_INDEX_MASK);

	/* An ICMP error does not change its mapping. */
	if (!v->quoted) {
		touch_mapping(&at, m, &v->endpoint, false);
		if (flags & ~m->flags) {
			m->flags |= flags;
			replicate(&at, m, v->endpoint.tick);
		}
		if (is_fragment)
			bpf_map_update_elem(&pieces, &fragment, &to, BPF_ANY);
	}
	verdict = put_endpoint(skb, v, false, to, m->port);
	skb->mark = mark;
	return verdict;
}

/* Loads the IPv4 header of a frame without tags. */
static __always_inline bool load_ip4(struct __sk_buff *skb, struct nat_packet *v)
{
	return !bpf_skb_load_bytes(skb, AT_IP, &v->ip, sizeof(v->ip));
}

#endif
