// SPDX-License-Identifier: (GPL-2.0-only OR MIT)
/* The data plane of a node:
 *
 *   subscriber -> [access_xdp] -> (AF_PACKET taps) -> [access_ingress] -> IP stack -> [core_egress] -> core router
 *   core router -> [core_xdp] -> [core_ingress] -> IP stack -> [access_egress] -> subscriber
 *
 * The two XDP programs forward eligible packets directly to the other port (fast_path.h). access_xdp may first move a
 * frame to another CPU (steering.h), and core_xdp may relay one to another node (routed_core.h). With firewall or NAT
 * rules, all programs use the flow table (flow_table.h). Subscribers in L2TP tunnels arrive on the core ports (l2tp.h).
 *
 * The programs check a group's fence before passing its traffic, and drop banned packets. access_xdp polices
 * the control frames that go to the daemon (policing.h).
 *
 * Each XDP program exists twice. The one named *_linear takes no frames of several buffers (src/ebpf/xdp.rs).
 *
 * Some functions are global, so that the verifier checks them only once. None of those may take the program's context:
 * a kernel without BTF of its own does not recognise the type.
 *
 * The egress programs tell a frame's origin from its source MAC and its mark (mark.h). In both tables, the first row
 * that matches applies. "Fenced" means that the frame passes only while its group's fence is open.
 *
 * to_access(), on the egress of an access port:
 *
 *   test                         origin                                  action
 *   virtual source MAC           the daemon, or deliver() by redirect    fenced
 *   MARK_PROBE                   the daemon's port probe                 passes, also on a standby
 *   HANDOFF_TUNNEL as source     an L2TP upload, from the daemon         accept_reassembled()
 *   destination has no session   any                                     dropped
 *   MARK_SIGN, other group or    a subscriber on this node               via_core(), and so to to_core()
 *     needs_hairpin()
 *   other handoff as source      the fast path, through core_ingress     fenced, deliver()
 *   anything else                the IP stack                            fenced, flow_egress(), deliver()
 *
 * to_core(), on the egress of a core port:
 *
 *   test                         origin                                  action
 *   MARK_SIGN                    an upload through the IP stack          subscriber_to_core(): fenced, CGNAT, billed
 *   MARK_LEAVING, virtual MAC    send_to_core() or deliver() (L2TP)      fenced
 *   MARK_REJECT                  reject(), if nftables let it through    dropped
 *   MARK_FIREWALL_PROBE          the daemon, if nftables let it through  dropped
 *   banned address               any                                     dropped, except cluster and L2TP traffic
 *   MARK_FRAGMENT                an inbound packet, after reassembly     translated by hairpin(), or dropped
 *   hairpin hop as destination   a route of last resort (core.h)         dropped
 *   a group's virtual MAC        the daemon                              fenced
 *   L2TP from the endpoint       the daemon's UDP socket                 fenced by fence_lns()
 *   anything else                the node's own or other routed traffic  passes; ICMP errors are translated
 */
#include "access.h"
#include "capture.h"
#include "common.h"
#include "core.h"
#include "fast_path.h"
#include "flow_skb.h"
#include "l2tp_skb.h"
#include "policing.h"
#include "pptp.h"
#include "queues.h"
#include "routed_core.h"
#include "shared_address.h"
#include "steering.h"

/* Bounds how many frames that never reach access_ingress, such as those of a bond's backup member, can hide a loss. */
#define EXPECTED_MAX 4096

/* The frames that access_xdp has passed to the packet sockets, and that access_ingress has yet to discard. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __s64);
} expected_frames SEC(".maps");

/* Passes or drops a frame that belongs to no session's traffic. */
static __always_inline int to_daemon(struct xdp_md *ctx, const struct parsed *p, const struct packet *packet)
{
	int verdict = packet->control_port ? police(ctx, p, packet->control_port, packet->verdict) : packet->verdict;
	__s64 *expected = only_entry(&expected_frames);

	if (verdict == XDP_PASS && expected && *expected < EXPECTED_MAX)
		__sync_fetch_and_add(expected, 1);
	return verdict;
}

/*
 * Discards a frame without a handoff. If more such frames arrive than access_xdp has passed, this frame has bypassed
 * access_xdp, and is counted as unprocessed.
 */
