// SPDX-License-Identifier: (GPL-2.0-only OR MIT)
/* The data plane of a node, six programs:
 *
 *   subscriber -> [access_xdp] -> (AF_PACKET taps) -> [access_ingress] -> IP stack -> [core_egress] -> core router
 *   core router -> [core_xdp] -> [core_ingress] -> IP stack -> [access_egress] -> subscriber
 *
 * The two of XDP send plain packets out by the other port at once (fast.h).
 *
 * Each asks the fence of the group before it lets anything of that group pass, and drops what is banned.
 */
#include "access.h"
#include "common.h"
#include "core.h"
#include "fast_path.h"

SEC("xdp")
int access_xdp(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	struct packet packet = {};
	struct up_value *session;
	struct known_up *known;
	struct ethhdr *eth = data;
	struct parsed p;

	if ((void *)(eth + 1) > end)
		return drop_xdp(DROP_MALFORMED);
	/* Between the two ends of a link: without LACP, a bond has no links. */
	if (eth->h_proto == bpf_htons(ETH_P_SLOW))
		return XDP_PASS;
	if (parse_tags(data, end, &p) || (eth->h_source[0] & MAC_GROUP_BIT))
		return drop_xdp(DROP_MALFORMED);
	known = place_up(ctx, &p, &packet);
	session = known && packet.is_known ? &known->session : identify(ctx, &p, &packet);
	return session ? let_in(ctx, session, &packet, known) : packet.verdict;
}

/* Lets in what access_xdp accepted. All else was for the packet sockets, which have seen it by now:
 * the kernel must not answer it. */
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
	skb->mark = accepted.mark;
	/* The frame was addressed to the virtual MAC, not to the device's. */
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	return TC_ACT_OK;
}

/* Writes the frame around a packet of that EtherType. */
static __always_inline int wrap(struct __sk_buff *skb, struct down_value *session,
				struct group *group, __be16 type, __u32 octets)
{
	__u32 grow = frame_room(session);

	if (grow) {
		/* Segmentation knows nothing of PPPoE: offloads must be off, as open() sees to. */
		if (skb->gso_size)
			return drop_tc(DROP_SEGMENT_OFFLOAD);
		/* Queues read the IP header where it was: for flows, and to mark congestion in it. */
		if (bpf_skb_change_head(skb, grow, 0))
			return drop_tc(DROP_NO_ROOM);
	}
	if (bpf_skb_pull_data(skb, FRAME_LEN_MAX) ||
	    !put_frame((void *)(long)skb->data, (void *)(long)skb->data_end, session, group, type, octets))
		return drop_tc(DROP_NO_ROOM);
	return TC_ACT_OK;
}

/* Sends routed packets to their session, and the daemon's own frames, which already bear a virtual
 * MAC (routed ones bear the device's), while the fence of its group is open. Nothing else leaves an access port. */
SEC("classifier")
int access_egress(struct __sk_buff *skb)
{
	struct down_value *session;
	struct flows *flows;
	struct group *group;
	struct ethhdr eth;
	__be32 address;
	__u32 *device;
	__u32 octets;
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
		/* The kernel's own reports of multicast groups. */
		if (stays_on_link(&ip.daddr))
			return drop_tc(DROP_FOREIGN_FRAME);
		holder = holder6(&ip.daddr);
		if (!holder)
			return drop_tc(DROP_NO_SESSION);
		address = *holder;
	} else {
		return drop_tc(DROP_FOREIGN_FRAME);
	}
	session = bpf_map_lookup_elem(&sessions_down, &address);
	if (!session && eth.h_proto == bpf_htons(ETH_P_IP)) {
		__be32 *holder = holder4(address);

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
	octets = skb->len - sizeof(eth);
	if (!meter(&flows->down, session->flags, octets, session->rate_bps, session->burst_ns))
		return drop_tc(DROP_POLICED);
	skb->priority = session->flags & F_CLASS ? CLASS_MAJOR | session->index : 0;
	verdict = wrap(skb, session, group, eth.h_proto, octets);
	/* There it is a frame with the virtual MAC, as those of the daemon are. */
	return verdict == TC_ACT_OK && *device != skb->ifindex ? bpf_redirect(*device, 0) : verdict;
}

/* Lets frames to a virtual MAC in while its fence is open; the daemon has seen ARP and neighbour
 * solicitations by now. A ban also
 * keeps packets from the node itself. */
SEC("classifier")
int core_ingress(struct __sk_buff *skb)
{
	struct vmac_key key = {};
	struct ethhdr eth;
	__u32 *slot;

	/* From turn_back(): what comes from a wire has no mark. */
	if ((skb->mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW) {
		bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
		return TC_ACT_OK;
	}
	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;
	if (banned_skb(skb, &eth))
		return drop_tc(DROP_BANNED);
	copy_mac(key.mac, eth.h_dest);
	slot = bpf_map_lookup_elem(&vmacs, &key);
	if (!slot)
		return TC_ACT_OK; /* the node's own traffic */
	if (!fence_open(*slot))
		return drop_tc(DROP_FENCE_SHUT);
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	if (eth.h_proto == bpf_htons(ETH_P_IP))
		return arrive(skb);
	if (eth.h_proto == bpf_htons(ETH_P_IPV6)) {
		struct in6_addr to;

		if (!bpf_skb_load_bytes(skb, sizeof(eth) + __builtin_offsetof(struct ipv6hdr, daddr), &to,
					sizeof(to)) &&
		    !stays_on_link(&to))
			return TC_ACT_OK;
	}
	return TC_ACT_SHOT;
}

/* Packets of subscribers leave with the virtual MAC, translated if their pool is private, and only while
 * the fence is open; the daemon's frames bear the virtual MAC already and need the fence too. The node's
 * own traffic passes untouched. */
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
			verdict = leave(skb);
			if (verdict != TC_ACT_OK)
				return verdict;
			if (banned_skb(skb, &eth))
				return drop_tc(DROP_BANNED);
			verdict = turn_back(skb);
			if (verdict != TC_ACT_OK)
				return verdict;
		}
		if (bpf_skb_store_bytes(skb, ETH_ALEN, group->vmac, ETH_ALEN, 0))
			return drop_tc(DROP_NO_ROOM);
		skb->priority = mark & MARK_CLASS ? CLASS_MAJOR | (mark & MARK_INDEX_MASK) : 0;
		return TC_ACT_OK;
	}
	if (banned_skb(skb, &eth))
		return drop_tc(DROP_BANNED);
	if (mark == MARK_PIECES) {
		int verdict = turn_back(skb);

		return verdict == TC_ACT_OK ? drop_tc(DROP_NO_MAPPING) : verdict;
	}
	copy_mac(key.mac, eth.h_source);
	by_mac = bpf_map_lookup_elem(&vmacs, &key);
	if (by_mac && !fence_open(*by_mac))
		return drop_tc(DROP_FENCE_SHUT);
	return eth.h_proto == bpf_htons(ETH_P_IP) ? report(skb) : TC_ACT_OK;
}

/* Takes plain packets for subscribers past the stack, and drops what scans send. All else passes as it came. */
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
	if (eth->h_proto == bpf_htons(ETH_P_IPV6) && !(core->flags & BEHIND_RULES))
		return down6(ctx, eth, end);
	return XDP_PASS;
}

char LICENSE[] SEC("license") = "Dual MIT/GPL";
