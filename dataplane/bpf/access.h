/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Access port ingress: frame parsing, session lookup, anti-spoofing and decapsulation. */
#ifndef TANDEM_ACCESS_H
#define TANDEM_ACCESS_H

#include "fast_path.h"

#define ETHERTYPE_PPPOE_DISCOVERY 0x8863
#define PPP_CONTROL_MIN 0x8000 /* RFC 1661 section 2 */
#define DHCP_SERVER_PORT 67
#define DHCP6_SERVER_PORT 547
#define ICMPV6_ECHO_REQUEST 128
/* Neighbour discovery without redirects, RFC 4861 section 4. */
#define ND_TYPE_MIN 133
#define ND_TYPE_MAX 136

#define MAC_GROUP_BIT 0x01

struct tag {
	__be16 tci;
	__be16 type;
};

struct pppoe {
	__u8 version_type;
	__u8 code;
	__be16 sid;
	__be16 length;
	__be16 protocol;
};

/* DSCP bits of the TOS byte; the other two are ECN, RFC 3168 section 5. */
#define IP_CLASS_MASK 0xfc

/* VLAN IDs, EtherType and payload offset of a frame. */
struct parsed {
	__u16 outer;
	__u16 inner;
	__u16 type; /* EtherType below the tags, host order */
	__u16 offset;
};

/*
 * Returns the payload offset, masked so that the verifier knows its bounds and alignment: at most two tags, and 2
 * modulo 4.
 */
static __always_inline __u32 offset_of(const struct parsed *p)
{
	return (p->offset & 0x1c) | 2;
}

static __always_inline bool is_tag(__be16 type)
{
	return type == bpf_htons(ETH_P_8021Q) || type == bpf_htons(ETH_P_8021AD);
}

/* Reads up to two tags. A priority tag (VID 0) counts as none. */
static __always_inline int parse_tags(void *data, void *end, struct parsed *p)
{
	struct ethhdr *eth = data;
	struct tag *tag = (void *)(eth + 1);
	__u16 outer = 0, inner = 0;
	__be16 type;

	if ((void *)(eth + 1) > end)
		return -1;
	type = eth->h_proto;
	p->offset = sizeof(*eth);
	if (is_tag(type)) {
		if ((void *)(tag + 1) > end)
			return -1;
		outer = bpf_ntohs(tag->tci) & 0xfff;
		type = tag->type;
		p->offset += TAG_LEN;
		tag++;
		if (is_tag(type)) {
			__u16 vid;

			if ((void *)(tag + 1) > end)
				return -1;
			vid = bpf_ntohs(tag->tci) & 0xfff;
			if (outer)
				inner = vid;
			else
				outer = vid;
			type = tag->type;
			p->offset += TAG_LEN;
		}
	}
	p->outer = outer;
	p->inner = inner;
	p->type = bpf_ntohs(type);
	return 0;
}

static __always_inline bool is_dhcp_request(struct iphdr *ip, void *end)
{
	struct udphdr *udp;

	if (ip->protocol != IPPROTO_UDP || (ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET)))
		return false;
	udp = (void *)ip + ip->ihl * 4;
	return (void *)(udp + 1) <= end && udp->dest == bpf_htons(DHCP_SERVER_PORT);
}

/*
 * Whether the daemon handles this IPv6 packet: neighbour discovery, echo request or DHCPv6, without extension
 * headers.
 */
static __always_inline bool is_control6(struct ipv6hdr *ip, void *end)
{
	struct udphdr *udp = (void *)(ip + 1);
	__u8 *type = (void *)(ip + 1);

	if (ip->nexthdr == IPPROTO_ICMPV6)
		return (void *)(type + 1) <= end &&
		       (*type == ICMPV6_ECHO_REQUEST || (*type >= ND_TYPE_MIN && *type <= ND_TYPE_MAX));
	return ip->nexthdr == IPPROTO_UDP && (void *)(udp + 1) <= end &&
	       udp->dest == bpf_htons(DHCP6_SERVER_PORT);
}

