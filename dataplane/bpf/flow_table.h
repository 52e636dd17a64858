/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * The flow table: flows that the firewall has accepted, with the translation that a NAT rule gave them. It has CGNAT
 * subscribers by their private addresses. While there is no rule for forwarded traffic, it decides nothing, and is
 * filled from a sample of the packets so that the first rule finds the open flows.
 *
 * A flow between a subscriber and the core has one entry for both directions. If it is translated, or runs between two
 * subscribers, each direction has its own. flow_skb.h learns flows from the stack; src/flows.rs replicates and expires
 * them. The design is in docs/internals/adr/0014-flow-table.md.
 */
#ifndef TANDEM_FLOW_TABLE_H
#define TANDEM_FLOW_TABLE_H

#include "common.h"

#define FLOW_RING_BYTES (1 << 22)

/* Timeouts in ticks. src/flows/entry.rs has the same. */
#define TIMEOUT_TCP 7160
#define TIMEOUT_TCP_TRANSIENT 56
#define TIMEOUT_REPLIED 336
#define TIMEOUT_UNREPLIED 112
#define TIMEOUT_BRIEF 28
/* Number of times that an active flow is replicated per timeout. */
#define FLOW_SYNCS 4

/* A session may have this fraction (1/2^n) of the entries that are still free. */
#define SHARE_SHIFT 3
/* Beyond that it may send this many DNS and NTP queries in 2^n ticks, until a fraction (1/2^n) of the table is left. */
#define EXTRA_QUERIES 256
#define EXTRA_PERIOD_SHIFT 5
#define EXTRA_FLOOR_SHIFT 4
#define OVER_SHARE_MAX 16384

/* Packets that each CPU looks up in a tick while there are no rules. */
#define SAMPLES_PER_TICK 4096

#define TCP_ACK 0x10

/* Roles of an entry: for packets from the access ports (up) or from the core (down), in one direction of the flow. */
#define UP_ORIGINAL 0x01
#define UP_REPLY 0x02
#define DOWN_ORIGINAL 0x04
#define DOWN_REPLY 0x08
#define PAIRED_UP 0x10 /* the other direction has its own entry, for packets from the access ports */
#define PAIRED_DOWN 0x20
#define BRIEF 0x40 /* DNS or NTP */
#define ORIGINAL (UP_ORIGINAL | DOWN_ORIGINAL)
#define INBOUND (DOWN_ORIGINAL | UP_REPLY)

/* states of a flow */
#define SEEN_ORIGINAL 0x01 /* the initiator has sent something other than a SYN */
#define SEEN_REPLY 0x02
#define FIN_ORIGINAL 0x04
#define FIN_REPLY 0x08
#define RESET 0x10
#define UNSYNCED 0x20 /* the ring buffer was full */
/* The daemon sets these two, in the entry for the initiator's packets. Those packets then go to the rules. */
#define BLOCKED 0x40 /* the rules reject the flow, so its replies are dropped */
#define ENDED 0x80   /* the NAT rules no longer give it this translation, so it has no replies */
#define ESTABLISHED (SEEN_ORIGINAL | SEEN_REPLY)
#define FINISHED (FIN_ORIGINAL | FIN_REPLY)

/* IPv4 addresses are mapped. As a key, a tuple is turned so that its source is on the access side. */
struct tuple {
	struct in6_addr source;
	struct in6_addr destination;
	__be16 source_port;
	__be16 destination_port;
	__u8 protocol;
	__u8 is_ipv6;
	__u16 pad;
} __attribute__((aligned(8)));

struct flow {
	__u64 session; /* the flow ends with it */
	__u32 seen;    /* tick of the latest packet */
	__u8 state;
	__u8 roles;
	/* If paired: the destination of original packets as they leave, or the source of replies. */
	__be16 port;
	struct in6_addr address;
};

struct flow_event {
	struct tuple key;
	struct flow flow;
};

