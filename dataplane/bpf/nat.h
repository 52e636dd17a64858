/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * CGNAT mapping table: endpoint-independent mapping and filtering (RFC 4787, 5382, 5508) within each subscriber's
 * port block. ESP and GRE are mapped by their remote address, and a PPTP call also by its call ID (pptp.h).
 *
 * Mappings are keyed by their outside endpoint. The inside port determines a preferred port in the block, so most
 * outbound lookups need no search. If that port was taken, the `moved` map has the actual one. nat_skb.h translates
 * packets; src/nat.rs replicates and expires mappings.
 */
#ifndef TANDEM_NAT_H
#define TANDEM_NAT_H

#include "nat_maps.h"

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
		return is_dns_or_ntp(remote_port) ? EFFECT_BEGIN : 0;
	return (flags & TCP_SYN ? EFFECT_BEGIN : 0) | (flags & (TCP_FIN | TCP_RST) ? EFFECT_END : 0) |
	       (flags & TCP_RST ? EFFECT_ERROR : 0);
}

static __always_inline bool is_dns(const struct endpoint *e)
{
	return e->protocol == IPPROTO_UDP && e->remote_port == bpf_htons(PORT_DNS);
}

/*
 * Returns the substitute for a port in ESP and GRE: a hash of the remote address. Of the subscribers that share a
 * public address, only one at a time can thus have a tunnel to a given server.
 */
static __always_inline __be16 tunnel_port(__be32 remote)
{
	__be16 port = remote ^ remote >> 16;

	return port ? port : 1;
}

/* Like tunnel_port(), for the call ID that a subscriber has chosen for a PPTP call. */
static __always_inline __be16 call_port(__be32 remote, __be16 call_id)
{
	/* Clients count their calls from 0, and those must not get the port of the server's other tunnels. */
	__be16 port = tunnel_port(remote) ^ ~call_id;

	return port ? port : 1;
}

/* Whether the operator has NAT rules. */
static __always_inline bool has_operator_nat(void)
{
	__u32 zero = 0;
	__u32 *n = bpf_map_lookup_elem(&has_nat_rules, &zero);

	return n && *n;
}

/* Whether a NAT rule may change the destination of an upload. */
static __always_inline bool may_be_diverted(void)
{
	__u32 *flags = only_entry(&has_nat_rules);

	return flags && (*flags & RULES_DIVERT);
}

/* Whether a NAT rule reserves this port, on this address or on all. */
static __always_inline bool is_forwarded(const struct outside *at)
{
	struct outside any_address = { 0, at->port, at->protocol, 0 };

	return has_operator_nat() &&
	       (bpf_map_lookup_elem(&forwards, at) || bpf_map_lookup_elem(&forwards, &any_address));
}

static __always_inline struct shared_address *shared_at(const __be32 *address)
{
	return is_set(SHARES) ? bpf_map_lookup_elem(&shared_public, address) : NULL;
}

/* Whether an endpoint belongs to the host. ESP and GRE on a shared address do, since it may have tunnels of its own. */
static __always_inline bool is_host_endpoint(const struct outside *at)
{
	struct shared_address *shared = shared_at(&at->address);

	return shared && (is_esp_or_gre(at->protocol) || bpf_ntohs(at->port) >= shared->host_first ||
			  bpf_map_lookup_elem(&host_ports, at));
}

/* Whether CGNAT must leave an endpoint alone. */
static __always_inline bool is_reserved(const struct outside *at)
{
	return is_forwarded(at) || is_host_endpoint(at);
}

static __always_inline __s32 idle_max(const struct mapping *m, __u8 protocol)
{
	if (protocol == IPPROTO_TCP)
		return m->state == FLOW_OPEN ? IDLE_TCP : IDLE_TCP_TRANSIENT;
	if (protocol == IPPROTO_ICMP)
		return IDLE_ICMP;
	return m->state == FLOW_OPEN ? IDLE_UDP : IDLE_UDP_BRIEF;
}

static __always_inline bool is_expired(const struct mapping *m, __u8 protocol, __u32 tick)
{
	return (__s32)(tick - m->seen) > idle_max(m, protocol);
}

