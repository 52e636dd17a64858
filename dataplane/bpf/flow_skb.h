/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * The flow table on the tc hooks, around the IP stack.
 *
 * A packet of a known flow is marked, so that it bypasses conntrack and the rules. Its destination is translated on
 * ingress and its source on egress, as netfilter would. Any other packet is noted on ingress. If it reaches an egress
 * hook, the rules have accepted it, and the difference from the note is what they have translated.
 */
#ifndef TANDEM_FLOW_SKB_H
#define TANDEM_FLOW_SKB_H

#include "cluster.h"
#include "flow_table.h"
#include "mss_skb.h"
#include "nat_skb.h"

/* The notes form a ring. A packet carries the number of its note in tc_index, which has 16 bits; 0 is none. */
#define NOTES_MAX 65536
#define EXTENSION_HEADERS_MAX 3
#define IP6_FRAGMENT_OFFSET 0xfff8
#define ICMPV6_ERROR_MAX 127 /* RFC 4443 section 2.1 */

enum { WHOLE, FIRST_FRAGMENT, LATER_FRAGMENT };

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, NOTES_MAX);
	__type(key, __u32);
	__type(value, struct flow_packet);
} flow_notes SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} last_note SEC(".maps");

/* The start of an IPv6 extension header. Only a fragment header has `fragment`. */
struct extension {
	__u8 next;
	__u8 length;
	__be16 fragment;
};

/* Reads the addresses, protocol and fragmentation of an IP header. Returns the offset of its payload, or 0. */
static __noinline __u32 flow_read_ip(struct __sk_buff *skb, struct flow_packet *p, __u32 at)
{
	struct ipv6hdr ip6;
	struct iphdr ip;

	if (!p->tuple.is_ipv6) {
		if (bpf_skb_load_bytes(skb, at, &ip, sizeof(ip)) || ip.ihl < 5)
			return 0;
		set_mapped(&p->tuple.source, ip.saddr);
		set_mapped(&p->tuple.destination, ip.daddr);
		p->tuple.protocol = ip.protocol;
		if (ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS))
			p->fragment = ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET) ? LATER_FRAGMENT : FIRST_FRAGMENT;
		return at + ip.ihl * 4;
	}

	if (bpf_skb_load_bytes(skb, at, &ip6, sizeof(ip6)))
		return 0;
	p->tuple.source = ip6.saddr;
	p->tuple.destination = ip6.daddr;
	p->tuple.protocol = ip6.nexthdr;
	at += sizeof(ip6);
	for (int i = 0; i < EXTENSION_HEADERS_MAX && is_extension_header(p->tuple.protocol); i++) {
		bool is_fragment = p->tuple.protocol == IPPROTO_FRAGMENT;
		struct extension header;

		if (bpf_skb_load_bytes(skb, at, &header, sizeof(header)))
			return 0;
		at += is_fragment ? 8 : 8 + header.length * 8;
		p->tuple.protocol = header.next;
		if (is_fragment)
			p->fragment = header.fragment & bpf_htons(IP6_FRAGMENT_OFFSET) ? LATER_FRAGMENT : FIRST_FRAGMENT;
		/* Only payload follows the fragment header of a later fragment. */
		if (p->fragment == LATER_FRAGMENT)
			break;
	}
	return at;
}

