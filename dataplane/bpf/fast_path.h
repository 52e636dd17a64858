/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * XDP fast path: forwards eligible TCP and UDP packets between ports without the IP stack. Packets that a firewall
 * rule or the node itself must see, or that need an ICMP reply, go through the stack. Both paths apply the same checks.
 *
 * On a miss of the flow cache, a resolve function decides on the packet's flow and fills the cache entry. It returns
 * XDP_REDIRECT if the packet can be forwarded by that entry, and XDP_PASS to leave it to the stack.
 */
#ifndef TANDEM_FAST_PATH_H
#define TANDEM_FAST_PATH_H

#include "cache_refresh.h"
#include "capture.h"
#include "classifier.h"
#include "meter.h"
#include "nat.h"
#include "policy.h"
#include "routes.h"
#include "sampling.h"

/* Packet counters: the fast path upstream and downstream, and the relay. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 3);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} fast_counts SEC(".maps");

enum { FAST_UP, FAST_DOWN, RELAYED };

/* The current packet of an XDP program, which is too large for the stack. */
struct packet {
	union cached cached;
	struct block block; /* of its session, unless the packet is cached */
	__u64 now;
	__u16 type;  /* EtherType without encapsulation, host order */
	__u16 strip; /* encapsulation bytes between the Ethernet and IP headers */
	__u32 bytes;
	__be32 source;	    /* IPv4 address of the claimed session; 0 if an IPv6 source matches none */
	__u8 verdict;	    /* XDP action if no session is returned */
	__u8 cache;	    /* result of cache_lookup() */
	__u16 control_port; /* access port of a control frame that has yet to be policed; otherwise 0 */
};

/* Adds the packet's flow to the cache after a miss. */
static __always_inline void cache_packet(struct packet *packet, bool is_up)
{
	packet->cached.head.filled_ns = packet->now;
	packet->cached.up.due = REFRESH_TICKS;
	if (packet->cache != CACHE_BYPASS)
		cache_put(&packet->cached, is_up);
}

static __always_inline void count_fast(__u32 direction)
{
	__u64 *n = bpf_map_lookup_elem(&fast_counts, &direction);

	if (n)
		(*n)++;
}

static __always_inline void *ip_header(const struct xdp_md *ctx)
{
	return (void *)(long)ctx->data + sizeof(struct ethhdr);
}

/* Leaves the next step for the tc ingress program in the packet's source MAC field. */
static __always_inline int hand_off(struct ethhdr *eth, __be16 step, __u32 value)
{
	struct handoff handoff = { step, value };

	copy_mac(eth->h_source, (__u8 *)&handoff);
	return XDP_PASS;
}

/* How a frame has reached the program. */
struct arrival {
	bool from_core;
	bool is_steered; /* through a CPUMAP (steering.h) */
};

/* Whether this CPU may redirect a frame. */
static __always_inline bool may_redirect(struct arrival by, bool to_core)
{
	return (!by.is_steered || has_runtime(by.from_core ? CORE_NATIVE : ACCESS_NATIVE)) &&
	       bpf_get_smp_processor_id() < (to_core ? runtime.cpus_to_core : runtime.cpus_to_access);
}

/* Returns the mark for a session's upstream packets. */
static __always_inline __u32 mark_of(const struct up_path *session)
{
	return MARK_SIGN | (session->flags & F_CLASS ? MARK_CLASS : 0) |
	       (session->flags & F_RESTRICT ? MARK_RESTRICTED : 0) | (session->index & MARK_INDEX_MASK);
}

static __always_inline void set_transport(struct flow_packet *p, const struct transport *u)
{
	p->tuple.source_port = u->ports[0];
	p->tuple.destination_port = u->ports[1];
	p->tuple.protocol = u->protocol;
	p->tcp = u->tcp;
}

/* Accepts a new flow of the session at `index`, unless a rule may match it. */
static __always_inline int accept_flow(struct flow_packet *p, __u32 index)
{
	if (may_match(p))
		return XDP_PASS;
	p->index = index;
	p->address = p->tuple.destination;
	p->port = p->tuple.destination_port;
	p->to_access = !p->is_up;
	return flow_create(p) ? XDP_REDIRECT : drop_xdp(DROP_FLOW_LIMIT);
}