static __always_inline bool has_port(const struct block *block, __be16 port)
{
	__u16 number = bpf_ntohs(port);

	if ((__u16)(number - block->first) < block->size)
		return true;
	for (int i = 0; i < 3; i++)
		if (block->extra[i] && (__u16)(number - block->extra[i]) < block->size)
			return true;
	return false;
}

/* Whether a mapping belongs to this session and to its current port block. */
static __always_inline bool belongs_to(const struct outside *at, const struct mapping *m, const struct block *block)
{
	return (__u32)block->session == m->session && at->address == block->public &&
	       (has_port(block, at->port) || is_esp_or_gre(at->protocol));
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
	m->synced = bpf_ringbuf_output(&told, &t, sizeof(t), BPF_RB_NO_WAKEUP) ? tick + LONG_AGO : tick;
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
	m->flags &= ~M_FINS;
	m->remote = e->remote;
	m->remote_port = e->remote_port;
}

/*
 * Updates the flow state for one packet; returns whether the change must be replicated. Writes only on change,
 * because the CPUs of both directions read the entry.
 */
static __always_inline bool update_state(struct mapping *m, const struct endpoint *e, bool out)
{
	bool is_latest_flow = m->remote == e->remote && m->remote_port == e->remote_port;

	/* A UDP mapping opens with its first outbound packet that is not DNS or NTP. */
	if (e->protocol == IPPROTO_UDP) {
		if (!out || m->state == FLOW_OPEN || (e->effect & EFFECT_BEGIN))
			return false;
		start_flow(m, e);
		return true;
	}
	if (e->protocol != IPPROTO_TCP)
		return false;

	if (e->effect & EFFECT_END) {
		/*
		 * Only the latest connection is tracked. Its end does not close a mapping that other connections use.
		 */
		if (!is_latest_flow || (m->flags & M_SHARED) || m->state == FLOW_CLOSING)
			return false;
		/* A connection ends with a RST, or with a FIN from each side (RFC 5382 section 5). */
		if (!(e->effect & EFFECT_ERROR)) {
			m->flags |= out ? M_FIN_OUT : M_FIN_IN;
			if ((m->flags & M_FINS) != M_FINS)
				return false;
		}
		m->state = FLOW_CLOSING;
		return true;
	}

	/* Traffic goes on well after a RST, so the endpoint has ignored it (RFC 7857 section 2.2). */
	if (m->state == FLOW_CLOSING && is_latest_flow && !e->effect && (m->flags & M_FINS) != M_FINS &&
	    e->tick - m->seen > 1) {
		m->state = FLOW_OPEN;
		return true;
	}

	/* Only the subscriber's packets open a connection. */
	if (!out)
		return false;
	if (is_latest_flow) {
		/* A SYN after the end begins a new connection, which is not replicated while it is half-open. */
		if (e->effect & EFFECT_BEGIN) {
			if (m->state == FLOW_CLOSING)
				start_flow(m, e);
			return false;
		}
		/* Any other segment completes the handshake. */
		if (m->state != FLOW_TRANSIENT)
			return false;
		m->state = FLOW_OPEN;
		return true;
	}

	/*
	 * The packet is for another remote endpoint. An open connection now shares the mapping; any other is replaced.
	 */
	if (m->state == FLOW_OPEN) {
		if (m->flags & M_SHARED)
			return false;
		m->flags |= M_SHARED;
		return true;
	}
	start_flow(m, e);
	return m->state == FLOW_OPEN;
}

/* Updates a mapping for one packet, and replicates it if its state has changed or a periodic update is due. */
static __always_inline void touch_mapping(const struct outside *at, struct mapping *m, const struct endpoint *e,
					  bool out)
{
	bool needs_sync = update_state(m, e, out);

	/* Without a call ID, a server's packets may be for a neighbour who waits for the tunnel, so they do not keep it. */
	if (is_esp_or_gre(e->protocol) && !out && !(m->flags & M_MOVED))
		return;

	/* While closing, `seen` stays at the last FIN or RST. */
	if (m->seen != e->tick && (m->state != FLOW_CLOSING || e->effect)) {
		__u16 since = (__u16)e->tick - m->synced;

		m->seen = e->tick;
		needs_sync |= m->state == FLOW_OPEN && since > idle_max(m, e->protocol) / SYNCS_PER_TIMEOUT;
	}
	if (needs_sync)
		replicate(at, m, e->tick);
}