/* A packet on its way through the flow table. */
struct flow_packet {
	struct tuple tuple; /* for an ICMP error, that of a reply to the quoted packet */
	struct in6_addr address; /* the new destination or source */
	__be16 port;
	__u8 tcp; /* TCP flags */
	__u8 is_up;
	__u8 is_error;
	__u8 is_mapped; /* it came through a CGNAT mapping, so it may have a private destination */
	__u8 to_access; /* for flow_create() */
	__u8 fragment;
	__u64 session; /* 0 unless known beforehand */
	__u32 index;   /* of the session, if flow_find() had to look it up */
	__u32 tick;
	/* Offsets in an skb: the transport header, the IP header quoted in an ICMP error, and the ports. 0 if absent. */
	__u16 l4;
	__u16 quoted;
	__u16 ports;
	__u8 is_sampled; /* there are no rules, so the table may have missed other packets of the flow */
	__u8 is_cached;	 /* the flow cache has it, so its session is unchanged */
	__u8 is_established; /* flow_find() found a flow with replies, and without a FIN or RST */
};

/* results of flow_find() */
enum { FLOW_UNKNOWN, FLOW_KNOWN, FLOW_NEW_DESTINATION, FLOW_NEW_SOURCE, FLOW_BLOCKED };

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 1); /* the loader sets it */
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct tuple);
	__type(value, struct flow);
} flow_table SEC(".maps");

/* New and changed entries, which the daemon replicates to the other nodes. */
struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, FLOW_RING_BYTES);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} flow_events SEC(".maps");

/* A session that has used up its share of the table. */
struct over_share {
	__u64 refused; /* packets */
	__u32 period;
	__u32 queries; /* in that period */
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, OVER_SHARE_MAX);
	__type(key, __u64); /* session ID */
	__type(value, struct over_share);
} over_share SEC(".maps");

struct samples {
	__u32 tick;
	__u32 count;
};

/* Returns this CPU's samples if it may look up another packet although there are no rules; otherwise NULL. */
static __always_inline struct samples *samples_left(__u32 tick)
{
	struct samples *samples = per_cpu(CPU_FLOW_SAMPLES, struct samples);

	if (!samples)
		return NULL;
	if (samples->tick != tick)
		*samples = (struct samples){ .tick = tick };
	return samples->count < SAMPLES_PER_TICK ? samples : NULL;
}

static __always_inline bool take_sample(__u32 tick)
{
	struct samples *samples = samples_left(tick);

	if (!samples)
		return false;
	samples->count++;
	return true;
}

static __always_inline struct flow_packet *new_flow_packet(void)
{
	struct flow_packet *p = per_cpu(CPU_FLOW, struct flow_packet);

	if (p)
		*p = (struct flow_packet){ .tick = now_tick() };
	return p;
}

/*
 * Whether the packet's remote end is on an inside network (src/netfilter/inside.rs). nftables judges every packet of
 * such a flow, and conntrack must see both directions to know which end has begun it.
 */
__noinline int is_inside(const struct flow_packet *p)
{
	struct exempt_key key = { .prefix_len = 32 + 128, .list = INSIDE_6 };
	__be16 port;
	__u32 *reach;

	if (!p)
		return true;
	key.address = p->is_up ? p->tuple.destination : p->tuple.source;
	port = p->is_up ? p->tuple.destination_port : p->tuple.source_port;
	if (!p->tuple.is_ipv6) {
		key.prefix_len = 32 + 32;
		key.list = INSIDE_4;
		key.address.in6_u.u6_addr32[0] = unmapped(&key.address);
	}
	reach = bpf_map_lookup_elem(&exempt_networks, &key);
	if (!reach || *reach == REACH_ALL)
		return false;
	return *reach != REACH_DNS || port != bpf_htons(PORT_DNS);
}

/* Whether a result of flow_find() has a NAT rule's translation. That rule has opened the flow's destination. */
static __always_inline bool is_translated(int found)
{
	return found == FLOW_NEW_DESTINATION || found == FLOW_NEW_SOURCE;
}

/* Sets the key for packets with these endpoints that arrive from the access ports, or from the core. */
static __always_inline void set_key(struct tuple *key, const struct tuple *packet, bool is_up,
				    const struct in6_addr *source, __be16 source_port,
				    const struct in6_addr *destination, __be16 destination_port)
{
	key->source = *(is_up ? source : destination);
	key->destination = *(is_up ? destination : source);
	key->source_port = is_up ? source_port : destination_port;
	key->destination_port = is_up ? destination_port : source_port;
	key->protocol = packet->protocol;
	key->is_ipv6 = packet->is_ipv6;
	key->pad = 0;
}