/* Adds the translation of a known flow to a cache entry; false if the new address is banned. */
static __always_inline bool add_translation(struct rewrite *rewrite, const struct flow_packet *p, int found)
{
	if (found == FLOW_NEW_SOURCE) {
		rewrite->source = unmapped(&p->address);
		rewrite->source_port = p->port;
	} else if (found == FLOW_NEW_DESTINATION) {
		rewrite->destination = unmapped(&p->address);
		rewrite->destination_port = p->port;
	} else {
		return true;
	}
	return !is_banned(unmapped(&p->address), p->tuple.protocol);
}

/* Sets the CGNAT translation of an upstream packet. */
static __always_inline int map_source(struct cached_up *cached, struct block *block, struct endpoint *e)
{
	__u32 index = cached->session.index;
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &index);

	if (!counters)
		return XDP_PASS;
	cached->rewrite.source = block->public;
	cached->rewrite.source_port = nat_out(block, counters, e);
	if (cached->rewrite.source_port)
		return is_banned(block->public, e->protocol) ? drop_xdp(DROP_BANNED) : XDP_REDIRECT;

	/*
	 * There is no port. The stack's path sends the ICMP error if one is due, and handles a RST without a mapping.
	 */
	if ((e->effect & EFFECT_ERROR) || is_error_due(counters, e->tick))
		return XDP_PASS;
	__sync_fetch_and_add(&counters->up.refused, 1);
	return drop_xdp(DROP_NO_PORT);
}

/* Resolves an accepted, decapsulated packet. The entry already has its session. */
static __noinline int resolve_up4(struct xdp_md *ctx, struct cached_up *cached, struct block *block)
{
	void *end = (void *)(long)ctx->data_end;
	struct flow_packet *p = new_flow_packet();
	struct iphdr *ip = ip_header(ctx);
	int found, verdict;
	struct transport u = {};
	struct endpoint e = {};

	if (!p || !parse4(ip, end, &u) || !eligible_len4(ip, end, &u) || is_special4(ip->daddr))
		return XDP_PASS;
	if (!clamp_mss(&u, end, cached->session.mtu, sizeof(*ip)))
		return XDP_PASS;

	set_mapped(&p->tuple.source, ip->saddr);
	set_mapped(&p->tuple.destination, ip->daddr);
	set_transport(p, &u);
	p->is_up = true;
	p->session = block->session;
	found = flow_lookup(p);
	if (found == FLOW_BLOCKED)
		return drop_xdp(DROP_DISALLOWED);
	if (!is_translated(found) && is_inside(p))
		return XDP_PASS;
	cached->rewrite = (struct rewrite){};
	if (!add_translation(&cached->rewrite, p, found))
		return drop_xdp(DROP_BANNED);

	/* The route depends on the translated destination. Its MTU is 0 if the stack must handle the packet. */
	route_up4(ctx, cached);
	if (!cached->hop.mtu)
		return XDP_PASS;
	if (found == FLOW_UNKNOWN) {
		verdict = accept_flow(p, cached->session.index);
		if (verdict != XDP_REDIRECT)
			return verdict;
	}

	/* A NAT rule's source replaces CGNAT. A private source must never leave, so such a packet goes to the stack. */
	if (found == FLOW_NEW_SOURCE)
		return is_private(cached->rewrite.source) ? XDP_PASS : XDP_REDIRECT;

	e.address = unmapped(&p->tuple.source);
	e.remote = unmapped(found == FLOW_NEW_DESTINATION ? &p->address : &p->tuple.destination);
	if (is_nat_exempt(e.remote))
		return XDP_REDIRECT;

	/* Networks routed to a subscriber have no port block. */
	if (!block->size || e.address != cached->session.address)
		return is_private(e.address) ? XDP_PASS : XDP_REDIRECT;

	e.port = p->tuple.source_port;
	e.protocol = p->tuple.protocol;
	e.remote_port = found == FLOW_NEW_DESTINATION ? p->port : p->tuple.destination_port;

	/* core_egress reads the call IDs of PPTP. */
	if (e.protocol == IPPROTO_TCP && e.remote_port == bpf_htons(PORT_PPTP))
		return XDP_PASS;
	e.effect = packet_effect(e.protocol, p->tcp, e.remote_port);
	e.tick = p->tick;
	return map_source(cached, block, &e);
}

