/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Whose a frame of an access port is, and what becomes of it. */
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

/* The DSCP in the second octet of a header; the rest marks congestion, RFC 3168 section 5. */
#define IP_CLASS_MASK 0xfc

/* Where the layers of a frame begin, as octets from its start. */
struct parsed {
	__u16 outer;
	__u16 inner;
	__u16 type; /* EtherType below the tags, host order */
	__u16 offset;
};

/* Where the packet begins: two octets behind a multiple of four, and no further in than two tags need. The verifier forgets it on the way. */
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

/* Frames for the daemon pass to its packet socket, unless the group is not ours to answer for. */
static __always_inline int control(__u32 slot)
{
	return fence_open(slot) ? XDP_PASS : drop_xdp(DROP_FENCE_SHUT);
}

static __always_inline bool is_dhcp_request(struct iphdr *ip, void *end)
{
	struct udphdr *udp;

	if (ip->protocol != IPPROTO_UDP || (ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET)))
		return false;
	udp = (void *)ip + ip->ihl * 4;
	return (void *)(udp + 1) <= end && udp->dest == bpf_htons(DHCP_SERVER_PORT);
}

/* What the daemon answers of IPv6: neighbour discovery, pings of the gateway and DHCPv6, all without extension headers. */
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

/* Drops a packet of no session; an address that is somebody else's is spoofing. The daemon hears of some: of sources of
 * IPoE, and of hosts that do not know yet that their PPPoE session is no more. Frames of those pass to its packet socket,
 * and access_ingress drops them. */
static __always_inline int drop_unknown(struct up_key *key, __u32 slot, __u16 type, __be32 source)
{
	bool is_known = bpf_map_lookup_elem(&sessions_down, &source);

	count_drop(is_known ? DROP_SPOOFED_SOURCE : DROP_NO_SESSION);
	if (!fence_open(slot))
		return XDP_DROP;
	if (key->sid)
		return may_tell(STRANGE_SESSIONS) ? XDP_PASS : XDP_DROP;
	if (type == ETH_P_IP)
		note_unknown(key);
	return XDP_DROP;
}

/* A packet of a subscriber. */
struct packet {
	__u16 type; /* EtherType without encapsulation, host order */
	__u16 strip; /* octets between its Ethernet header and itself */
	__u32 octets;
	__be32 source; /* IPv4 address of the session that it claims to be from, 0 if IPv6 names none */
	__u8 verdict; /* on one that goes no further this way */
	bool is_known; /* its flow stands in its place */
};

static __always_inline struct up_value *end_with(struct packet *packet, int verdict)
{
	packet->verdict = verdict;
	return NULL;
}

/* Counts and unwraps a packet that is its subscriber's. */
static __always_inline int let_in(struct xdp_md *ctx, struct up_value *session, struct packet *packet,
			     struct known_up *known)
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
	if (!meter(&flows->up, session->flags, packet->octets, session->rate_bps, session->burst_ns))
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
		int verdict = packet->type == ETH_P_IP ? fast_up4(ctx, session, known, !packet->is_known) :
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
		__be32 *holder = holder4(packet->source);

		if (holder) {
			packet->source = *holder;
			if (!key->sid) {
				key->address = packet->source;
				session = bpf_map_lookup_elem(&sessions_up, key);
			}
		}
	}
	if (!session)
		return end_with(packet, drop_unknown(key, slot, packet->type, packet->source));
	if (session->address != packet->source)
		return end_with(packet, drop_xdp(packet->source ? DROP_SPOOFED_SOURCE : DROP_NO_SESSION));
	return session;
}

/* The place of a subscriber's flow, if its frame holds a whole plain IPv4 packet that says nothing new. The long way tells what is wrong with
 * others. A function of its own for the sake of its stack. */
static __noinline struct known_up *place_up(struct xdp_md *ctx, const struct parsed *p, struct packet *packet)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p);
	struct pppoe *pppoe = data + offset;
	struct iphdr *ip = (void *)pppoe;
	struct ethhdr *eth = data;
	struct flow_key key = {};
	struct known_up *known;
	struct upper u = {};
	__u32 room = ~0u, tick = now_tick(), at;
	__u16 sid = 0;

	packet->strip = offset - sizeof(*eth);
	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE || pppoe->code ||
		    pppoe->protocol != bpf_htons(PPP_IPV4) || !pppoe->sid)
			return NULL;
		sid = pppoe->sid;
		room = bpf_ntohs(pppoe->length);
		packet->strip += PPPOE_LEN;
		ip = (void *)(pppoe + 1);
	} else if (p->type != ETH_P_IP) {
		return NULL;
	}
	if ((void *)(eth + 1) > end || !is_virtual(eth->h_dest) || !is_plain4(ip, end, &u) ||
	    does(u.protocol, u.tcp, u.ports[1]))
		return NULL;
	packet->type = ETH_P_IP;
	packet->octets = bpf_ntohs(ip->tot_len);
	if (packet->octets < sizeof(*ip) || packet->octets + TYPE_LEN > room ||
	    (void *)ip + packet->octets > end)
		return NULL;
	key.addresses = ip->saddr | (__u64)ip->daddr << 32;
	key.ports = u.ports[0] | (__u64)u.ports[1] << 16 | (__u64)ctx->ingress_ifindex << 32;
	key.line = sid | (__u64)p->outer << 16 | (__u64)p->inner << 32 | (__u64)u.protocol << 48 |
		   (__u64)(ip->tos & IP_CLASS_MASK) << 56;
	key.stations = mac_bits(eth->h_source) | (__u64)eth->h_dest[ETH_ALEN - 1] << 48;
	at = place_of(&key);
	known = bpf_map_lookup_elem(&flows_up, &at);
	if (known && is_taken(&known->flow, &key, tick)) {
		at ^= 1;
		known = bpf_map_lookup_elem(&flows_up, &at);
	}
	packet->is_known = known && is_known(&known->flow, &key, tick);
	return known;
}