/*
 * Drops a packet that matches no session; it counts as spoofed if another session has its source address. Within a
 * rate limit, unknown IPoE sources are recorded, and frames of unknown PPPoE sessions pass to the daemon's packet
 * socket. access_ingress then drops those.
 */
static __always_inline int drop_unknown(struct up_key *key, __u32 slot, __u16 type, __be32 source)
{
	bool is_assigned = bpf_map_lookup_elem(&sessions_down, &source);

	count_drop(is_assigned ? DROP_SPOOFED_SOURCE : DROP_NO_SESSION);
	if (!fence_open(slot))
		return XDP_DROP;
	if (key->sid)
		return may_report(REPORT_SESSIONS) ? XDP_PASS : XDP_DROP;
	if (type == ETH_P_IP)
		note_unknown(key);
	return XDP_DROP;
}

/* Parse results for a subscriber's packet. */
struct packet {
	__u16 type; /* EtherType without encapsulation, host order */
	__u16 strip; /* encapsulation bytes between the Ethernet and IP headers */
	__u32 bytes;
	__be32 source; /* IPv4 address of the claimed session; 0 if an IPv6 source matches none */
	__u8 verdict; /* XDP action if no session is returned */
	bool is_cached; /* flow cache hit */
	__u16 control_port; /* access port of a control frame that has yet to be policed; otherwise 0 */
};

static __always_inline struct up_value *set_verdict(struct packet *packet, int verdict)
{
	packet->verdict = verdict;
	return NULL;
}

/* Marks a control frame for the daemon's packet socket if the group's fence is open. */
static __always_inline int control(struct packet *packet, const struct port *port)
{
	if (!fence_open(port->slot))
		return drop_xdp(DROP_FENCE_SHUT);
	packet->control_port = port->port;
	return XDP_PASS;
}

/* Meters, decapsulates and forwards a packet that passed anti-spoofing. */
static __always_inline int accept_packet(struct xdp_md *ctx, struct up_value *session, struct packet *packet,
			     struct cached_up *cached)
{
	struct accepted accepted = { { ACCEPTED_SIGN_0, ACCEPTED_SIGN_1 }, 0 };
	__u8 vmac[ETH_ALEN] __attribute__((aligned(2)));
	struct ethhdr *eth;
	struct flows *flows;

	if (!fence_open(session->slot))
		return drop_xdp(DROP_FENCE_SHUT);
	if (session->flags & F_BLOCK)
		return drop_xdp(DROP_DISALLOWED);
	flows = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!flows)
		return drop_xdp(DROP_NO_SESSION);
	if (!meter(&flows->up, session->flags, packet->bytes, session->rate_bps, session->burst_ns))
		return drop_xdp(DROP_POLICED);
	accepted.mark = MARK_SIGN | ((__u32)session->slot << MARK_SLOT_SHIFT) |
			(session->index & MARK_INDEX_MASK);
	if (session->flags & F_CLASS)
		accepted.mark |= MARK_CLASS;

	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return drop_xdp(DROP_MALFORMED);
	copy_mac(vmac, eth->h_dest);
	if (packet->strip && bpf_xdp_adjust_head(ctx, packet->strip))
		return drop_xdp(DROP_NO_ROOM);
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return drop_xdp(DROP_MALFORMED);
	copy_mac(eth->h_dest, vmac);
	eth->h_proto = bpf_htons(packet->type);
	if (session->flags & F_FAST) {
		int verdict = packet->type == ETH_P_IP ? fast_up4(ctx, session, cached, !packet->is_cached) :
							 fast_up6(ctx, session);

		if (verdict != XDP_PASS)
			return verdict;
		eth = (void *)(long)ctx->data;
		if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
			return drop_xdp(DROP_MALFORMED);
	}
	copy_mac(eth->h_source, (__u8 *)&accepted);
	return XDP_PASS;
}