static __always_inline int discard(const struct ethhdr *eth)
{
	__s64 *expected = only_entry(&expected_frames);

	if (!expected || eth->h_proto == bpf_htons(ETH_P_SLOW) || __sync_fetch_and_add(expected, -1) > 0)
		return TC_ACT_SHOT;
	__sync_fetch_and_add(expected, 1);
	return has_runtime(XDP_ATTACHED) ? drop_tc(DROP_UNPROCESSED) : TC_ACT_SHOT;
}

/* Handles a frame from an access port: a session's packet is forwarded, and a control frame goes to the daemon. */
static __always_inline int from_access(struct xdp_md *ctx, bool is_steered, bool is_linear)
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

	/*
	 * A source with the group bit could forge a handoff. Only HANDOFF_TUNNEL passes, because generic XDP also sees
	 * the packets of tunnel_to_stack(). access_ingress verifies those by their mark.
	 */
	if (eth->h_source[0] & MAC_GROUP_BIT)
		return *(mac_word *)eth->h_source == HANDOFF_TUNNEL ? XDP_PASS : drop_xdp(DROP_MALFORMED);
	if (parse_tags(data, end, &p))
		return drop_xdp(DROP_MALFORMED);

	if (!is_steered && steer(ctx, &p, is_linear))
		return XDP_REDIRECT;
	packet = per_cpu(CPU_PACKET, struct packet);
	if (!packet)
		return drop_xdp(DROP_NO_ROOM);
	if (!find_session(ctx, &p, packet, NULL))
		return to_daemon(ctx, &p, packet);
	return accept_packet(ctx, packet, (struct arrival){ .from_core = false, .is_steered = is_steered });
}

#define XDP_PROGRAM(name, linear_name, target, body) \
	SEC("xdp.frags" target) int name(struct xdp_md *ctx) { return body(ctx, false); } \
	SEC("xdp" target) int linear_name(struct xdp_md *ctx) { return body(ctx, true); }

static __always_inline int receive_access(struct xdp_md *ctx, bool is_linear)
{
	struct ethhdr *eth = (void *)(long)ctx->data;

	/* A packet from tunnel_to_stack() has arrived on a core port, and is not this port's traffic. */
	if ((void *)(eth + 1) <= (void *)(long)ctx->data_end && *(mac_word *)eth->h_source != HANDOFF_TUNNEL)
		count_xdp(ctx, ctx->ingress_ifindex, false);
	if (is_capturing())
		capture_xdp(ctx, false);
	return from_access(ctx, false, is_linear);
}

/* Continues with a frame that access_xdp has steered to this CPU. */
static __always_inline int continue_access(struct xdp_md *ctx, bool is_linear)
{
	return steered_action(ctx, from_access(ctx, true, is_linear), ACCESS_NATIVE);
}

XDP_PROGRAM(access_xdp, access_xdp_linear, "", receive_access)
XDP_PROGRAM(access_steered, access_steered_linear, "/cpumap", continue_access)

/* Makes a subscriber's packet leave the core port from the virtual MAC, through its session's HTB class. */
static __always_inline bool address_to_core(struct __sk_buff *skb, const struct group *group, __u32 device, __u32 mark)
{
	enqueue(skb, device, mark & (MARK_UNBILLED | MARK_CLASS | MARK_INDEX_MASK), ip_bytes(skb));
	return !bpf_skb_store_bytes(skb, ETH_ALEN, group->vmac, ETH_ALEN, 0);
}

static __always_inline bool is_for_core(const struct handoff *handoff)
{
	return (bpf_ntohs(handoff->step) & ~(CORE_PORTS_MAX - 1)) == HANDOFF_CORE;
}

/* Sends a packet that XDP has routed and could not redirect. */
static __noinline int send_to_core(struct __sk_buff *skb, const struct handoff *handoff)
{
	struct group *group = group_at(slot_of(handoff->value));
	__u32 device = core_device(bpf_ntohs(handoff->step));

	if (!group)
		return drop_tc(DROP_NO_GROUP);
	return address_to_core(skb, group, device, handoff->value) ? bpf_redirect(device, 0) : drop_tc(DROP_NO_ROOM);
}

