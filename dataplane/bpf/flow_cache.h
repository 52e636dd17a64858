/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* What was found out for a flow's packet a moment ago. Most packets are like the one before, and the large tables lie in memory that no cache of
 * the processor holds. An entry counts for the rest of a tick of translation (nat.h), while the daemon has changed nothing; the fence and
 * the rate are asked for each packet. */
#ifndef TANDEM_FLOW_CACHE_H
#define TANDEM_FLOW_CACHE_H

#include "nat.h"

#define GOLDEN 0x9e3779b97f4a7c15ull /* spreads what is multiplied by it over the high bits */

/* Places for flows of one direction that each processor has; the daemon says how many. */
const volatile __u32 known_places = 1024;

/* All that decides about a packet. */
struct flow_key {
	__u64 addresses;
	__u64 ports;	 /* and the interface */
	__u64 line;	 /* protocol; from a subscriber also PPPoE session, VLAN tags and class of service */
	__u64 stations;	 /* MAC address of a subscriber who sends, and the end of the virtual one */
};

struct known {
	struct flow_key key;
	__u32 changes;
	__u32 tick; /* 0: being found out */
	__be32 address; /* that the packet is translated to, with the port; 0 is none */
	__be16 port;
	__u16 pad;
};

/* What the kernel's routes said of a destination, and of a source where it matters. */
struct route {
	__u32 tick;
	__u32 device; /* that the packet came in by */
	__u32 tos;
	__u16 mtu; /* 0: not by the core, or not without an answer of the stack */
	__u8 mac[ETH_ALEN];
	__u32 pad;
};

/* Two lines of the processor's cache, which it fetches together. */
struct known_up {
	struct known flow;
	struct up_value session;
	struct route route;
	__u64 pad;
};

struct known_down {
	struct known flow;
	struct down_value session;
	__u64 pad[2];
};

_Static_assert(sizeof(struct known_up) == 128 && sizeof(struct known_down) == 128, "lie across lines");

/* The places of one processor after those of another: an array of its own for each would have to be found first. One that can be mapped begins
 * at a page. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1024);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct known_up);
} flows_up SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1024);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct known_down);
} flows_down SEC(".maps");

/* How often the daemon has changed what programs look up. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} changes SEC(".maps");

static __always_inline __u32 place_of(const struct flow_key *key)
{
	__u64 mixed = (key->addresses * GOLDEN + key->ports) * GOLDEN;

	return bpf_get_smp_processor_id() * known_places + ((mixed >> 32) * known_places >> 32);
}

static __always_inline bool is_same(const struct flow_key *a, const struct flow_key *b)
{
	return a->addresses == b->addresses && a->ports == b->ports && a->line == b->line &&
	       a->stations == b->stations;
}

/* Whether a place is another flow's, so that this one has the place beside it. */
static __always_inline bool is_taken(const struct known *flow, const struct flow_key *key, __u32 tick)
{
	return flow->tick == tick && !is_same(&flow->key, key);
}

/* Whether a place has this flow. If not, the place is made ready for it: `remember` completes it. */
static __always_inline bool is_known(struct known *flow, const struct flow_key *key, __u32 tick)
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

static __always_inline void remember(struct known *flow, __be32 address, __be16 port, __u32 tick)
{
	flow->address = address;
	flow->port = port;
	flow->tick = tick;
}

#endif