/* Like resolve_up4(). A flow that a NAT rule translates goes through the stack. */
static __noinline int resolve_up6(struct xdp_md *ctx, struct cached_up *cached, struct block *block)
{
	void *end = (void *)(long)ctx->data_end;
	struct flow_packet *p = new_flow_packet();
	struct ipv6hdr *ip = ip_header(ctx);
	struct transport u = {};
	int found;

	if (!p || !parse6(ip, end, &u) || !eligible_len6(ip, end, &u) || is_special6(&ip->daddr))
		return XDP_PASS;
	if (!clamp_mss(&u, end, cached->session.mtu, sizeof(*ip)))
		return XDP_PASS;

	p->tuple.source = ip->saddr;
	p->tuple.destination = ip->daddr;
	p->tuple.is_ipv6 = true;
	set_transport(p, &u);
	p->is_up = true;
	p->session = block->session;

	route_up6(ctx, cached);
	if (!cached->hop.mtu || is_inside(p))
		return XDP_PASS;
	found = flow_lookup(p);
	if (found == FLOW_UNKNOWN)
		return accept_flow(p, cached->session.index);
	return found == FLOW_KNOWN ? XDP_REDIRECT : XDP_PASS;
}

/* Rewrites a packet after a plain Ethernet header for its next hop; false if it is too short. */
static __always_inline bool rewrite_packet(struct xdp_md *ctx, bool is_ipv6, const struct rewrite *rewrite)
{
	void *end = (void *)(long)ctx->data_end;
	struct ipv6hdr *ip6 = ip_header(ctx);
	struct iphdr *ip = ip_header(ctx);
	struct transport u = {};

	if (is_ipv6) {
		if ((void *)(ip6 + 1) > end)
			return false;
		ip6->hop_limit--;
		return true;
	}
	if ((void *)(ip + 1) > end || !parse_transport(ip + 1, end, ip->protocol, &u))
		return false;
	translate(ip, &u, rewrite);
	decrement_ttl(ip);
	return true;
}

/*
 * Sends a packet to the core by its cache entry. If its session has a queue, or it cannot be redirected, the tc ingress
 * program passes it on with this mark.
 */
static __always_inline int forward_up(struct xdp_md *ctx, struct cached_up *cached, bool is_ipv6, __u32 mark,
				      struct arrival by)
{
	struct ethhdr *eth = (void *)(long)ctx->data;

	if ((void *)(eth + 1) > (void *)(long)ctx->data_end || !rewrite_packet(ctx, is_ipv6, &cached->rewrite))
		return drop_xdp(DROP_MALFORMED);
	copy_mac(eth->h_source, eth->h_dest); /* the virtual MAC */
	copy_mac(eth->h_dest, cached->hop.mac);
	count_fast(FAST_UP);
	if (!(cached->session.flags & F_REDIRECT) || !may_redirect(by, true))
		return hand_off(eth, bpf_htons(HANDOFF_CORE + cached->hop.port), mark);
	return redirect_xdp(ctx, core_device(cached->hop.port));
}

/* Not inlined, to limit stack use. */
static __noinline int is_shared(__be32 address)
{
	return shared_at(&address) != NULL;
}

/* Drops an unsolicited packet for a public address early, which keeps port scans cheap. */
static __always_inline int drop_unsolicited(struct flow_packet *p)
{
	__u32 *slot = public_slot(unmapped(&p->tuple.destination));

	/*
	 * The stack decides if the address is not CGNAT's, if the host uses it too, or if a NAT rule may forward the
	 * port.
	 */
	if (!slot || is_shared(unmapped(&p->tuple.destination)) || (has_operator_nat() && may_match(p)))
		return XDP_PASS;
	return drop_xdp(fence_open(*slot) ? DROP_NO_MAPPING : DROP_FENCE_SHUT);
}

