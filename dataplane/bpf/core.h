/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* CGNAT on the tc hooks: inbound and outbound translation, and hairpinning. */
#ifndef TANDEM_CORE_H
#define TANDEM_CORE_H

#include "flow_skb.h"
#include "nat_skb.h"

/* Whether this is the next hop of the public networks' routes of last resort (src/routing/hairpin.rs). */
static __always_inline bool is_hairpin_hop(const __u8 *mac)
{
	return mac_bits(mac) == bpf_htons(0x0200);
}

/* Whether this is the daemon's test of the router's routes. It may have a subscriber's address. */
static __noinline int is_return_probe(struct __sk_buff *skb)
{
	bool is_ipv6 = skb->protocol == bpf_htons(ETH_P_IPV6);
	__u8 protocol = 0;
	__be32 magic = 0;

	if (!is_ipv6 && skb->protocol != bpf_htons(ETH_P_IP))
		return false;
	bpf_skb_load_bytes(skb, AT_IP + (is_ipv6 ? IN(ipv6hdr, nexthdr) : IN(iphdr, protocol)), &protocol, 1);
	if (protocol != RETURN_PROBE_PROTOCOL)
		return false;
	bpf_skb_load_bytes(skb, AT_IP + (is_ipv6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)), &magic, sizeof(magic));
	return magic == bpf_htonl(RETURN_PROBE_MAGIC);
}

#define ICMPV6_NEIGHBOR_SOLICITATION 135

/* Whether an IPv6 packet is a neighbour solicitation. A router sends those to the group's global next hop too. */
static __noinline int is_solicitation(struct __sk_buff *skb)
{
	__u8 protocol = 0, type = 0;

	bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, nexthdr), &protocol, 1);
	if (protocol != IPPROTO_ICMPV6)
		return false;
	bpf_skb_load_bytes(skb, AT_IP + sizeof(struct ipv6hdr), &type, 1);
	return type == ICMPV6_NEIGHBOR_SOLICITATION;
}

/*
 * Sends a packet from the core port's egress to its ingress. Generic XDP sees it there, so its source MAC is cleared to
 * keep it out of the port's counters.
 */
static __always_inline int to_ingress(struct __sk_buff *skb, __u32 mark)
{
	__u64 none = 0;

	if (is_set(COUNTS_PORTS))
		bpf_skb_store_bytes(skb, ETH_ALEN, &none, ETH_ALEN, 0);
	skb->mark = mark;
	return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
}

/* Whether a frame comes from to_ingress(), and so is no traffic of the port. */
static __always_inline bool is_reinjected(const struct ethhdr *eth)
{
	const mac_word *source = (const void *)eth->h_source;

	return !(source[0] | source[1] | source[2]);
}

/* Like to_ingress(), addressed to a group. */
static __always_inline int reinject(struct __sk_buff *skb, const struct group *group, __u32 mark)
{
	if (bpf_skb_store_bytes(skb, 0, group->vmac, ETH_ALEN, 0))
		return drop_tc(DROP_NO_ROOM);
	return to_ingress(skb, mark);
}

/* Sends a subscriber's packet from an access port's egress to the core port's, addressed to its receiver's group. */
static __always_inline int via_core(struct __sk_buff *skb, __u32 slot)
{
	struct group *group = group_at(slot);

	if (!group || !settings.devices[0])
		return drop_tc(DROP_UNTRANSLATED);
	if (bpf_skb_store_bytes(skb, 0, group->vmac, ETH_ALEN, 0))
		return drop_tc(DROP_NO_ROOM);
	skb->mark |= MARK_HAIRPIN;
	return bpf_redirect(settings.devices[0], 0);
}

/*
 * Whether a packet for this virtual MAC returns to this node's ingress. On a shared segment it can instead be sent to
 * the group on another node.
 */
static __always_inline bool stays_on_node(const __u8 *vmac)
{
	struct vmac_key key = {};
	__u32 *slot;

	copy_mac(key.mac, vmac);
	slot = bpf_map_lookup_elem(&vmacs, &key);
	return !slot || fence_open(*slot) || is_set(ROUTED);
}

/*
 * Addresses a packet for a public CGNAT address to its group, if another node on this segment is active for the group.
 */