/* Passes a firewall probe to the stack, whatever the fence. nftables drops it before it could leave. */
static __always_inline int admit_firewall_probe(struct __sk_buff *skb)
{
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	return TC_ACT_OK;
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

	if (skb->mark == MARK_FIREWALL_PROBE)
		return admit_firewall_probe(skb);
	if ((void *)(eth + 1) > (void *)(long)skb->data_end)
		return TC_ACT_SHOT;
	copy_mac((__u8 *)&handoff, eth->h_source);

	/* The fast path has routed the packet, but it needs a queue or cannot be redirected. */
	if (is_for_core(&handoff))
		return send_to_core(skb, &handoff);

	/* access_xdp lets this handoff through, so a subscriber could forge it. A frame from the wire has no mark. */
	if (handoff.step == HANDOFF_TUNNEL && (!skb->mark || skb->mark != handoff.value))
		return drop_tc(DROP_MALFORMED);
	if (handoff.step != HANDOFF_STACK && handoff.step != HANDOFF_TUNNEL)
		return handoff.step == HANDOFF_DROP ? TC_ACT_SHOT : discard(eth);

	/* After translation a subscriber can have a member's address, so the cluster's ports are protected here. */
	if (cluster_traffic(skb, eth->h_proto) & (CLUSTER_PORT | CLUSTER_PORT_UNKNOWN))
		return drop_tc(DROP_CLUSTER_PORT);

	skb->mark = handoff.value;
	/* The frame was addressed to the virtual MAC, not to the device's. */
	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	return flow_ingress(skb, true);
}

/* Encapsulates a packet for its subscriber. */
static __always_inline int encapsulate(struct __sk_buff *skb, struct down_path *session,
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
	} else if (is_banned6(&ip6.daddr)) {
		reason = DROP_BANNED;
	} else {
		session = session_at(session_key6(&ip6.daddr));
	}
	if (!session)
		count_drop(reason);
	return session;
}

/* Bills an unbilled upload now, because it will not pass its sender's queue. Does nothing for other marks. */
static __always_inline void bill_sender(__u32 mark, __u32 bytes)
{
	__u32 index = mark & MARK_INDEX_MASK;
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &index);

	if (counters && (mark & (MARK_SIGN_MASK | MARK_UNBILLED)) == (MARK_SIGN | MARK_UNBILLED))
		count_packet(&counters->up, bytes);
}

/*
 * Polices, encapsulates and bills a packet for a subscriber on `device`. Not inlined, or its stack frame would add to
 * that of the NAT code.
 */
static __noinline int deliver(struct __sk_buff *skb, struct down_path *session, __u32 device, __be16 type, __u64 now)
{
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &session->index);
	__u32 bytes = ip_bytes(skb);
	__u32 mark = MARK_DOWN | (session->index & MARK_INDEX_MASK);
	struct group *group = group_at(session->slot);
	int verdict = METER_PASS;

	if (!counters || !group)
		return drop_tc(DROP_NO_GROUP);

	/* Traffic from an exempt network is neither policed nor queued in the session's class. */
	if (!is_exempt_skb(skb, type, true)) {
		verdict = meter(&counters->down, limits_of(session, true), bytes, now);
		mark |= session->flags & F_CLASS ? MARK_CLASS : 0;
	}
	if (verdict == METER_DROP)
		return TC_ACT_SHOT;
	if (verdict == METER_CONGESTED)
		bpf_skb_ecn_set_ce(skb);

	if (is_sample_due())
		sample_skb(skb, session->index, bytes, device, SAMPLE_DOWN);
	verdict = is_l2tp(session) ? send_to_lac(skb, session, group, type == bpf_htons(ETH_P_IPV6), bytes) :
				     encapsulate(skb, session, group, type, bytes);
	if (verdict == TC_ACT_SHOT)
		return verdict;

	/* A packet from another subscriber is also that subscriber's upload. */
	bill_sender(skb->mark, bytes);

	/*
	 * A shaped packet is billed when it leaves its queue, by the length in tc_index. That field cannot hold the
	 * length of a larger packet, which only the node itself sends.
	 */
	if (is_billed_later(mark & MARK_CLASS ? F_CLASS : 0) && bytes <= 0xffff)
		mark |= MARK_UNBILLED;
	else
		count_packet(&counters->down, bytes);

	enqueue(skb, device, mark, bytes);
	/* On the other port the frame has the virtual MAC and passes like one from the daemon. */
	return verdict == TC_ACT_OK && device != skb->ifindex ? bpf_redirect(device, 0) : verdict;
}

