/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The fast path's route lookups, and their per-CPU cache. */
#ifndef TANDEM_ROUTES_H
#define TANDEM_ROUTES_H

#include "cluster.h"
#include "packet.h"

#define ROUTES4_BITS 14
#define ROUTES6_BITS 12
#define ROUTE_PERIOD_SHIFT 3 /* a cached route expires within 2^n ticks */
#define REGION_BITS 12
#define REGIONS (1 << REGION_BITS)
#define FAMILY_IPV4 2
#define FAMILY_IPV6 10

/* A cached FIB lookup for a destination, and for a source if policy routing uses it. */
struct route {
	struct next_hop hop;
	__u32 device; /* ingress ifindex */
	__u32 tos;
};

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

/* Each has a part for every CPU that is present. A per-CPU array would have one for every possible CPU. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << ROUTES4_BITS); /* the loader sets it */
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct route4);
} routes4 SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << ROUTES6_BITS); /* the loader sets it */
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct route6);
} routes6 SEC(".maps");

/* The route cache of a CPU that was added after the programs were loaded. */
struct spare_routes {
	struct route4 ipv4;
	struct route6 ipv6;
};

/* What the daemon knows about the kernel's routes. */
struct routing {
	/*
	 * Destinations are divided into regions, so that the changes of a BGP feed leave most flows alone. A route's change
	 * increments the generations of the regions that it covers. Any other change increments all.
	 */
	__u16 generations[REGIONS];
	__u64 remote_groups; /* a bit for each slot whose networks are routed through the core, to another node */
};

_Static_assert(GROUPS_MAX <= 64, "each group needs a bit");

GLOBAL(volatile struct routing, routing);

/* Returns the region of an IPv4 /16 or an IPv6 /32. src/fast_path/regions.rs has the same. */
static __always_inline __u32 region_of(__u32 prefix)
{
	return (prefix ^ prefix >> REGION_BITS ^ prefix >> 2 * REGION_BITS) % REGIONS;
}

static __always_inline __u32 region4(__be32 address)
{
	return region_of(bpf_ntohl(address) >> 16);
}

static __always_inline __u16 route_generation(__u64 region)
{
	/* Keeps the compiler from dropping the mask, which proves the bounds to the verifier. */
	asm volatile("" : "+r"(region));
	return routing.generations[region % REGIONS];
}

/*
 * Whether a group's networks are routed to another node. If its fence is open, it is moving. Call this before no_hop(),
 * or a route from before the move could be taken for a fresh one.
 */
static __always_inline bool is_routed_away(__u32 slot)
{
	return routing.remote_groups >> slot % GROUPS_MAX & 1;
}

/* Whether an address belongs to a session of this group. Not inlined, to limit stack use. */
static __noinline bool is_in_group4(__be32 address, __u32 slot)
{
	struct down_value *session = session_of4(address);

	return session && session->path.slot == slot;
}

static __noinline bool is_in_group6(const struct in6_addr *address, __u32 slot)
{
	struct down_value *session = session_at(session_key6(address));

	return session && session->path.slot == slot;
}

/* Returns this CPU's entry of a route cache for a hash of the destination. */
static __always_inline void *route_entry(bool is_ipv6, __u64 hash)
{
	__u32 bits = is_ipv6 ? ROUTES6_BITS : ROUTES4_BITS;
	__u32 at = bpf_get_smp_processor_id() << bits | hash * GOLDEN >> (64 - bits);
	void *entry = bpf_map_lookup_elem(is_ipv6 ? (void *)&routes6 : (void *)&routes4, &at);
	struct spare_routes *spare;

	if (entry)
		return entry;
	spare = per_cpu(CPU_ROUTES, struct spare_routes);
	if (!spare)
		return NULL;
	return is_ipv6 ? (void *)&spare->ipv6 : (void *)&spare->ipv4;
}

/* Returns a next hop that leads nowhere, with the generation and period of a lookup that begins now. */
static __always_inline struct next_hop no_hop(__u32 region)
{
	return (struct next_hop){
		.region = region,
		.generation = route_generation(region),
		.period = now_tick() >> ROUTE_PERIOD_SHIFT,
		.port = CORE_PORTS_MAX,
	};
}

/*
 * Whether a cached route is still valid for this ingress device. The cache is keyed by addresses, so no entry is valid
 * while routes depend on ports.
 */
static __always_inline bool is_fresh(const struct route *route, const struct xdp_md *ctx, const struct next_hop *now)
{
	return route->hop.generation == now->generation && route->hop.period == now->period &&
	       route->device == ctx->ingress_ifindex && !is_set(BY_PORTS);
}

/* Returns the number of the core port with this ifindex, or CORE_PORTS_MAX. */
__noinline int core_port(__u32 ifindex)
{
	for (int port = 0; port < CORE_PORTS_MAX; port++)
		if (settings.devices[port] == ifindex)
			return port;
	return CORE_PORTS_MAX;
}

