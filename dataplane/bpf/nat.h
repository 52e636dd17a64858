/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * CGNAT mapping table: endpoint-independent mapping and filtering (RFC 4787, 5382, 5508) within each subscriber's
 * port block.
 *
 * Mappings are keyed by their outside endpoint. The inside port determines a preferred port in the block, so most
 * outbound lookups need no search. If that port was taken, the `moved` map has the actual one. nat_skb.h translates
 * packets; src/nat.rs replicates and expires mappings.
 */
#ifndef TANDEM_NAT_H
#define TANDEM_NAT_H

#include "common.h"

#define MAPPINGS_MAX (1 << 21)
#define MOVED_MAX (1 << 19)
#define NAT_PUBLIC_MAX 4096
#define EVENT_RING_BYTES (1 << 20)

/* Time is counted in units of 2^30 ns, 1.07 s. src/nat.rs has the same limits. */
#define TICK_SHIFT 30
#define IDLE_UDP 280	     /* RFC 4787 REQ-5 */
#define IDLE_UDP_BRIEF 28    /* REQ-5a: DNS and NTP, whose clients take a new port each time */
#define IDLE_TCP 6950	     /* RFC 5382 REQ-5, established */
#define IDLE_TCP_TRANSIENT 225  /* the same, opening and closing */
#define IDLE_ICMP 56	     /* RFC 5508 REQ-2 */
/*
 * In a full block, half-open and closing mappings may be evicted after the first idle time, all others after the
 * second.
 */
#define IDLE_PRESSURE 10
#define IDLE_PRESSURE_LONG 280
/* Number of times that an active mapping is replicated per idle timeout. */
#define SYNCS_PER_TIMEOUT 4
#define LONG_AGO 0x8000 /* half the range of `synced`; makes replication due */

/* Ports that one packet may probe. */
#define SEARCH_PART 64

#define PORT_DNS 53
#define PORT_NTP 123

#define IP_FRAGMENT_OFFSET 0x1fff
#define IP_MORE_FRAGMENTS 0x2000
#define TCP_LEN_MIN 20
#define TCP_FLAGS_AT 13
#define TCP_SUM_AT 16
#define UDP_SUM_AT 6
#define TCP_FIN 0x01
#define TCP_SYN 0x02
#define TCP_RST 0x04

/* Flow state of a mapping. TCP uses all three; UDP stays in the first while it has seen only DNS or NTP. */
enum { FLOW_TRANSIENT, FLOW_OPEN, FLOW_CLOSING };

/* mapping flags */
#define M_MOVED 0x01  /* not on its preferred port: `moved` has the actual one */
#define M_SHARED 0x02 /* used with several remote endpoints, so one FIN does not close it */
#define M_REPLICATED 0x04  /* replicated from another node, so local conntrack does not know its flows */

/* Effects of a packet on its flow. */
#define EFFECT_BEGIN 0x01 /* SYN, or DNS or NTP over UDP */
#define EFFECT_END 0x02	/* FIN or RST */
#define EFFECT_ERROR 0x04 /* RST, or without other flags an ICMP error; never creates a mapping */
/* Lookup flag: match only flows that the firewall has accepted, and leave others to the stack. */
#define ONLY_ACCEPTED 0x08

struct outside {
	__be32 address;
	__be16 port; /* or the ICMP echo identifier */
	__u8 protocol;
	__u8 pad;
};

struct inside {
	__be32 address;
	__be16 port;
	__u8 protocol;
	__u8 pad;
};

struct mapping {
	__be32 address;
	__be16 port;
	__u8 state;
	__u8 flags;
	__u32 session; /* low 32 bits of the session ID; the mapping ends with the session */
	__u32 seen;    /* tick of the latest packet */
	__be32 remote;    /* remote endpoint of the most recently started flow */
	__be16 remote_port;
	__u16 synced; /* low 16 bits of the tick when it was last replicated */
};

/* Record in the `told` ring buffer, which the daemon replicates to the other nodes. */
struct mapping_event {
	struct outside outside;
	struct mapping mapping;
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, MAPPINGS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct outside);
	__type(value, struct mapping);
} mappings SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, MOVED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct inside);
	__type(value, __u32); /* the outside port, network order */
} moved SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, EVENT_RING_BYTES);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} told SEC(".maps");

/*
 * Ports reserved by the operator's NAT rules (src/nat/forwards.rs), which CGNAT never assigns. Address 0 matches
 * any.
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct outside);
	__type(value, __u32);
} forwards SEC(".maps");

/* Public CGNAT networks -> slot of their group. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, NAT_PUBLIC_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct nat_key);
	__type(value, __u32);
} nat_public SEC(".maps");

/* Whether the operator has NAT rules. If so, a packet without a mapping may belong to conntrack. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u32);
} has_nat_rules SEC(".maps");

/* A packet's subscriber-side endpoint, remote endpoint and effect on the flow. */
struct endpoint {
	__be32 address; /* inside address if outbound, outside address if inbound */
	__be16 port;
	__u8 protocol;
	__u8 effect;
	__be32 remote;
	__be16 remote_port;
	__u16 pad;
	__u32 tick;
};

