/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Per-CPU flow cache: all that the fast path has decided for a recent flow, in one direction.
 *
 * Most packets belong to a flow seen moments ago, and lookups in the large maps miss the CPU caches. An entry is
 * valid for a few ticks, or until the daemon changes a map. The fence and the rate limit are still checked for every
 * packet.
 *
 * With many flows, a packet still waits for memory: for its entry, and for its session's counters. The cache is
 * therefore set-associative, with a directory that is small enough to stay in the CPU cache. It gives the addresses of
 * both, so that the CPU fetches them at the same time.
 */
#ifndef TANDEM_FLOW_CACHE_H
#define TANDEM_FLOW_CACHE_H

#include "common.h"

#define GOLDEN 0x9e3779b97f4a7c15ull /* multiplier for Fibonacci hashing */
/* Only a miss refreshes a flow and its mapping, so this must stay below all their timeouts. */
#define CACHE_TICKS 8
#define CACHE_WAYS 16
#define STAMP_FILLED 0x80000000u

/* Cache entries per CPU and direction, a multiple of CACHE_WAYS. The loader sets it by name. */
const volatile __u32 known_places = 1024;

/* All packet fields that affect the forwarding decision. */
struct cache_key {
	__u64 addresses[4]; /* IPv4 uses only the first word */
	__u64 ports;	    /* and the ingress ifindex */
	__u64 line;	    /* protocol; upstream also PPPoE session ID, VLAN IDs and DSCP */
	__u64 macs;	    /* IP version; upstream also the source MAC and the last byte of the virtual MAC */
};

struct cache_head {
	struct cache_key key;
	__u64 stamp; /* cache_stamp() when it was filled; 0 while the entry is incomplete */
};

/* The translation of an IPv4 flow. An address of 0 leaves that endpoint as it is. */
struct rewrite {
	__be32 source;
	__be32 destination;
	__be16 source_port;
	__be16 destination_port;
};

/* The result of a FIB lookup. */
struct next_hop {
	__u32 tick; /* route_tick() of the lookup */
	__u16 mtu;  /* 0 if the route uses no core port or needs the stack */
	__u8 mac[ETH_ALEN];
	__u32 port; /* index in core.devices */
};

/* An entry fills two CPU cache lines, of which the head is the first. */
struct cached_up {
	struct cache_head head;
	struct up_path session;
	struct rewrite rewrite;
	struct next_hop hop;
	__u32 pad;
};

struct cached_down {
	struct cache_head head;
	struct down_path session;
	struct rewrite rewrite;
	__u32 pad;
};

_Static_assert(sizeof(struct cached_up) == 128 && sizeof(struct cached_down) == 128, "entries must fill exactly two cache lines");
_Static_assert(__builtin_offsetof(struct cached_up, session.index) == __builtin_offsetof(struct cached_down, session.index),
	       "cache_entry() reads the index of both");

/* Hints about an entry: some bits of its key's hash, and the low bits of its session's index. */
struct cache_way {
	__u16 tag;
	__u16 index;
};

/* The directory of CACHE_WAYS entries. Way 0 holds no flow; its tag is the way that was filled last. */
struct cache_set {
	struct cache_way ways[CACHE_WAYS];
};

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

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1024 / CACHE_WAYS);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct cache_set);
} sets_up SEC(".maps"), sets_down SEC(".maps");

/* Generation counter that the daemon increments after changing a map. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} changes SEC(".maps");

/* Returns the stamp for new entries. Read it before the maps that an entry is filled from. */
static __always_inline __u64 cache_stamp(__u64 now)
{
	__u32 zero = 0, *count = bpf_map_lookup_elem(&changes, &zero);

	return (__u64)(count ? *(volatile __u32 *)count : 0) << 32 | STAMP_FILLED | now >> TICK_SHIFT;
}

static __always_inline bool is_valid(const struct cache_head *head, __u64 stamp)
{
	return stamp - head->stamp < CACHE_TICKS;
}

static __always_inline __u64 mix(__u64 hash, __u64 word)
{
	return ((hash ^ hash >> 32) + word) * GOLDEN;
}

static __always_inline bool is_same(const struct cache_key *a, const struct cache_key *b)
{
	return !((a->addresses[0] ^ b->addresses[0]) | (a->addresses[1] ^ b->addresses[1]) |
		 (a->addresses[2] ^ b->addresses[2]) | (a->addresses[3] ^ b->addresses[3]) | (a->ports ^ b->ports) |
		 (a->line ^ b->line) | (a->macs ^ b->macs));
}

/* Returns the entry for a packet that is not cached: the CPU's first, which no lookup finds. */
static __always_inline void *cache_scratch(void *cache)
{
	__u32 at = bpf_get_smp_processor_id() * known_places;
	struct cache_head *head = bpf_map_lookup_elem(cache, &at);

	if (head)
		head->stamp = 0;
	return head;
}

/* Returns the way with this tag, or 0. */
static __always_inline __u32 find_way(const struct cache_set *set, __u16 tag)
{
	for (__u32 way = 1; way < CACHE_WAYS; way++)
		if (set->ways[way].tag == tag)
			return way;
	return 0;
}

/*
 * Returns a flow's entry. Unless it is valid, the caller fills it and then sets the stamp. A packet that changes the
 * flow's state gets the scratch entry, and the next packet must miss too. A new flow replaces the oldest of its set,
 * unless that was filled in this tick.
 */
static __always_inline void *cache_entry(bool is_up, const struct cache_key *key, __u64 stamp, bool changes_state)
{
	__u64 hash = mix(mix(key->addresses[0] + key->addresses[2] * GOLDEN, key->addresses[1] + key->addresses[3] * GOLDEN),
			 key->ports);
	void *cache = is_up ? (void *)&flows_up : (void *)&flows_down;
	__u32 sets = known_places / CACHE_WAYS, at, index;
	struct counters *counters;
	struct cache_head *head;
	struct cache_set *set;
	struct cache_way *hint;
	__u64 way;
	__u16 tag;

	hash = mix(hash, key->line);
	tag = hash >> 16 | 1;
	at = bpf_get_smp_processor_id() * sets + ((hash >> 32) * sets >> 32);
	set = bpf_map_lookup_elem(is_up ? (void *)&sets_up : (void *)&sets_down, &at);
	if (!set)
		return NULL;
	way = find_way(set, tag);
	if (!way && changes_state)
		return cache_scratch(cache);
	if (!way)
		way = set->ways[0].tag = set->ways[0].tag % (CACHE_WAYS - 1) + 1;
	/* Keeps the compiler from dropping the mask. */
	asm volatile("" : "+r"(way));
	hint = &set->ways[way & (CACHE_WAYS - 1)];
	at = at * CACHE_WAYS + way;
	head = bpf_map_lookup_elem(cache, &at);
	at = hint->index;
	counters = bpf_map_lookup_elem(&session_flows, &at);
	if (!head || !counters)
		return NULL;
	/* Start to fetch the counters and the entry's second CPU cache line. */
	(void)*(volatile __u64 *)(is_up ? &counters->up : &counters->down);
	index = *(volatile __u32 *)&((struct cached_up *)head)->session.index;
	if (is_same(&head->key, key)) {
		if (changes_state) {
			head->stamp = 0;
			return cache_scratch(cache);
		}
		hint->index = index;
		if (!is_valid(head, stamp))
			head->stamp = 0;
		return head;
	}
	if (changes_state || head->stamp == stamp)
		return cache_scratch(cache);
	hint->tag = tag;
	head->stamp = 0;
	head->key = *key;
	return head;
}

#endif
