/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Access port ingress: frame parsing, session lookup, anti-spoofing and decapsulation. */
#ifndef TANDEM_ACCESS_H
#define TANDEM_ACCESS_H

#include "fast_path.h"

#define ETHERTYPE_PPPOE_DISCOVERY 0x8863
#define ETHERTYPE_PROBE 0x88b5 /* protocols/port-probe */
#define PPP_CONTROL_MIN 0x8000 /* RFC 1661 section 2 */
#define DHCP_SERVER_PORT 67
#define DHCP6_SERVER_PORT 547
#define ICMPV6_ECHO_REQUEST 128
/* Neighbour discovery without redirects, RFC 4861 section 4. */
#define ND_TYPE_MIN 133
#define ND_TYPE_MAX 136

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

/* Whether a relay agent sends this to a DHCPv6 server, which it may know by a global address. */
static __always_inline bool is_relayed6(struct ipv6hdr *ip, void *end)
{
	struct udphdr *udp = (void *)(ip + 1);

	return ip->nexthdr == IPPROTO_UDP && (void *)(udp + 1) <= end && udp->dest == bpf_htons(DHCP6_SERVER_PORT) &&
	       udp->source == udp->dest;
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

	/* Only the active node reports unknown senders, and only those on an access port: L2TP has port 0. */
	if (!key->port || !fence_open(slot))
		return XDP_DROP;
	if (key->sid)
		return may_report(REPORT_SESSIONS) ? XDP_PASS : XDP_DROP;
	/* The source of an IPv6 packet is 0 here, unless another session has it. */
	if (type == ETH_P_IP || !source)
		note_unknown(key);
	return XDP_DROP;
}

static __always_inline struct up_value *set_verdict(struct packet *packet, int verdict)
{
	packet->verdict = verdict;
	return NULL;
}

/* Marks a control frame for policing. It goes to the daemon's packet socket only while the group's fence is open. */
static __always_inline int pass_control(struct packet *packet, const struct port *port)
{
	packet->control_port = port->port;
	return fence_open(port->slot) ? XDP_PASS : drop_xdp(DROP_FENCE_SHUT);
}

/* Decides on an accepted, decapsulated packet. Returns XDP_REDIRECT if its cache entry can forward it. */
static __always_inline int resolve_up(struct xdp_md *ctx, struct packet *packet)
{
	struct cached_up *cached = &packet->cached.up;
	bool is_ipv6 = packet->type == ETH_P_IPV6;

	if (packet->cache != CACHE_HIT) {
		int verdict = is_ipv6 ? resolve_up6(ctx, cached, &packet->block) : resolve_up4(ctx, cached, &packet->block);

		if (verdict != XDP_REDIRECT)
			return verdict;
		cache_packet(packet, true);
	} else if (cached->hop.generation != route_generation(cached->hop.region)) {
		route_up(ctx, cached, is_ipv6);
		cache_update(&packet->cached, true);
	}

	/* A larger packet needs fragmentation or an ICMP error. The MTU is 0 if the route needs the stack. */
	return packet->bytes <= cached->hop.mtu ? XDP_REDIRECT : XDP_PASS;
}

/* Applies the rate of a shaped session to a packet that will not pass its queue. */
static __noinline int police_unqueued(struct packet *packet, struct counters *counters)
{
	return meter_plan(&counters->up, limits_of(&packet->cached.up.session, false), packet->bytes, packet->now);
}

/* Forwards a decapsulated packet or passes it to the stack. Bills it unless a rule or a queue may yet drop it. */
static __always_inline int send_up(struct xdp_md *ctx, struct packet *packet, struct counters *counters, struct arrival by)
{
	struct cached_up *cached = &packet->cached.up;
	bool is_ipv6 = packet->type == ETH_P_IPV6;
	int verdict = XDP_PASS;
	struct ethhdr *eth;
	__u32 mark;

	if (is_set(FAST) && !(cached->session.flags & F_NO_FAST_PATH))
		verdict = resolve_up(ctx, packet);
	if (verdict == XDP_DROP)
		return verdict;
	mark = mark_of(&cached->session);

	/* The stack will forward the packet. Its route is still looked up, because that decides where it is billed. */
	if (verdict == XDP_PASS) {
		cached->rewrite.destination = 0;
		cached->hop.port = CORE_PORTS_MAX;
		if (is_route_predictable())
			route_up(ctx, cached, is_ipv6);
	}

	/*
	 * Only a packet that is known to go to the core passes the session's queue and core_egress, and can be billed
	 * there. Any other packet is billed now, and policed in place of the queue.
	 */
	if (cached->hop.port >= CORE_PORTS_MAX) {
		if ((cached->session.flags & F_CLASS) && police_unqueued(packet, counters) == METER_DROP)
			return XDP_DROP;
	} else if (verdict == XDP_PASS || is_billed_later(cached->session.flags)) {
		mark |= MARK_UNBILLED;
	}
	if (!(mark & MARK_UNBILLED))
		count_packet(&counters->up, packet->bytes);

	if (verdict == XDP_REDIRECT) {
		if (is_sample_due())
			sample_xdp(ctx, cached->session.index, packet->bytes, cached->session.port, cached->hop.port);
		return forward_up(ctx, cached, is_ipv6, mark, by);
	}
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return drop_xdp(DROP_MALFORMED);
	return hand_off(eth, HANDOFF_STACK, mark);
}

