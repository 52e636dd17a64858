/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * L2TP on the tc hooks. To the IP stack, a tunnel's subscribers are on one access port, so routes and rules treat them like
 * any other. Their packets are moved between that port and the core.
 */
#ifndef TANDEM_L2TP_SKB_H
#define TANDEM_L2TP_SKB_H

#include "l2tp.h"
#include "nat_skb.h"
#include "queues.h"

#define ICMP_DESTINATION_UNREACHABLE 3
#define ICMP_LEN 8

/*
 * Passes a subscriber's packet to access_ingress. Generic XDP sees it on the way and must let this handoff through, so
 * only the mark shows that it is genuine.
 */
static __always_inline int tunnel_to_stack(struct __sk_buff *skb, __u32 mark)
{
	struct handoff handoff = { HANDOFF_TUNNEL, mark };
	__u32 device = access_device(lns_endpoint.port);

	if (!device || bpf_skb_store_bytes(skb, ETH_ALEN, &handoff, ETH_ALEN, 0))
		return drop_tc(DROP_NO_GROUP);
	skb->mark = mark;
	return bpf_redirect(device, BPF_F_INGRESS);
}

/* Returns the session that has a packet's source address, or NULL after counting the drop. */
static __noinline struct down_value *sender_of(struct __sk_buff *skb, __be16 type)
{
	struct down_value *session = NULL;
	__u32 reason = DROP_SPOOFED_SOURCE;
	struct in6_addr source;
	struct iphdr ip;

	if (type == bpf_htons(ETH_P_IPV6) && !bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, saddr), &source, sizeof(source)))
		session = is_special6(&source) ? NULL : session_at(session_key6(&source));
	else if (type != bpf_htons(ETH_P_IP) || bpf_skb_load_bytes(skb, AT_IP, &ip, sizeof(ip)))
		reason = DROP_MALFORMED;
	else if (banned(ip.saddr, ip.daddr, ip.protocol))
		reason = DROP_BANNED;
	else
		session = session_of4(ip.saddr);
	if (!session)
		count_drop(reason);
	return session;
}

/*
 * Whether core_egress will see an upload, and can bill it. This must agree with send_up(), because the stack gives all
 * fragments of a datagram the mark of the first.
 */
static __noinline bool is_bound_for_core(struct __sk_buff *skb, __be16 type, __u32 port)
{
	struct next_hop hop = { .port = CORE_PORTS_MAX };
	struct bpf_fib_lookup fib = {};
	__be32 first;

	if (!is_route_predictable() || bpf_skb_load_bytes(skb, AT_IP, &first, sizeof(first)))
		return false;
	if (type == bpf_htons(ETH_P_IPV6)) {
		fib.family = FAMILY_IPV6;
		fib.flowinfo = first & bpf_htonl(0x0fffffff);
		if (is_set(NO_FIB6) ||
		    bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, saddr), fib.ipv6_src, sizeof(fib.ipv6_src)) ||
		    bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, daddr), fib.ipv6_dst, sizeof(fib.ipv6_dst)))
			return false;
	} else {
		fib.family = FAMILY_IPV4;
		fib.tos = bpf_ntohl(first) >> 16;
		if (bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, saddr), &fib.ipv4_src, sizeof(fib.ipv4_src)) ||
		    bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, daddr), &fib.ipv4_dst, sizeof(fib.ipv4_dst)) ||
		    !follows_routes(fib.ipv4_dst))
			return false;
	}
	/* Without a length, the lookup would compare the skb's with the MTU, which it does not in XDP. */
	fib.tot_len = sizeof(struct iphdr);
	find_hop(skb, port, &hop, &fib);
	return hop.port < CORE_PORTS_MAX;
}

/*
 * Checks, polices and bills a packet that XDP could not decapsulate, such as one in outer fragments. The daemon has checked
 * its LAC, and sends it on an access port to the session's MAC address.
 */