static __always_inline bool is_closed(__u8 state)
{
	return (state & RESET) || (state & FINISHED) == FINISHED;
}

static __always_inline __u32 flow_timeout(const struct flow *flow, __u8 protocol)
{
	if (protocol == IPPROTO_TCP)
		return (flow->state & ESTABLISHED) == ESTABLISHED && !is_closed(flow->state) ? TIMEOUT_TCP :
											       TIMEOUT_TCP_TRANSIENT;
	if (flow->roles & BRIEF)
		return TIMEOUT_BRIEF;
	return flow->state & SEEN_REPLY ? TIMEOUT_REPLIED : TIMEOUT_UNREPLIED;
}

static __always_inline bool is_live(const struct flow *flow, __u8 protocol, __u32 tick)
{
	return (__s32)(tick - flow->seen) <= (__s32)flow_timeout(flow, protocol);
}

/*
 * Whether a flow is worth replicating. Half-open connections, DNS and NTP queries and unanswered inbound packets are
 * not. Queries to a forwarded port are replicated, or CGNAT would give the replies another port after a failover.
 */
static __always_inline bool is_replicated(const struct flow *flow, __u8 protocol)
{
	if (protocol == IPPROTO_TCP)
		return (flow->state & ESTABLISHED) == ESTABLISHED;
	if (!(flow->roles & INBOUND))
		return !(flow->roles & BRIEF);
	return (flow->state & SEEN_REPLY) && (!(flow->roles & BRIEF) || (flow->roles & (PAIRED_UP | PAIRED_DOWN)));
}

/* Queues an entry for replication; false if the ring buffer is full. */
static __always_inline bool flow_replicate(const struct tuple *key, const struct flow *flow)
{
	struct flow_event *event;

	if (!is_replicated(flow, key->protocol))
		return true;
	event = bpf_ringbuf_reserve(&flow_events, sizeof(*event), 0);
	if (!event)
		return false;
	event->key = *key;
	event->flow = *flow;
	bpf_ringbuf_submit(event, BPF_RB_NO_WAKEUP);
	return true;
}

/* Returns the states that a packet adds to its flow. */
static __always_inline __u8 state_of(const struct flow_packet *p, bool is_reply)
{
	/* Sampling may have missed the handshake, so a subscriber's ACK counts as proof of it. */
	__u8 state = p->is_sampled && p->is_up && (p->tcp & (TCP_SYN | TCP_ACK)) == TCP_ACK ? ESTABLISHED : 0;

	if (p->tcp & TCP_RST)
		return RESET;
	if (is_reply)
		return state | SEEN_REPLY | (p->tcp & TCP_FIN ? FIN_REPLY : 0);
	if (p->tcp & TCP_SYN)
		return 0;
	return state | SEEN_ORIGINAL | (p->tcp & TCP_FIN ? FIN_ORIGINAL : 0);
}

/* Returns the result of flow_find() for a packet of a flow that is blocked or ended. A SYN begins another flow. */
static __always_inline int stopped_flow_result(const struct flow_packet *p, __u8 state, bool is_reply)
{
	return is_reply && !(state & ENDED) && (p->tcp & (TCP_SYN | TCP_ACK)) != TCP_SYN ? FLOW_BLOCKED : FLOW_UNKNOWN;
}

/* Updates an entry for one packet. Writes only on change, because the CPUs of both directions read the entry. */
__noinline int flow_touch(const struct tuple *key, struct flow *flow, __u32 state, __u32 tick)
{
	__u32 timeout, period, phase;
	bool is_due;

	if (!key || !flow)
		return 0;

	/*
	 * Packets just after a RST were already in flight, and change nothing. Later packets show that the endpoint has
	 * ignored the RST, and clear RESET.
	 */
	if ((flow->state & RESET) && !(state & RESET) && tick - flow->seen <= 1)
		return 0;
	state |= flow->state & ~(RESET | UNSYNCED);
	if (flow->seen == tick && state == (flow->state & ~UNSYNCED))
		return 0;

	timeout = flow_timeout(flow, key->protocol);
	period = timeout / FLOW_SYNCS;
	phase = key->source_port; /* spreads the flows' updates over the period */
	/* Replicate after a failed attempt, once in each period, and as soon as the flow qualifies. */
	is_due = (flow->state & UNSYNCED) || (flow->seen + phase) / period != (tick + phase) / period ||
		 !is_replicated(flow, key->protocol);
	flow->state = state;
	flow->seen = tick;

	/* A new timeout means that the flow has opened or closed, which is replicated at once. */
	if ((is_due || flow_timeout(flow, key->protocol) != timeout) && !flow_replicate(key, flow))
		flow->state |= UNSYNCED;
	return 0;
}