/*
 * For the port probes: when a control frame last came from a subscriber, or any packet of a session while the fence is
 * shut. The lower half is indexed by access port. The upper half has only control frames, and is indexed by the port's
 * low four bits and the outer VLAN.
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << 17);
	__type(key, __u32);
	__type(value, __u64);
} heard_at SEC(".maps");

/* A time is rewritten only after this long, or all CPUs would contend for it. */
#define HEARD_RESOLUTION_NS 1000000

static __always_inline void note_heard(__u32 index, __u64 now)
{
	__u64 *at_ns = bpf_map_lookup_elem(&heard_at, &index);

	if (at_ns && now > *at_ns + HEARD_RESOLUTION_NS)
		*at_ns = now;
}

/*
 * For the port probes: the packets that have arrived since the daemon last reset the count. The index is an access port,
 * or ARRIVALS_CORE.
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << 16);
	__type(key, __u32);
	__type(value, __u32);
} arrivals SEC(".maps");

/* No access port has this number. */
#define ARRIVALS_CORE 0
/* Counting stops here, or all CPUs would contend for the count. */
#define ARRIVALS_MAX 64

__noinline int count_arrival(__u32 index)
{
	__u32 *packets = bpf_map_lookup_elem(&arrivals, &index);

	if (packets && *packets < ARRIVALS_MAX)
		*packets += 1;
	return 0;
}

/* Counts a frame on a core port, unless it is a probe or could be a broadcast of a foreign network. */
static __always_inline void count_core_arrival(const struct ethhdr *eth)
{
	bool is_ip = eth->h_proto == bpf_htons(ETH_P_IP) || eth->h_proto == bpf_htons(ETH_P_IPV6);

	if (is_ip && !(eth->h_dest[0] & MAC_GROUP_BIT))
		count_arrival(ARRIVALS_CORE);
}

/* Polices, decapsulates and forwards a packet that passed anti-spoofing. */
static __always_inline int accept_packet(struct xdp_md *ctx, struct packet *packet, struct arrival by)
{
	struct up_path *session = &packet->cached.up.session;
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &session->index);
	__u8 vmac[ETH_ALEN] __attribute__((aligned(2)));
	struct ethhdr *eth = (void *)(long)ctx->data;
	__u64 now = packet->now;
	int result;

	if (!by.from_core)
		count_arrival(session->port);

	if (!fence_open_at(session->slot, now)) {
		/*
		 * A standby cannot probe a PPPoE subscriber. But a switch that has lost the active node floods the
		 * subscriber's traffic, which shows that this node's port works.
		 */
		if (!by.from_core)
			note_heard(session->port, now);
		return drop_xdp(DROP_FENCE_SHUT);
	}
	if (session->flags & F_BLOCK)
		return drop_xdp(DROP_DISALLOWED);
	if (!counters)
		return drop_xdp(DROP_NO_SESSION);

	result = meter(&counters->up, limits_of(session, false), packet->bytes, now);
	if (result == METER_DROP)
		return XDP_DROP;

	/* Remove the tags and the PPPoE header. The source MAC is not restored, because it is overwritten later. */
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

	if (result == METER_CONGESTED)
		mark_congestion(ctx);
	return send_up(ctx, packet, counters, by);
}

/*
 * Finds the session of a packet, and checks that the source address is the session's. Returns NULL with packet->verdict
 * set.
 */
