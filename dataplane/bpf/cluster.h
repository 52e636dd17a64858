/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Recognises packets between members, and those for the Raft and quorum lease ports at their additional addresses. */
#ifndef TANDEM_CLUSTER_H
#define TANDEM_CLUSTER_H

#include "common.h"
#include "nat.h"

#define CLUSTER_ADDRESSES_MAX 256

/* results of cluster_traffic() */
#define CLUSTER_PORT 0x01	 /* to a member's Raft or lease port */
#define CLUSTER_PORT_UNKNOWN 0x02 /* to a member, with an IPv6 extension header before the port */
#define CLUSTER_INTERNAL 0x04	 /* from a member to a member */

/* An IPv6 address, or an IPv4 address followed by zeros as in struct bpf_fib_lookup. */
struct cluster_key {
	__be32 words[4];
};

/* The ports that only members may reach. Both are 0 at a primary address, which nodes that join must reach too. */
struct cluster_ports {
	__be16 raft;  /* TCP */
	__be16 lease; /* UDP */
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, CLUSTER_ADDRESSES_MAX);
	__type(key, struct cluster_key);
	__type(value, struct cluster_ports);
} cluster_ports SEC(".maps");

static __always_inline bool is_extension_header(__u8 next)
{
	return next == IPPROTO_HOPOPTS || next == IPPROTO_ROUTING || next == IPPROTO_FRAGMENT ||
	       next == IPPROTO_DSTOPTS;
}

/*
 * Classifies a frame with a plain Ethernet header and this EtherType. Returns 0 unless it is addressed to a member.
 * Later IPv4 fragments have no port, and cannot be reassembled without the first.
 */
static __always_inline __u32 cluster_traffic(struct __sk_buff *skb, __be16 type)
{
	struct cluster_key from = {}, to = {};
	__u32 offset = ETH_HLEN, found = 0;
	struct cluster_ports *ports;
	__u8 protocol;
	__be16 port;

	if (type == bpf_htons(ETH_P_IP)) {
		struct iphdr ip;

		if (bpf_skb_load_bytes(skb, offset, &ip, sizeof(ip)))
			return 0;
		from.words[0] = ip.saddr;
		to.words[0] = ip.daddr;
		protocol = ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET) ? IPPROTO_NONE : ip.protocol;
		offset += ip.ihl * 4;
	} else if (type == bpf_htons(ETH_P_IPV6)) {
		struct ipv6hdr ip;

		if (bpf_skb_load_bytes(skb, offset, &ip, sizeof(ip)))
			return 0;
		__builtin_memcpy(&from, &ip.saddr, sizeof(from));
		__builtin_memcpy(&to, &ip.daddr, sizeof(to));
		protocol = ip.nexthdr;
		if (is_extension_header(protocol))
			found = CLUSTER_PORT_UNKNOWN;
		offset += sizeof(ip);
	} else {
		return 0;
	}
	ports = bpf_map_lookup_elem(&cluster_ports, &to);
	if (!ports)
		return 0;
	if (bpf_map_lookup_elem(&cluster_ports, &from))
		found |= CLUSTER_INTERNAL;
	/* TCP and UDP have the destination port at the same offset. */
	if (bpf_skb_load_bytes(skb, offset + __builtin_offsetof(struct udphdr, dest), &port, sizeof(port)))
		return found;
	if ((protocol == IPPROTO_TCP && port == ports->raft) || (protocol == IPPROTO_UDP && port == ports->lease))
		found |= CLUSTER_PORT;
	return found;
}

#endif