static __noinline int to_other_node(struct __sk_buff *skb)
{
	struct group *group;
	__be32 to = 0;
	__u32 *slot;

	if (skb->protocol != bpf_htons(ETH_P_IP) || bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, daddr), &to, sizeof(to)))
		return false;
	slot = public_slot(to);
	group = slot ? group_at(*slot) : NULL;
	return group && !stays_on_node(group->vmac) && !bpf_skb_store_bytes(skb, 0, group->vmac, ETH_ALEN, 0);
}

/*
 * Hairpinning (RFC 4787 REQ-9): reinjects a packet for one of our public addresses, if this node is active for the
 * group and the port is mapped or forwarded. Inbound fragments also take this path after reassembly. Returns TC_ACT_OK
 * for all other packets.
 */
static __noinline int hairpin(struct __sk_buff *skb)
{
	bool is_inbound = skb->mark == MARK_FRAGMENT;
	struct group *group;
	struct nat_packet v = {};
	__u32 *slot;

	slot = load_ip4(skb, &v) ? public_slot(v.ip.daddr) : NULL;
	group = slot ? group_at(*slot) : NULL;
	if (!group || !fence_open(*slot))
		return TC_ACT_OK;

	/*
	 * A local sender without CGNAT knows the receiver by its public address. M_HAIRPIN has the replies translated
	 * too.
	 */
	switch (translate_in(skb, &v, is_inbound || public_slot(v.ip.saddr) ? 0 : M_HAIRPIN)) {
	case NAT_DONE:
		return reinject(skb, group, skb->mark);
	case NAT_REWRITE_FAILED:
		return drop_tc(DROP_NO_ROOM);
	default:
		/* Without a mapping, one of the operator's NAT rules may forward the port. */
		return has_operator_nat() && !is_inbound ? reinject(skb, group, 0) : TC_ACT_OK;
	}
}

/*
 * Whether a packet from one subscriber to another of its group must be translated by CGNAT, as if it went through the core.
 * That holds under isolation, and for a mapping that the receiver may know by its public address.
 */
static __noinline int needs_hairpin(struct __sk_buff *skb)
{
	struct fragment fragment = {};
	struct counters *counters;
	struct down_value *session;
	struct nat_packet v = {};

	if (!load_ip4(skb, &v))
		return false;

	/* The packet is a reply in a flow of a NAT rule, and flow_egress() translates its source. */
	if (skb->mark & MARK_NEW_SOURCE)
		return false;

	/* Only a packet from a private to a public address can need translation. */
	if (!is_hidden(v.ip.saddr, v.ip.daddr) || is_private(v.ip.daddr))
		return false;
	if (is_set(ISOLATED))
		return true;

	fragment = (struct fragment){ v.ip.saddr, v.ip.daddr, v.ip.id, v.ip.protocol, 0 };

	/* A later fragment has no ports, so it follows the first fragment, which is recorded below. */
	if (v.ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET))
		return bpf_map_lookup_elem(&pieces, &fragment) != NULL;

	session = bpf_map_lookup_elem(&sessions_down, &v.ip.saddr);
	counters = session ? bpf_map_lookup_elem(&session_flows, &session->path.index) : NULL;
	if (!counters || parse_endpoint(skb, &v, true))
		return false;
	v.endpoint.effect = ONLY_HAIRPIN;
	if (!nat_out(&session->block, counters, &v.endpoint))
		return false;
	if (v.ip.frag_off & bpf_htons(IP_MORE_FRAGMENTS))
		bpf_map_update_elem(&pieces, &fragment, &fragment.from, BPF_ANY);
	return true;
}

/* Marks a packet from an exempt network for a private address like one with a mapping, so that nftables admits it. */
static __always_inline void admit_exempt(struct __sk_buff *skb, struct nat_packet *v)
{
	bool is_later_fragment = v->ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET);
	struct down_value *session;
	__be32 remote = v->ip.saddr;

	if (!is_set(NAT_EXEMPTS) || !is_private(v->ip.daddr))
		return;

	/* An ICMP error may come from any router on the way, so the destination of the packet that it quotes decides. */
	if (v->ip.protocol == IPPROTO_ICMP && !is_later_fragment && parse_endpoint(skb, v, false) == NAT_DONE)
		remote = v->endpoint.remote;
	if (!is_nat_exempt(remote))
		return;
	session = bpf_map_lookup_elem(&sessions_down, &v->ip.daddr);
	if (session)
		skb->mark = MARK_SIGN_FLOW | (session->path.index & MARK_INDEX_MASK);
}