/* Does a FIB lookup for a packet from an access port, in XDP or tc. Changes `hop` only if there is a route. */
static __always_inline void find_hop(void *ctx, __u32 port, struct next_hop *hop, struct bpf_fib_lookup *fib)
{
	/* Use the port's interface: a bond member has no routes. */
	__u32 device = access_device(port);
	long result;

	/* access_ingress filters packets for members. */
	if (!device || bpf_map_lookup_elem(&cluster_ports, fib->ipv6_dst))
		return;
	fib->ifindex = device;
	result = bpf_fib_lookup(ctx, fib, sizeof(*fib), 0);
	if (result != BPF_FIB_LKUP_RET_SUCCESS && result != BPF_FIB_LKUP_RET_NO_NEIGH)
		return;
	hop->port = core_port(fib->ifindex);
	copy_mac(hop->mac, fib->dmac);
	/* Without a neighbour the stack must send the packet, but its port is known. */
	if (hop->port < CORE_PORTS_MAX && result == BPF_FIB_LKUP_RET_SUCCESS)
		hop->mtu = fib->mtu_result;
}

/* Like find_hop(), and caches the result in `route`. */
static __always_inline void lookup_route(struct xdp_md *ctx, const struct cached_up *cached, struct route *route,
					 struct bpf_fib_lookup *fib)
{
	route->hop = cached->hop;
	route->device = ctx->ingress_ifindex;
	find_hop(ctx, cached->session.port, &route->hop, fib);
}

/*
 * Whether the routes alone decide where a packet goes. Hairpinning and IPsec happen in the stack. Neither shows up as a
 * route change, so the result is not cached.
 */
static __always_inline bool follows_routes(__be32 to)
{
	return !public_slot(to) && !is_protected(to);
}

/*
 * Whether a lookup tells the route of an upload that goes through the stack. A NAT rule may change its destination, and a
 * fragment may lack the ports that its route depends on.
 */
static __always_inline bool is_route_predictable(void)
{
	return !is_set(BY_PORTS) && !may_be_diverted();
}

/*
 * Sets the next hop of an upstream packet, after its translation. Its MTU is 0 if the stack must handle the packet. Not
 * inlined, or its stack frame would add to that of the NAT code.
 */
static __noinline void route_up4(struct xdp_md *ctx, struct cached_up *cached)
{
	struct iphdr *ip = (void *)(long)ctx->data + sizeof(struct ethhdr);
	bool is_moving = is_routed_away(cached->session.slot);
	__be16 *ports = (void *)(ip + 1);
	struct bpf_fib_lookup fib = {};
	struct route4 *route;
	__be32 to;

	if ((void *)ports > (void *)(long)ctx->data_end) {
		cached->hop = no_hop(0);
		return;
	}
	to = cached->rewrite.destination ? cached->rewrite.destination : ip->daddr;
	cached->hop = no_hop(region4(to));

	/* Just after a failover, the route to another subscriber of the group may still lead to the former node. */
	if (is_moving && is_in_group4(to, cached->session.slot))
		return;

	route = route_entry(false, to);
	if (!route)
		return;

	/*
	 * Repeat the lookup if the entry is old or for another destination. Source and TOS matter only to policy
	 * routing.
	 */
	if (!is_fresh(&route->route, ctx, &cached->hop) || route->to != to ||
	    (is_set(BY_SOURCE) && (route->source != ip->saddr || route->route.tos != ip->tos))) {
		route->to = fib.ipv4_dst = to;
		route->source = fib.ipv4_src = ip->saddr;
		route->route.tos = fib.tos = ip->tos;
		fib.family = FAMILY_IPV4;
		if (is_set(BY_PORTS) && (void *)(ports + 2) <= (void *)(long)ctx->data_end) {
			fib.l4_protocol = ip->protocol;
			fib.sport = ports[0];
			fib.dport = cached->rewrite.destination ? cached->rewrite.destination_port : ports[1];
		}
		lookup_route(ctx, cached, &route->route, &fib);
	}
	if (follows_routes(to))
		cached->hop = route->route.hop;
}