/* Finds the access port that frames of an outer VLAN come from; false when they belong to none. */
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

/* Finds out whose a frame is, and asks all there is to ask; NULL for one that goes no further this way. */
static __noinline struct up_value *identify(struct xdp_md *ctx, const struct parsed *p, struct packet *packet)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p);
	__u32 room = ~0u; /* octets that PPPoE leaves for the packet */
	struct ethhdr *eth = data;
	struct up_key key = {};
	struct group *group;
	struct pppoe *pppoe;
	struct port port;
	struct iphdr *ip;

	if ((void *)(eth + 1) > end)
		return end_with(packet, drop_xdp(DROP_MALFORMED));
	if (!find_port(ctx->ingress_ifindex, p->outer, &port))
		return end_with(packet, drop_xdp(DROP_NO_GROUP));
	group = group_at(port.slot);
	if (!group)
		return end_with(packet, drop_xdp(DROP_NO_GROUP));
	if (p->type == ETHERTYPE_PPPOE_DISCOVERY || p->type == ETH_P_ARP)
		return end_with(packet, control(port.slot));

	packet->type = p->type;
	packet->strip = offset - sizeof(*eth);
	ip = data + offset;
	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		pppoe = data + offset;
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE ||
		    pppoe->code != 0)
			return end_with(packet, drop_xdp(DROP_MALFORMED));
		if (bpf_ntohs(pppoe->protocol) >= PPP_CONTROL_MIN)
			return end_with(packet, control(port.slot));
		if (pppoe->protocol == bpf_htons(PPP_IPV4))
			packet->type = ETH_P_IP;
		else if (pppoe->protocol == bpf_htons(PPP_IPV6))
			packet->type = ETH_P_IPV6;
		else
			return end_with(packet, drop_xdp(DROP_NOT_IPV4));
		room = bpf_ntohs(pppoe->length);
		key.sid = bpf_ntohs(pppoe->sid);
		if (!key.sid || room < TYPE_LEN)
			return end_with(packet, drop_xdp(DROP_MALFORMED));
		room -= TYPE_LEN;
		packet->strip += PPPOE_LEN;
		ip = (void *)(pppoe + 1);
	}

	if (packet->type == ETH_P_IP) {
		if ((void *)(ip + 1) > end)
			return end_with(packet, drop_xdp(DROP_MALFORMED));
		if (!key.sid && is_dhcp_request(ip, end))
			return end_with(packet, control(port.slot));
		packet->octets = bpf_ntohs(ip->tot_len);
		if (ip->version != 4 || ip->ihl < 5 || packet->octets < sizeof(*ip))
			return end_with(packet, drop_xdp(DROP_MALFORMED));
		packet->source = ip->saddr;
	} else if (packet->type == ETH_P_IPV6) {
		struct ipv6hdr *ip6 = (void *)ip;
		__be32 *holder;

		if ((void *)(ip6 + 1) > end || ip6->version != 6)
			return end_with(packet, drop_xdp(DROP_MALFORMED));
		if (stays_on_link(&ip6->daddr))
			return end_with(packet, is_control6(ip6, end) ? control(port.slot) :
								       drop_xdp(DROP_LINK_LOCAL));
		if (stays_on_link(&ip6->saddr))
			return end_with(packet, drop_xdp(DROP_LINK_LOCAL));
		packet->octets = sizeof(*ip6) + bpf_ntohs(ip6->payload_len);
		holder = holder6(&ip6->saddr);
		if (holder)
			packet->source = *holder;
	} else {
		return end_with(packet, drop_xdp(DROP_NOT_IPV4));
	}

	if (packet->octets > room || (void *)ip + packet->octets > end)
		return end_with(packet, drop_xdp(DROP_MALFORMED));
	if (!same_mac(eth->h_dest, group->vmac))
		return end_with(packet, drop_xdp(DROP_OTHER_MAC));
	if (packet->type == ETH_P_IP && banned(ip->saddr, ip->daddr, ip->protocol))
		return end_with(packet, drop_xdp(DROP_BANNED));
	key.port = port.port;
	key.outer = p->outer;
	key.inner = p->inner;
	copy_mac(key.mac, eth->h_source);
	if (!key.sid)
		key.address = packet->source;
	return session_of(&key, port.slot, packet);
}

#endif
