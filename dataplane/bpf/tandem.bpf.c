// SPDX-License-Identifier: (GPL-2.0-only OR MIT)
/* The data plane of a node, six programs:
 *
 *   subscriber -> [access_xdp] -> (AF_PACKET taps) -> [access_ingress] -> IP stack -> [core_egress] -> core router
 *   core router -> [core_xdp] -> [core_ingress] -> IP stack -> [access_egress] -> subscriber
 *
 * The two XDP programs forward eligible packets directly to the other port (fast_path.h).
 *
 * The programs check a group's fence before passing its traffic, and drop banned packets. access_xdp polices
 * the control frames that go to the daemon (policing.h).
 */
#include "access.h"
#include "common.h"
#include "core.h"
#include "fast_path.h"
#include "policing.h"

SEC("xdp")
int access_xdp(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	struct packet packet = {};
	struct up_value *session;
	struct cached_up *cached;
	struct ethhdr *eth = data;
	struct parsed p;

	if ((void *)(eth + 1) > end)
		return drop_xdp(DROP_MALFORMED);
	/* Pass LACP and other slow protocols, or the bond would lose its members. */
	if (eth->h_proto == bpf_htons(ETH_P_SLOW))
		return XDP_PASS;
	if (parse_tags(data, end, &p) || (eth->h_source[0] & MAC_GROUP_BIT))
		return drop_xdp(DROP_MALFORMED);
	cached = cache_entry_up(ctx, &p, &packet);
	session = cached && packet.is_cached ? &cached->session : identify(ctx, &p, &packet);
	if (session)
		return accept_packet(ctx, session, &packet, cached);
	return packet.control_port ? police(ctx, &p, packet.control_port) : packet.verdict;
}

/*
 * Admits packets that access_xdp accepted. Everything else was meant for the packet sockets, which have seen it by
 * now, and must not reach the stack.
 */
SEC("classifier")
int access_ingress(struct __sk_buff *skb)
{
	struct ethhdr *eth = (void *)(long)skb->data;
	struct accepted accepted;

	if ((void *)(eth + 1) > (void *)(long)skb->data_end)
		return TC_ACT_SHOT;
	copy_mac((__u8 *)&accepted, eth->h_source);
	if (accepted.sign[0] != ACCEPTED_SIGN_0 || accepted.sign[1] != ACCEPTED_SIGN_1)
		return TC_ACT_SHOT;
	if (cluster_traffic(skb, eth->h_proto) & (CLUSTER_PORT | CLUSTER_PORT_UNKNOWN))
		return drop_tc(DROP_CLUSTER_PORT);
	skb->mark = accepted.mark;
	/* The frame was addressed to the virtual MAC, not to the device's. */
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	return TC_ACT_OK;
}

/* Encapsulates a packet for its subscriber. */
static __always_inline int wrap(struct __sk_buff *skb, struct down_value *session,
				struct group *group, __be16 type, __u32 bytes)
{
	__u32 grow = encap_len(session);

	if (grow) {
		/* GSO cannot segment PPPoE, so the daemon disables these offloads. */
		if (skb->gso_size)
			return drop_tc(DROP_SEGMENT_OFFLOAD);
		/* This keeps the network header offset, which qdiscs use for flow hashing and ECN marking. */
		if (bpf_skb_change_head(skb, grow, 0))
			return drop_tc(DROP_NO_ROOM);
	}
	if (bpf_skb_pull_data(skb, FRAME_LEN_MAX) ||
	    !put_frame((void *)(long)skb->data, (void *)(long)skb->data_end, session, group, type, bytes))
		return drop_tc(DROP_NO_ROOM);
	return TC_ACT_OK;
}

/*
 * Sends routed packets to their session, and passes the daemon's frames, while the group's fence is open. The
 * daemon's frames have a virtual source MAC; routed ones have the device's. Everything else is dropped.
 */