/*
 * Prepares a downstream packet for its session. Returns false if it is left to the stack. This is not inlined, because
 * the frame of resolve_down4() has no room for it.
 */
static __noinline bool prepare_down(struct xdp_md *ctx, struct down_value *session, struct flow_packet *p, int found)
{
	__u16 ip_bytes = p->tuple.is_ipv6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr);
	struct transport u = {};
	void *end;

	if (!is_translated(found) && is_inside(p))
		return false;

	/* A download finds its session without a route, but the stack must apply one that discards it. */
	if (is_discarded(ctx, found == FLOW_NEW_DESTINATION ? &p->address : &p->tuple.destination, p->tuple.is_ipv6))
		return false;

	/* The hosts of a PPP subscriber may not know the session's MTU, so the MSS of a SYN is lowered. */
	if (!(p->tcp & TCP_SYN) || !is_ppp(&session->path))
		return true;
	end = (void *)(long)ctx->data_end;
	return parse_transport(ip_header(ctx) + ip_bytes, end, IPPROTO_TCP, &u) &&
	       clamp_mss(&u, end, session->path.mtu, ip_bytes);
}

/* Completes the entry of a downstream packet with its session, and accepts its flow if that is new. */
static __always_inline int admit_down(struct xdp_md *ctx, struct cached_down *cached, struct down_value *session,
				      struct flow_packet *p, int found)
{
	if (!fence_open(session->path.slot))
		return drop_xdp(DROP_FENCE_SHUT);
	if (session->path.flags & F_BLOCK)
		return drop_xdp(DROP_DISALLOWED);
	if (session->path.flags & F_NO_FAST_PATH)
		return XDP_PASS;
	if (!prepare_down(ctx, session, p, found))
		return XDP_PASS;

	cached->session = session->path;
	p->session = session->block.session;
	return found == FLOW_UNKNOWN ? accept_flow(p, session->path.index) : XDP_REDIRECT;
}

/* Resolves an IPv4 packet from the core: its CGNAT mapping, then its flow, then its session. */
static __noinline int resolve_down4(struct xdp_md *ctx, struct cached_down *cached)
{
	void *end = (void *)(long)ctx->data_end;
	struct flow_packet *p = new_flow_packet();
	struct iphdr *ip = ip_header(ctx);
	int found, verdict;
	struct down_value *session;
	struct transport u = {};
	struct endpoint e = {};
	struct outside at = {};
	struct mapping *m;
	__u8 flags = 0;
	__be32 to;

	if (!p || !parse4(ip, end, &u) || is_special4(ip->saddr))
		return XDP_PASS;

	to = ip->daddr;
	at.address = to;
	at.port = u.ports[1];
	e.protocol = u.protocol;
	at.protocol = u.protocol;
	e.effect = packet_effect(u.protocol, u.tcp, u.ports[0]);
	e.remote = ip->saddr;
	e.remote_port = u.ports[0];
	e.tick = p->tick;
	set_transport(p, &u);

	/* Traffic from a network behind an IPsec tunnel is left to the stack, which has the IPsec policies. */
	if (is_protected(e.remote))
		return XDP_PASS;

	cached->rewrite = (struct rewrite){};
	m = nat_in(&at, &e);
	if (m) {
		to = m->address;
		cached->rewrite.destination = to;
		cached->rewrite.destination_port = p->tuple.destination_port = m->port;
		p->is_mapped = true;
	}

	/* The flow table knows a CGNAT subscriber by its private address. */
	set_mapped(&p->tuple.source, e.remote);
	set_mapped(&p->tuple.destination, to);
	found = flow_lookup(p);
	if (found == FLOW_BLOCKED)
		return drop_xdp(DROP_DISALLOWED);
	if (!add_translation(&cached->rewrite, p, found))
		return drop_xdp(DROP_BANNED);
	if (found == FLOW_NEW_DESTINATION)
		to = cached->rewrite.destination;

	session = bpf_map_lookup_elem(&sessions_down, &to);
	if (!session) {
		/*
		 * The address may be in a network that is routed to a session, unless a more specific route leads
		 * elsewhere.
		 */
		session = session_at(session_key4(to));
		if (!session || !is_routed_to(ctx, to, session->path.port))
			return drop_unsolicited(p);
		flags = F_BY_ROUTE;
	}

	/*
	 * A mapping is valid only for the session that made it. Without a mapping, only a port forward reaches a
	 * hidden address.
	 */
	if (m ? !belongs_to(&at, m, &session->block) : found != FLOW_NEW_DESTINATION && is_hidden(to, e.remote))
		return XDP_PASS;

	/* A ban may name the public or the private address. */
	if (banned(e.remote, at.address, e.protocol) || (m && is_banned(to, e.protocol)))
		return drop_xdp(DROP_BANNED);

	verdict = admit_down(ctx, cached, session, p, found);
	cached->session.flags |= flags;

	/* Only a packet that the fast path forwards refreshes its mapping here. */
	if (m && verdict == XDP_REDIRECT)
		touch_mapping(&at, m, &e, false);
	return verdict;
}