static __always_inline struct up_value *session_of(struct up_key *key, __u32 slot, struct packet *packet)
{
	struct up_value *session = bpf_map_lookup_elem(&sessions_up, key);

	/*
	 * The source may be in a network that is routed to the session. The session's own address then stands for it.
	 */
	if (packet->type == ETH_P_IP && (!session || session->path.address != packet->source)) {
		__be32 *holder = session_key4(packet->source);

		/* An address inside a routed network may be another session's own. */
		if (holder && !bpf_map_lookup_elem(&sessions_down, &packet->source)) {
			packet->source = *holder;
			/* The key of an IPoE session contains its address. */
			if (!key->sid) {
				key->address = packet->source;
				session = bpf_map_lookup_elem(&sessions_up, key);
			}
		}
	}

	if (!session)
		return set_verdict(packet, drop_unknown(key, slot, packet->type, packet->source));

	/* The source is 0 for an IPv6 address that no session has. */
	if (session->path.address != packet->source)
		return set_verdict(packet, drop_xdp(packet->source ? DROP_SPOOFED_SOURCE : DROP_NO_SESSION));
	return session;
}

/*
 * Looks up an upstream frame in the flow cache, if it holds a complete and eligible packet. identify() diagnoses all
 * other frames.
 */
static __always_inline int cache_get_up(struct xdp_md *ctx, const struct parsed *p, struct packet *packet)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p), max_len = ~0u;
	struct pppoe *pppoe = data + offset;
	struct ethhdr *eth = data;
	struct cache_key *key = &packet->cached.head.key;
	struct transport u = {};
	void *ip = pppoe;
	__u8 class;

	packet->now = bpf_ktime_get_boot_ns();
	*key = (struct cache_key){};
	packet->type = p->type;
	packet->strip = offset - sizeof(*eth);
	if ((void *)(eth + 1) > end || !is_virtual(eth->h_dest))
		return CACHE_BYPASS;

	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE || pppoe->code || !pppoe->sid)
			return CACHE_BYPASS;
		packet->type = pppoe->protocol == bpf_htons(PPP_IPV4) ? ETH_P_IP :
			       pppoe->protocol == bpf_htons(PPP_IPV6) ? ETH_P_IPV6 : 0;
		packet->strip += PPPOE_LEN;
		key->line = pppoe->sid;
		max_len = bpf_ntohs(pppoe->length);
		ip = pppoe + 1;
	}

	key->macs = mac_bits(eth->h_source) | (__u64)eth->h_dest[ETH_ALEN - 1] << 48;
	if (packet->type == ETH_P_IP && parse4(ip, end, &u)) {
		packet->bytes = eligible_len4(ip, end, &u);
		class = ((struct iphdr *)ip)->tos;
		set_key4(key, ip);
	} else if (packet->type == ETH_P_IPV6 && parse6(ip, end, &u)) {
		packet->bytes = eligible_len6(ip, end, &u);
		class = bpf_ntohs(*(__be16 *)ip) >> ECN6_SHIFT;
		set_key6(key, ip);
	} else {
		return CACHE_BYPASS;
	}

	/* The length is 0 if the packet is not eligible. PPPoE's length field includes the PPP protocol. */
	if (!packet->bytes || packet->bytes + TYPE_LEN > max_len)
		return CACHE_BYPASS;

	/* The route may depend on the DSCP, but not on the ECN bits, which change within a flow. */
	key->ports = key_ports(ctx, &u);
	key->line |= (__u64)p->outer << 16 | (__u64)p->inner << 32 | (__u64)u.protocol << KEY_PROTOCOL_SHIFT |
		    (__u64)(class & ~ECN_MASK) << 56;
	return cache_lookup(&packet->cached, true, changes_state(&u, u.ports[1]), packet->now);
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

/* Whether a frame of several buffers holds the whole packet. */
static __always_inline bool fits_frame(struct xdp_md *ctx, const struct packet *packet)
{
	return sizeof(struct ethhdr) + packet->strip + packet->bytes <= bpf_xdp_get_buff_len(ctx);
}