/* Translates an IPv4 packet from the core. Not inlined, or its stack frame would add to that of the flow table. */
static __noinline int translate_from_core(struct __sk_buff *skb)
{
	struct nat_packet v = {};

	if (!load_ip4(skb, &v))
		return NAT_DONE;
	if (!public_slot(v.ip.daddr)) {
		admit_exempt(skb, &v);
		return NAT_DONE;
	}
	if (!(v.ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)))
		return translate_in(skb, &v, 0);

	/*
	 * Only the first fragment has ports. The stack reassembles the packet, and hairpin() translates it on egress.
	 */
	skb->mark = MARK_FRAGMENT;
	return NAT_DONE;
}

/* Translates an IPv4 packet from the core, and looks up its flow. Without either it is left to the operator's NAT rules. */
static __always_inline int nat_ingress(struct __sk_buff *skb)
{
	int result = translate_from_core(skb);

	if (result == NAT_REWRITE_FAILED)
		return drop_tc(DROP_NO_ROOM);
	if (flow_ingress(skb, false) != TC_ACT_OK)
		return TC_ACT_SHOT;
	if (result == NAT_DONE || (skb->mark & MARK_ACCEPTED) || has_operator_nat())
		return TC_ACT_OK;
	return drop_tc(DROP_NO_MAPPING);
}

/* Why CGNAT cannot translate a packet. */
enum refusal { BLOCK_FULL, TUNNEL_TAKEN, OTHER_PROTOCOL };

/* Drops a subscriber's packet that cannot be translated, and has the stack send an ICMP error (RFC 6888 REQ-11). */
static __always_inline int reject(struct __sk_buff *skb, enum refusal why)
{
	__u32 index = skb->mark & MARK_INDEX_MASK, tick = now_tick();
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &index);

	if (counters && why != OTHER_PROTOCOL)
		__sync_fetch_and_add(why == BLOCK_FULL ? &counters->up.refused : &counters->down.refused, 1);
	count_drop(why == BLOCK_FULL ? DROP_NO_PORT : DROP_UNTRANSLATED);

	/* A session gets at most one ICMP error in a tick. */
	if (!counters || !is_error_due(counters, tick))
		return TC_ACT_SHOT;
	counters->up.rejected = tick;
	/* nftables would verify a transport checksum first, which protocols such as 6in4 do not have. */
	bpf_csum_level(skb, BPF_CSUM_LEVEL_INC);
	return to_ingress(skb, MARK_REJECT);
}

/*
 * Translates an outbound packet. A subscriber's private source leaves only for an exempt network. Any other packet is
 * dropped if there is no port block or free port, or if its protocol cannot be translated.
 *
 * Of the node's own packets, ICMP errors about inbound packets are translated, such as fragmentation needed. The remote
 * host knows only the outside endpoint.
 */
static __noinline int nat_egress(struct __sk_buff *skb, __u32 is_subscriber)
{
	struct nat_packet v = {};
	bool private;
	int result;

	if (!load_ip4(skb, &v))
		return is_subscriber ? drop_tc(DROP_MALFORMED) : TC_ACT_OK;
	if (!is_subscriber && v.ip.protocol != IPPROTO_ICMP)
		return TC_ACT_OK;
	if (is_nat_exempt(v.ip.daddr))
		return TC_ACT_OK;
	private = is_private(v.ip.saddr);

	/*
	 * Two kinds of packets go on: a subscriber's with a private source, and ICMP with any other source, which may
	 * be an error about a translated packet.
	 */
	if (private ? !is_subscriber : v.ip.protocol != IPPROTO_ICMP)
		return TC_ACT_OK;

	result = translate_out(skb, &v);
	if (result == NAT_REWRITE_FAILED)
		return drop_tc(DROP_NO_ROOM);
	if (result == NAT_DONE || !private)
		return TC_ACT_OK;

	/* A RST or an ICMP error without a mapping gets no ICMP error in return. */
	if (result == NAT_NO_PORT && !(v.endpoint.effect & EFFECT_ERROR))
		return reject(skb, is_esp_or_gre(v.ip.protocol) ? TUNNEL_TAKEN : BLOCK_FULL);
	return result == NAT_OTHER_PROTOCOL ? reject(skb, OTHER_PROTOCOL) : drop_tc(DROP_UNTRANSLATED);
}

#endif