static __noinline int accept_reassembled(struct __sk_buff *skb, const struct ethhdr *eth)
{
	struct down_value *sender = sender_of(skb, eth->h_proto);
	__u64 now = bpf_ktime_get_boot_ns();
	__u32 bytes = ip_bytes(skb);
	struct counters *counters;
	struct up_value *session;
	struct up_key key;

	/* A capture finds a received frame by its source MAC. */
	if (is_capturing() && !bpf_skb_store_bytes(skb, ETH_ALEN, eth->h_dest, ETH_ALEN, 0))
		capture_skb(skb, false);
	if (!sender)
		return TC_ACT_SHOT;

	/* The session that has the source address must be the session that the packet came from. */
	key = l2tp_key(sender->path.lac, eth->h_dest);
	session = bpf_map_lookup_elem(&sessions_up, &key);
	if (!session || session->path.index != sender->path.index)
		return drop_tc(DROP_SPOOFED_SOURCE);
	if (!fence_open_at(session->path.slot, now))
		return drop_tc(DROP_FENCE_SHUT);
	counters = bpf_map_lookup_elem(&session_flows, &session->path.index);
	if (!counters || (session->path.flags & F_BLOCK))
		return drop_tc(DROP_DISALLOWED);

	if (!is_exempt_skb(skb, eth->h_proto, false) &&
	    meter(&counters->up, limits_of(&session->path, false), bytes, now) == METER_DROP)
		return TC_ACT_SHOT;

	/* Like send_up(), bill the packet now unless core_egress will see it. */
	if (is_bound_for_core(skb, eth->h_proto, session->path.port))
		return tunnel_to_stack(skb, mark_of(&session->path) | MARK_UNBILLED);
	count_packet(&counters->up, bytes);
	return tunnel_to_stack(skb, mark_of(&session->path));
}

/* Encapsulates a packet and redirects it to the core; TC_ACT_SHOT after counting the drop. */
static __noinline int send_to_lac(struct __sk_buff *skb, const struct down_path *session, const struct group *group,
				       bool is_ipv6, __u32 bytes)
{
	struct bpf_fib_lookup fib = { .tot_len = TUNNEL_LEN + bytes };
	long result = lookup_lac(skb, session->lac, &fib);

	if (skb->gso_size)
		return drop_tc(DROP_SEGMENT_OFFLOAD);
	if (result == BPF_FIB_LKUP_RET_FRAG_NEEDED)
		return drop_tc(DROP_TOO_BIG);
	if ((result != BPF_FIB_LKUP_RET_SUCCESS && result != BPF_FIB_LKUP_RET_NO_NEIGH) ||
	    core_port(fib.ifindex) >= CORE_PORTS_MAX)
		return drop_tc(DROP_NO_ROUTE);
	if (bpf_skb_adjust_room(skb, TUNNEL_LEN, BPF_ADJ_ROOM_MAC, BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP) ||
	    bpf_skb_pull_data(skb, ETH_HLEN + TUNNEL_LEN) ||
	    !put_tunnel((void *)(long)skb->data, (void *)(long)skb->data_end, session, group, is_ipv6, bytes))
		return drop_tc(DROP_NO_ROOM);
	if (is_capturing())
		capture_skb(skb, true);

	/* The kernel resolves the next hop if its MAC address is not known yet. */
	if (result == BPF_FIB_LKUP_RET_NO_NEIGH)
		return bpf_redirect_neigh(fib.ifindex, NULL, 0, 0);
	return bpf_skb_store_bytes(skb, 0, fib.dmac, ETH_ALEN, 0) ? drop_tc(DROP_NO_ROOM) : bpf_redirect(fib.ifindex, 0);
}

/* Whether a packet is UDP from or to the endpoint. Bans apply only inside the tunnels, as they do in XDP. */
static __noinline bool is_tunnel_traffic(struct __sk_buff *skb, bool is_sent)
{
	const struct lns *lns = &lns_endpoint;
	struct iphdr ip;

	return lns->address && !bpf_skb_load_bytes(skb, AT_IP, &ip, sizeof(ip)) && ip.protocol == IPPROTO_UDP &&
	       (is_sent ? ip.saddr : ip.daddr) == lns->address;
}

/*
 * Fences the L2TP packets that the host sends, and drops its errors about L2TP packets: a LAC may close a tunnel on "port
 * unreachable", while the daemon only restarts. Returns TC_ACT_UNSPEC for all other IPv4 packets.
 */
static __noinline int fence_lns(struct __sk_buff *skb)
{
	const struct lns *lns = &lns_endpoint;
	struct {
		struct iphdr ip;
		__be16 first; /* UDP's source port, or ICMP's type and code */
	} head;
	__be16 quoted_port = 0;

	if (!lns->address || bpf_skb_load_bytes(skb, AT_IP, &head, sizeof(head)) || head.ip.saddr != lns->address)
		return TC_ACT_UNSPEC;
	if (head.ip.protocol == IPPROTO_UDP && head.first == bpf_htons(PORT_L2TP))
		return pass_fenced(skb, lns->slot);
	if (head.ip.protocol == IPPROTO_ICMP && bpf_ntohs(head.first) >> 8 == ICMP_DESTINATION_UNREACHABLE)
		bpf_skb_load_bytes(skb, AT_IP + 2 * sizeof(head.ip) + ICMP_LEN + IN(udphdr, dest), &quoted_port, sizeof(quoted_port));
	return quoted_port == bpf_htons(PORT_L2TP) ? TC_ACT_SHOT : TC_ACT_UNSPEC;
}

#endif
