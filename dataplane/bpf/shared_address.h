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

/*
 * Returns the group of a CGNAT address or a subscriber, or NULL. If a group's core address is the host's own, the router sends
 * its networks to the port's MAC address.
 */
static __always_inline struct group *group_behind(__be32 address)
{
	__u32 *slot = public_slot(address);
	struct down_value *session = slot ? NULL : session_at(&address);

	if (slot)
		return group_at(*slot);
	return session ? group_at(session->path.slot) : NULL;
}

/* Gives a frame for the port's MAC address that of its group, if it may be a subscriber's. */
static __noinline int address_to_group(struct xdp_md *ctx)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);
	struct shared_address *shared;
	struct transport u = {};
	struct group *group;
	struct outside at;

	if (!parse4(ip, (void *)(long)ctx->data_end, &u) || eth->h_proto != bpf_htons(ETH_P_IP))
		return false;
	at = (struct outside){ ip->daddr, u.ports[1], u.protocol, 0 };
	shared = shared_at(&at.address);

	/*
	 * On a shared address, only a packet with a mapping is a subscriber's, and only the port's own address is
	 * reached by the port's MAC address.
	 */
	if (shared && !(shared->is_local && bpf_map_lookup_elem(&mappings, &at)))
		return false;
	group = group_behind(at.address);
	if (!group)
		return false;
	copy_mac(eth->h_dest, group->vmac);
	return true;
}

/* Like address_to_group, for an address that is not shared. Writes the group's MAC address to `key`. */
static __noinline int destination_to_group(struct __sk_buff *skb, struct vmac_key *key)
{
	struct group *group;
	__be32 to = 0;

	if (bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, daddr), &to, sizeof(to)))
		return false;
	group = group_behind(to);
	if (!group)
		return false;
	copy_mac(key->mac, group->vmac);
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
	struct nat_packet v = {};
	__u8 type = 0;

	if (!load_ip4(skb, &v))
		return NAT_NOT_OURS;
	if (!(v.ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET))) {
		struct fragment fragment = { v.ip.saddr, v.ip.daddr, v.ip.id, v.ip.protocol, 0 };

		/* An earlier packet with this identification may have been a subscriber's. */
		if (v.ip.frag_off & bpf_htons(IP_MORE_FRAGMENTS))
			bpf_map_delete_elem(&pieces, &fragment);
		/* An echo request is for the host, even if its identifier matches a mapping. */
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
