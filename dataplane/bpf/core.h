/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* CGNAT on the core port's tc hooks: inbound and outbound translation, and hairpinning. */
#ifndef TANDEM_CORE_H
#define TANDEM_CORE_H

#include "nat_skb.h"

static __always_inline int drop_tc(__u32 reason)
{
	count_drop(reason);
	return TC_ACT_SHOT;
}

/*
 * Hairpinning (RFC 4787 REQ-9): translates a packet for one of our public addresses and reinjects it, if this node
 * is active for the group. Inbound fragments also take this path after reassembly. Returns TC_ACT_OK if the packet
 * is not for a local mapping.
 */
static __always_inline int hairpin(struct __sk_buff *skb)
{
	struct group *group;
	struct view v = {};
	__u32 *slot;

	slot = has_ip(skb, &v) ? public_slot(v.ip.daddr) : NULL;
	group = slot ? group_at(*slot) : NULL;
	if (!group || !fence_open(*slot))
		return TC_ACT_OK;
	switch (translate_in(skb, &v)) {
	case NAT_DONE:
		break;
	case NAT_REWRITE_FAILED:
		return drop_tc(DROP_NO_ROOM);
	default:
		return TC_ACT_OK;
	}
	if (bpf_skb_store_bytes(skb, 0, group->vmac, ETH_ALEN, 0))
		return drop_tc(DROP_NO_ROOM);
	return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
}

/* Translates a packet from the core, or leaves it to the operator's NAT rules in the stack. */
static __always_inline int nat_ingress(struct __sk_buff *skb)
{
	struct view v = {};

	if (!has_ip(skb, &v) || !public_slot(v.ip.daddr))
		return TC_ACT_OK;
	if (v.ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)) {
		skb->mark = MARK_FRAGMENT;
		return TC_ACT_OK;
	}
	switch (translate_in(skb, &v)) {
	case NAT_DONE:
		return TC_ACT_OK;
	case NAT_REWRITE_FAILED:
		return drop_tc(DROP_NO_ROOM);
	default:
		return has_rules() ? TC_ACT_OK : drop_tc(DROP_NO_MAPPING);
	}
}

/*
 * Translates a subscriber's outbound packet. A private source never leaks: the packet is dropped if there is no port
 * block or free port, or its protocol has no ports.
 */
static __always_inline int nat_egress(struct __sk_buff *skb)
{
	struct view v = {};
	bool private;

	if (!has_ip(skb, &v))
		return drop_tc(DROP_MALFORMED);
	private = is_private(v.ip.saddr);
	if (!private && v.ip.protocol != IPPROTO_ICMP)
		return TC_ACT_OK;
	switch (translate_out(skb, &v)) {
	case NAT_DONE:
		return TC_ACT_OK;
	case NAT_REWRITE_FAILED:
		return drop_tc(DROP_NO_ROOM);
	case NAT_NO_PORT:
		if (private)
			return drop_tc(v.endpoint.effect & EFFECT_ERROR ? DROP_UNTRANSLATED : DROP_NO_PORT);
		return TC_ACT_OK;
	default:
		return private ? drop_tc(DROP_UNTRANSLATED) : TC_ACT_OK;
	}
}

/*
 * Translates the node's own ICMP errors about inbound packets, such as fragmentation needed. The remote host knows
 * only the outside endpoint.
 */
static __always_inline int nat_local_icmp(struct __sk_buff *skb)
{
	struct view v = {};

	if (has_ip(skb, &v) && v.ip.protocol == IPPROTO_ICMP && !is_private(v.ip.saddr) &&
	    translate_out(skb, &v) == NAT_REWRITE_FAILED)
		return drop_tc(DROP_NO_ROOM);
	return TC_ACT_OK;
}

#endif