static __always_inline bool is_private(__be32 address)
{
	struct nat_key key = { .prefix_len = 32, .address = address };

	return bpf_map_lookup_elem(&nat_networks, &key);
}

/* Returns the group slot for one of our public addresses, otherwise NULL. */
static __always_inline __u32 *public_slot(__be32 address)
{
	struct nat_key key = { .prefix_len = 32, .address = address };

	return bpf_map_lookup_elem(&nat_public, &key);
}

/* Returns the effects of a TCP or UDP packet on its flow. */
static __always_inline __u8 packet_effect(__u8 protocol, __u8 flags, __be16 remote_port)
{
	if (protocol == IPPROTO_UDP)
		return remote_port == bpf_htons(PORT_DNS) || remote_port == bpf_htons(PORT_NTP) ? EFFECT_BEGIN : 0;
	return (flags & TCP_SYN ? EFFECT_BEGIN : 0) | (flags & (TCP_FIN | TCP_RST) ? EFFECT_END : 0) |
	       (flags & TCP_RST ? EFFECT_ERROR : 0);
}

static __always_inline __u32 now_tick(void)
{
	return bpf_ktime_get_coarse_ns() >> TICK_SHIFT;
}

static __always_inline bool has_rules(void)
{
	__u32 zero = 0, *n = bpf_map_lookup_elem(&has_nat_rules, &zero);

	return n && *n;
}

static __always_inline bool is_forwarded(const struct outside *at)
{
	struct outside any_address = { 0, at->port, at->protocol, 0 };

	return has_rules() &&
	       (bpf_map_lookup_elem(&forwards, at) || bpf_map_lookup_elem(&forwards, &any_address));
}

static __always_inline __s32 idle_max(const struct mapping *m, __u8 protocol)
{
	if (protocol == IPPROTO_TCP)
		return m->state == FLOW_OPEN ? IDLE_TCP : IDLE_TCP_TRANSIENT;
	if (protocol == IPPROTO_UDP)
		return m->state == FLOW_OPEN ? IDLE_UDP : IDLE_UDP_BRIEF;
	return IDLE_ICMP;
}

static __always_inline bool is_expired(const struct mapping *m, __u8 protocol, __u32 tick)
{
	return (__s32)(tick - m->seen) > idle_max(m, protocol);
}

static __always_inline bool has_port(const struct block *block, __be16 port)
{
	return (__u16)(bpf_ntohs(port) - block->first) < block->size;
}

/* Whether a mapping belongs to this session and to its current port block. */
static __always_inline bool belongs_to(const struct outside *at, const struct mapping *m, const struct block *block)
{
	return (__u32)block->session == m->session && at->address == block->public &&
	       has_port(block, at->port);
}

/* Whether a mapping's session still has its inside address and outside port. */
static __always_inline bool has_session(const struct outside *at, const struct mapping *m)
{
	struct down_value *session = bpf_map_lookup_elem(&sessions_down, &m->address);

	return session && belongs_to(at, m, &session->block);
}

static __always_inline void replicate(const struct outside *at, struct mapping *m, __u32 tick)
{
	struct mapping_event t = { *at, *m };

	/* If the ring buffer is full, a packet in a later tick retries. */
	if (!bpf_ringbuf_output(&told, &t, sizeof(t), 0))
		m->synced = tick;
}

/* Returns the state of a new flow. A TCP segment without SYN belongs to a connection that began on another node. */
static __always_inline __u8 first_state(const struct endpoint *e)
{
	if (e->protocol == IPPROTO_TCP && (e->effect & EFFECT_END))
		return FLOW_CLOSING;
	return e->protocol == IPPROTO_ICMP || (e->effect & EFFECT_BEGIN) ? FLOW_TRANSIENT : FLOW_OPEN;
}

static __always_inline void start_flow(struct mapping *m, const struct endpoint *e)
{
	m->state = first_state(e);
	m->remote = e->remote;
	m->remote_port = e->remote_port;
}

/*
 * Updates the flow state for one packet; returns whether the change must be replicated. Writes only on change,
 * because the CPUs of both directions read the entry.
 */