/* Parses a frame without tags; false if it cannot belong to a flow. Of a later fragment only the addresses are read. */
static __noinline int flow_parse(struct __sk_buff *skb, struct flow_packet *p)
{
	__be16 type, ports[2] = {};
	struct in6_addr source;
	struct tuple *t;
	__u8 byte;
	__u32 at;

	if (bpf_skb_load_bytes(skb, 2 * ETH_ALEN, &type, sizeof(type)) ||
	    (type != bpf_htons(ETH_P_IP) && type != bpf_htons(ETH_P_IPV6)))
		return false;
	t = &p->tuple;
	t->is_ipv6 = type == bpf_htons(ETH_P_IPV6);
	at = p->l4 = flow_read_ip(skb, p, AT_IP);
	if (!at || p->fragment == LATER_FRAGMENT)
		return at != 0;

	/* Of ICMP, only an unfragmented error belongs to a flow: that of the packet which it quotes. */
	if (t->protocol == (t->is_ipv6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP)) {
		if (p->fragment || bpf_skb_load_bytes(skb, at, &byte, sizeof(byte)) ||
		    (t->is_ipv6 ? byte > ICMPV6_ERROR_MAX : !is_icmp_error(byte)))
			return false;
		p->is_error = true;
		p->quoted = at + ICMP_HEADER_LEN;
		at = flow_read_ip(skb, p, at + ICMP_HEADER_LEN);
		if (!at || p->fragment == LATER_FRAGMENT)
			return false;
		p->fragment = WHOLE;
		/* The error travels like a reply to the quoted packet, so addresses and ports are swapped. */
		source = t->source;
		t->source = t->destination;
		t->destination = source;
	}

	/* ESP and GRE have no ports. */
	if (is_esp_or_gre(t->protocol))
		return true;
	if ((t->protocol != IPPROTO_TCP && t->protocol != IPPROTO_UDP) || bpf_skb_load_bytes(skb, at, ports, sizeof(ports)))
		return false;
	p->ports = at;
	t->source_port = p->is_error ? ports[1] : ports[0];
	t->destination_port = p->is_error ? ports[0] : ports[1];

	/* An ICMP error need not quote the TCP flags. */
	if (t->protocol != IPPROTO_TCP || p->is_error)
		return true;
	if (bpf_skb_load_bytes(skb, at + TCP_FLAGS_AT, &byte, sizeof(byte)))
		return false;
	p->tcp = byte;
	return true;
}

/*
 * Replaces the packet's old source or destination address by the new one, if the IP header at `ip_at` has it in that
 * field. `sum` is the offset of a transport checksum that covers the address, or 0. Returns nonzero on failure.
 */
static __always_inline int put_flow_address(struct __sk_buff *skb, const struct flow_packet *p, const struct in6_addr *old,
					    __u32 ip_at, bool is_source, __u32 sum, __u64 flags)
{
	const __be32 *from = old->in6_u.u6_addr32, *to = p->address.in6_u.u6_addr32;
	struct in6_addr found;
	__u32 at;

	if (!p->tuple.is_ipv6) {
		at = is_source ? IN(iphdr, saddr) : IN(iphdr, daddr);
		if (bpf_skb_load_bytes(skb, ip_at + at, &found, sizeof(*from)) || found.in6_u.u6_addr32[0] != from[3])
			return 0;
		return put_address(skb, ip_at, at, from[3], to[3]) ||
		       (sum && bpf_l4_csum_replace(skb, sum, from[3], to[3], flags | sizeof(*to)));
	}
	at = ip_at + (is_source ? IN(ipv6hdr, saddr) : IN(ipv6hdr, daddr));
	if (bpf_skb_load_bytes(skb, at, &found, sizeof(found)) || !same_address(&found, old))
		return 0;
	for (int i = 0; i < 4; i++)
		if (sum && bpf_l4_csum_replace(skb, sum, from[i], to[i], flags | sizeof(*to)))
			return -1;
	found = p->address;
	return bpf_skb_store_bytes(skb, at, &found, sizeof(found), 0);
}

/*
 * Translates the source or destination of a parsed packet; false on failure. In an ICMP error, that is the other end
 * of the quoted packet. An error from a router keeps its own source address.
 */
static __noinline int flow_rewrite(struct __sk_buff *skb, const struct flow_packet *p, __u32 is_source)
{
	__u64 flags = 0, address_sum = 0;
	const struct in6_addr *old;
	__u32 sum = 0;
	__be16 port;

	old = is_source ? &p->tuple.source : &p->tuple.destination;
	if (p->is_error) {
		/* ICMPv4 has no pseudo header, and the quoted header's checksum offsets the change of its address. */
		sum = p->l4 + 2;
		address_sum = p->tuple.is_ipv6 ? sum : 0;
		if (put_flow_address(skb, p, old, p->quoted, !is_source, address_sum, 0))
			return false;
	} else if (p->ports) {
		address_sum = sum = p->l4 + (p->tuple.protocol == IPPROTO_TCP ? TCP_SUM_AT : UDP_SUM_AT);
		/* A UDP checksum of 0 means that there is none, and must stay 0. */
		flags = p->tuple.protocol == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0;
	}
	if (put_flow_address(skb, p, old, AT_IP, is_source, address_sum, flags | BPF_F_PSEUDO_HDR))
		return false;
	port = p->port;
	if (!p->ports)
		return true;
	if (bpf_l4_csum_replace(skb, sum, is_source ? p->tuple.source_port : p->tuple.destination_port, port,
				flags | sizeof(port)))
		return false;
	/* The destination port comes second. In a quoted packet, source and destination are swapped. */
	return !bpf_skb_store_bytes(skb, p->ports + (!is_source == !p->is_error ? 2 : 0), &port, sizeof(port), 0);
}

