/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * XDP fast path: forwards eligible TCP and UDP packets between ports without the IP stack. Packets that a firewall
 * rule, an HTB class or the node itself must see, or that need an ICMP reply, go through the stack. Both paths apply
 * the same checks.
 */
#ifndef TANDEM_FAST_PATH_H
#define TANDEM_FAST_PATH_H

#include "cluster.h"
#include "frame.h"
#include "flow_cache.h"
#include "nat.h"
#include "policy.h"

#define ROUTES4_BITS 14
#define ROUTES6_BITS 12
#define PROTECTED_MAX 2048
#define FAMILY_IPV4 2
#define FAMILY_IPV6 10

/* flags of struct core */
#define BY_SOURCE 0x01	  /* policy routing also uses the source address or TOS */
#define FIREWALLED 0x02 /* the firewall must see the start and end of each flow */

struct core {
	__u32 device;	 /* core ifindex; 0 disables the fast path */
	__u32 flags;
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct core);
} core_device SEC(".maps");

/* Fast path packet counters, upstream and downstream. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 2);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} fast_counts SEC(".maps");

enum { FAST_UP, FAST_DOWN };

/* Route cache entries: half a CPU cache line for IPv4, a full one for IPv6. */
struct route4 {
	struct route route;
	__be32 to;
	__be32 source;
};

struct route6 {
	struct route route;
	struct in6_addr to;
	struct in6_addr source;
	__u64 pad;
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << ROUTES4_BITS);
	__type(key, __u32);
	__type(value, struct route4);
} routes4 SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1 << ROUTES6_BITS);
	__type(key, __u32);
	__type(value, struct route6);
} routes6 SEC(".maps");

/* Networks behind IPsec tunnels, which a FIB lookup does not reveal. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PROTECTED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct nat_key);
	__type(value, __u32);
} protected SEC(".maps");

static __always_inline bool is_protected(__be32 address)
{
	struct nat_key key = { .prefix_len = 32, .address = address };

	return bpf_map_lookup_elem(&protected, &key);
}

/* Generation counter that the daemon increments when routes, rules, links or neighbours change. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} route_changes SEC(".maps");

/* Returns the validity stamp for cached routes. It changes with every route change and every tick. */
static __always_inline __u32 route_tick(__u64 now)
{
	__u32 zero = 0, *count = bpf_map_lookup_elem(&route_changes, &zero);

	return (now >> TICK_SHIFT) + (count ? *(volatile __u32 *)count : 0);
}

/* Pointers into the TCP or UDP header. */
struct transport {
	__be16 *ports; /* source and destination */
	__u16 *sum;
	__u8 protocol;
	__u8 tcp; /* TCP flags */
};

/* Returns the core settings, or NULL while the fast path is disabled. */
static __always_inline struct core *fast_core(void)
{
	__u32 zero = 0;
	struct core *core = bpf_map_lookup_elem(&core_device, &zero);

	return core && core->device ? core : NULL;
}

/* With a firewall, only NAT connections use the fast path: only their mappings record that the rules accepted them. */
static __always_inline __u8 firewall_flag(const struct core *core)
{
	return core->flags & FIREWALLED ? ONLY_ACCEPTED : 0;
}

static __always_inline void count_fast(__u32 direction)
{
	__u64 *n = bpf_map_lookup_elem(&fast_counts, &direction);

	if (n)
		(*n)++;
}

/* Locates ports and checksum; false unless the packet is TCP or UDP. */
static __always_inline bool parse_transport(void *l4, void *end, __u8 protocol, struct transport *u)
{
	u->protocol = protocol;
	u->ports = l4;
	u->tcp = 0;
	if (protocol == IPPROTO_TCP) {
		if (l4 + TCP_LEN_MIN > end)
			return false;
		u->tcp = *((__u8 *)l4 + TCP_FLAGS_AT);
		u->sum = l4 + TCP_SUM_AT;
		return true;
	}
	u->sum = l4 + UDP_SUM_AT;
	return protocol == IPPROTO_UDP && l4 + sizeof(struct udphdr) <= end;
}

static __always_inline __u32 fold(__u64 sum)
{
	sum = (sum & 0xffffffff) + (sum >> 32);
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return (sum & 0xffff) + (sum >> 16);
}

/*
 * Whether the checksum looks offloaded, covering only the pseudo header. Virtual interfaces deliver such packets,
 * and only the stack can handle them. One in 65,536 other packets matches by chance.
 */
