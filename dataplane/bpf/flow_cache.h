/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Per-CPU flow cache: session, NAT mapping and route of recent flows.
 *
 * Most packets belong to a flow seen moments ago, and lookups in the large maps miss the CPU caches. An entry is
 * valid until the current tick ends (nat.h) or the daemon changes a map. The fence and the rate limit are still
 * checked for every packet.
 */
#ifndef TANDEM_FLOW_CACHE_H
#define TANDEM_FLOW_CACHE_H

#include "nat.h"

#define GOLDEN 0x9e3779b97f4a7c15ull /* multiplier for Fibonacci hashing */

/* Cache entries per CPU and direction. The loader sets it by name. */
const volatile __u32 known_places = 1024;

/* All packet fields that affect the forwarding decision. */
struct flow_key {
	__u64 addresses;
	__u64 ports;	 /* and the ingress ifindex */
	__u64 line;	 /* protocol; upstream also PPPoE session ID, VLAN IDs and DSCP */
	__u64 macs;	 /* upstream only: source MAC and the last byte of the virtual MAC */
};

struct cached_flow {
	struct flow_key key;
	__u32 changes;
	__u32 tick; /* 0 while the entry is incomplete */
	__be32 address; /* translated address; 0 without NAT */
	__be16 port;
	__u16 pad;
};

/* A cached FIB lookup for a destination, and for a source if policy routing uses it. */
struct route {
	__u32 tick;
	__u32 device; /* ingress ifindex */
	__u32 tos;
	__u16 mtu; /* 0 if the route does not use the core port or needs the stack */
	__u8 mac[ETH_ALEN];
	__u32 pad;
};

/* An entry fills two CPU cache lines, which are prefetched together. */
struct cached_up {
	struct cached_flow flow;
	struct up_value session;
	struct route route;
	__u64 pad;
};

struct cached_down {
	struct cached_flow flow;
	struct down_value session;
	__u64 pad[2];
};

_Static_assert(sizeof(struct cached_up) == 128 && sizeof(struct cached_down) == 128, "entries must fill exactly two cache lines");

/*
 * One array holds the entries of all CPUs, which saves the indirection of a per-CPU array. BPF_F_MMAPABLE makes it
 * page-aligned.
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1024);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct cached_up);
} flows_up SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1024);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct cached_down);
} flows_down SEC(".maps");

/* Generation counter that the daemon increments after changing a map. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} changes SEC(".maps");

static __always_inline __u32 cache_index(const struct flow_key *key)
{
	__u64 mixed = (key->addresses * GOLDEN + key->ports) * GOLDEN;

	return bpf_get_smp_processor_id() * known_places + ((mixed >> 32) * known_places >> 32);
}

static __always_inline bool is_same(const struct flow_key *a, const struct flow_key *b)
{
	return a->addresses == b->addresses && a->ports == b->ports && a->line == b->line &&
	       a->macs == b->macs;
}

/* Whether another live flow occupies this entry, so that the other entry of the pair must be used. */
static __always_inline bool is_occupied(const struct cached_flow *flow, const struct flow_key *key, __u32 tick)
{
	return flow->tick == tick && !is_same(&flow->key, key);
}

/* Whether the entry is valid for this flow. On a miss it is claimed for the flow, and `cache_fill` completes it. */
static __always_inline bool cache_hit(struct cached_flow *flow, const struct flow_key *key, __u32 tick)
{
	__u32 zero = 0, *now = bpf_map_lookup_elem(&changes, &zero);
	__u32 count = now ? *(volatile __u32 *)now : 0;

	if (flow->tick == tick && flow->changes == count && is_same(&flow->key, key))
		return true;
	flow->tick = 0;
	flow->changes = count;
	flow->key = *key;
	return false;
}

static __always_inline void cache_fill(struct cached_flow *flow, __be32 address, __be16 port, __u32 tick)
{
	flow->address = address;
	flow->port = port;
	flow->tick = tick;
}

#endif
