/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The short way of plain packets, from port to port past the IP stack: whatever a rule, a class or the node itself has to see goes through
 * the stack, and so does all that needs an answer. Both ways ask the same questions. */
#ifndef TANDEM_FAST_PATH_H
#define TANDEM_FAST_PATH_H

#include "frame.h"
#include "flow_cache.h"
#include "nat.h"
#include "policy.h"

#define ROUTES4_BITS 14
#define ROUTES6_BITS 12
#define PROTECTED_MAX 2048
#define FAMILY_IPV4 2
#define FAMILY_IPV6 10

/* flags of the core */
#define BY_SOURCE 0x01	  /* routes are chosen by more than the destination */
#define BEHIND_RULES 0x02 /* operators' rules see each flow begin and end */

struct core {
	__u32 device;	 /* 0 while all packets go through the stack */
	__u32 flags;
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct core);
} core_device SEC(".maps");

/* Packets that took the short way, up and down. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 2);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} fast_counts SEC(".maps");

enum { FAST_UP, FAST_DOWN };

/* Half a cache line, and one. */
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

/* Networks behind tunnels of IPsec, of which the kernel's routes say nothing. */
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

/* How often the kernel has told the daemon of other routes, rules, links or neighbours. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} route_changes SEC(".maps");

/* An answer of the kernel's routes counts until they change, and at most for the rest of a tick of translation. */
static __always_inline __u32 route_tick(__u64 now)
{
	__u32 zero = 0, *count = bpf_map_lookup_elem(&route_changes, &zero);

	return (now >> TICK_SHIFT) + (count ? *(volatile __u32 *)count : 0);
}

/* What is above the IP header. */
struct upper {
	__be16 *ports; /* source and destination */
	__u16 *sum;
	__u8 protocol;
	__u8 tcp; /* its flags */
};

/* NULL while there is no short way. */
static __always_inline struct core *fast_core(void)
{
	__u32 zero = 0;
	struct core *core = bpf_map_lookup_elem(&core_device, &zero);

	return core && core->device ? core : NULL;
}

/* With rules of the operators only connections behind NAT go past them: of others nobody here knows that they have passed. */
static __always_inline __u8 behind_rules(const struct core *core)
{
	return core->flags & BEHIND_RULES ? ONLY_PASSED : 0;
}

static __always_inline void count_fast(__u32 way)
{
	__u64 *n = bpf_map_lookup_elem(&fast_counts, &way);

	if (n)
		(*n)++;
}

/* Reads ports and checksum; false for what is neither TCP nor UDP. */
static __always_inline bool has_upper(void *l4, void *end, __u8 protocol, struct upper *u)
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

/* Whether a checksum is left to the card that sends the packet: then it is that of the pseudo header alone, which only the stack can deal
 * with. Virtual interfaces pass such packets on. Of other packets one in 65,536 looks the same. */
static __always_inline bool is_left_to_card(struct upper *u, __u64 addresses, __u32 octets)
{
	return *u->sum == fold(addresses + bpf_htons(u->protocol) + bpf_htons(octets));
}

static __always_inline __u64 words(const struct in6_addr *a)
{
	const __be32 *word = a->in6_u.u6_addr32;

	return (__u64)word[0] + word[1] + word[2] + word[3];
}

/* RFC 1624 for an address and a port at once. */
static __always_inline __u16 patched(__u16 sum, __be32 old, __be32 new, __be16 old_port, __be16 new_port)
{
	return ~fold((__u64)(__u16)~sum + (__u32)~old + new + (__u16)~old_port + new_port);
}

static __always_inline void pass_on(struct iphdr *ip)
{
	__u16 old = *(__u16 *)&ip->ttl;

	ip->ttl--;
	ip->check = patched(ip->check, 0, 0, old, *(__u16 *)&ip->ttl);
}

/* Writes another end in the place of one. */
static __always_inline void put_end_at(struct iphdr *ip, struct upper *u, __be32 *address, __be32 new,
				       __be16 *port, __be16 new_port)
{
	if (*u->sum || u->protocol == IPPROTO_TCP) {
		__u16 sum = patched(*u->sum, *address, new, *port, new_port);

		*u->sum = !sum && u->protocol == IPPROTO_UDP ? 0xffff : sum;
	}
	ip->check = patched(ip->check, *address, new, 0, 0);
	*address = new;
	*port = new_port;
}