/*
 * Sends routed packets to their session, and passes the daemon's frames, while the group's fence is open. The table at
 * the top of this file lists the paths.
 */
static __always_inline int to_access(struct __sk_buff *skb)
{
	__u32 mark = skb->mark, device;
	struct down_value *receiver;
	struct down_path *session;
	struct ethhdr eth __attribute__((aligned(2)));
	__u64 now;

	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return drop_tc(DROP_MALFORMED);

	/*
	 * The frame is complete: it comes from the daemon, or from deliver() on another port. The fence keeps a
	 * standby silent, even if its daemon is late.
	 */
	if (is_virtual(eth.h_source)) {
		struct vmac_key key = {};
		__u32 *slot;

		copy_mac(key.mac, eth.h_source);
		slot = bpf_map_lookup_elem(&vmacs, &key);
		if (!slot)
			return drop_tc(DROP_NO_GROUP);
		return pass_fenced(skb, *slot);
	}

	/* Port probes have the port's own address, and a standby sends them too. */
	if (mark == MARK_PROBE)
		return TC_ACT_OK;

	/* The daemon hands over an L2TP upload that XDP could not decapsulate. */
	if (*(mac_word *)eth.h_source == HANDOFF_TUNNEL)
		return accept_reassembled(skb, &eth);

	receiver = receiver_of(skb, eth.h_proto);
	if (!receiver)
		return TC_ACT_SHOT;
	session = &receiver->path;
	device = access_device(session->port);
	if (!device)
		return drop_tc(DROP_NO_SESSION);
	if (!group_at(session->slot))
		return drop_tc(DROP_NO_GROUP);

	/*
	 * A subscriber's packet for another group always passes the core port, so that its treatment does not depend on
	 * where the groups are active. That group's fence may be shut here, so this test comes first. A packet that
	 * needs CGNAT takes the same path.
	 */
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN &&
	    (is_for_other_group(mark, receiver) || (eth.h_proto == bpf_htons(ETH_P_IP) && needs_hairpin(skb)))) {
		bill_sender(mark, ip_bytes(skb));
		skb->mark = mark & ~MARK_UNBILLED;
		return via_core(skb, session->slot);
	}

	now = bpf_ktime_get_boot_ns();
	if (!fence_open_at(session->slot, now))
		return drop_tc(DROP_FENCE_SHUT);

	/*
	 * A blocked session receives nothing. A session in the walled garden receives only what nftables has marked as
	 * coming from the garden, and the node's own packets, which have no ingress device.
	 */
	if ((session->flags & F_BLOCK) || ((session->flags & F_RESTRICT) && skb->ingress_ifindex && !(mark & MARK_GARDEN)))
		return drop_tc(DROP_DISALLOWED);

	/*
	 * The address has gone to another session since the packet's mapping or flow was found. Index 0 names no
	 * session.
	 */
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW && (mark & MARK_INDEX_MASK) && (mark & MARK_INDEX_MASK) != session->index)
		return drop_tc(DROP_STALE_FLOW);

	/* A handoff in the source MAC means that the fast path has already applied the flow table. */
	if (!(eth.h_source[0] & MAC_GROUP_BIT) && flow_egress(skb, true) != TC_ACT_OK)
		return TC_ACT_SHOT;
	return deliver(skb, session, device, eth.h_proto, now);
}

SEC("classifier")
int access_egress(struct __sk_buff *skb)
{
	int verdict = to_access(skb);

	if (verdict == TC_ACT_OK && is_capturing())
		capture_skb(skb, true);
	return count_sent(skb, verdict);
}

