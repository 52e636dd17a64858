/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Receives L2TP in XDP. A subscriber's IP packet loses the tunnel's headers, and is then checked and forwarded like one
 * from an access port. Control messages, PPP's control protocols and outer fragments pass to the daemon's UDP socket.
 */
#ifndef TANDEM_L2TP_H
#define TANDEM_L2TP_H

#include "policing.h"
#include "steering.h"

/* RFC 2661 section 3.1 */
#define L2TP_CONTROL 0x8000
#define L2TP_LENGTH 0x4000
#define L2TP_SEQUENCE 0x0800
#define L2TP_OFFSET 0x0200
#define L2TP_VERSION_MASK 0x000f
#define L2TP_AT (sizeof(struct ethhdr) + sizeof(struct iphdr) + sizeof(struct udphdr))
/* The first word of a session's MAC address. Its tunnel ID and session ID follow. */
#define CALL_MAC_PREFIX 0x0200

/* The headers of the current data packet. They are in a map, so that the verifier does not follow each of their forms. */
struct tunnel_packet {
	__be32 lac;
	__be16 mac[3];
	__be16 protocol; /* of PPP */
	__u8 offset;	 /* of its payload in the frame */
};

/* Whether a frame has an IPv4 packet for the tunnels' endpoint. */
static __always_inline bool is_for_lns(struct xdp_md *ctx, const struct lns *lns)
{
	struct ethhdr *eth = (void *)(long)ctx->data;
	struct iphdr *ip = (void *)(eth + 1);

	return lns->address && (void *)(ip + 1) <= (void *)(long)ctx->data_end && ip->daddr == lns->address &&
	       eth->h_proto == bpf_htons(ETH_P_IP);
}

/* Parses an unfragmented data packet; NULL for any other. */
static __noinline struct tunnel_packet *parse_tunnel(struct xdp_md *ctx)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	struct tunnel_packet *t = per_cpu(CPU_TUNNEL, struct tunnel_packet);
	struct iphdr *ip = ip_header(ctx);
	__be16 *at = data + L2TP_AT;
	struct transport u = {};
	__u16 flags;

	if (!t || (void *)(at + 4) > end || !parse4(ip, end, &u) || u.protocol != IPPROTO_UDP ||
	    u.ports[1] != bpf_htons(PORT_L2TP))
		return NULL;

	flags = bpf_ntohs(*at++);

	/* Control messages and other versions go to the daemon. */
	if ((flags & (L2TP_CONTROL | L2TP_VERSION_MASK)) != L2TP_VERSION)
		return NULL;
	if (flags & L2TP_LENGTH)
		at++;
	t->lac = ip->saddr;
	t->mac[0] = bpf_htons(CALL_MAC_PREFIX);
	t->mac[1] = *at++;
	t->mac[2] = *at++;
	if (flags & L2TP_SEQUENCE)
		at += 2;

	/*
	 * Up to three words are read below, and even the shortest PPP frame has that many. A packet with offset padding
	 * goes to the daemon.
	 */
	if ((void *)(at + 3) > end || ((flags & L2TP_OFFSET) && *at++))
		return NULL;

	/* The address and control fields may be left out (RFC 1661 section 6.6). */
	if (*at == bpf_htons(PPP_PREFIX))
		at++;
	t->protocol = *at++;
	t->offset = (void *)at - data;
	return t;
}

/* Returns the key of an L2TP session in sessions_up. */
static __always_inline struct up_key l2tp_key(__be32 lac, const void *mac)
{
	struct up_key key = { .outer = bpf_ntohl(lac) >> 16, .inner = bpf_ntohl(lac), .sid = SID_L2TP };

	copy_mac(key.mac, mac);
	return key;
}

/* Passes a subscriber's control frame to the daemon, within the limit of a host. */
static __noinline int police_l2tp(const struct tunnel_packet *t, __u32 kind)
{
	struct control_limit *limit = bpf_map_lookup_elem(&control_limits, &kind);
	struct up_key host = l2tp_key(t->lac, t->mac);
	struct line_key line = {};

	host.pad = kind;
	return !limit || host_conforms(&host, &limit->host, bpf_ktime_get_boot_ns()) ? XDP_PASS :
										       drop_policed(&line, kind, host.mac);
}

/* Turns a data packet into a plain frame from its session's MAC address, and returns XDP_REDIRECT; or another action. */
static __noinline int decapsulate_l2tp(struct xdp_md *ctx, const struct tunnel_packet *t, __u32 slot)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	struct ipv6hdr *ip6 = data + (t->offset & ~1);
	struct group *group = group_at(slot);
	struct ethhdr *eth = data;

	if (!group || (void *)(eth + 1) > end)
		return drop_xdp(DROP_NO_GROUP);

	/* A capture finds a session's frames by its MAC address. */
	if (is_capturing()) {
		copy_mac(eth->h_source, (const __u8 *)t->mac);
		capture_xdp(ctx, false);
	}

	/* PPP's control protocols and link-local IPv6 go to the daemon, and keep the tunnel's headers. */
	if (t->protocol == bpf_htons(PPP_IPV6)) {
		if ((void *)(ip6 + 1) <= end && stays_on_link(&ip6->daddr))
			return is_control6(ip6, end) ? police_l2tp(t, kind_of_ipv6(ip6, end)) :
						       drop_xdp(DROP_LINK_LOCAL);
	} else if (t->protocol != bpf_htons(PPP_IPV4)) {
		return police_l2tp(t, CONTROL_PPP);
	}

	if (bpf_xdp_adjust_head(ctx, t->offset - sizeof(*eth)))
		return drop_xdp(DROP_NO_ROOM);
	eth = (void *)(long)ctx->data;
	if ((void *)(eth + 1) > (void *)(long)ctx->data_end)
		return drop_xdp(DROP_MALFORMED);
	copy_mac(eth->h_dest, group->vmac);
	copy_mac(eth->h_source, (const __u8 *)t->mac);
	return XDP_REDIRECT;
}

/* Handles a data packet. The LAC's address is part of the session's key, so no other sender finds the session. */
static __always_inline int from_tunnel(struct xdp_md *ctx, const struct lns *lns, const struct tunnel_packet *t,
				       bool is_steered, bool is_linear)
{
	struct packet *packet;
	struct parsed p;
	int verdict;

	/* A tunnel is one UDP flow, which a NIC cannot spread. */
	if (!is_steered && steer_to(is_linear ? &core_queues_linear : &core_queues, t->mac[1] ^ t->mac[2]))
		return XDP_REDIRECT;
	verdict = decapsulate_l2tp(ctx, t, lns->slot);
	if (verdict != XDP_REDIRECT)
		return verdict;
	packet = per_cpu(CPU_PACKET, struct packet);
	if (!packet)
		return drop_xdp(DROP_NO_ROOM);

	/* In the key of an L2TP session, the LAC's address takes the place of the VLAN IDs. */
	p = (struct parsed){
		.outer = bpf_ntohl(t->lac) >> 16,
		.inner = bpf_ntohl(t->lac),
		.type = t->protocol == bpf_htons(PPP_IPV4) ? ETH_P_IP : ETH_P_IPV6,
		.offset = sizeof(struct ethhdr),
	};
	if (!find_session(ctx, &p, packet, lns))
		return XDP_DROP;
	return accept_packet(ctx, packet, (struct arrival){ .from_core = true, .is_steered = is_steered });
}

#endif