/* Keeps a packet's parse results for the egress hook. */
static __always_inline void note_packet(struct __sk_buff *skb, const struct flow_packet *p)
{
	__u32 number = 0;
	__u64 *last = bpf_map_lookup_elem(&last_note, &number);
	struct flow_packet *note;

	if (!last)
		return;
	number = __sync_fetch_and_add(last, 1) % (NOTES_MAX - 1) + 1;
	note = bpf_map_lookup_elem(&flow_notes, &number);
	if (!note)
		return;
	*note = *p;
	skb->tc_classid = number; /* the hook copies it to tc_index */
}

/* Returns the slot of the group that a marked packet comes from. */
static __always_inline __u32 slot_of(__u32 mark)
{
	__u32 index = mark & MARK_INDEX_MASK;
	__u64 *slot = bpf_map_lookup_elem(&session_slots, &index);

	return slot ? *slot : GROUPS_MAX;
}

/* Whether a subscriber's packet with this mark is for another group, and so must pass the core. */
static __always_inline bool is_for_other_group(__u32 mark, const struct down_value *receiver)
{
	return receiver && receiver->path.slot != slot_of(mark) && settings.devices[0];
}

/*
 * Leaves a packet to the rules. If it is for another group, it is marked so that they treat it as leaving by the core.
 */
static __noinline int leave_to_rules(struct __sk_buff *skb, const struct flow_packet *p)
{
	const struct in6_addr *to = &p->tuple.destination;

	if (p->is_up && !p->is_sampled &&
	    is_for_other_group(skb->mark, p->tuple.is_ipv6 ? session_at(session_key6(to)) : session_of4(unmapped(to))))
		skb->mark |= MARK_OTHER_GROUP;
	return TC_ACT_OK;
}

/* Handles a packet from a subscriber or from the core before it enters the stack. Returns a tc action. */
static __noinline int flow_ingress(struct __sk_buff *skb, __u32 is_up)
{
	bool is_sampled = !is_set(TRACKED);
	struct flow_packet *p = !is_sampled || take_sample(now_tick()) ? new_flow_packet() : NULL;
	__u32 mark = skb->mark;
	int found;

	align_mss(skb);
	if (!p)
		return TC_ACT_OK;
	p->is_up = !!is_up;
	p->is_sampled = is_sampled;

	/* After reassembly, a packet has the mark and the note of its first fragment. */
	if (!flow_parse(skb, p) || p->fragment == LATER_FRAGMENT)
		return leave_to_rules(skb, p);
	/* The egress hook would see a packet for an IPsec tunnel only in encrypted form. */
	if (!p->tuple.is_ipv6 && is_protected(unmapped(is_up ? &p->tuple.destination : &p->tuple.source)))
		return TC_ACT_OK;

	/* CGNAT has put the session's index into the mark if it has translated the packet. */
	p->is_mapped = !is_up && (mark & MARK_INDEX_MASK);
	found = flow_find(p);
	/* A subscriber's ICMP error must be about its own flow. */
	if (is_up && p->index != (mark & MARK_INDEX_MASK))
		found = FLOW_UNKNOWN;

	/* Fragments with different destinations would not be reassembled, so the NAT rule translates these again. */
	if (found == FLOW_UNKNOWN || (found == FLOW_NEW_DESTINATION && p->fragment)) {
		if (!p->is_error)
			note_packet(skb, p);
		return leave_to_rules(skb, p);
	}

	/* Without rules, the table decides nothing. */
	if (p->is_sampled)
		return TC_ACT_OK;
	if (found == FLOW_BLOCKED)
		return drop_tc(DROP_DISALLOWED);
	if (!is_translated(found) && is_inside(p))
		return leave_to_rules(skb, p);

	/*
	 * The mark takes the packet past conntrack and the rules. A new source is noted for the egress hook, and a new
	 * destination is written now, before the stack routes the packet.
	 */
	mark = MARK_ACCEPTED | (is_up ? mark : MARK_SIGN_FLOW | p->index);
	if (found == FLOW_NEW_SOURCE) {
		mark |= MARK_NEW_SOURCE;
		note_packet(skb, p);
	}
	skb->mark = mark;
	return found != FLOW_NEW_DESTINATION || flow_rewrite(skb, p, false) ? TC_ACT_OK : drop_tc(DROP_NO_ROOM);
}