/* Takes the step that core_xdp has left for a packet. */
static __noinline int follow_core_xdp(struct __sk_buff *skb, const struct handoff *handoff)
{
	__u32 value = handoff->value, device;

	if (handoff->step == HANDOFF_STACK)
		return tunnel_to_stack(skb, value);
	if (is_for_core(handoff))
		return send_to_core(skb, handoff);
	if (handoff->step != HANDOFF_QUEUE)
		return handoff->step == HANDOFF_DROP ? TC_ACT_SHOT : drop_tc(DROP_MALFORMED);
	device = access_device(value);
	return device ? bpf_redirect(device, 0) : drop_tc(DROP_NO_SESSION);
}

/* Admits frames for a virtual MAC while its fence is open, and the node's own traffic. */
SEC("classifier")
int core_ingress(struct __sk_buff *skb)
{
	struct shared_address *shared;
	__u32 mark = skb->mark;
	struct vmac_key key = {};
	struct handoff handoff;
	struct in6_addr to;
	struct ethhdr eth __attribute__((aligned(2)));
	__u32 cluster;
	__u32 *slot;

	if (mark == MARK_FIREWALL_PROBE)
		return admit_firewall_probe(skb);

	/* Reinjected by core_egress: packets from the wire have no mark. */
	if ((mark & MARK_SIGN_MASK) == MARK_SIGN_FLOW || mark == MARK_REJECT) {
		bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
		return mark == MARK_REJECT ? TC_ACT_OK : flow_ingress(skb, false);
	}
	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;
	copy_mac((__u8 *)&handoff, eth.h_source);

	/* A handoff is genuine only if core_xdp is attached, which drops such sources from the wire. */
	if ((eth.h_source[0] & MAC_GROUP_BIT) && is_set(CORE_XDP))
		return follow_core_xdp(skb, &handoff);

	/* core_xdp counts the port's frames if it is attached. */
	if (!is_set(CORE_XDP) && !is_reinjected(&eth)) {
		count_core_arrival(&eth);
		count_skb(skb, false);
		if (is_arrival_sample_due(&eth))
			sample_skb(skb, 0, skb->len - ETH_HLEN, 0, SAMPLE_ARRIVAL);
	}

	/* The daemon's socket has already seen the probe, which must not reach a subscriber. */
	if (is_return_probe(skb))
		return TC_ACT_SHOT;

	/* Only members reach the cluster's ports: a member's packet has CLUSTER_INTERNAL too. */
	cluster = cluster_traffic(skb, eth.h_proto);
	if (cluster == CLUSTER_PORT)
		return drop_tc(DROP_CLUSTER_PORT);

	/*
	 * Bans also apply to traffic for the node itself, but never between members, nor to the outer header of L2TP.
	 */
	if (!(cluster & CLUSTER_INTERNAL) && banned_skb(skb, &eth) && !is_tunnel_traffic(skb, false))
		return drop_tc(DROP_BANNED);

	copy_mac(key.mac, eth.h_dest);
	shared = eth.h_proto == bpf_htons(ETH_P_IP) ? shared_destination(skb) : NULL;

	/*
	 * If a group's core address is the host's own, the router sends the group's networks to the port's MAC address.
	 */
	if (is_set(SHARES) && !shared && eth.h_proto == bpf_htons(ETH_P_IP) && skb->pkt_type == 0 /* PACKET_HOST */)
		destination_to_group(skb, &key);
	slot = bpf_map_lookup_elem(&vmacs, &key);

	/* The port's own address is served on any node, and a group's core address only on the active node. */
	if (shared && (shared->is_local || (slot && fence_open(*slot))))
		return shared_ingress(skb);
	if (!slot)
		return TC_ACT_OK; /* the node's own traffic */
	if (!fence_open(*slot))
		return drop_tc(DROP_FENCE_SHUT);

	bpf_skb_change_type(skb, 0 /* PACKET_HOST */);
	if (eth.h_proto == bpf_htons(ETH_P_IP))
		return nat_ingress(skb);

	/* ARP and neighbour solicitations for a virtual MAC end here. The daemon's socket has already seen them. */
	if (eth.h_proto != bpf_htons(ETH_P_IPV6))
		return TC_ACT_SHOT;
	if (bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, daddr), &to, sizeof(to)))
		return drop_tc(DROP_MALFORMED);
	return stays_on_link(&to) || is_solicitation(skb) ? TC_ACT_SHOT : flow_ingress(skb, false);
}