/* Finds the session of a packet. */
static __always_inline struct up_value *session_of(struct up_key *key, __u32 slot, struct packet *packet)
{
	struct up_value *session = bpf_map_lookup_elem(&sessions_up, key);

	if (packet->type == ETH_P_IP && (!session || session->address != packet->source)) {
		__be32 *holder = session_key4(packet->source);

		if (holder) {
			packet->source = *holder;
			if (!key->sid) {
				key->address = packet->source;
				session = bpf_map_lookup_elem(&sessions_up, key);
			}
		}
	}
	if (!session)
		return set_verdict(packet, drop_unknown(key, slot, packet->type, packet->source));
	if (session->address != packet->source)
		return set_verdict(packet, drop_xdp(packet->source ? DROP_SPOOFED_SOURCE : DROP_NO_SESSION));
	return session;
}

/*
 * Returns the flow cache entry for an upstream frame, or NULL unless it holds a complete, eligible IPv4 packet that
 * does not change its flow's state. identify() diagnoses all other frames. Not inlined, to limit stack use.
 */
static __noinline struct cached_up *cache_entry_up(struct xdp_md *ctx, const struct parsed *p, struct packet *packet)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p);
	struct pppoe *pppoe = data + offset;
	struct iphdr *ip = (void *)pppoe;
	struct ethhdr *eth = data;
	struct flow_key key = {};
	struct cached_up *cached;
	struct transport u = {};
	__u32 max_len = ~0u, tick = now_tick(), at;
	__u16 sid = 0;

	packet->strip = offset - sizeof(*eth);
	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE || pppoe->code ||
		    pppoe->protocol != bpf_htons(PPP_IPV4) || !pppoe->sid)
			return NULL;
		sid = pppoe->sid;
		max_len = bpf_ntohs(pppoe->length);
		packet->strip += PPPOE_LEN;
		ip = (void *)(pppoe + 1);
	} else if (p->type != ETH_P_IP) {
		return NULL;
	}
	if ((void *)(eth + 1) > end || !is_virtual(eth->h_dest) || !is_eligible4(ip, end, &u) || packet_effect(u.protocol, u.tcp, u.ports[1]))
		return NULL;
	packet->type = ETH_P_IP;
	packet->bytes = bpf_ntohs(ip->tot_len);
	if (packet->bytes < sizeof(*ip) || packet->bytes + TYPE_LEN > max_len ||
	    (void *)ip + packet->bytes > end)
		return NULL;
	key.addresses = ip->saddr | (__u64)ip->daddr << 32;
	key.ports = u.ports[0] | (__u64)u.ports[1] << 16 | (__u64)ctx->ingress_ifindex << 32;
	key.line = sid | (__u64)p->outer << 16 | (__u64)p->inner << 32 | (__u64)u.protocol << 48 |
		   (__u64)(ip->tos & IP_CLASS_MASK) << 56;
	key.macs = mac_bits(eth->h_source) | (__u64)eth->h_dest[ETH_ALEN - 1] << 48;
	at = cache_index(&key);
	cached = bpf_map_lookup_elem(&flows_up, &at);
	if (cached && is_occupied(&cached->flow, &key, tick)) {
		at ^= 1;
		cached = bpf_map_lookup_elem(&flows_up, &at);
	}
	packet->is_cached = cached && cache_hit(&cached->flow, &key, tick);
	return cached;
}

/* Looks up the access port for an interface and outer VLAN; false if there is none. */
static __always_inline bool find_port(__u32 ifindex, __u32 vlan, struct port *port)
{
	struct port *found = bpf_map_lookup_elem(&ports, &ifindex);

	if (!found)
		return false;
	*port = *found;
	if (port->shared) {
		struct port_vlan key = { .ifindex = ifindex, .vlan = vlan };

		found = bpf_map_lookup_elem(&port_vlans, &key);
		if (found)
			*port = *found;
	}
	return port->port;
}

