/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * A routed core sends subscribers' packets to the port's own MAC address, and to whichever node it has a route to.
 *
 * If this node is active for the packet's group, the frame gets the group's virtual MAC and continues like one from a
 * shared segment. Otherwise it goes back to the router inside an IPv4 packet for the active node (RFC 2003, RFC 4213).
 * A packet is relayed only once, so it cannot loop.
 */
#ifndef TANDEM_ROUTED_CORE_H
#define TANDEM_ROUTED_CORE_H

#include "cluster.h"
#include "fast_path.h"

#define GROUP_NETWORKS_MAX 8192
#define IP_DONT_FRAGMENT 0x4000

struct group_network {
	__u16 slot;
	__u16 is_pool; /* no session of another group has a route inside it */
};

/* The networks that the core routes to each group. IPv4 is stored in mapped form. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, GROUP_NETWORKS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct network6);
	__type(value, struct group_network);
} group_networks SEC(".maps");

struct relay {
	__be32 source;
	__be32 peer; /* 0 for none */
};

/* Slot -> the tunnel for packets that arrive while its fence is closed. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, GROUPS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct relay);
} relays SEC(".maps");

/* Whether this is an additional address of a member. Relays use no others. */
static __always_inline bool is_member(__be32 address)
{
	struct cluster_key key = { { address } };
	struct cluster_ports *reserved = bpf_map_lookup_elem(&cluster_ports, &key);

	return reserved && reserved->raft;
}

/* Removes the outer header from a packet that a member has relayed; false for other packets. Not inlined, to limit stack use. */
static __noinline int end_relay(struct xdp_md *ctx)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct ethhdr copy __attribute__((aligned(2)));
	struct iphdr *ip = (void *)(eth + 1);

	/* relay() sends only unfragmented IP-in-IPv4 packets without options. */
	if ((void *)(ip + 1) > (void *)(long)ctx->data_end || eth->h_proto != bpf_htons(ETH_P_IP) ||
	    (ip->protocol != IPPROTO_IPIP && ip->protocol != IPPROTO_IPV6) || ip->ihl != 5 ||
	    (ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)))
		return false;
	if (!is_member(ip->daddr) || !is_member(ip->saddr))
		return false;

	copy = *eth;
	copy.h_proto = bpf_htons(ip->protocol == IPPROTO_IPIP ? ETH_P_IP : ETH_P_IPV6);
	if (bpf_xdp_adjust_head(ctx, sizeof(*ip)))
		return false;
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) <= (void *)(long)ctx->data_end)
		*eth = copy;
	return true;
}

/* Returns a packet to the router that sent it, addressed to the node that is active for the group. */
static __always_inline int relay(struct xdp_md *ctx, __u32 slot)
{
	struct relay *tunnel = bpf_map_lookup_elem(&relays, &slot);
	struct ethhdr *eth, *old;
	struct iphdr *ip;
	__u32 bytes = bpf_xdp_get_buff_len(ctx) - sizeof(*eth) + sizeof(*ip);
	__u8 protocol;
	void *end;

	if (!tunnel || !tunnel->peer)
		return drop_xdp(DROP_FENCE_SHUT);

	/* The driver or the router would drop a packet above the MTU without counting it. */
	if (bpf_check_mtu(ctx, 0, &bytes, 0, 0) == BPF_MTU_CHK_RET_FRAG_NEEDED)
		return drop_xdp(DROP_TOO_BIG);

	if (bpf_xdp_adjust_head(ctx, -(int)sizeof(*ip)))
		return drop_xdp(DROP_NO_ROOM);
	eth = (void *)(long)ctx->data;
	end = (void *)(long)ctx->data_end;
	ip = (void *)(eth + 1);
	old = (void *)eth + sizeof(*ip);
	if ((void *)(ip + 1) > end)
		return drop_xdp(DROP_MALFORMED);
	protocol = old->h_proto == bpf_htons(ETH_P_IP) ? IPPROTO_IPIP : IPPROTO_IPV6;
	copy_mac(eth->h_dest, old->h_source);
	copy_mac(eth->h_source, old->h_dest);
	eth->h_proto = bpf_htons(ETH_P_IP);
	*ip = (struct iphdr){
		.version = 4,
		.ihl = 5,
		.tot_len = bpf_htons(bpf_xdp_get_buff_len(ctx) - sizeof(*eth)),
		.frag_off = bpf_htons(IP_DONT_FRAGMENT),
		.ttl = OUTER_TTL,
		.protocol = protocol,
		.saddr = tunnel->source,
		.daddr = tunnel->peer,
	};
	set_checksum(ip);
	count_fast(RELAYED);
	count_xdp(ctx, ctx->ingress_ifindex, true);
	return XDP_TX;
}