/*
 * Like resolve_down4(), without CGNAT. A flow that is blocked, or that a NAT rule translates, goes through the stack.
 */
static __noinline int resolve_down6(struct xdp_md *ctx, struct cached_down *cached)
{
	struct flow_packet *p = new_flow_packet();
	struct ipv6hdr *ip = ip_header(ctx);
	struct down_value *session;
	struct transport u = {};
	int found;

	if (!p || !parse6(ip, (void *)(long)ctx->data_end, &u))
		return XDP_PASS;
	if (stays_on_link(&ip->daddr) || stays_on_link(&ip->saddr) || is_special6(&ip->saddr))
		return XDP_PASS;

	p->tuple.source = ip->saddr;
	p->tuple.destination = ip->daddr;
	p->tuple.is_ipv6 = true;
	set_transport(p, &u);
	session = session_at(session_key6(&p->tuple.destination));
	if (!session)
		return XDP_PASS;
	if (is_banned6(&p->tuple.destination))
		return drop_xdp(DROP_BANNED);
	p->session = session->block.session;
	found = flow_lookup(p);
	return found == FLOW_KNOWN || found == FLOW_UNKNOWN ? admit_down(ctx, cached, session, p, found) : XDP_PASS;
}

/* Encapsulates a packet for its LAC. Returns the egress ifindex, or 0. */
static __noinline __u32 encapsulate_l2tp(struct xdp_md *ctx, const struct down_path *session,
					 const struct next_hop *hop, bool is_ipv6, __u32 bytes)
{
	struct group *group = group_at(session->slot);
	struct ethhdr *eth;

	if (!group || bpf_xdp_adjust_head(ctx, -(int)TUNNEL_LEN) ||
	    !put_tunnel((void *)(long)ctx->data, (void *)(long)ctx->data_end, session, group, is_ipv6, bytes))
		return 0;
	if (is_capturing())
		capture_xdp(ctx, true);
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return 0;
	copy_mac(eth->h_dest, hop->mac);
	return core_device(hop->port);
}

/* Encapsulates a packet for its access port. Returns the egress ifindex, or 0. */
static __always_inline __u32 encapsulate_access(struct xdp_md *ctx, const struct down_path *session,
						const struct group *group, bool is_ipv6, __u32 bytes)
{
	__u32 grow = encap_len(session);

	if ((grow && bpf_xdp_adjust_head(ctx, -(int)grow)) ||
	    !put_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, session, group,
		       bpf_htons(is_ipv6 ? ETH_P_IPV6 : ETH_P_IP), bytes))
		return 0;
	if (is_capturing())
		capture_xdp(ctx, true);
	return session->device;
}

/*
 * Sends a packet to its subscriber by its cache entry, with the same checks as access_egress. If its session has a
 * queue, or it cannot be redirected, core_ingress passes it to access_egress.
 */