/* Translates the node's own ICMP error about a packet whose destination flow_ingress() has translated. */
static __always_inline int translate_own_error(struct __sk_buff *skb, struct flow_packet *p)
{
	p->is_mapped = true;

	/* The quoted packet may have come from either side. */
	for (int is_up = 0; is_up < 2; is_up++) {
		p->is_up = is_up;
		p->session = 0;
		if (flow_find(p) == FLOW_NEW_SOURCE)
			return flow_rewrite(skb, p, true) ? TC_ACT_OK : drop_tc(DROP_NO_ROOM);
	}
	return TC_ACT_OK;
}

/* Whether this is the noted packet, with its source unchanged. The note may have been overwritten. */
static __always_inline bool is_noted(const struct flow_packet *p, const struct flow_packet *note)
{
	return same_address(&p->tuple.source, &note->tuple.source) && p->tuple.is_ipv6 == note->tuple.is_ipv6 &&
	       p->tuple.protocol == note->tuple.protocol && p->is_error == note->is_error &&
	       (p->fragment == LATER_FRAGMENT || p->tuple.source_port == note->tuple.source_port);
}

/* Handles a packet that leaves the stack for a subscriber or for the core. Returns a tc action. */
static __noinline int flow_egress(struct __sk_buff *skb, __u32 to_access)
{
	__u32 mark = skb->mark, number = skb->tc_index;
	struct flow_packet *p, *note;

	/*
	 * Unless its source must be translated, a packet needs nothing if its flow is in the table or must stay in
	 * conntrack, or if it has no note and there are no rules.
	 */
	if (!(mark & MARK_NEW_SOURCE) && ((mark & (MARK_ACCEPTED | MARK_CONNTRACK)) || (!number && !is_set(TRACKED))))
		return TC_ACT_OK;
	p = new_flow_packet();
	if (!p || !flow_parse(skb, p))
		return TC_ACT_OK;

	/* The node's own packets have passed no ingress hook, and so have no note. */
	if (!number)
		return p->is_error ? translate_own_error(skb, p) : TC_ACT_OK;

	note = bpf_map_lookup_elem(&flow_notes, &number);

	/* Without its note, a packet that needs a new source would leave untranslated. */
	if (!note || !is_noted(p, note))
		return mark & MARK_NEW_SOURCE ? drop_tc(DROP_STALE_FLOW) : TC_ACT_OK;
	if (mark & MARK_NEW_SOURCE) {
		p->address = note->address;
		p->port = note->port;
		return flow_rewrite(skb, p, true) ? TC_ACT_OK : drop_tc(DROP_NO_ROOM);
	}

	/* The rules have accepted the packet, but a later fragment or an ICMP error begins no flow. */
	if (p->fragment == LATER_FRAGMENT || p->is_error)
		return TC_ACT_OK;

	/* A packet from the core to the core belongs to no subscriber. */
	if (!note->is_up && !to_access)
		return TC_ACT_OK;

	/* The flow has the tuple from before the rules, and the present destination as its translation. */
	p->address = p->tuple.destination;
	p->port = p->tuple.destination_port;
	p->tuple = note->tuple;
	p->is_up = note->is_up;
	p->is_mapped = note->is_mapped;
	p->is_sampled = note->is_sampled;
	p->to_access = !!to_access;
	return flow_create(p) ? TC_ACT_OK : drop_tc(DROP_FLOW_LIMIT);
}

#endif
