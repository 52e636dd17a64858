// SPDX-License-Identifier: (GPL-2.0-only OR MIT)
/* The data plane of a node:
 *
 *   subscriber -> [access_xdp] -> (AF_PACKET taps) -> [access_ingress] -> IP stack -> [core_egress] -> core router
 *   core router -> [core_xdp] -> [core_ingress] -> IP stack -> [access_egress] -> subscriber
 *
 * The two XDP programs forward eligible packets directly to the other port (fast_path.h). access_xdp may first move a
 * frame to another CPU (steering.h), and core_xdp may relay one to another node (routed_core.h). With firewall or NAT
 * rules, all programs use the flow table (flow_table.h).
 *
 * The programs check a group's fence before passing its traffic, and drop banned packets. access_xdp polices
 * the control frames that go to the daemon (policing.h).
 *
 * Some functions are global, so that the verifier checks them only once. None of those may take the program's context:
 * a kernel without BTF of its own does not recognise the type.
 */
#include "access.h"
#include "capture.h"
#include "common.h"
#include "core.h"
#include "fast_path.h"
#include "flow_skb.h"
#include "policing.h"
#include "queues.h"
#include "routed_core.h"
#include "steering.h"

static __always_inline int from_access(struct xdp_md *ctx, bool may_steer)
{
	void *data = (void *)(long)ctx->data;
	void *end = (void *)(long)ctx->data_end;
	struct packet *packet;
	struct ethhdr *eth = data;
	struct parsed p;

	if ((void *)(eth + 1) > end)
		return drop_xdp(DROP_MALFORMED);
	/* Pass LACP and other slow protocols, or the bond would lose its members. */
	if (eth->h_proto == bpf_htons(ETH_P_SLOW))
		return XDP_PASS;
	if (parse_tags(data, end, &p) || (eth->h_source[0] & MAC_GROUP_BIT))
		return drop_xdp(DROP_MALFORMED);
	if (may_steer && steer(ctx, &p))
		return XDP_REDIRECT;
	packet = only_entry(&packet_scratch);
	if (!packet)
		return drop_xdp(DROP_NO_ROOM);
	packet->cache = cache_get_up(ctx, &p, packet);
	if (packet->cache != CACHE_HIT) {
		struct up_value *session = identify(ctx, &p, packet);

		if (!session)
			return packet->control_port ? police(ctx, &p, packet->control_port) : packet->verdict;
		packet->cached.up.session = session->path;
		packet->block = session->block;
	}
	return accept_packet(ctx, packet);
}

SEC("xdp")
int access_xdp(struct xdp_md *ctx)
{
	if (is_capturing())
		capture_xdp(ctx, false);
	return from_access(ctx, true);
}

/* Continues with a frame that access_xdp has steered to this CPU. */
SEC("xdp/cpumap")
int access_steered(struct xdp_md *ctx)
{
	return from_access(ctx, false);
}

/* Returns the slot of the group that a marked packet comes from. */
static __always_inline __u32 slot_of(__u32 mark)
{
	__u32 index = mark & MARK_INDEX_MASK;
	__u64 *slot = bpf_map_lookup_elem(&session_slots, &index);

	return slot ? *slot : GROUPS_MAX;
}

/* Makes a subscriber's packet leave the core port from the virtual MAC, through its session's HTB class. */
static __always_inline bool address_to_core(struct __sk_buff *skb, const struct group *group, __u32 device, __u32 mark)
{
	set_class(skb, device, mark & MARK_CLASS ? mark & MARK_INDEX_MASK : 0);
	return !bpf_skb_store_bytes(skb, ETH_ALEN, group->vmac, ETH_ALEN, 0);
}

/*
 * Admits packets that access_xdp accepted. Everything else was meant for the packet sockets, which have seen it by
 * now, and must not reach the stack.
 */
SEC("classifier")
int access_ingress(struct __sk_buff *skb)
{
	struct ethhdr *eth = (void *)(long)skb->data;
	struct handoff handoff;

	if ((void *)(eth + 1) > (void *)(long)skb->data_end)
		return TC_ACT_SHOT;
	copy_mac((__u8 *)&handoff, eth->h_source);
	if ((bpf_ntohs(handoff.step) & ~(CORE_PORTS_MAX - 1)) == HANDOFF_CORE) {
		struct group *group = group_at(slot_of(handoff.value));
		struct core *core = settings();
		__u32 device;

		if (!group || !core)
			return drop_tc(DROP_NO_GROUP);
		device = core->devices[bpf_ntohs(handoff.step) % CORE_PORTS_MAX];
		if (!address_to_core(skb, group, device, handoff.value))
			return drop_tc(DROP_NO_ROOM);
		return bpf_redirect(device, 0);
	}
	if (handoff.step != HANDOFF_STACK)
		return TC_ACT_SHOT;
	if (cluster_traffic(skb, eth->h_proto) & (CLUSTER_PORT | CLUSTER_PORT_UNKNOWN))
		return drop_tc(DROP_CLUSTER_PORT);
	skb->mark = handoff.value;
	/* The frame was addressed to the virtual MAC, not to the device's. */
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	return flow_ingress(skb, true);
}