static __always_inline bool is_csum_offloaded(struct transport *u, __u64 addresses, __u32 bytes)
{
	return *u->sum == fold(addresses + bpf_htons(u->protocol) + bpf_htons(bytes));
}

static __always_inline __u64 sum_words(const struct in6_addr *a)
{
	const __be32 *word = a->in6_u.u6_addr32;

	return (__u64)word[0] + word[1] + word[2] + word[3];
}

/* Incremental checksum update for an address and a port, RFC 1624. */
static __always_inline __u16 csum_update(__u16 sum, __be32 old, __be32 new, __be16 old_port, __be16 new_port)
{
	return ~fold((__u64)(__u16)~sum + (__u32)~old + new + (__u16)~old_port + new_port);
}

static __always_inline void decrement_ttl(struct iphdr *ip)
{
	__u16 old = *(__u16 *)&ip->ttl;

	ip->ttl--;
	ip->check = csum_update(ip->check, 0, 0, old, *(__u16 *)&ip->ttl);
}

/* Rewrites an address and port and updates the checksums. */
static __always_inline void rewrite_endpoint(struct iphdr *ip, struct transport *u, __be32 *address, __be32 new,
				       __be16 *port, __be16 new_port)
{
	if (*u->sum || u->protocol == IPPROTO_TCP) {
		__u16 sum = csum_update(*u->sum, *address, new, *port, new_port);

		*u->sum = !sum && u->protocol == IPPROTO_UDP ? 0xffff : sum;
	}
	ip->check = csum_update(ip->check, *address, new, 0, 0);
	*address = new;
	*port = new_port;
}

/* Parses an IPv4 header without options and its TCP or UDP header. */
static __always_inline bool read4(struct iphdr *ip, void *end, struct transport *u)
{
	return (void *)(ip + 1) <= end && ip->version == 4 && ip->ihl == 5 &&
	       parse_transport(ip + 1, end, ip->protocol, u);
}

/*
 * Whether an IPv4 packet is eligible for the fast path. A SYN is not: the stack clamps its MSS, and forwarding it
 * there keeps the next hop's neighbour entry fresh.
 */
static __always_inline bool is_eligible4(struct iphdr *ip, void *end, struct transport *u)
{
	return read4(ip, end, u) && ip->ttl > 1 &&
	       !(ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)) && !(u->tcp & TCP_SYN) &&
	       !is_csum_offloaded(u, (__u64)ip->saddr + ip->daddr, bpf_ntohs(ip->tot_len) - sizeof(*ip));
}

static __always_inline bool is_eligible6(struct ipv6hdr *ip, void *end, struct transport *u)
{
	if ((void *)(ip + 1) > end || ip->version != 6 || ip->hop_limit <= 1)
		return false;
	return parse_transport(ip + 1, end, ip->nexthdr, u) && !(u->tcp & TCP_SYN) &&
	       !is_csum_offloaded(u, sum_words(&ip->saddr) + sum_words(&ip->daddr), bpf_ntohs(ip->payload_len));
}

/* Whether a cached route is still valid for this ingress device. */
static __always_inline bool is_fresh(const struct route *route, const struct xdp_md *ctx, __u32 tick)
{
	return route->tick == tick && route->device == ctx->ingress_ifindex;
}

/* Does a FIB lookup for a packet from an access port and caches the result in `route`. */
static __always_inline void lookup_route(struct xdp_md *ctx, struct core *core, __u32 port, struct route *route,
				struct bpf_fib_lookup *fib, __u32 tick)
{
	/* Use the port's interface: a bond member has no routes. */
	__u32 *device = bpf_map_lookup_elem(&port_devices, &port);

	route->tick = tick;
	route->device = ctx->ingress_ifindex;
	route->mtu = 0;
	/* access_ingress filters packets for members. */
	if (!device || bpf_map_lookup_elem(&cluster_ports, fib->ipv6_dst))
		return;
	fib->ifindex = *device;
	if (bpf_fib_lookup(ctx, fib, sizeof(*fib), 0) != BPF_FIB_LKUP_RET_SUCCESS ||
	    fib->ifindex != core->device)
		return;
	copy_mac(route->mac, fib->dmac);
	route->mtu = fib->mtu_result;
}

/*
 * Returns the route to the core, or NULL if the stack must handle the packet. Not inlined, or its stack frame would
 * add to that of the NAT code.
 */
