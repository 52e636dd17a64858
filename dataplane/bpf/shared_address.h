/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * CGNAT on an address that the host uses too: its own on the core port, or a group's core address. A packet that has a
 * mapping belongs to a subscriber, and every other one goes to the host.
 */
#ifndef TANDEM_SHARED_ADDRESS_H
#define TANDEM_SHARED_ADDRESS_H

#include "fast_path.h"
#include "flow_skb.h"

#define ICMP_ECHO_REQUEST 8

/* The router sends the host's own address to the port's MAC address. Gives a frame that may be a subscriber's its group's. */
static __noinline int address_to_group(struct xdp_md *ctx)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);
	struct shared_address *shared;
	struct transport u = {};
	struct group *group;
	struct outside at;

	if (!read4(ip, (void *)(long)ctx->data_end, &u) || eth->h_proto != bpf_htons(ETH_P_IP))
		return false;
	at = (struct outside){ ip->daddr, u.ports[1], u.protocol, 0 };
	shared = shared_at(&at.address);
	group = shared && shared->is_local ? group_at(shared->slot) : NULL;
	if (!group || !bpf_map_lookup_elem(&mappings, &at))
		return false;
	copy_mac(eth->h_dest, group->vmac);
	return true;
}

/* Returns the entry for the destination of an IPv4 packet, or NULL. */
static __always_inline struct shared_address *shared_destination(struct __sk_buff *skb)
{
	__be32 to = 0;

	if (!is_set(SHARES) || bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, daddr), &to, sizeof(to)))
		return NULL;
	return shared_at(&to);
}

/* Translates a packet that has a mapping. The stack would keep fragments, so they are translated as they come. */
static __noinline int translate_shared(struct __sk_buff *skb)
{
	struct view v = {};
	__u8 type = 0;

	if (!has_ip(skb, &v))
		return NAT_NOT_OURS;
	if (!(v.ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET))) {
		struct fragment fragment = { v.ip.saddr, v.ip.daddr, v.ip.id, v.ip.protocol, 0 };

		/* An earlier packet with this identification may have been a subscriber's. */
		if (v.ip.frag_off & bpf_htons(IP_MORE_FRAGMENTS))
			bpf_map_delete_elem(&pieces, &fragment);
		if (v.ip.protocol == IPPROTO_ICMP && !bpf_skb_load_bytes(skb, AT_IP + v.ip.ihl * 4, &type, 1) &&
		    type == ICMP_ECHO_REQUEST)
			return NAT_NOT_OURS;
	}
	return translate_in(skb, &v, 0);
}

/* Handles a packet for a shared address. A subscriber's is fenced when it leaves the access port. */
static __always_inline int shared_ingress(struct __sk_buff *skb)
{
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	if (translate_shared(skb) == NAT_REWRITE_FAILED)
		return drop_tc(DROP_NO_ROOM);
	return flow_ingress(skb, false);
}

#endif