/* Encapsulates a packet for its subscriber. */
static __always_inline int wrap(struct __sk_buff *skb, struct down_path *session,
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

/* Returns the session of a packet for a subscriber, or NULL after counting the drop. */
static __always_inline struct down_value *receiver_of(struct __sk_buff *skb, __be16 type)
{
	struct down_value *session = NULL;
	__u32 reason = DROP_NO_SESSION;
	struct ipv6hdr ip6;
	struct iphdr ip;

	if (type == bpf_htons(ETH_P_IP)) {
		if (bpf_skb_load_bytes(skb, AT_IP, &ip, sizeof(ip)))
			reason = DROP_MALFORMED;
		else if (banned(ip.saddr, ip.daddr, ip.protocol))
			reason = DROP_BANNED;
		else
			session = session_of4(ip.daddr);
	} else if (type != bpf_htons(ETH_P_IPV6)) {
		reason = DROP_FOREIGN_FRAME;
	} else if (bpf_skb_load_bytes(skb, AT_IP, &ip6, sizeof(ip6))) {
		reason = DROP_MALFORMED;
	} else if (stays_on_link(&ip6.daddr)) {
		reason = DROP_FOREIGN_FRAME; /* the kernel's own MLD reports */
	} else {
		session = session_at(session_key6(&ip6.daddr));
	}
	if (!session)
		count_drop(reason);
	return session;
}

/* Not inlined, or its stack frame would add to that of the NAT code. */
static __noinline int meter_down(struct counters *counters, const struct down_path *session, __u32 bytes, __u64 now)
{
	return meter(&counters->down, limits_of(session, true), bytes, now);
}

/*
 * Sends routed packets to their session, and passes the daemon's frames, while the group's fence is open. The
 * daemon's frames have a virtual source MAC; routed ones do not. Everything else is dropped.
 */
static __always_inline int to_access(struct __sk_buff *skb)
{
	__u32 mark = skb->mark, bytes, port, *device;
	struct down_value *receiver;
	struct counters *counters;
	struct down_path *session;
	struct group *group;
	struct ethhdr eth;
	__u64 now;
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
	receiver = receiver_of(skb, eth.h_proto);
	if (!receiver)
		return TC_ACT_SHOT;
	session = &receiver->path;
	port = session->port;
	device = bpf_map_lookup_elem(&port_devices, &port);
	counters = bpf_map_lookup_elem(&session_flows, &session->index);
	if (!device || !counters)
		return drop_tc(DROP_NO_SESSION);
	group = group_at(session->slot);
	if (!group)
		return drop_tc(DROP_NO_GROUP);
	now = bpf_ktime_get_boot_ns();
	if (!fence_open_at(session->slot, now))
		return drop_tc(DROP_FENCE_SHUT);
	/* The node's own packets have no ingress device. */
	if ((session->flags & F_BLOCK) || ((session->flags & F_RESTRICT) && skb->ingress_ifindex && !(mark & MARK_GARDEN)))
		return drop_tc(DROP_DISALLOWED);
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW && (mark & MARK_INDEX_MASK) && (mark & MARK_INDEX_MASK) != session->index)
		return drop_tc(DROP_STALE_FLOW);
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN && eth.h_proto == bpf_htons(ETH_P_IP) && needs_hairpin(skb)) {
		struct core *core = settings();

		skb->mark = mark | MARK_HAIRPIN;
		return core && core->devices[0] ? bpf_redirect(core->devices[0], 0) : drop_tc(DROP_UNTRANSLATED);
	}
	if (!(eth.h_source[0] & MAC_GROUP_BIT) && flow_egress(skb, true) != TC_ACT_OK)
		return TC_ACT_SHOT;
	bytes = skb->len - sizeof(eth);
	verdict = meter_down(counters, session, bytes, now);
	if (verdict == METER_DROP)
		return drop_tc(DROP_POLICED);
	if (verdict == METER_CONGESTED)
		bpf_skb_ecn_set_ce(skb);
	set_class(skb, *device, session->flags & F_CLASS ? session->index : 0);
	verdict = wrap(skb, session, group, eth.h_proto, bytes);
	/* On the other port the frame has the virtual MAC and passes like one from the daemon. */
	return verdict == TC_ACT_OK && *device != skb->ifindex ? bpf_redirect(*device, 0) : verdict;
}

SEC("classifier")
int access_egress(struct __sk_buff *skb)
{
	int verdict = to_access(skb);

	if (verdict == TC_ACT_OK && is_capturing())
		capture_skb(skb);
	return verdict;
}

/*
 * Admits frames for a virtual MAC while its fence is open. The daemon's socket has already seen ARP and neighbour
 * solicitations. Bans also apply to traffic for the node itself, unless it comes from a member. Only members reach
 * the cluster's ports.
 */