/*
 * Whether a packet between two subscribers of a group has followed a route to the group's former node, just after a
 * failover. On that path, CGNAT and the rules would treat it as internet traffic.
 */
static __noinline int has_stale_route(struct __sk_buff *skb, __u32 slot)
{
	struct in6_addr to;

	/* via_core() sends a packet to the core port on purpose. */
	if (!is_routed_away(slot) || (skb->mark & MARK_HAIRPIN))
		return false;
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return !bpf_skb_load_bytes(skb, AT_IP + IN(iphdr, daddr), &to, sizeof(__be32)) &&
		       is_in_group4(to.in6_u.u6_addr32[0], slot);
	return !bpf_skb_load_bytes(skb, AT_IP + IN(ipv6hdr, daddr), &to, sizeof(to)) && is_in_group6(&to, slot);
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
	if (has_stale_route(skb, slot))
		return drop_tc(DROP_STALE_ROUTE);

	/* Index 0 is the VPN endpoint, which has no session. */
	if ((mark & MARK_INDEX_MASK) && is_sample_due())
		sample_skb(skb, mark & MARK_INDEX_MASK, ip_bytes(skb), skb->ifindex, SAMPLE_UP);

	if (flow_egress(skb, false) != TC_ACT_OK)
		return TC_ACT_SHOT;
	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		if (!map_call(skb))
			return reject(skb, TUNNEL_TAKEN);
		verdict = nat_egress(skb, true);
		if (verdict != TC_ACT_OK)
			return verdict;
		/* The addresses may have been translated since access_xdp checked the bans. */
		if (banned_skb(skb, eth))
			return drop_tc(DROP_BANNED);
		/* A packet from via_core() is for a subscriber's own address, so it needs no inbound mapping here. */
		verdict = mark & MARK_HAIRPIN ? TC_ACT_OK : hairpin(skb);
		if (verdict != TC_ACT_OK)
			return verdict;
	}

	/*
	 * A packet from via_core() reenters as if it came from the core, unless it is sent to its group on another
	 * node.
	 */
	if ((mark & MARK_HAIRPIN) && stays_on_node(eth->h_dest))
		return to_ingress(skb, MARK_HAIRPIN);

	/* The next hop of last resort does not exist, so the packet goes to its group on another node, or nowhere. */
	if (is_hairpin_hop(eth->h_dest) && !to_other_node(skb))
		return drop_tc(DROP_NO_MAPPING);

	/* A shaped packet is billed when it leaves its queue, and any other packet now. */
	if (!is_billed_later(mark & MARK_CLASS ? F_CLASS : 0)) {
		bill_sender(mark, ip_bytes(skb));
		mark &= ~MARK_UNBILLED;
	}
	return address_to_core(skb, group, skb->ifindex, mark) ? TC_ACT_OK : drop_tc(DROP_NO_ROOM);
}

/*
 * Sends subscriber packets with the virtual MAC while the fence is open. The node's own traffic is not fenced, except
 * L2TP. The table at the top of this file lists the paths.
 */