/* Availability of a port for a new mapping, from worst to best. */
enum { PORT_BUSY, PORT_TRANSIENT, PORT_FREE };

static __always_inline __u32 port_rank(const struct outside *at, const struct mapping *m, __u32 tick)
{
	if (is_expired(m, at->protocol, tick) || !has_session(at, m))
		return PORT_FREE;
	return m->state != FLOW_OPEN && (__s32)(tick - m->seen) > IDLE_PRESSURE ? PORT_TRANSIENT : PORT_BUSY;
}

/* Takes the port of `new`, replacing its mapping if that is at least as available as `rank`. */
__noinline int claim(const struct mapping_event *new, __u32 rank)
{
	struct mapping_event t; /* Linux 6.1 requires map keys to be on the stack */
	struct mapping *m;

	if (!new)
		return false;
	t = *new;
	m = bpf_map_lookup_elem(&mappings, &t.outside);
	if (m) {
		/*
		 * Another CPU has just created the same mapping. A shared DNS port, ESP and GRE serve only one remote
		 * address.
		 */
		if (m->address == t.mapping.address && m->port == t.mapping.port && m->session == t.mapping.session &&
		    !is_expired(m, t.outside.protocol, t.mapping.seen))
			return m->remote == t.mapping.remote ||
			       !(t.outside.is_shared || is_esp_or_gre(t.outside.protocol));
		if (port_rank(&t.outside, m, t.mapping.seen) < rank)
			return false;
		/* Evict the old mapping, with its entry in `moved`. */
		if (m->flags & M_MOVED) {
			struct inside old = { m->address, m->port, t.outside.protocol, 0 };

			bpf_map_delete_elem(&moved, &old);
		}
		bpf_map_delete_elem(&mappings, &t.outside);
	} else if (is_reserved(&t.outside)) {
		return false;
	}
	return !bpf_map_update_elem(&mappings, &t.outside, &t.mapping, BPF_NOEXIST);
}

/* A search for a port. Positions count through the session's blocks in turn. */
struct search {
	struct outside at;
	__u64 firsts; /* the first port of each block, 16 bits each */
	__u32 tick;
	__u16 size;
	__u16 ports; /* of all blocks */
	__u16 preferred;
	__u16 cursor;
	__u16 rank; /* of the best port so far */
	__u16 best;
};

/* The mapping that is being created, and its search for a port. Both are too large for the stack. */
struct new_mapping {
	struct mapping_event event;
	struct search search;
};

static __always_inline __be16 port_at(const struct search *s, __u32 position)
{
	return bpf_htons((__u16)(s->firsts >> position / s->size * 16) + position % s->size);
}

/*
 * Tries one port: at first those after the preferred one that have its parity (RFC 4787 REQ-4), then all others,
 * from where the last search ended. Returns true when the search is over.
 */
__noinline int try_port(__u32 step, struct search *s)
{
	__u32 position, rank;
	struct outside at;
	struct mapping *m;

	if (!s || !s->size || step >= SEARCH_PARITY + (__u32)s->ports)
		return true;
	/* The first steps stay in the first block, so that a further block empties once it is no longer needed. */
	if (step < SEARCH_PARITY)
		position = (s->preferred + 2 * (step + 1)) % s->size;
	else
		position = (s->cursor + step - SEARCH_PARITY) % s->ports;
	at = s->at;
	at.port = port_at(s, position);
	m = bpf_map_lookup_elem(&mappings, &at);
	if (m)
		rank = port_rank(&at, m, s->tick);
	else
		rank = is_reserved(&at) ? PORT_BUSY : PORT_FREE;
	if (rank > s->rank) {
		s->rank = rank;
		s->best = position;
	}

	/*
	 * A free port ends the search at once. After some tries, a port with an idle transient mapping is good enough.
	 */
	return s->rank == PORT_FREE || (s->rank == PORT_TRANSIENT && step >= 3 * SEARCH_PARITY);
}