static __always_inline bool update_state(struct mapping *m, const struct endpoint *e, bool out)
{
	bool of_latest = m->remote == e->remote && m->remote_port == e->remote_port;

	if (e->protocol == IPPROTO_UDP) {
		if (!out || m->state == FLOW_OPEN || (e->effect & EFFECT_BEGIN))
			return false;
		start_flow(m, e);
		return true;
	}
	if (e->protocol != IPPROTO_TCP)
		return false;
	if (e->effect & EFFECT_END) {
		if (!of_latest || (m->flags & M_SHARED) || m->state == FLOW_CLOSING)
			return false;
		m->state = FLOW_CLOSING;
		return true;
	}
	if (!out)
		return false;
	if (of_latest) {
		if (e->effect & EFFECT_BEGIN) {
			if (m->state == FLOW_CLOSING)
				m->state = FLOW_TRANSIENT;
			return false;
		}
		if (m->state != FLOW_TRANSIENT)
			return false;
		m->state = FLOW_OPEN;
		return true;
	}
	if (m->state == FLOW_OPEN) {
		if (!(m->flags & M_SHARED))
			m->flags |= M_SHARED;
		return false;
	}
	start_flow(m, e);
	return m->state == FLOW_OPEN;
}

static __always_inline void touch(const struct outside *at, struct mapping *m, const struct endpoint *e,
				  bool out)
{
	bool needs_sync = update_state(m, e, out);

	if (m->seen != e->tick) {
		__u16 since = (__u16)e->tick - m->synced;

		m->seen = e->tick;
		needs_sync |= m->state == FLOW_OPEN && since > idle_max(m, e->protocol) / SYNCS_PER_TIMEOUT;
	}
	if (needs_sync)
		replicate(at, m, e->tick);
}

/* Availability of a port for a new mapping, from worst to best. */
enum { PORT_BUSY, PORT_IDLE, PORT_TRANSIENT, PORT_FREE };

static __always_inline __u32 port_rank(const struct outside *at, const struct mapping *m, __u32 tick)
{
	__s32 idle = tick - m->seen;

	if (is_expired(m, at->protocol, tick) || !has_session(at, m))
		return PORT_FREE;
	if (m->state != FLOW_OPEN && idle > IDLE_PRESSURE)
		return PORT_TRANSIENT;
	return idle > IDLE_PRESSURE_LONG ? PORT_IDLE : PORT_BUSY;
}

/* Takes a port, evicting its mapping if that is at least as available as `rank`. */
static __always_inline bool claim(const struct outside *at, const struct mapping *fresh, __u32 rank)
{
	struct mapping *m = bpf_map_lookup_elem(&mappings, at);

	if (m) {
		/* Another CPU has just created the same mapping. */
		if (m->address == fresh->address && m->port == fresh->port && m->session == fresh->session)
			return true;
		if (port_rank(at, m, fresh->seen) < rank)
			return false;
		if (m->flags & M_MOVED) {
			struct inside old = { m->address, m->port, at->protocol, 0 };

			bpf_map_delete_elem(&moved, &old);
		}
		bpf_map_delete_elem(&mappings, at);
	} else if (is_forwarded(at)) {
		return false;
	}
	return !bpf_map_update_elem(&mappings, at, fresh, BPF_NOEXIST);
}

/* Returns the availability of a port. Global, so that the verifier checks it once instead of at each call. */
__noinline __u32 port_rank_at(const struct outside *candidate, __u32 tick)
{
	struct outside at; /* Linux 6.1 requires map keys to be on the stack */
	struct mapping *m;

	if (!candidate)
		return PORT_BUSY;
	at = *candidate;
	m = bpf_map_lookup_elem(&mappings, &at);
	if (m)
		return port_rank(&at, m, tick);
	return is_forwarded(&at) ? PORT_BUSY : PORT_FREE;
}

/*
 * Searches one part of a block for the most available port and returns its availability. Starts after the preferred
 * port, with ports of the same parity (RFC 4787 REQ-4).
 */
static __always_inline __u32 search(struct block *block, struct outside *at, __u32 preferred, __u32 part,
				  __u32 tick)
{
	__u32 size = block->size ? block->size : 1;
	__u64 found[4] = {}; /* one port per rank: tracking only the best would multiply verifier states */

	for (__u32 i = 1; i <= SEARCH_PART; i++) {
		__u32 step = part * SEARCH_PART + i;
		__u32 rank;

		barrier_var(step);
		at->port = bpf_htons(block->first + (preferred + 2 * step + (step >= size / 2)) % size);
		rank = port_rank_at(at, tick);
		barrier_var(rank);
		rank &= 3;
		found[rank] = at->port;
		if (rank == PORT_FREE)
			break;
	}
	for (__u32 rank = PORT_FREE; rank > PORT_BUSY; rank--) {
		at->port = found[rank];
		if (at->port)
			return rank;
	}
	return PORT_BUSY;
}

/*
 * Creates a mapping and returns its outside port, or 0 if none is free. Each packet searches one part of the block.
 * Once all parts were full, searching pauses for the rest of the tick.
 */