/* Reads an IPv4 header without options, and what is above it. */
static __always_inline bool read4(struct iphdr *ip, void *end, struct upper *u)
{
	return (void *)(ip + 1) <= end && ip->version == 4 && ip->ihl == 5 &&
	       has_upper(ip + 1, end, ip->protocol, u);
}

/* Reads an IPv4 packet that needs nothing special. A SYN does: its MSS is clamped in the stack, which also keeps the next hop's address
 * fresh. */
static __always_inline bool is_plain4(struct iphdr *ip, void *end, struct upper *u)
{
	return read4(ip, end, u) && ip->ttl > 1 &&
	       !(ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)) && !(u->tcp & TCP_SYN) &&
	       !is_left_to_card(u, (__u64)ip->saddr + ip->daddr, bpf_ntohs(ip->tot_len) - sizeof(*ip));
}

static __always_inline bool is_plain6(struct ipv6hdr *ip, void *end, struct upper *u)
{
	if ((void *)(ip + 1) > end || ip->version != 6 || ip->hop_limit <= 1)
		return false;
	return has_upper(ip + 1, end, ip->nexthdr, u) && !(u->tcp & TCP_SYN) &&
	       !is_left_to_card(u, words(&ip->saddr) + words(&ip->daddr), bpf_ntohs(ip->payload_len));
}

/* Whether an answer is still good for a packet like that. */
static __always_inline bool is_fresh(const struct route *route, const struct xdp_md *ctx, __u32 tick)
{
	return route->tick == tick && route->device == ctx->ingress_ifindex;
}

/* Asks the kernel's routes where a packet of an access port goes. */
static __always_inline void ask(struct xdp_md *ctx, struct core *core, __u32 port, struct route *route,
				struct bpf_fib_lookup *fib, __u32 tick)
{
	/* The link of a bond has no routes. */
	__u32 *device = bpf_map_lookup_elem(&port_devices, &port);

	route->tick = tick;
	route->device = ctx->ingress_ifindex;
	route->mtu = 0;
	if (!device)
		return;
	fib->ifindex = *device;
	if (bpf_fib_lookup(ctx, fib, sizeof(*fib), 0) != BPF_FIB_LKUP_RET_SUCCESS ||
	    fib->ifindex != core->device)
		return;
	copy_mac(route->mac, fib->dmac);
	route->mtu = fib->mtu_result;
}

/* Finds the way of a packet to the core; NULL if the stack has to see to it. A function of its own, or its stack would count beside that of
 * translation. */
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
		ask(ctx, core, port, &route->route, &fib, tick);
	}
	/* What is for our own public addresses turns round in the stack, which also encrypts. No route changes with either. */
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
	__u32 at = words(&ip->daddr) * GOLDEN >> (64 - ROUTES6_BITS), tick = route_tick(bpf_ktime_get_coarse_ns());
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
		ask(ctx, core, port, &route->route, &fib, tick);
	}
	return route->route.mtu ? &route->route : NULL;
}

/* Sends a packet that has been accepted, in a plain Ethernet frame, on to the core. XDP_PASS leaves it as it is, to the stack. `known` is the flow's
 * place, if it can have one; what is found out is noted there. */
