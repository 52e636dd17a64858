/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Refreshes an expired entry of the flow cache. Its session is unchanged, so only its flow and its CGNAT mapping are looked
 * up, to keep them alive. Whatever is unusual is left to the code for a miss.
 */
#ifndef TANDEM_CACHE_REFRESH_H
#define TANDEM_CACHE_REFRESH_H

#include "flow_cache.h"
#include "flow_table.h"
#include "nat.h"
#include "policy.h"

_Static_assert((__u64)(IDLE_TCP - REFRESH_TCP_TICKS) << TICK_SHIFT >= 7440 * 1000000000ull && TIMEOUT_TCP == IDLE_TCP,
	       "an idle connection must last 2 h 4 min after its last cached packet");
_Static_assert((__u64)(IDLE_UDP - REFRESH_UDP_TICKS) << TICK_SHIFT >= 300 * 1000000000ull && TIMEOUT_REPLIED == IDLE_UDP,
	       "an idle UDP flow must last 5 min after its last cached packet");

static __always_inline void tuple_of(struct tuple *t, const struct cache_key *key)
{
	t->is_ipv6 = !!(key->macs & KEY_IPV6);
	t->protocol = key->line >> KEY_PROTOCOL_SHIFT;
	t->source_port = key->ports;
	t->destination_port = key->ports >> 16;
	if (t->is_ipv6) {
		__builtin_memcpy(t, key->addresses, sizeof(key->addresses));
	} else {
		set_mapped(&t->source, key->addresses[0]);
		set_mapped(&t->destination, key->addresses[0] >> 32);
	}
}

/* Whether the flow table still has the flow, without a translation. A packet that would be sampled needs a miss. */
static __always_inline bool refresh_flow(struct flow_packet *p)
{
	return is_set(TRACKED) ? flow_find(p) == FLOW_KNOWN : !samples_left(p->tick);
}

/* Like refresh_flow(), for a flow that CGNAT translates as `to` says. */
static __always_inline bool refresh_mapped(struct flow_packet *p, const struct rewrite *to, bool is_up)
{
	struct tuple *t = &p->tuple;
	struct outside at = {
		.address = is_up ? to->source : unmapped(&t->destination),
		.port = is_up ? to->source_port : t->destination_port,
		.protocol = t->protocol,
	};
	struct endpoint e = {
		.address = is_up ? unmapped(&t->source) : to->destination,
		.port = is_up ? t->source_port : to->destination_port,
		.protocol = t->protocol,
		.remote = unmapped(is_up ? &t->destination : &t->source),
		.remote_port = is_up ? t->destination_port : t->source_port,
		.tick = p->tick,
	};
	struct mapping *m = nat_in(&at, &e);

	if (!m || m->address != e.address || m->port != e.port)
		return false;
	if (!is_up) {
		set_mapped(&t->destination, e.address);
		t->destination_port = e.port;
		p->is_mapped = true;
	}
	if (!refresh_flow(p))
		return false;
	touch_mapping(&at, m, &e, is_up);
	p->is_established &= m->state == FLOW_OPEN;
	return true;
}

/* Returns CACHE_HIT if the entry is valid for another period, otherwise CACHE_MISS. */
__noinline int cache_refresh(union cached *copy, __u32 is_up, __u64 now)
{
	struct flow_packet *p = new_flow_packet();
	struct rewrite to = {};

	if (!p || !copy || !fence_open_at(is_up ? copy->up.session.slot : copy->down.session.slot, now))
		return CACHE_MISS;
	/* After 18 hours the entry is filled anew, or `due` would overflow. */
	if ((now - copy->head.filled_ns) >> TICK_SHIFT > 0xffff - REFRESH_TCP_TICKS)
		return CACHE_MISS;
	tuple_of(&p->tuple, &copy->head.key);
	if (!p->tuple.is_ipv6)
		to = is_up ? copy->up.rewrite : copy->down.rewrite;

	/*
	 * Only plain and CGNAT flows are refreshed here. A NAT rule's translation needs a miss, as does a download to a
	 * routed network.
	 */
	if (is_up ? to.destination : to.source || (copy->down.session.flags & F_BY_ROUTE))
		return CACHE_MISS;

	p->is_up = is_up;
	p->is_cached = true;
	if (!(to.source || to.destination ? refresh_mapped(p, &to, is_up) : refresh_flow(p)))
		return CACHE_MISS;

	/* An established flow has a long timeout, so its next refresh can wait longer. */
	copy->up.due = ((now - copy->head.filled_ns) >> TICK_SHIFT) +
		       (!p->is_established ? REFRESH_TICKS : p->tuple.protocol == IPPROTO_TCP ? REFRESH_TCP_TICKS : REFRESH_UDP_TICKS);
	/* Some route changes have no notification. resolve_up() looks the route up again, and stores the entry. */
	if (is_up)
		copy->up.hop.generation--;
	else
		cache_update(copy, false);
	return CACHE_HIT;
}

/* Checks an entry against bans that are newer than it. Returns CACHE_HIT if none is for its flow, otherwise CACHE_MISS. */
__noinline int cache_check_bans(union cached *copy, __u32 is_up, __u32 bans)
{
	const struct rewrite *to;
	__u64 addresses;

	if (!copy)
		return CACHE_MISS;
	addresses = copy->head.key.addresses[0];
	to = is_up ? &copy->up.rewrite : &copy->down.rewrite;

	/* An IPv6 flow is banned with its session's IPv4 address, which the entry of a download lacks. */
	if (copy->head.key.macs & KEY_IPV6)
		return CACHE_MISS;

	/* The cache has no ICMP. */
	if (banned(addresses, addresses >> 32, IPPROTO_UDP) || (to->source && is_banned(to->source, IPPROTO_UDP)) ||
	    (to->destination && is_banned(to->destination, IPPROTO_UDP)))
		return CACHE_MISS;
	copy->up.bans = bans;
	cache_update(copy, is_up);
	return CACHE_HIT;
}

/* Like cache_get(), but never returns CACHE_EXPIRED. */
static __always_inline int cache_lookup(union cached *copy, bool is_up, bool changes_state, __u64 now)
{
	int result = cache_get(copy, is_up, changes_state, now);

	if (result == CACHE_EXPIRED)
		result = cache_refresh(copy, is_up, now);
	if (result == CACHE_HIT && copy->up.bans != (__u16)has_bans)
		result = cache_check_bans(copy, is_up, has_bans);

	/* The code for a miss checks the bans next. */
	if (result != CACHE_HIT)
		copy->up.bans = has_bans;
	return result;
}

#endif