__noinline __u32 nat_new(struct block *block, struct endpoint *e, struct flows *flows, __u32 port)
{
	__u32 proto_index, part, to, preferred;
	struct mapping fresh = {};
	struct mapping_event t = {};
	__u32 rank;

	if (!block || !e || !flows || (e->effect & EFFECT_ERROR))
		return 0;
	t.outside.address = block->public;
	t.outside.port = port;
	t.outside.protocol = e->protocol;
	fresh.address = e->address;
	fresh.port = e->port;
	fresh.session = block->session;
	fresh.seen = e->tick;
	start_flow(&fresh, e);
	fresh.synced = fresh.state == FLOW_OPEN ? e->tick : e->tick + LONG_AGO;
	if (!claim(&t.outside, &fresh, PORT_FREE)) {
		proto_index = e->protocol == IPPROTO_TCP ? 0 : e->protocol == IPPROTO_UDP ? 1 : 2;
		if (flows->up.full[proto_index] == e->tick)
			goto refused;
		part = flows->up.part[proto_index];
		preferred = (__u16)(bpf_ntohs(port) - block->first);
		rank = search(block, &t.outside, preferred, part, e->tick);
		fresh.flags = M_MOVED;
		if (rank == PORT_BUSY || !claim(&t.outside, &fresh, rank)) {
			if (++part * SEARCH_PART >= block->size) {
				part = 0;
				flows->up.full[proto_index] = e->tick;
			}
			flows->up.part[proto_index] = part;
			goto refused;
		}
		struct inside from = { e->address, e->port, e->protocol, 0 };

		to = t.outside.port;
		bpf_map_update_elem(&moved, &from, &to, BPF_ANY);
	}
	if (fresh.state == FLOW_OPEN) {
		/* Replicate now: the flow may stay idle for a long time. */
		t.mapping = fresh;
		bpf_ringbuf_output(&told, &t, sizeof(t), 0);
	}
	return t.outside.port;
refused:
	__sync_fetch_and_add(&flows->up.refused, 1);
	return 0;
}

/* Whether a packet continues a TCP connection whose handshake passed the stack, on this or another node. */
static __always_inline bool is_accepted(const struct mapping *m, const struct endpoint *e)
{
	return e->protocol == IPPROTO_TCP && !(e->effect & EFFECT_END) && m->state == FLOW_OPEN &&
	       !(m->flags & M_SHARED) && m->remote == e->remote && m->remote_port == e->remote_port;
}

/* Returns the outside port if the mapping at `at` is for this inside endpoint, otherwise 0. */
static __always_inline __be16 nat_at(struct outside *at, struct block *block, struct endpoint *e)
{
	struct mapping *m = bpf_map_lookup_elem(&mappings, at);

	if (!m || m->address != e->address || m->port != e->port)
		return 0;
	if ((e->effect & ONLY_ACCEPTED) && !is_accepted(m, e))
		return 0;
	if (!belongs_to(at, m, block) || is_expired(m, e->protocol, e->tick)) {
		if (e->effect & (EFFECT_ERROR | ONLY_ACCEPTED))
			return 0;
		/* Reuse the stale mapping: same endpoint, new flows. */
		m->session = block->session;
		m->flags &= M_MOVED;
		m->seen = e->tick - 1;
		m->synced = e->tick + LONG_AGO;
		start_flow(m, e);
	}
	if (e->effect != EFFECT_ERROR)
		touch(at, m, e, true);
	return at->port;
}

/* Returns the outside port for an outbound packet, or 0 if none is available. */
static __always_inline __be16 nat_out(struct block *block, struct flows *flows, struct endpoint *e)
{
	struct outside at = { block->public, 0, e->protocol, 0 };
	struct inside from = { e->address, e->port, e->protocol, 0 };
	__be16 preferred, port;
	__u32 *to;

	if (!block->size)
		return 0;
	preferred = bpf_htons(block->first +
			(__u16)(bpf_ntohs(e->port) - block->first) % block->size);
	at.port = preferred;
	port = nat_at(&at, block, e);
	if (port)
		return port;
	to = bpf_map_lookup_elem(&moved, &from);
	if (to && has_port(block, *to)) {
		at.port = *to;
		port = nat_at(&at, block, e);
		if (port)
			return port;
	}
	return e->effect & ONLY_ACCEPTED ? 0 : nat_new(block, e, flows, preferred);
}

/* Returns the live mapping for an inbound packet, or NULL. */
static __always_inline struct mapping *nat_in(const struct outside *at, const struct endpoint *e)
{
	struct mapping *m = bpf_map_lookup_elem(&mappings, at);

	return m && !is_expired(m, e->protocol, e->tick) ? m : NULL;
}

#endif