SEC("classifier")
int core_ingress(struct __sk_buff *skb)
{
	__u32 sign = skb->mark & MARK_SIGN_MASK;
	struct vmac_key key = {};
	struct handoff handoff;
	struct in6_addr to;
	struct ethhdr eth __attribute__((aligned(2)));
	__u32 cluster;
	__u32 *slot;

	/* Reinjected by core_egress: packets from the wire have no mark. */
	if (sign == MARK_SIGN_FLOW || sign == MARK_REJECT) {
		bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
		return sign == MARK_REJECT ? TC_ACT_OK : flow_ingress(skb, false);
	}
	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;
	copy_mac((__u8 *)&handoff, eth.h_source);
	if (handoff.step == HANDOFF_QUEUE && is_set(CORE_XDP)) {
		__u32 port = handoff.value, *device = bpf_map_lookup_elem(&port_devices, &port);

		return device ? bpf_redirect(*device, 0) : drop_tc(DROP_NO_SESSION);
	}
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
	if (eth.h_proto == bpf_htons(ETH_P_IPV6) && !bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, daddr), &to, sizeof(to)) &&
	    !stays_on_link(&to))
		return flow_ingress(skb, false);
	return TC_ACT_SHOT;
}

/* Sends a packet that the stack has routed for a subscriber, translated if its pool is private. */
static __always_inline int subscriber_to_core(struct __sk_buff *skb, struct ethhdr *eth, __u32 mark)
{
	__u32 slot = slot_of(mark);
	struct group *group = group_at(slot);
	int verdict;

	if (!group)
		return drop_tc(DROP_NO_GROUP);
	if (!fence_open(slot))
		return drop_tc(DROP_FENCE_SHUT);
	if (flow_egress(skb, false) != TC_ACT_OK)
		return TC_ACT_SHOT;
	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		verdict = nat_egress(skb, true);
		if (verdict != TC_ACT_OK)
			return verdict;
		if (banned_skb(skb, eth))
			return drop_tc(DROP_BANNED);
		verdict = mark & MARK_HAIRPIN ? reinject(skb, group, 0) : hairpin(skb);
		if (verdict != TC_ACT_OK)
			return verdict;
	}
	if (is_hairpin_hop(eth->h_dest))
		return drop_tc(DROP_NO_MAPPING);
	return address_to_core(skb, group, skb->ifindex, mark) ? TC_ACT_OK : drop_tc(DROP_NO_ROOM);
}

/*
 * Sends subscriber packets with the virtual MAC while the fence is open. The daemon's frames and those of the fast path
 * already have the virtual MAC and are fenced too. The node's own traffic is not fenced.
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
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN)
		return subscriber_to_core(skb, &eth, mark);
	/* nftables did not reject it, and its source is private. */
	if (mark == MARK_REJECT)
		return TC_ACT_SHOT;
	if (banned_skb(skb, &eth) && !(cluster_traffic(skb, eth.h_proto) & CLUSTER_INTERNAL))
		return drop_tc(DROP_BANNED);
	if (mark == MARK_FRAGMENT) {
		int verdict = hairpin(skb);

		return verdict == TC_ACT_OK ? drop_tc(DROP_NO_MAPPING) : verdict;
	}
	if (is_hairpin_hop(eth.h_dest))
		return drop_tc(DROP_NO_MAPPING);
	copy_mac(key.mac, eth.h_source);
	by_mac = bpf_map_lookup_elem(&vmacs, &key);
	if (by_mac)
		return fence_open(*by_mac) ? TC_ACT_OK : drop_tc(DROP_FENCE_SHUT);
	if (flow_egress(skb, false) != TC_ACT_OK)
		return TC_ACT_SHOT;
	return eth.h_proto == bpf_htons(ETH_P_IP) ? nat_egress(skb, false) : TC_ACT_OK;
}

/*
 * Forwards eligible downstream packets on the fast path and drops unsolicited ones. Everything else passes
 * unchanged.
 */
SEC("xdp")
int core_xdp(struct xdp_md *ctx)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	int verdict;

	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return XDP_PASS;
	if (eth->h_source[0] & MAC_GROUP_BIT)
		return drop_xdp(DROP_MALFORMED);
	if (is_set(ROUTED)) {
		verdict = from_routed_core(ctx);
		eth = (void *)(long)ctx->data;
		if (verdict != XDP_PASS || (void *)(eth + 1) > (void *)(long)ctx->data_end)
			return verdict;
	}
	if (!is_virtual(eth->h_dest) || !is_set(FAST))
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		verdict = fast_down(ctx, false);
	else
		verdict = eth->h_proto == bpf_htons(ETH_P_IPV6) ? fast_down(ctx, true) : XDP_PASS;
	if (verdict == XDP_REDIRECT && is_capturing())
		capture_xdp(ctx, true);
	return verdict;
}

char LICENSE[] SEC("license") = "Dual MIT/GPL";