static __always_inline int forward_down(struct xdp_md *ctx, struct cached_down *cached, bool is_ipv6, __u32 bytes,
					__u64 now, bool is_steered)
{
	struct down_path *session = &cached->session;
	struct group *group = group_at(session->slot);
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct next_hop *hop = NULL;
	struct counters *counters;
	__u32 device = session->device;
	int result;

	if (!group || (void *)(eth + 1) > (void *)(long)ctx->data_end || !same_mac(eth->h_dest, group->vmac))
		return XDP_PASS;

	/* The stack fragments a larger packet, or sends an ICMP error. */
	if (bytes > session->mtu)
		return XDP_PASS;

	if (is_l2tp(session)) {
		hop = route_to_lac(ctx, session->lac);
		if (!hop || TUNNEL_LEN + bytes > hop->mtu)
			device = 0;
	}

	/* access_egress will fence, police and bill the packet. Only L2TP has a `hop`, and leaves by the core. */
	if (!device || !may_redirect((struct arrival){ .from_core = true, .is_steered = is_steered }, hop)) {
		if (!rewrite_packet(ctx, is_ipv6, &cached->rewrite))
			return drop_xdp(DROP_MALFORMED);
		count_fast(FAST_DOWN);
		return hand_off(eth, HANDOFF_QUEUE, session->port);
	}

	/* The fence and the rate are checked for every packet, and are never cached. */
	counters = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!counters)
		return drop_xdp(DROP_NO_SESSION);
	if (!fence_open_at(session->slot, now))
		return drop_xdp(DROP_FENCE_SHUT);
	result = meter(&counters->down, limits_of(session, true), bytes, now);
	if (result == METER_DROP)
		return XDP_DROP;
	if (result == METER_CONGESTED)
		mark_congestion(ctx);

	if (!rewrite_packet(ctx, is_ipv6, &cached->rewrite))
		return drop_xdp(DROP_MALFORMED);
	if (is_sample_due())
		sample_xdp(ctx, session->index, bytes, session->port, CORE_PORTS_MAX);
	device = hop ? encapsulate_l2tp(ctx, session, hop, is_ipv6, bytes) :
		       encapsulate_access(ctx, session, group, is_ipv6, bytes);
	if (!device)
		return drop_xdp(DROP_NO_ROOM);
	count_packet(&counters->down, bytes);
	count_fast(FAST_DOWN);
	return redirect_xdp(ctx, device);
}

/* Handles a frame from the core that is addressed to a virtual MAC. */
static __always_inline int fast_down(struct xdp_md *ctx, bool is_ipv6, bool is_steered)
{
	struct packet *packet = per_cpu(CPU_PACKET, struct packet);
	void *end = (void *)(long)ctx->data_end, *ip = ip_header(ctx);
	struct transport u = {};
	struct cache_key *key;
	__u32 bytes;
	int verdict;

	if (!packet || (is_ipv6 ? !parse6(ip, end, &u) : !parse4(ip, end, &u)))
		return XDP_PASS;
	bytes = is_ipv6 ? eligible_len6(ip, end, &u) : eligible_len4(ip, end, &u);
	if (!bytes)
		return XDP_PASS;

	key = &packet->cached.head.key;
	*key = (struct cache_key){ .ports = key_ports(ctx, &u), .line = (__u64)u.protocol << KEY_PROTOCOL_SHIFT };
	if (is_ipv6)
		set_key6(key, ip);
	else
		set_key4(key, ip);
	packet->now = bpf_ktime_get_boot_ns();
	packet->cache = cache_lookup(&packet->cached, false, changes_state(&u, u.ports[0]), packet->now);

	if (packet->cache != CACHE_HIT) {
		verdict = is_ipv6 ? resolve_down6(ctx, &packet->cached.down) : resolve_down4(ctx, &packet->cached.down);
		if (verdict != XDP_REDIRECT)
			return verdict;
		if (is_exempt_xdp(ctx, ETH_HLEN, is_ipv6, true))
			exempt(&packet->cached.down.session);
		cache_packet(packet, false);
	}
	return forward_down(ctx, &packet->cached.down, is_ipv6, bytes, packet->now, is_steered);
}

#endif