static __noinline struct route *route_up4(struct xdp_md *ctx, struct iphdr *ip, __u32 port, __u64 now)
{
	__u32 at = ip->daddr * GOLDEN >> (64 - ROUTES4_BITS), tick = route_tick(now);
	struct route4 *route = bpf_map_lookup_elem(&routes4, &at);
	struct bpf_fib_lookup fib = {};
	struct core *core = fast_core();

	if (!route || !core)
		return NULL;
	if (!is_fresh(&route->route, ctx, tick) || route->to != ip->daddr ||
	    ((core->flags & BY_SOURCE) && (route->source != ip->saddr || route->route.tos != ip->tos))) {
		route->to = fib.ipv4_dst = ip->daddr;
		route->source = fib.ipv4_src = ip->saddr;
		route->route.tos = fib.tos = ip->tos;
		fib.family = FAMILY_IPV4;
		lookup_route(ctx, core, port, &route->route, &fib, tick);
	}
	/* Hairpinning and IPsec happen in the stack. Check on every call, since neither shows up as a route change. */
	if (public_slot(route->to) || is_protected(route->to))
		return NULL;
	return route->route.mtu ? &route->route : NULL;
}

static __always_inline bool same_address(const struct in6_addr *a, const struct in6_addr *b)
{
	const __be32 *x = a->in6_u.u6_addr32, *y = b->in6_u.u6_addr32;

	return x[0] == y[0] && x[1] == y[1] && x[2] == y[2] && x[3] == y[3];
}

static __noinline struct route *route_up6(struct xdp_md *ctx, struct ipv6hdr *ip, __u32 port)
{
	__u32 at = sum_words(&ip->daddr) * GOLDEN >> (64 - ROUTES6_BITS), tick = route_tick(bpf_ktime_get_coarse_ns());
	__be32 flow = *(__be32 *)ip & bpf_htonl(0x0fffffff);
	struct route6 *route = bpf_map_lookup_elem(&routes6, &at);
	struct bpf_fib_lookup fib = {};
	struct core *core = fast_core();

	if (!route || !core)
		return NULL;
	if (!is_fresh(&route->route, ctx, tick) || !same_address(&route->to, &ip->daddr) ||
	    ((core->flags & BY_SOURCE) && (!same_address(&route->source, &ip->saddr) || route->route.tos != flow))) {
		route->to = ip->daddr;
		route->source = ip->saddr;
		route->route.tos = fib.flowinfo = flow;
		fib.family = FAMILY_IPV6;
		__builtin_memcpy(fib.ipv6_dst, &route->to, sizeof(route->to));
		__builtin_memcpy(fib.ipv6_src, &route->source, sizeof(route->source));
		lookup_route(ctx, core, port, &route->route, &fib, tick);
	}
	return route->route.mtu ? &route->route : NULL;
}

/*
 * Forwards an accepted, decapsulated packet to the core. XDP_PASS leaves it unchanged for the stack. `cached` is the
 * flow's cache entry, or NULL if it is not cacheable; a miss (`is_new`) fills it.
 */
static __noinline int fast_up4(struct xdp_md *ctx, struct up_value *session, struct cached_up *cached, bool is_new)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);
	struct core *core = fast_core();
	__u64 now = bpf_ktime_get_coarse_ns();
	struct transport u = {};
	struct route *route;
	__be32 public = 0;
	__be16 port = 0;

	/* Networks routed to a subscriber have no port block, so only its own address is eligible. */
	if (!core || (void *)(eth + 1) > end || !(is_new ? is_eligible4(ip, end, &u) : read4(ip, end, &u)) ||
	    ip->saddr != session->address)
		return XDP_PASS;
	if (!is_new && cached && is_fresh(&cached->route, ctx, route_tick(now))) {
		route = &cached->route;
	} else {
		route = route_up4(ctx, ip, session->port, now);
		if (route && cached)
			cached->route = *route;
	}
	if (!route || bpf_ntohs(ip->tot_len) > route->mtu)
		return XDP_PASS;
	if (!is_new && cached) {
		public = cached->flow.address;
		port = cached->flow.port;
	} else if (session->block.size) {
		struct flows *flows = bpf_map_lookup_elem(&session_flows, &session->index);
		struct endpoint e = {
			.address = ip->saddr,
			.port = u.ports[0],
			.protocol = u.protocol,
			.effect = packet_effect(u.protocol, u.tcp, u.ports[1]) | firewall_flag(core),
			.remote = ip->daddr,
			.remote_port = u.ports[1],
			.tick = now >> TICK_SHIFT,
		};

		if (!flows)
			return XDP_PASS;
		port = nat_out(&session->block, flows, &e);
		if (!port)
			return e.effect & (EFFECT_ERROR | ONLY_ACCEPTED) ? XDP_PASS : drop_xdp(DROP_NO_PORT);
		if (is_banned(session->block.public, u.protocol))
			return drop_xdp(DROP_BANNED);
		public = session->block.public;
	} else if ((core->flags & FIREWALLED) || is_private(ip->saddr)) {
		return XDP_PASS;
	}
	if (is_new && cached && !(core->flags & FIREWALLED)) {
		cached->session = *session;
		cache_fill(&cached->flow, public, port, now >> TICK_SHIFT);
	}
	if (public)
		rewrite_endpoint(ip, &u, &ip->saddr, public, &u.ports[0], port);
	decrement_ttl(ip);
	copy_mac(eth->h_source, eth->h_dest); /* the virtual MAC */
	copy_mac(eth->h_dest, route->mac);
	count_fast(FAST_UP);
	return bpf_redirect(core->device, 0);
}