static __always_inline int to_core(struct __sk_buff *skb)
{
	__u32 mark = skb->mark;
	struct vmac_key key = {};
	struct ethhdr eth __attribute__((aligned(2)));
	__u32 *by_mac;
	int verdict;

	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return TC_ACT_OK;

	if ((mark & MARK_SIGN_MASK) == MARK_SIGN)
		return subscriber_to_core(skb, &eth, mark);

	/* send_to_core() or deliver() has checked the packet, and redirected it here. */
	if ((mark & MARK_LEAVING) == MARK_LEAVING && is_virtual(eth.h_source))
		return pass_fenced(skb, slot_of(mark));

	/*
	 * nftables has not rejected a packet from reject(). Its source is private, so it must not leave. The drop is
	 * counted already. A firewall probe gets here only if another program has deleted the table that drops it.
	 */
	if (mark == MARK_REJECT || mark == MARK_FIREWALL_PROBE)
		return TC_ACT_SHOT;

	/* Bans also apply to the node's own traffic, but never between members, nor to the outer header of L2TP. */
	if (banned_skb(skb, &eth) && !(cluster_traffic(skb, eth.h_proto) & CLUSTER_INTERNAL) && !is_tunnel_traffic(skb, true))
		return drop_tc(DROP_BANNED);

	/*
	 * The stack has reassembled an inbound packet and routed its public address back here. Without a mapping it
	 * would loop through the core router.
	 */
	if (mark == MARK_FRAGMENT) {
		verdict = hairpin(skb);
		return verdict == TC_ACT_OK ? drop_tc(DROP_NO_MAPPING) : verdict;
	}

	/* The next hop of last resort does not exist. */
	if (is_hairpin_hop(eth.h_dest))
		return drop_tc(DROP_NO_MAPPING);

	/* The daemon's frames from a virtual MAC are fenced, which keeps a standby silent. */
	copy_mac(key.mac, eth.h_source);
	by_mac = bpf_map_lookup_elem(&vmacs, &key);
	if (by_mac)
		return pass_fenced(skb, *by_mac);

	verdict = eth.h_proto == bpf_htons(ETH_P_IP) ? fence_lns(skb) : TC_ACT_UNSPEC;
	if (verdict != TC_ACT_UNSPEC)
		return verdict;

	/* The node's own ICMP errors may quote a translated packet, and must show the remote host what it has sent. */
	if (flow_egress(skb, false) != TC_ACT_OK)
		return TC_ACT_SHOT;
	return eth.h_proto == bpf_htons(ETH_P_IP) ? nat_egress(skb, false) : TC_ACT_OK;
}

SEC("classifier")
int core_egress(struct __sk_buff *skb)
{
	return count_sent(skb, to_core(skb));
}

/*
 * Forwards eligible downstream packets on the fast path and drops unsolicited ones. Everything else passes
 * unchanged.
 */
static __always_inline int from_core(struct xdp_md *ctx, bool is_relayed, bool is_steered, bool is_linear)
{
	int verdict = is_set(ROUTED) ? from_routed_core(ctx, is_relayed) : XDP_PASS;
	struct ethhdr *eth = (void *)(long)ctx->data;

	if (verdict != XDP_PASS || (void *)(eth + 1) > (void *)(long)ctx->data_end)
		return verdict;

	if (is_for_lns(ctx, &lns_endpoint)) {
		struct tunnel_packet *tunnel = parse_tunnel(ctx);

		return tunnel ? from_tunnel(ctx, &lns_endpoint, tunnel, is_steered, is_linear) : XDP_PASS;
	}

	if (!is_set(FAST))
		return XDP_PASS;

	/* A frame for the port's own MAC address is the host's, unless the host shares an address with a group. */
	if (!(is_virtual(eth->h_dest) || (is_set(SHARES) && address_to_group(ctx))))
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		verdict = fast_down(ctx, false, is_steered);
	else if (eth->h_proto == bpf_htons(ETH_P_IPV6))
		verdict = fast_down(ctx, true, is_steered);
	return verdict;
}

static __always_inline int receive_core(struct xdp_md *ctx, bool is_linear)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	bool is_relayed;

	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return XDP_PASS;
	if (!is_reinjected(eth)) {
		count_core_arrival(eth);
		count_xdp(ctx, ctx->ingress_ifindex, false);
		if (is_arrival_sample_due(eth))
			sample_arrival_xdp(ctx);
	} else if (eth->h_dest[0] & MAC_GROUP_BIT) {
		return XDP_PASS; /* a firewall probe, which must take the stack's path */
	}

	/* A source with the group bit could forge a handoff. */
	if (eth->h_source[0] & MAC_GROUP_BIT)
		return drop_xdp(DROP_MALFORMED);
	is_relayed = is_set(ROUTED) && end_relay(ctx);
	if (is_relayed && steer_relayed(ctx, is_linear))
		return XDP_REDIRECT;
	return from_core(ctx, is_relayed, false, is_linear);
}

/* Continues with a relayed or tunnelled packet that core_xdp has steered to this CPU. */
static __always_inline int continue_core(struct xdp_md *ctx, bool is_linear)
{
	return steered_action(ctx, from_core(ctx, true, true, is_linear), CORE_NATIVE);
}

XDP_PROGRAM(core_xdp, core_xdp_linear, "", receive_core)
XDP_PROGRAM(core_steered, core_steered_linear, "/cpumap", continue_core)

char LICENSE[] SEC("license") = "Dual MIT/GPL";