SEC("classifier")
int access_egress(struct __sk_buff *skb)
{
	struct down_value *session;
	struct flows *flows;
	struct group *group;
	struct ethhdr eth;
	__be32 address;
	__u32 *device;
	__u32 bytes;
	__u32 port;
	int verdict;

	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return drop_tc(DROP_MALFORMED);
	if (is_virtual(eth.h_source)) {
		struct vmac_key key = {};
		__u32 *slot;

		copy_mac(key.mac, eth.h_source);
		slot = bpf_map_lookup_elem(&vmacs, &key);
		if (!slot)
			return drop_tc(DROP_NO_GROUP);
		return fence_open(*slot) ? TC_ACT_OK : drop_tc(DROP_FENCE_SHUT);
	}

	if (eth.h_proto == bpf_htons(ETH_P_IP)) {
		struct iphdr ip;

		if (bpf_skb_load_bytes(skb, sizeof(eth), &ip, sizeof(ip)))
			return drop_tc(DROP_MALFORMED);
		if (banned(ip.saddr, ip.daddr, ip.protocol))
			return drop_tc(DROP_BANNED);
		address = ip.daddr;
	} else if (eth.h_proto == bpf_htons(ETH_P_IPV6)) {
		struct ipv6hdr ip;
		__be32 *holder;

		if (bpf_skb_load_bytes(skb, sizeof(eth), &ip, sizeof(ip)))
			return drop_tc(DROP_MALFORMED);
		/* The kernel's own MLD reports. */
		if (stays_on_link(&ip.daddr))
			return drop_tc(DROP_FOREIGN_FRAME);
		holder = session_key6(&ip.daddr);
		if (!holder)
			return drop_tc(DROP_NO_SESSION);
		address = *holder;
	} else {
		return drop_tc(DROP_FOREIGN_FRAME);
	}
	session = bpf_map_lookup_elem(&sessions_down, &address);
	if (!session && eth.h_proto == bpf_htons(ETH_P_IP)) {
		__be32 *holder = session_key4(address);

		if (holder) {
			address = *holder;
			session = bpf_map_lookup_elem(&sessions_down, &address);
		}
	}
	if (!session)
		return drop_tc(DROP_NO_SESSION);
	port = session->port;
	device = bpf_map_lookup_elem(&port_devices, &port);
	if (!device)
		return drop_tc(DROP_NO_SESSION);
	group = group_at(session->slot);
	if (!group)
		return drop_tc(DROP_NO_GROUP);
	if (!fence_open(session->slot))
		return drop_tc(DROP_FENCE_SHUT);
	if (session->flags & F_BLOCK)
		return drop_tc(DROP_DISALLOWED);
	if ((skb->mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW &&
	    (skb->mark & MARK_INDEX_MASK) != session->index)
		return drop_tc(DROP_STALE_FLOW);
	flows = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!flows)
		return drop_tc(DROP_NO_SESSION);
	bytes = skb->len - sizeof(eth);
	if (!meter(&flows->down, session->flags, bytes, session->rate_bps, session->burst_ns))
		return drop_tc(DROP_POLICED);
	skb->priority = session->flags & F_CLASS ? CLASS_MAJOR | session->index : 0;
	verdict = wrap(skb, session, group, eth.h_proto, bytes);
	/* On the other port the frame has the virtual MAC and passes like one from the daemon. */
	return verdict == TC_ACT_OK && *device != skb->ifindex ? bpf_redirect(*device, 0) : verdict;
}

/*
 * Admits frames for a virtual MAC while its fence is open. The daemon's socket has already seen ARP and neighbour
 * solicitations. Bans also apply to traffic for the node itself, unless it comes from a member. Only members reach
 * the cluster's ports.
 */