static __noinline int fast_up6(struct xdp_md *ctx, struct up_value *session)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct ipv6hdr *ip = (void *)(eth + 1);
	struct core *core = fast_core();
	struct transport u = {};
	struct route *route;

	if (!core || (core->flags & FIREWALLED) || (void *)(eth + 1) > end || !is_eligible6(ip, end, &u))
		return XDP_PASS;
	route = route_up6(ctx, ip, session->port);
	if (!route || sizeof(*ip) + bpf_ntohs(ip->payload_len) > route->mtu)
		return XDP_PASS;
	ip->hop_limit--;
	copy_mac(eth->h_source, eth->h_dest);
	copy_mac(eth->h_dest, route->mac);
	count_fast(FAST_UP);
	return bpf_redirect(core->device, 0);
}

/* Applies the checks of access_egress and meters the packet. Returns XDP_REDIRECT if it may be sent. */
static __always_inline int admit(struct down_value *session, struct ethhdr *eth, __u32 bytes)
{
	struct group *group = group_at(session->slot);
	struct flows *flows;

	if (!session->device || !group || !same_mac(eth->h_dest, group->vmac) ||
	    bytes > session->mtu)
		return XDP_PASS;
	if (!fence_open(session->slot))
		return drop_xdp(DROP_FENCE_SHUT);
	if (session->flags & F_BLOCK)
		return drop_xdp(DROP_DISALLOWED);
	flows = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!flows)
		return drop_xdp(DROP_NO_SESSION);
	if (!meter(&flows->down, session->flags, bytes, session->rate_bps, session->burst_ns))
		return drop_xdp(DROP_POLICED);
	return XDP_REDIRECT;
}

/* Encapsulates a packet for its subscriber and transmits it. */
static __always_inline int transmit_down(struct xdp_md *ctx, struct down_value *session, __be16 type, __u32 bytes)
{
	struct group *group = group_at(session->slot);
	__u32 grow = encap_len(session);

	if (!group)
		return drop_xdp(DROP_NO_SESSION);
	if (grow && bpf_xdp_adjust_head(ctx, -(int)grow))
		return drop_xdp(DROP_NO_ROOM);
	if (!put_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, session, group, type, bytes))
		return drop_xdp(DROP_NO_ROOM);
	count_fast(FAST_DOWN);
	return bpf_redirect(session->device, 0);
}

/* Drops an unsolicited packet for a public address early, which keeps port scans cheap. */
static __always_inline int drop_unsolicited(__be32 to)
{
	__u32 *slot = public_slot(to);

	if (!slot || has_rules())
		return XDP_PASS;
	return drop_xdp(fence_open(*slot) ? DROP_NO_MAPPING : DROP_FENCE_SHUT);
}

/* Sends an admitted packet to its subscriber, translating it if `inside` is not 0. */
static __always_inline int deliver4(struct xdp_md *ctx, struct iphdr *ip, struct transport *u,
				    struct down_value *session, __be32 inside, __be16 port)
{
	__u32 bytes = bpf_ntohs(ip->tot_len);

	if (inside)
		rewrite_endpoint(ip, u, &ip->daddr, inside, &u->ports[1], port);
	decrement_ttl(ip);
	return transmit_down(ctx, session, bpf_htons(ETH_P_IP), bytes);
}

/*
 * Returns the flow cache entry for a downstream packet, or NULL if a firewall is active or the packet changes its
 * flow's state.
 */