/* Returns the slot of the group that a packet is for, or GROUPS_MAX if it is for the node itself. */
static __always_inline __u32 receiving_slot(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct network6 key = { .prefix_len = 128 };
	struct ipv6hdr *ip6 = (void *)(eth + 1);
	struct iphdr *ip = (void *)(eth + 1);
	struct group_network *network;
	struct down_value *session;

	if ((void *)(ip + 1) > end || (eth->h_dest[0] & MAC_GROUP_BIT))
		return GROUPS_MAX;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		set_mapped(&key.address, ip->daddr);
	else if (eth->h_proto == bpf_htons(ETH_P_IPV6) && (void *)(ip6 + 1) <= end)
		key.address = ip6->daddr;
	else
		return GROUPS_MAX;

	network = bpf_map_lookup_elem(&group_networks, &key);
	if (network && network->is_pool)
		return network->slot;

	/* Outside the pools, a session's own route or address takes precedence over a group's network. */
	session = session_at(bpf_map_lookup_elem(&networks6, &key));
	if (!session && eth->h_proto == bpf_htons(ETH_P_IP))
		session = session_at(&key.address.in6_u.u6_addr32[3]);
	if (session)
		return session->path.slot;
	return network ? network->slot : GROUPS_MAX;
}

/* Whether an IPv4 or IPv6 packet is one that core_ingress consumes. */
static __always_inline bool is_return_probe_xdp(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct ipv6hdr *ip6 = (void *)(eth + 1);
	struct iphdr *ip = (void *)(eth + 1);
	__be32 *magic4 = (void *)(ip + 1), *magic6 = (void *)(ip6 + 1);

	if ((void *)(magic4 + 1) > end)
		return false;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		return ip->protocol == RETURN_PROBE_PROTOCOL && *magic4 == bpf_htonl(RETURN_PROBE_MAGIC);
	return (void *)(magic6 + 1) <= end && ip6->nexthdr == RETURN_PROBE_PROTOCOL &&
	       *magic6 == bpf_htonl(RETURN_PROBE_MAGIC);
}

/* Gives a frame its group's virtual MAC, or relays it to the active node. Returns XDP_PASS if it stays on this node. */
static __noinline int from_routed_core(struct xdp_md *ctx, __u32 is_relayed)
{
	__u32 slot = receiving_slot(ctx);
	struct group *group = group_at(slot);
	struct ethhdr *eth;

	if (!group)
		return is_relayed ? drop_xdp(DROP_NO_GROUP) : XDP_PASS;
	if (!fence_open(slot)) {
		/* A packet is relayed only once, so that it cannot loop. */
		if (is_relayed)
			return drop_xdp(DROP_FENCE_SHUT);
		/* A relayed probe would hide that the router sends the network to the wrong node. */
		return is_return_probe_xdp(ctx) ? XDP_PASS : relay(ctx, slot);
	}
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) <= (void *)(long)ctx->data_end)
		copy_mac(eth->h_dest, group->vmac);
	return XDP_PASS;
}

#endif