/* Sets the packet's session to the one that has this address; false if there is none. */
__noinline int flow_session(struct flow_packet *p, const struct in6_addr *address)
{
	struct down_value *session;

	if (!p || !address)
		return false;
	session = p->tuple.is_ipv6 ? session_at(session_key6(address)) : session_of4(unmapped(address));
	if (!session)
		return false;
	p->session = session->block.session;
	p->index = session->path.index;
	return true;
}

/*
 * Updates the entry of a paired flow's other direction. Returns FLOW_KNOWN unless that entry is gone, replaced, blocked
 * or ended.
 */
__noinline int flow_touch_pair(const struct flow_packet *p, __u32 roles, __u32 is_reply)
{
	const struct in6_addr *own, *source, *destination;
	const struct tuple *t;
	struct flow *other;
	struct tuple key;

	if (!p)
		return FLOW_UNKNOWN;
	t = &p->tuple;
	own = is_reply ? &t->source : &t->destination;
	source = is_reply ? &t->destination : &p->address;
	destination = is_reply ? &p->address : &t->source;
	set_key(&key, t, roles & PAIRED_UP, source, is_reply ? t->destination_port : p->port, destination,
		is_reply ? p->port : t->source_port);

	other = bpf_map_lookup_elem(&flow_table, &key);

	/* The other entry must point back at this one, or it belongs to another flow. */
	if (!other || !(other->roles & (PAIRED_UP | PAIRED_DOWN)) || !same_address(&other->address, own) ||
	    other->port != (is_reply ? t->source_port : t->destination_port))
		return FLOW_UNKNOWN;
	if (other->state & (BLOCKED | ENDED))
		return stopped_flow_result(p, other->state, is_reply);

	/* An ICMP error does not keep its flow alive. */
	if (!p->is_error)
		flow_touch(&key, other, state_of(p, is_reply), p->tick);
	return FLOW_KNOWN;
}

/* Looks up and updates a packet's flow. If it is translated, sets the packet's `address` and `port`. */
__noinline int flow_find(struct flow_packet *p)
{
	int result = FLOW_KNOWN, pair;
	const struct tuple *t;
	struct flow *flow;
	struct tuple key;
	bool is_reply;
	__u8 role;

	if (!p)
		return FLOW_UNKNOWN;
	t = &p->tuple;
	set_key(&key, t, p->is_up, &t->source, t->source_port, &t->destination, t->destination_port);
	flow = bpf_map_lookup_elem(&flow_table, &key);
	if (!flow || !is_live(flow, t->protocol, p->tick))
		return FLOW_UNKNOWN;

	/* The entry must be for packets from this side. */
	role = flow->roles & (p->is_up ? UP_ORIGINAL | UP_REPLY : DOWN_ORIGINAL | DOWN_REPLY);
	if (!role)
		return FLOW_UNKNOWN;
	/* A SYN after the end begins a new connection, which the rules must see. */
	if ((p->tcp & TCP_SYN) && is_closed(flow->state))
		return FLOW_UNKNOWN;

	is_reply = role & (UP_REPLY | DOWN_REPLY);
	if (flow->roles & (PAIRED_UP | PAIRED_DOWN)) {
		p->address = flow->address;
		p->port = flow->port;
		/* A flow between two subscribers is paired too, but need not be translated. */
		if (!same_address(&p->address, is_reply ? &t->source : &t->destination) ||
		    p->port != (is_reply ? t->source_port : t->destination_port))
			result = is_reply ? FLOW_NEW_SOURCE : FLOW_NEW_DESTINATION;
	}

	/* An entry is valid only for the session that made it, so the next holder of an address inherits nothing. */
	if (p->is_cached)
		p->session = flow->session;
	if (!p->session && !flow_session(p, !p->is_up && result == FLOW_NEW_DESTINATION ? &p->address : &key.source))
		return FLOW_UNKNOWN;
	if (p->session != flow->session)
		return FLOW_UNKNOWN;

	/* The core reaches a hidden address only through a mapping or a port forward. */
	if (!p->is_up && !p->is_mapped && result != FLOW_NEW_DESTINATION && !t->is_ipv6 &&
	    is_hidden(unmapped(&t->destination), unmapped(&t->source)))
		return FLOW_UNKNOWN;

	/*
	 * Under isolation, subscribers too reach a private address only in those ways. This flow began before isolation
	 * was turned on.
	 */
	if (p->is_up && result == FLOW_KNOWN && !t->is_ipv6 && is_set(ISOLATED) &&
	    is_hidden(unmapped(&t->destination), unmapped(&t->source)))
		return FLOW_BLOCKED;
	if (flow->state & (BLOCKED | ENDED))
		return stopped_flow_result(p, flow->state, is_reply);

	pair = flow->roles & (PAIRED_UP | PAIRED_DOWN) ? flow_touch_pair(p, flow->roles, is_reply) : FLOW_KNOWN;
	if (pair != FLOW_KNOWN)
		return pair;

	/* An ICMP error does not keep its flow alive. */
	if (!p->is_error)
		flow_touch(&key, flow, state_of(p, is_reply), p->tick);
	p->is_established = flow->state == ESTABLISHED && !(flow->roles & BRIEF);
	return result;
}