static __noinline int fast_up4(struct xdp_md *ctx, struct up_value *session, struct known_up *known, bool is_new)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);
	struct core *core = fast_core();
	__u64 now = bpf_ktime_get_coarse_ns();
	struct upper u = {};
	struct route *route;
	__be32 public = 0;
	__be16 port = 0;

	/* Networks behind a subscriber have no ports of their own. */
	if (!core || (void *)(eth + 1) > end || !(is_new ? is_plain4(ip, end, &u) : read4(ip, end, &u)) ||
	    ip->saddr != session->address)
		return XDP_PASS;
	if (!is_new && known && is_fresh(&known->route, ctx, route_tick(now))) {
		route = &known->route;
	} else {
		route = route_up4(ctx, ip, session->port, now);
		if (route && known)
			known->route = *route;
	}
	if (!route || bpf_ntohs(ip->tot_len) > route->mtu)
		return XDP_PASS;
	if (!is_new && known) {
		public = known->flow.address;
		port = known->flow.port;
	} else if (session->block.size) {
		struct flows *flows = bpf_map_lookup_elem(&session_flows, &session->index);
		struct end e = {
			.address = ip->saddr,
			.port = u.ports[0],
			.protocol = u.protocol,
			.does = does(u.protocol, u.tcp, u.ports[1]) | behind_rules(core),
			.far = ip->daddr,
			.far_port = u.ports[1],
			.tick = now >> TICK_SHIFT,
		};

		if (!flows)
			return XDP_PASS;
		port = nat_out(&session->block, flows, &e);
		if (!port)
			return e.does & (DOES_REPORT | ONLY_PASSED) ? XDP_PASS : drop_xdp(DROP_NO_PORT);
		if (is_banned(session->block.public, u.protocol))
			return drop_xdp(DROP_BANNED);
		public = session->block.public;
	} else if ((core->flags & BEHIND_RULES) || is_private(ip->saddr)) {
		return XDP_PASS;
	}
	if (is_new && known && !(core->flags & BEHIND_RULES)) {
		known->session = *session;
		remember(&known->flow, public, port, now >> TICK_SHIFT);
	}
	if (public)
		put_end_at(ip, &u, &ip->saddr, public, &u.ports[0], port);
	pass_on(ip);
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
	struct upper u = {};
	struct route *route;

	if (!core || (core->flags & BEHIND_RULES) || (void *)(eth + 1) > end || !is_plain6(ip, end, &u))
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

/* Asks what access_egress asks. Returns XDP_REDIRECT for a packet that may go on to its subscriber. */
static __always_inline int admit(struct down_value *session, struct ethhdr *eth, __u32 octets)
{
	struct group *group = group_at(session->slot);
	struct flows *flows;

	if (!session->device || !group || !same_mac(eth->h_dest, group->vmac) ||
	    octets > session->mtu)
		return XDP_PASS;
	if (!fence_open(session->slot))
		return drop_xdp(DROP_FENCE_SHUT);
	if (session->flags & F_BLOCK)
		return drop_xdp(DROP_DISALLOWED);
	flows = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!flows)
		return drop_xdp(DROP_NO_SESSION);
	if (!meter(&flows->down, session->flags, octets, session->rate_bps, session->burst_ns))
		return drop_xdp(DROP_POLICED);
	return XDP_REDIRECT;
}

/* Puts the subscriber's frame around a packet and sends it out. */
static __always_inline int hand_over(struct xdp_md *ctx, struct down_value *session, __be16 type, __u32 octets)
{
	struct group *group = group_at(session->slot);
	__u32 grow = frame_room(session);

	if (!group)
		return drop_xdp(DROP_NO_SESSION);
	if (grow && bpf_xdp_adjust_head(ctx, -(int)grow))
		return drop_xdp(DROP_NO_ROOM);
	if (!put_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, session, group, type, octets))
		return drop_xdp(DROP_NO_ROOM);
	count_fast(FAST_DOWN);
	return bpf_redirect(session->device, 0);
}

/* A packet for a public address that nobody has asked for goes no further: scans cost no more than this. */
static __always_inline int drop_stranger(__be32 to)
{
	__u32 *slot = public_slot(to);

	if (!slot || has_rules())
		return XDP_PASS;
	return drop_xdp(fence_open(*slot) ? DROP_NO_MAPPING : DROP_FENCE_SHUT);
}

/* Sends a packet on to a subscriber who may have it, translated if `inside` is an address. */
static __always_inline int deliver4(struct xdp_md *ctx, struct iphdr *ip, struct upper *u,
				    struct down_value *session, __be32 inside, __be16 port)
{
	__u32 octets = bpf_ntohs(ip->tot_len);

	if (inside)
		put_end_at(ip, u, &ip->daddr, inside, &u->ports[1], port);
	pass_on(ip);
	return hand_over(ctx, session, bpf_htons(ETH_P_IP), octets);
}

/* The place of a flow towards a subscriber, if its plain packet says nothing new. */
static __always_inline struct known_down *place_down(struct xdp_md *ctx, struct core *core, struct iphdr *ip,
						     struct upper *u, struct flow_key *key, __u32 tick)
{
	struct known_down *known;
	__u32 at;