/* Half of a nested loop, which the verifier checks in a fraction of the time. bpf_loop() would need the JIT compiler. */
__noinline int try_ports(__u32 first_step, struct search *s)
{
	for (__u32 i = 0; i < SEARCH_CHUNK; i++)
		if (try_port(first_step + i, s))
			return true;
	return false;
}

/* Moves a new mapping to another port. Once all are taken, searching pauses until the next tick or a further block. */
static __always_inline bool claim_other(struct new_mapping *new, const struct block *block, struct direction *up)
{
	struct mapping_event *t = &new->event;
	struct search *s = &new->search;
	__u32 protocol = t->outside.protocol == IPPROTO_TCP ? 0 : t->outside.protocol == IPPROTO_UDP ? 1 : 2;
	__u32 full = t->mapping.seen * 8 + block->count; /* changes with the tick and with the number of blocks */
	__u32 to;
	struct inside from;

	/* A search in this tick has already found these blocks full. */
	if (up->full[protocol] == full)
		return false;
	*s = (struct search){
		.at = t->outside,
		.tick = t->mapping.seen,
		.firsts = block->first | (__u64)block->extra[0] << 16 | (__u64)block->extra[1] << 32 |
			  (__u64)block->extra[2] << 48,
		.size = block->size,
		.ports = block->size * block->count,
		.preferred = bpf_ntohs(t->outside.port) - block->first,
		.cursor = up->cursor[protocol],
	};

	for (__u32 step = 0; step < 1 << 16 && !try_ports(step, s); step += SEARCH_CHUNK)
		;
	if (s->rank == PORT_BUSY) {
		up->full[protocol] = full;
		return false;
	}

	up->cursor[protocol] = s->best;
	to = t->outside.port = port_at(s, s->best);
	t->mapping.flags = M_MOVED;
	if (!claim(t, s->rank))
		return false;
	from = (struct inside){ t->mapping.address, t->mapping.port, t->outside.protocol, 0 };
	bpf_map_update_elem(&moved, &from, &to, BPF_ANY);
	return true;
}

/*
 * Lets a DNS query share a port of a full block, so that names still resolve. The reply is recognised by its source.
 * Ports that are themselves used for DNS are not shared.
 */
static __always_inline bool claim_shared(struct mapping_event *t, const struct block *block)
{
	t->mapping.flags = 0;
	for (__u32 i = 0; i < DNS_PROBES; i++) {
		struct mapping *m;

		t->outside.port = bpf_htons(block->first + (bpf_ntohs(t->mapping.port) + i) % block->size);
		t->outside.is_shared = false;
		m = bpf_map_lookup_elem(&mappings, &t->outside);
		t->outside.is_shared = true;
		if (m && m->state == FLOW_OPEN && claim(t, PORT_TRANSIENT))
			return true;
	}
	return false;
}

/* Creates a mapping, preferably on `port`, and returns its outside port, or 0 if none is free. */
__noinline __u32 nat_new(struct block *block, struct endpoint *e, struct counters *counters, __u32 port)
{
	struct new_mapping *new = per_cpu(CPU_MAPPING, struct new_mapping);
	struct mapping_event *t;

	/* A RST or an ICMP error never creates a mapping. */
	if (!new || !block || !e || !counters || (e->effect & EFFECT_ERROR))
		return 0;
	t = &new->event;
	*t = (struct mapping_event){};
	t->outside.address = block->public;
	t->outside.port = port;
	t->outside.protocol = e->protocol;
	t->mapping.address = e->address;
	t->mapping.port = e->port;
	t->mapping.session = block->session;
	t->mapping.seen = e->tick;
	start_flow(&t->mapping, e);
	t->mapping.synced = t->mapping.state == FLOW_OPEN ? e->tick : e->tick + LONG_AGO;

	/*
	 * Try the preferred port, then any other, and last, for a DNS query, a shared port. ESP and GRE have no port
	 * that could be changed.
	 */
	if (!claim(t, PORT_FREE) && (is_esp_or_gre(e->protocol) || !claim_other(new, block, &counters->up)) &&
	    !(is_dns(e) && claim_shared(t, block)))
		return 0;
	/* Replicate now: the flow may stay idle for a long time. */
	if (t->mapping.state == FLOW_OPEN)
		bpf_ringbuf_output(&told, t, sizeof(*t), BPF_RB_NO_WAKEUP);
	return t->outside.port;
}