/*
 * Like flow_find(), for the fast path. Without rules, a flow is known unless it should be added. The end of a connection
 * is always looked up, or its entry would stay for hours.
 */
static __always_inline int flow_lookup(struct flow_packet *p)
{
	int found;

	p->is_sampled = !is_set(TRACKED);
	if (p->is_sampled && !(p->tcp & (TCP_FIN | TCP_RST)) && !take_sample(p->tick))
		return FLOW_KNOWN;
	found = flow_find(p);
	return p->is_sampled && found != FLOW_UNKNOWN ? FLOW_KNOWN : found;
}

/* Handles a new flow of a session that has used up its share. Returns true if it is a query that still gets an entry. */
static __always_inline bool exceed_share(__u64 session, __u32 tick, bool is_query)
{
	struct over_share *over = bpf_map_lookup_elem(&over_share, &session);

	if (!over) {
		struct over_share first = {};

		bpf_map_update_elem(&over_share, &session, &first, BPF_NOEXIST);
		over = bpf_map_lookup_elem(&over_share, &session);
		if (!over)
			return false;
	}
	if (over->period != tick >> EXTRA_PERIOD_SHIFT) {
		over->period = tick >> EXTRA_PERIOD_SHIFT;
		over->queries = 0;
	}
	if (is_query && over->queries++ < EXTRA_QUERIES)
		return true;
	__sync_fetch_and_add(&over->refused, 1);
	return false;
}

/*
 * Counts a new entry for a session, unless that has used up its share. The share shrinks as the table fills, so there
 * is always room for sessions with few flows. Inbound flows, which a scanner can open for every session, fill at most
 * half of the table.
 */
static __always_inline bool take_share(const struct flow_packet *p, __u8 roles)
{
	__u32 index = p->index;
	bool is_inbound = roles & INBOUND;
	struct counters *own = bpf_map_lookup_elem(&session_flows, &index);
	struct counters *all;
	__u32 zero = 0;
	__s64 free;

	all = bpf_map_lookup_elem(&session_flows, &zero);
	if (!own || !all)
		return false;
	free = (__s64)settings.flows_max - all->up.flows - all->down.flows;
	if (is_inbound && free > (__s64)(settings.flows_max / 2) - all->down.flows)
		free = (__s64)(settings.flows_max / 2) - all->down.flows;

	/*
	 * Beyond its share, a session may still send a few DNS and NTP queries, so that names resolve. A sampled packet
	 * is not dropped, and so does not count as refused.
	 */
	if ((is_inbound ? own->down.flows : own->up.flows) >= free >> SHARE_SHIFT &&
	    (p->is_sampled || !exceed_share(p->session, p->tick,
					    !is_inbound && (roles & BRIEF) && free > settings.flows_max >> EXTRA_FLOOR_SHIFT)))
		return false;

	__sync_fetch_and_add(is_inbound ? &own->down.flows : &own->up.flows, 1);
	__sync_fetch_and_add(is_inbound ? &all->down.flows : &all->up.flows, 1);
	return true;
}