/* Validates a frame and returns its session, or NULL with packet->verdict set. */
static __noinline struct up_value *identify(struct xdp_md *ctx, const struct parsed *p, struct packet *packet)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p);
	__u32 max_len = ~0u; /* payload length according to the PPPoE header */
	struct ethhdr *eth = data;
	struct up_key key = {};
	struct group *group;
	struct pppoe *pppoe;
	struct port port;
	struct iphdr *ip;

	if ((void *)(eth + 1) > end)
		return set_verdict(packet, drop_xdp(DROP_MALFORMED));
	if (!find_port(ctx->ingress_ifindex, p->outer, &port))
		return set_verdict(packet, drop_xdp(DROP_NO_GROUP));
	group = group_at(port.slot);
	if (!group)
		return set_verdict(packet, drop_xdp(DROP_NO_GROUP));
	if (p->type == ETHERTYPE_PPPOE_DISCOVERY || p->type == ETH_P_ARP)
		return set_verdict(packet, control(packet, &port));

	packet->type = p->type;
	packet->strip = offset - sizeof(*eth);
	ip = data + offset;
	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		pppoe = data + offset;
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE ||
		    pppoe->code != 0)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		if (bpf_ntohs(pppoe->protocol) >= PPP_CONTROL_MIN)
			return set_verdict(packet, control(packet, &port));
		if (pppoe->protocol == bpf_htons(PPP_IPV4))
			packet->type = ETH_P_IP;
		else if (pppoe->protocol == bpf_htons(PPP_IPV6))
			packet->type = ETH_P_IPV6;
		else
			return set_verdict(packet, drop_xdp(DROP_NOT_IPV4));
		max_len = bpf_ntohs(pppoe->length);
		key.sid = bpf_ntohs(pppoe->sid);
		if (!key.sid || max_len < TYPE_LEN)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		max_len -= TYPE_LEN;
		packet->strip += PPPOE_LEN;
		ip = (void *)(pppoe + 1);
	}

	if (packet->type == ETH_P_IP) {
		if ((void *)(ip + 1) > end)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		if (!key.sid && is_dhcp_request(ip, end))
			return set_verdict(packet, control(packet, &port));
		packet->bytes = bpf_ntohs(ip->tot_len);
		if (ip->version != 4 || ip->ihl < 5 || packet->bytes < sizeof(*ip))
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		packet->source = ip->saddr;
	} else if (packet->type == ETH_P_IPV6) {
		struct ipv6hdr *ip6 = (void *)ip;
		__be32 *holder;

		if ((void *)(ip6 + 1) > end || ip6->version != 6)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		if (stays_on_link(&ip6->daddr))
			return set_verdict(packet, is_control6(ip6, end) ? control(packet, &port) :
								       drop_xdp(DROP_LINK_LOCAL));
		if (stays_on_link(&ip6->saddr))
			return set_verdict(packet, drop_xdp(DROP_LINK_LOCAL));
		packet->bytes = sizeof(*ip6) + bpf_ntohs(ip6->payload_len);
		holder = session_key6(&ip6->saddr);
		if (holder)
			packet->source = *holder;
	} else {
		return set_verdict(packet, drop_xdp(DROP_NOT_IPV4));
	}

	if (packet->bytes > max_len || (void *)ip + packet->bytes > end)
		return set_verdict(packet, drop_xdp(DROP_MALFORMED));
	if (!same_mac(eth->h_dest, group->vmac))
		return set_verdict(packet, drop_xdp(DROP_OTHER_MAC));
	if (packet->type == ETH_P_IP && banned(ip->saddr, ip->daddr, ip->protocol))
		return set_verdict(packet, drop_xdp(DROP_BANNED));
	key.port = port.port;
	key.outer = p->outer;
	key.inner = p->inner;
	copy_mac(key.mac, eth->h_source);
	if (!key.sid)
		key.address = packet->source;
	return session_of(&key, port.slot, packet);
}

#endif