	if ((core->flags & BEHIND_RULES) || does(ip->protocol, u->tcp, u->ports[0]))
		return NULL;
	key->addresses = ip->saddr | (__u64)ip->daddr << 32;
	key->ports = u->ports[0] | (__u64)u->ports[1] << 16 | (__u64)ctx->ingress_ifindex << 32;
	key->line = ip->protocol;
	at = place_of(key);
	known = bpf_map_lookup_elem(&flows_down, &at);
	if (known && is_taken(&known->flow, key, tick)) {
		at ^= 1;
		known = bpf_map_lookup_elem(&flows_down, &at);
	}
	return known;
}

static __always_inline int down4(struct xdp_md *ctx, struct core *core, struct ethhdr *eth, void *end)
{
	struct iphdr *ip = (void *)(eth + 1);
	struct known_down *known = NULL;
	struct down_value *session;
	struct flow_key key = {};
	struct outside at = {};
	struct upper u = {};
	struct mapping *m;
	bool is_whole;
	__u32 octets;
	__be32 inside;
	struct end e = {};
	int verdict;

	if (!read4(ip, end, &u) || (ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)))
		return XDP_PASS;
	octets = bpf_ntohs(ip->tot_len);
	is_whole = octets >= sizeof(*ip) && octets <= end - (void *)ip && is_plain4(ip, end, &u);
	e.tick = now_tick();
	if (is_whole)
		known = place_down(ctx, core, ip, &u, &key, e.tick);
	if (known && is_known(&known->flow, &key, e.tick)) {
		verdict = admit(&known->session, eth, octets);
		if (verdict != XDP_REDIRECT)
			return verdict;
		return deliver4(ctx, ip, &u, &known->session, known->flow.address, known->flow.port);
	}
	at.address = ip->daddr;
	at.port = u.ports[1];
	at.protocol = ip->protocol;
	e.protocol = ip->protocol;
	e.does = does(ip->protocol, u.tcp, u.ports[0]);
	e.far = ip->saddr;
	e.far_port = u.ports[0];
	m = nat_in(&at, &e);
	inside = m ? m->address : ip->daddr;
	if ((core->flags & BEHIND_RULES) && (!m || !has_passed(m, &e)))
		return m ? XDP_PASS : drop_stranger(ip->daddr);
	session = bpf_map_lookup_elem(&sessions_down, &inside);
	if (!session)
		return m ? XDP_PASS : drop_stranger(ip->daddr);
	if (m ? !is_of(&at, m, &session->block) : session->block.size != 0)
		return XDP_PASS;
	if (!is_whole || is_protected(ip->saddr))
		return XDP_PASS;
	if (banned(ip->saddr, ip->daddr, ip->protocol) || (m && is_banned(inside, ip->protocol)))
		return drop_xdp(DROP_BANNED);
	verdict = admit(session, eth, octets);
	if (verdict != XDP_REDIRECT)
		return verdict;
	if (m)
		touch(&at, m, &e, false);
	if (known) {
		known->session = *session;
		remember(&known->flow, m ? inside : 0, m ? m->port : 0, e.tick);
	}
	return deliver4(ctx, ip, &u, session, m ? inside : 0, m ? m->port : 0);
}

static __always_inline int down6(struct xdp_md *ctx, struct ethhdr *eth, void *end)
{
	struct ipv6hdr *ip = (void *)(eth + 1);
	struct down_value *session;
	struct upper u = {};
	__be32 *holder, address;
	__u32 octets;
	int verdict;

	if (!is_plain6(ip, end, &u) || stays_on_link(&ip->daddr))
		return XDP_PASS;
	holder = holder6(&ip->daddr);
	if (!holder)
		return XDP_PASS;
	address = *holder;
	session = bpf_map_lookup_elem(&sessions_down, &address);
	octets = sizeof(*ip) + bpf_ntohs(ip->payload_len);
	if (!session || octets > end - (void *)ip)
		return XDP_PASS;
	verdict = admit(session, eth, octets);
	if (verdict != XDP_REDIRECT)
		return verdict;
	ip->hop_limit--;
	return hand_over(ctx, session, bpf_htons(ETH_P_IPV6), octets);
}

#endif