/* Stores the entry for a new flow's original packets, or for its replies; false if there is no room. */
__noinline int flow_put(struct flow_packet *p, __u32 roles, __u32 is_reply)
{
	struct flow flow = {}, *old;
	const struct tuple *t;
	struct tuple key;

	if (!p)
		return false;
	t = &p->tuple;
	if (is_reply)
		set_key(&key, t, p->to_access, &p->address, p->port, &t->source, t->source_port);
	else
		set_key(&key, t, p->is_up, &t->source, t->source_port, &t->destination, t->destination_port);
	flow.session = p->session;
	flow.seen = p->tick;
	flow.state = state_of(p, false);
	flow.roles = roles | (t->protocol == IPPROTO_UDP && is_dns_or_ntp(t->destination_port) ? BRIEF : 0);
	flow.address = *(is_reply ? &t->destination : &p->address);
	flow.port = is_reply ? t->destination_port : p->port;

	old = bpf_map_lookup_elem(&flow_table, &key);

	/*
	 * The same flow may have a live entry already: it has this session and translation, and lacks at most the role
	 * for original packets.
	 */
	if (old && old->session == flow.session && (old->roles | (roles & ORIGINAL)) == flow.roles && old->port == flow.port &&
	    same_address(&old->address, &flow.address) && !is_closed(old->state) && is_live(old, t->protocol, p->tick)) {
		if (old->roles == flow.roles && !(old->state & (BLOCKED | ENDED)))
			return true;
		/* The rules have accepted the flow again, and it goes on where it was. */
		flow.state |= old->state & (ESTABLISHED | FINISHED);
	}

	/* Replacing an entry takes no more room. */
	if (!old && !take_share(p, flow.roles))
		return false;
	if (!flow_replicate(&key, &flow))
		flow.state |= UNSYNCED;
	return !bpf_map_update_elem(&flow_table, &key, &flow, BPF_ANY);
}

/* Whether a sampled packet tells who began its flow. Inbound ones mostly belong to flows that the subscriber began. */
static __always_inline bool shows_initiator(const struct flow_packet *p)
{
	if (p->tuple.protocol == IPPROTO_TCP)
		return p->is_up ? !(p->tcp & TCP_FIN) : (p->tcp & (TCP_SYN | TCP_ACK)) == TCP_SYN;
	return !p->is_mapped;
}

/*
 * Adds the flow of an accepted packet, which leaves for `address` and `port`, and on the side that `to_access` gives.
 * Returns false if the packet must be dropped because there is no room.
 */
__noinline int flow_create(struct flow_packet *p)
{
	__u32 original, reply;
	const struct tuple *t;

	/* A RST begins no flow. */
	if (!p || (p->tcp & TCP_RST))
		return true;
	if (p->is_sampled && !shows_initiator(p))
		return true;

	t = &p->tuple;
	original = p->is_up ? UP_ORIGINAL : DOWN_ORIGINAL;
	reply = p->to_access ? UP_REPLY : DOWN_REPLY;
	if (!p->session && !flow_session(p, p->is_up ? &t->source : &p->address))
		return true;

	/*
	 * An untranslated flow between a subscriber and the core has one entry for both directions. Without rules
	 * (is_sampled), a lack of room never drops a packet.
	 */
	if (p->is_up != p->to_access && p->port == t->destination_port && same_address(&p->address, &t->destination))
		return flow_put(p, original | reply, false) || p->is_sampled;

	/* Any other flow has an entry for each direction. */
	if (!flow_put(p, original | (p->to_access ? PAIRED_UP : PAIRED_DOWN), false))
		return p->is_sampled;

	/* Between two subscribers, the entry for the replies belongs to the receiver's session. */
	if (p->is_up && p->to_access && !flow_session(p, &p->address))
		return true;
	return flow_put(p, reply | (p->is_up ? PAIRED_UP : PAIRED_DOWN), true) || p->is_sampled;
}

#endif
