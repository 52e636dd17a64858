/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Parsing and rewriting of IP packets in XDP. */
#ifndef TANDEM_PACKET_H
#define TANDEM_PACKET_H

#include "flow_cache.h"
#include "frame.h"

#define TCP_OFFSET_AT 12
#define TCP_OPTION_MSS 0x0204 /* kind and length, RFC 9293 section 3.2 */
#define ECN_MASK 0x03	      /* of the TOS byte or traffic class, RFC 3168 section 5 */
#define ECN6_SHIFT 4

/* Pointers into the TCP or UDP header. */
struct transport {
	__be16 *ports; /* source and destination */
	__u16 *sum;
	__u8 protocol;
	__u8 tcp; /* TCP flags */
};

/* Locates ports and checksum; false unless the packet is TCP or UDP. */
static __always_inline bool parse_transport(void *l4, void *end, __u8 protocol, struct transport *u)
{
	u->protocol = protocol;
	u->ports = l4;
	u->tcp = 0;
	if (protocol == IPPROTO_TCP) {
		if (l4 + TCP_LEN_MIN > end)
			return false;
		u->tcp = *((__u8 *)l4 + TCP_FLAGS_AT);
		u->sum = l4 + TCP_SUM_AT;
		return true;
	}
	u->sum = l4 + UDP_SUM_AT;
	return protocol == IPPROTO_UDP && l4 + sizeof(struct udphdr) <= end;
}

/* Returns the one's complement sum of the 16-bit words of a number below 2^47. */
static __always_inline __u32 fold(__u64 sum)
{
	__u32 half = (sum & 0xffff) + (sum >> 16);

	/* The upper half gets both words and the carry of their sum. */
	return (half + (half << 16 | half >> 16)) >> 16;
}

/*
 * Whether the checksum looks offloaded, covering only the pseudo header. Virtual interfaces deliver such packets,
 * and only the stack can handle them. One in 65,536 other packets matches by chance.
 */
static __always_inline bool is_csum_offloaded(struct transport *u, __u64 addresses, __u32 bytes)
{
	return *u->sum == fold(addresses + bpf_htons(u->protocol) + bpf_htons(bytes));
}

static __always_inline __u64 sum_words(const struct in6_addr *a)
{
	const __be32 *word = a->in6_u.u6_addr32;

	return (__u64)word[0] + word[1] + word[2] + word[3];
}

/* Incremental checksum update for an address and a port, RFC 1624. */
static __always_inline __u16 csum_update(__u16 sum, __be32 old, __be32 new, __be16 old_port, __be16 new_port)
{
	return ~fold((__u64)(__u16)~sum + (__u32)~old + new + (__u16)~old_port + new_port);
}

/* The checksum rises by as much as the TTL's word falls, and is never 0xffff (RFC 1624 section 3). */
static __always_inline void decrement_ttl(struct iphdr *ip)
{
	__u32 sum = ip->check + bpf_htons(1 << 8);

	ip->check = sum + ((sum + 1) >> 16);
	ip->ttl--;
}

/* Rewrites an address and port and updates the checksums. */
static __always_inline void rewrite_endpoint(struct iphdr *ip, struct transport *u, __be32 *address, __be32 new,
				       __be16 *port, __be16 new_port)
{
	/* A UDP checksum of 0 means that there is none, so a computed 0 is sent as 0xffff (RFC 768). */
	if (*u->sum || u->protocol == IPPROTO_TCP) {
		__u16 sum = csum_update(*u->sum, *address, new, *port, new_port);

		*u->sum = !sum && u->protocol == IPPROTO_UDP ? 0xffff : sum;
	}
	ip->check = csum_update(ip->check, *address, new, 0, 0);
	*address = new;
	*port = new_port;
}

static __always_inline void translate(struct iphdr *ip, struct transport *u, const struct rewrite *to)
{
	if (to->source)
		rewrite_endpoint(ip, u, &ip->saddr, to->source, &u->ports[0], to->source_port);
	if (to->destination)
		rewrite_endpoint(ip, u, &ip->daddr, to->destination, &u->ports[1], to->destination_port);
}

/* Parses an unfragmented IPv4 packet without options, and its TCP or UDP header. */
static __always_inline bool parse4(struct iphdr *ip, void *end, struct transport *u)
{
	return (void *)(ip + 1) <= end && ip->version == 4 && ip->ihl == 5 &&
	       !(ip->frag_off & bpf_htons(IP_FRAGMENT_OFFSET | IP_MORE_FRAGMENTS)) &&
	       parse_transport(ip + 1, end, ip->protocol, u);
}

static __always_inline bool parse6(struct ipv6hdr *ip, void *end, struct transport *u)
{
	return (void *)(ip + 1) <= end && ip->version == 6 && parse_transport(ip + 1, end, ip->nexthdr, u);
}

/* Whether an address is in 0.0.0.0/8, 127.0.0.0/8 or 224.0.0.0/3. The stack decides on those, RFC 1812 section 5.3.7. */
static __always_inline bool is_special4(__be32 address)
{
	__u8 first = bpf_ntohl(address) >> 24;

	return (__u8)(first - 1) >= 223 || first == 127;
}