/* Like route_up4(). */
static __noinline void route_up6(struct xdp_md *ctx, struct cached_up *cached)
{
	struct ipv6hdr *ip = (void *)(long)ctx->data + sizeof(struct ethhdr);
	bool is_moving = is_routed_away(cached->session.slot);
	__be16 *ports = (void *)(ip + 1);
	struct bpf_fib_lookup fib = {};
	struct route6 *route;
	__be32 flow;

	if ((void *)(ports + 2) > (void *)(long)ctx->data_end) {
		cached->hop = no_hop(0);
		return;
	}
	cached->hop = no_hop(region_of(bpf_ntohl(ip->daddr.in6_u.u6_addr32[0])));

	/* Just after a failover, the route to another subscriber of the group may still lead to the former node. */
	if (is_moving && is_in_group6(&ip->daddr, cached->session.slot))
		return;

	flow = *(__be32 *)ip & bpf_htonl(0x0fffffff);
	route = route_entry(true, sum_words(&ip->daddr));

	/* With NO_FIB6, bpf_fib_lookup() would ignore one of the IPv6 routing rules. */
	if (!route || is_set(NO_FIB6))
		return;

	/*
	 * Repeat the lookup if the entry is old or for another destination. Source and flow information matter only to
	 * policy routing.
	 */
	if (!is_fresh(&route->route, ctx, &cached->hop) || !same_address(&route->to, &ip->daddr) ||
	    (is_set(BY_SOURCE) && (!same_address(&route->source, &ip->saddr) || route->route.tos != flow))) {
		route->to = ip->daddr;
		route->source = ip->saddr;
		route->route.tos = fib.flowinfo = flow;
		fib.family = FAMILY_IPV6;
		__builtin_memcpy(fib.ipv6_dst, &route->to, sizeof(route->to));
		__builtin_memcpy(fib.ipv6_src, &route->source, sizeof(route->source));
		if (is_set(BY_PORTS)) {
			fib.l4_protocol = ip->nexthdr;
			fib.sport = ports[0];
			fib.dport = ports[1];
		}
		lookup_route(ctx, cached, &route->route, &fib);
	}
	cached->hop = route->route.hop;
}

static __always_inline void route_up(struct xdp_md *ctx, struct cached_up *cached, bool is_ipv6)
{
	if (is_ipv6)
		route_up6(ctx, cached);
	else
		route_up4(ctx, cached);
}

/* Looks up the route to a LAC, in XDP or tc. A result other than success or NO_NEIGH means that there is none. */
static __always_inline long lookup_lac(void *ctx, __be32 lac, struct bpf_fib_lookup *fib)
{
	if (!lns_endpoint.address)
		return BPF_FIB_LKUP_RET_UNREACHABLE;
	fib->family = FAMILY_IPV4;
	fib->ifindex = settings.devices[0];
	fib->ipv4_src = lns_endpoint.address;
	fib->ipv4_dst = lac;
	return bpf_fib_lookup(ctx, fib, sizeof(*fib), 0);
}

/* Returns the next hop towards a LAC. Its MTU is 0 if tc must send the packet. Its entry has no ingress device. */
static __noinline struct next_hop *route_to_lac(struct xdp_md *ctx, __be32 lac)
{
	struct route4 *route = route_entry(false, ~lac);
	struct next_hop now = no_hop(region4(lac)), *hop;

	if (!route)
		return NULL;
	hop = &route->route.hop;
	if (route->to != lac || route->route.device || hop->generation != now.generation || hop->period != now.period) {
		struct bpf_fib_lookup fib = {};

		*route = (struct route4){ .route.hop = now, .to = lac };
		if (lookup_lac(ctx, lac, &fib) == BPF_FIB_LKUP_RET_SUCCESS)
			hop->port = core_port(fib.ifindex);
		if (hop->port < CORE_PORTS_MAX)
			hop->mtu = fib.mtu_result;
		copy_mac(hop->mac, fib.dmac);
	}
	return hop;
}

/* Whether the kernel routes an address to this access port. A network routed to a session may cover other routes. */
static __noinline bool is_routed_to(struct xdp_md *ctx, __be32 address, __u32 port)
{
	__u32 device = access_device(port);
	struct bpf_fib_lookup fib = { .family = FAMILY_IPV4 };
	long result;

	if (!device)
		return false;
	fib.ifindex = settings.devices[0];
	fib.ipv4_dst = address;
	result = bpf_fib_lookup(ctx, &fib, sizeof(fib), 0);
	return (result == BPF_FIB_LKUP_RET_SUCCESS || result == BPF_FIB_LKUP_RET_NO_NEIGH) && fib.ifindex == device;
}

/* Whether the kernel has a blackhole, unreachable or prohibit route for a download's destination. */
static __noinline bool is_discarded(struct xdp_md *ctx, const struct in6_addr *to, bool is_ipv6)
{
	struct bpf_fib_lookup fib = { .family = is_ipv6 ? FAMILY_IPV6 : FAMILY_IPV4 };
	long result;

	fib.ifindex = settings.devices[0];
	if (is_ipv6)
		__builtin_memcpy(fib.ipv6_dst, to, sizeof(*to));
	else
		fib.ipv4_dst = unmapped(to);
	result = bpf_fib_lookup(ctx, &fib, sizeof(fib), 0);
	return result == BPF_FIB_LKUP_RET_BLACKHOLE || result == BPF_FIB_LKUP_RET_UNREACHABLE ||
	       result == BPF_FIB_LKUP_RET_PROHIBIT;
}

#endif