static __always_inline struct cached_down *cache_entry_down(struct xdp_md *ctx, struct core *core, struct iphdr *ip,
						     struct transport *u, struct flow_key *key, __u32 tick)
{
	struct cached_down *cached;
	__u32 at;

	if ((core->flags & FIREWALLED) || packet_effect(ip->protocol, u->tcp, u->ports[0]))
		return NULL;
	key->addresses = ip->saddr | (__u64)ip->daddr << 32;
	key->ports = u->ports[0] | (__u64)u->ports[1] << 16 | (__u64)ctx->ingress_ifindex << 32;
	key->line = ip->protocol;
	at = cache_index(key);
	cached = bpf_map_lookup_elem(&flows_down, &at);
	if (cached && is_occupied(&cached->flow, key, tick)) {
		at ^= 1;
		cached = bpf_map_lookup_elem(&flows_down, &at);
	}
	return cached;
}

static __always_inline int down4(struct xdp_md *ctx, struct core *core, struct ethhdr *eth, void *end)
{
	struct iphdr *ip = (void *)(eth + 1);
	struct cached_down *cached = NULL;
	struct down_value *session;
	struct flow_key key = {};
	struct outside at = {};
	struct transport u = {};
	struct mapping *m;
	bool is_eligible;
	__u32 bytes;
	__be32 inside;
	struct endpoint e = {};
	int verdict;

	if (!read4(ip, end, &u) || (ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)))
		return XDP_PASS;
	bytes = bpf_ntohs(ip->tot_len);
	is_eligible = bytes >= sizeof(*ip) && bytes <= end - (void *)ip && is_eligible4(ip, end, &u);
	e.tick = now_tick();
	if (is_eligible)
		cached = cache_entry_down(ctx, core, ip, &u, &key, e.tick);
	if (cached && cache_hit(&cached->flow, &key, e.tick)) {
		verdict = admit(&cached->session, eth, bytes);
		if (verdict != XDP_REDIRECT)
			return verdict;
		return deliver4(ctx, ip, &u, &cached->session, cached->flow.address, cached->flow.port);
	}
	at.address = ip->daddr;
	at.port = u.ports[1];
	at.protocol = ip->protocol;
	e.protocol = ip->protocol;
	e.effect = packet_effect(ip->protocol, u.tcp, u.ports[0]);
	e.remote = ip->saddr;
	e.remote_port = u.ports[0];
	m = nat_in(&at, &e);
	inside = m ? m->address : ip->daddr;
	if ((core->flags & FIREWALLED) && (!m || !is_accepted(m, &e)))
		return m ? XDP_PASS : drop_unsolicited(ip->daddr);
	session = bpf_map_lookup_elem(&sessions_down, &inside);
	if (!session)
		return m ? XDP_PASS : drop_unsolicited(ip->daddr);
	if (m ? !belongs_to(&at, m, &session->block) : session->block.size != 0)
		return XDP_PASS;
	if (!is_eligible || is_protected(ip->saddr))
		return XDP_PASS;
	if (banned(ip->saddr, ip->daddr, ip->protocol) || (m && is_banned(inside, ip->protocol)))
		return drop_xdp(DROP_BANNED);
	verdict = admit(session, eth, bytes);
	if (verdict != XDP_REDIRECT)
		return verdict;
	if (m)
		touch(&at, m, &e, false);
	if (cached) {
		cached->session = *session;
		cache_fill(&cached->flow, m ? inside : 0, m ? m->port : 0, e.tick);
	}
	return deliver4(ctx, ip, &u, session, m ? inside : 0, m ? m->port : 0);
}

static __always_inline int down6(struct xdp_md *ctx, struct ethhdr *eth, void *end)
{
	struct ipv6hdr *ip = (void *)(eth + 1);
	struct down_value *session;
	struct transport u = {};
	__be32 *holder, address;
	__u32 bytes;
	int verdict;

	if (!is_eligible6(ip, end, &u) || stays_on_link(&ip->daddr))
		return XDP_PASS;
	holder = session_key6(&ip->daddr);
	if (!holder)
		return XDP_PASS;
	address = *holder;
	session = bpf_map_lookup_elem(&sessions_down, &address);
	bytes = sizeof(*ip) + bpf_ntohs(ip->payload_len);
	if (!session || bytes > end - (void *)ip)
		return XDP_PASS;
	verdict = admit(session, eth, bytes);
	if (verdict != XDP_REDIRECT)
		return verdict;
	ip->hop_limit--;
	return transmit_down(ctx, session, bpf_htons(ETH_P_IPV6), bytes);
}

#endif