/* Like is_special4(), for ::/32 with the unspecified, loopback and IPv4-mapped addresses. */
static __always_inline bool is_special6(const struct in6_addr *address)
{
	return !address->in6_u.u6_addr32[0];
}

/* Checks the checksum of an IPv4 header without options. */
static __always_inline bool is_intact(const struct iphdr *ip)
{
	const __u32 *word = (const void *)ip;

	return fold((__u64)word[0] + word[1] + word[2] + word[3] + word[4]) == 0xffff;
}

/* Whether a packet fits its frame's payload, with no more than padding after it. The stack cuts off a longer trailer. */
static __always_inline bool fills_frame(__u64 bytes, __u64 payload_bytes)
{
	/* Keeps the compiler from adding the length to a packet pointer, which the verifier of Linux 6.12 refuses. */
	asm volatile("" : "+r"(payload_bytes));
	return payload_bytes - bytes <= PADDING_MAX;
}

/* Returns the length of a parsed packet if it is complete and eligible for the fast path, otherwise 0. */
static __always_inline __u32 eligible_len4(struct iphdr *ip, void *end, struct transport *u)
{
	__u32 bytes = bpf_ntohs(ip->tot_len);

	if (ip->ttl <= 1 || bytes < sizeof(*ip) || !fills_frame(bytes, end - (void *)ip) || !is_intact(ip))
		return 0;
	return is_csum_offloaded(u, (__u64)ip->saddr + ip->daddr, bytes - sizeof(*ip)) ? 0 : bytes;
}

static __always_inline __u32 eligible_len6(struct ipv6hdr *ip, void *end, struct transport *u)
{
	__u32 bytes = sizeof(*ip) + bpf_ntohs(ip->payload_len);

	if (ip->hop_limit <= 1 || !fills_frame(bytes, end - (void *)ip))
		return 0;
	return is_csum_offloaded(u, sum_words(&ip->saddr) + sum_words(&ip->daddr), bytes - sizeof(*ip)) ? 0 : bytes;
}

/* Whether a packet may change the state of its flow or mapping, and so must not use the flow cache. */
static __always_inline bool changes_state(const struct transport *u, __be16 remote_port)
{
	return u->protocol == IPPROTO_UDP ? is_dns_or_ntp(remote_port) : u->tcp & (TCP_SYN | TCP_FIN | TCP_RST);
}

static __always_inline void set_key4(struct cache_key *key, const struct iphdr *ip)
{
	key->addresses[0] = ip->saddr | (__u64)ip->daddr << 32;
}

static __always_inline void set_key6(struct cache_key *key, const struct ipv6hdr *ip)
{
	const __be32 *words = ip->saddr.in6_u.u6_addr32; /* the destination follows */

	for (int i = 0; i < 4; i++)
		key->addresses[i] = words[2 * i] | (__u64)words[2 * i + 1] << 32;
	key->macs |= KEY_IPV6;
}

static __always_inline __u64 key_ports(const struct xdp_md *ctx, const struct transport *u)
{
	return u->ports[0] | (__u64)u->ports[1] << 16 | (__u64)ctx->ingress_ifindex << 32;
}

/*
 * Lowers the MSS of a SYN to what fits a PPPoE session. Returns false if the stack must do it, because the MSS is not
 * the first option, or because the MTU depends on the port.
 */
static __always_inline bool clamp_mss(struct transport *u, void *end, __u16 mtu, __u16 ip_bytes)
{
	__be16 *option = (void *)u->ports + TCP_LEN_MIN;
	__be16 mss = bpf_htons(mtu - ip_bytes - TCP_LEN_MIN);
	__u8 *offset = (void *)u->ports + TCP_OFFSET_AT;

	if (!(u->tcp & TCP_SYN) || !mtu)
		return true;
	if ((void *)option > end || mtu > PPPOE_MTU || mtu < IPV6_MIN_MTU)
		return false;

	/* A SYN without options has no MSS to lower. */
	if (*offset >> 4 == TCP_LEN_MIN / 4)
		return true;
	if ((void *)(option + 2) > end || option[0] != bpf_htons(TCP_OPTION_MSS))
		return false;
	if (bpf_ntohs(option[1]) > bpf_ntohs(mss)) {
		__u16 *sum = (void *)u->ports + TCP_SUM_AT;

		*sum = csum_update(*sum, 0, 0, option[1], mss);
		option[1] = mss;
	}
	return true;
}

/* Sets Congestion Experienced in the packet after a plain Ethernet header, if its sender supports ECN. */
static __noinline void mark_congestion(struct xdp_md *ctx)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);
	__u16 old;

	if ((void *)(ip + 1) > (void *)(long)ctx->data_end)
		return;
	if (ip->version == 6) {
		/* The low bits of the traffic class are where IPv4 has its TOS byte. */
		if (ip->tos & ECN_MASK << ECN6_SHIFT)
			ip->tos |= ECN_MASK << ECN6_SHIFT;
	} else if (ip->tos & ECN_MASK) {
		old = *(mac_word *)ip;
		ip->tos |= ECN_MASK;
		ip->check = csum_update(ip->check, 0, 0, old, *(mac_word *)ip);
	}
}

#endif