/* Returns `port` if it is mapped to this inside endpoint, otherwise 0. */
__noinline __u32 nat_at(struct block *block, struct endpoint *e, __u32 port)
{
	struct outside at = { .port = port };
	struct mapping *m;

	if (!block || !e)
		return 0;
	at.address = block->public;
	at.protocol = e->protocol;
	m = bpf_map_lookup_elem(&mappings, &at);

	/* The port of ESP and GRE is a hash, which two remote addresses may share. */
	if (!m || m->address != e->address || m->port != e->port ||
	    (is_esp_or_gre(e->protocol) && m->remote != e->remote))
		return 0;
	if (!belongs_to(&at, m, block) || is_expired(m, e->protocol, e->tick)) {
		/* A packet that may not create a mapping may not revive one either. */
		if (e->effect & (EFFECT_ERROR | ONLY_HAIRPIN))
			return 0;
		/* Reuse the stale mapping: same endpoint, new flows. */
		m->session = block->session;
		m->flags &= M_MOVED;
		m->seen = e->tick - 1;
		m->synced = e->tick + LONG_AGO;
		start_flow(m, e);
	}

	if (e->effect & ONLY_HAIRPIN)
		return m->flags & M_HAIRPIN ? port : 0;

	/* An ICMP error does not keep the mapping alive. A RST has EFFECT_END too. */
	if (e->effect != EFFECT_ERROR)
		touch_mapping(&at, m, e, true);
	return port;
}

/* Returns the outside port for an outbound packet, or 0 if none is available. */
static __always_inline __be16 nat_out(struct block *block, struct counters *counters, struct endpoint *e)
{
	struct inside from = { e->address, e->port, e->protocol, 0 };
	__be16 preferred = e->port, port;
	__u32 *to;

	if (!block->size)
		return 0;
	if (!is_esp_or_gre(e->protocol))
		preferred = bpf_htons(block->first + (__u16)(bpf_ntohs(e->port) - block->first) % block->size);
	port = nat_at(block, e, preferred);
	if (port)
		return port;

	/* The preferred port may have been taken when the mapping was made. */
	to = bpf_map_lookup_elem(&moved, &from);
	if (to && (has_port(block, *to) || is_esp_or_gre(e->protocol))) {
		port = nat_at(block, e, *to);
		if (port)
			return port;
	}
	return e->effect & ONLY_HAIRPIN ? 0 : nat_new(block, e, counters, preferred);
}

/* Returns the live mapping for an inbound packet, or NULL. */
static __always_inline struct mapping *nat_in(struct outside *at, const struct endpoint *e)
{
	struct mapping *m;

	if (is_reserved(at))
		return NULL;

	/* A DNS reply may be for the second user of a shared port (claim_shared()). */
	if (is_dns(e)) {
		at->is_shared = true;
		m = bpf_map_lookup_elem(&mappings, at);
		if (m && m->remote == e->remote && !is_expired(m, e->protocol, e->tick))
			return m;
		at->is_shared = false;
	}
	m = bpf_map_lookup_elem(&mappings, at);
	if (!m || is_expired(m, e->protocol, e->tick))
		return NULL;
	return is_esp_or_gre(e->protocol) && m->remote != e->remote ? NULL : m;
}

/* Whether a session's packet that CGNAT refuses gets an ICMP error. A session gets one error in each tick. */
static __always_inline bool is_error_due(const struct counters *counters, __u32 tick)
{
	return counters->up.rejected != (__u16)tick;
}

#endif