SEC("classifier")
int core_ingress(struct __sk_buff *skb)
{
	struct vmac_key key = {};
	struct ethhdr eth;
	__u32 cluster;
	__u32 *slot;

	/* Reinjected by hairpin(): packets from the wire have no mark. */
	if ((skb->mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW) {
		bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
		return TC_ACT_OK;
	}
	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;
	cluster = cluster_traffic(skb, eth.h_proto);
	if (cluster == CLUSTER_PORT)
		return drop_tc(DROP_CLUSTER_PORT);
	if (!(cluster & CLUSTER_INTERNAL) && banned_skb(skb, &eth))
		return drop_tc(DROP_BANNED);
	copy_mac(key.mac, eth.h_dest);
	slot = bpf_map_lookup_elem(&vmacs, &key);
	if (!slot)
		return TC_ACT_OK; /* the node's own traffic */
	if (!fence_open(*slot))
		return drop_tc(DROP_FENCE_SHUT);
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	if (eth.h_proto == bpf_htons(ETH_P_IP))
		return nat_ingress(skb);
	if (eth.h_proto == bpf_htons(ETH_P_IPV6)) {
		struct in6_addr to;

		if (!bpf_skb_load_bytes(skb, sizeof(eth) + __builtin_offsetof(struct ipv6hdr, daddr), &to,
					sizeof(to)) &&
		    !stays_on_link(&to))
			return TC_ACT_OK;
	}
	return TC_ACT_SHOT;
}

/*
 * Sends subscriber packets with the virtual MAC, translated if their pool is private, while the fence is open. The
 * daemon's frames already have the virtual MAC and are fenced too. The node's own traffic is not fenced.
 */
SEC("classifier")
int core_egress(struct __sk_buff *skb)
{
	__u32 mark = skb->mark;
	struct vmac_key key = {};
	struct ethhdr eth;
	__u32 *by_mac;

	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN) {
		__u32 slot = (mark >> MARK_SLOT_SHIFT) & (GROUPS_MAX - 1);
		struct group *group = group_at(slot);
		int verdict;

		if (!group)
			return drop_tc(DROP_NO_GROUP);
		if (!fence_open(slot))
			return drop_tc(DROP_FENCE_SHUT);
		if (eth.h_proto == bpf_htons(ETH_P_IP)) {
			verdict = nat_egress(skb);
			if (verdict != TC_ACT_OK)
				return verdict;
			if (banned_skb(skb, &eth))
				return drop_tc(DROP_BANNED);
			verdict = hairpin(skb);
			if (verdict != TC_ACT_OK)
				return verdict;
		}
		if (bpf_skb_store_bytes(skb, ETH_ALEN, group->vmac, ETH_ALEN, 0))
			return drop_tc(DROP_NO_ROOM);
		skb->priority = mark & MARK_CLASS ? CLASS_MAJOR | (mark & MARK_INDEX_MASK) : 0;
		return TC_ACT_OK;
	}
	if (banned_skb(skb, &eth) && !(cluster_traffic(skb, eth.h_proto) & CLUSTER_INTERNAL))
		return drop_tc(DROP_BANNED);
	if (mark == MARK_FRAGMENT) {
		int verdict = hairpin(skb);

		return verdict == TC_ACT_OK ? drop_tc(DROP_NO_MAPPING) : verdict;
	}
	copy_mac(key.mac, eth.h_source);
	by_mac = bpf_map_lookup_elem(&vmacs, &key);
	if (by_mac && !fence_open(*by_mac))
		return drop_tc(DROP_FENCE_SHUT);
	return eth.h_proto == bpf_htons(ETH_P_IP) ? nat_local_icmp(skb) : TC_ACT_OK;
}

/*
 * Forwards eligible downstream packets on the fast path and drops unsolicited ones. Everything else passes
 * unchanged.
 */
SEC("xdp")
int core_xdp(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct core *core = fast_core();

	if ((void *)(eth + 1) > end || !is_virtual(eth->h_dest) || !core)
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		return down4(ctx, core, eth, end);
	if (eth->h_proto == bpf_htons(ETH_P_IPV6) && !(core->flags & FIREWALLED))
		return down6(ctx, eth, end);
	return XDP_PASS;
}

char LICENSE[] SEC("license") = "Dual MIT/GPL";