/* Validates a frame and returns its session, or NULL with packet->verdict set. `lns` is set for a frame from L2TP. */
static __noinline struct up_value *identify(struct xdp_md *ctx, const struct parsed *p, struct packet *packet,
					    const struct lns *lns)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	__u32 offset = offset_of(p);
	__u32 max_len = ~0u; /* payload length according to the PPPoE header */
	struct ethhdr *eth = data;
	struct up_key key = { .sid = lns ? SID_L2TP : 0 };
	struct port port = { .slot = lns ? lns->slot : 0 };
	struct group *group;
	struct pppoe *pppoe;
	struct iphdr *ip;

	packet->source = packet->control_port = 0;
	if ((void *)(eth + 1) > end)
		return set_verdict(packet, drop_xdp(DROP_MALFORMED));
	if (!lns && !find_port(ctx->ingress_ifindex, p->outer, &port))
		return set_verdict(packet, drop_xdp(DROP_NO_GROUP));
	group = group_at(port.slot);
	if (!group)
		return set_verdict(packet, drop_xdp(DROP_NO_GROUP));

	if (p->type == ETHERTYPE_PPPOE_DISCOVERY || p->type == ETH_P_ARP)
		return set_verdict(packet, pass_control(packet, &port));

	/* A standby needs port probes too, so they are policed but not fenced. */
	if (p->type == ETHERTYPE_PROBE) {
		packet->control_port = port.port;
		return set_verdict(packet, XDP_PASS);
	}

	packet->type = p->type;
	packet->strip = offset - sizeof(*eth);
	ip = data + offset;
	if (p->type == ETHERTYPE_PPPOE_SESSION) {
		pppoe = data + offset;
		if ((void *)(pppoe + 1) > end || pppoe->version_type != PPPOE_VERSION_TYPE ||
		    pppoe->code != 0)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		if (bpf_ntohs(pppoe->protocol) >= PPP_CONTROL_MIN)
			return set_verdict(packet, pass_control(packet, &port));
		if (pppoe->protocol == bpf_htons(PPP_IPV4))
			packet->type = ETH_P_IP;
		else if (pppoe->protocol == bpf_htons(PPP_IPV6))
			packet->type = ETH_P_IPV6;
		else
			return set_verdict(packet, drop_xdp(DROP_NOT_IPV4));
		max_len = bpf_ntohs(pppoe->length);
		key.sid = bpf_ntohs(pppoe->sid);
		/* Session ID 0 would match the key of an IPoE session. */
		if (!key.sid || max_len < TYPE_LEN)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		max_len -= TYPE_LEN;
		packet->strip += PPPOE_LEN;
		ip = (void *)(pppoe + 1);
	}

	if (packet->type == ETH_P_IP) {
		if ((void *)(ip + 1) > end)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		/* The daemon serves DHCP only for IPoE. Inside a PPP session, it is ordinary traffic. */
		if (!key.sid && is_dhcp_request(ip, end))
			return set_verdict(packet, pass_control(packet, &port));
		packet->bytes = bpf_ntohs(ip->tot_len);
		if (ip->version != 4 || ip->ihl < 5 || packet->bytes < sizeof(*ip))
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		packet->source = ip->saddr;
	} else if (packet->type == ETH_P_IPV6) {
		struct ipv6hdr *ip6 = (void *)ip;
		__be32 *holder;

		if ((void *)(ip6 + 1) > end || ip6->version != 6)
			return set_verdict(packet, drop_xdp(DROP_MALFORMED));
		if (!key.sid && is_relayed6(ip6, end))
			return set_verdict(packet, pass_control(packet, &port));
		/* Link-local and multicast packets are never forwarded, but some are for the daemon. */
		if (stays_on_link(&ip6->daddr))
			return set_verdict(packet, is_control6(ip6, end) ? pass_control(packet, &port) :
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

	/* The packet must fit its PPPoE payload and its frame. `end` covers only the first of the frame's buffers. */
	if (packet->bytes > max_len || (packet->bytes > end - (void *)ip && !fits_frame(ctx, packet)))
		return set_verdict(packet, drop_xdp(DROP_MALFORMED));

	/* Only frames for the virtual MAC of this port's group are routed. */
	if (!same_mac(eth->h_dest, group->vmac))
		return set_verdict(packet, drop_xdp(DROP_OTHER_MAC));
	if (packet->type == ETH_P_IP && banned(ip->saddr, ip->daddr, ip->protocol))
		return set_verdict(packet, drop_xdp(DROP_BANNED));
	/* The source of an IPv6 packet is its session's IPv4 address here, whose ban blocks the whole session. */
	if (packet->type == ETH_P_IPV6 && packet->source && is_banned(packet->source, IPPROTO_IPV6))
		return set_verdict(packet, drop_xdp(DROP_BANNED));

	key.port = port.port;
	key.outer = p->outer;
	key.inner = p->inner;
	copy_mac(key.mac, eth->h_source);
	if (!key.sid)
		key.address = packet->source;
	return session_of(&key, port.slot, packet);
}

/* Completes `packet` with its session, from the flow cache or by identify(); false if it has none. */
static __always_inline bool find_session(struct xdp_md *ctx, const struct parsed *p, struct packet *packet,
					 const struct lns *lns)
{
	struct up_value *session;

	packet->cache = cache_get_up(ctx, p, packet);
	if (packet->cache == CACHE_HIT)
		return true;
	session = identify(ctx, p, packet, lns);
	if (!session)
		return false;
	packet->cached.up.session = session->path;
	packet->block = session->block;

	/* The exemption changes only this flow's copy of the session. */
	if (is_exempt_xdp(ctx, ETH_HLEN + packet->strip, packet->type == ETH_P_IPV6, false))
		exempt(&packet->cached.up.session);
	return true;
}

#endif
