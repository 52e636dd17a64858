/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Control-plane policing: limits the frames that an access line may send to the daemon. src/ebpf/policing.rs sets the
 * rates.
 *
 * Each kind of frame has its own token buckets. A frame of an established session is charged to that session alone, so
 * that no flood on its line can starve it. Any other frame is charged to its host and to its line; the line's bucket
 * stops floods from varying MAC addresses.
 *
 * The maps are not pinned: a new process starts with full buckets.
 */
#ifndef TANDEM_POLICING_H
#define TANDEM_POLICING_H

#include "access.h"

/* Entries of the LRU maps. An evicted bucket is full again, and a flood keeps its own from being evicted. */
#define CONTROL_LINES_MAX 16384
#define CONTROL_HOSTS_MAX 32768
#define POLICED_LINES_MAX 1024

#define PPPOE_PADI 0x09
#define ARP_SENDER_ADDRESS_AT 14
#define DHCP_OPTION_MESSAGE_TYPE 53
#define DHCP_DISCOVER 1

enum control_kind {
	CONTROL_PADI,
	CONTROL_PPP, /* the rest of PPPoE discovery, and PPP control protocols */
	CONTROL_DISCOVER,
	CONTROL_DHCP,
	CONTROL_DHCPV6,
	CONTROL_ARP,
	CONTROL_ND, /* and echo requests to the link-local gateway address */
	CONTROL_PROBE,
};

/* Array size for all kinds: a power of two, so that a mask proves the bounds to the verifier. */
#define CONTROL_KINDS 8

/* A token bucket's time per frame, 0 for no limit, and how far it may run ahead of the clock. */
struct control_rate {
	__u64 interval_ns;
	__u64 burst_ns;
};

struct control_limit {
	struct control_rate host;
	struct control_rate line;
};

struct line_key {
	__u16 port;
	__u16 outer;
	__u16 inner;
	__u16 kind; /* 0 in control_lines */
};

/* Theoretical arrival time of each kind's bucket. The daemon moves it back for each login on the line. */
struct line_buckets {
	__u64 tat_ns[CONTROL_KINDS];
};

struct policed_line {
	__u64 frames;
	__u8 mac[ETH_ALEN]; /* of the first frame */
	__u16 pad;
};

/* A DHCP message in an IPv4 packet without options, up to its first option. RFC 2131 section 2. */
struct dhcp_packet {
	struct iphdr ip;
	struct udphdr udp;
	__u8 op_to_flags[12];
	__be32 ciaddr;
	__u8 yiaddr_to_giaddr[12];
	__u8 chaddr[16];
	__u8 sname_to_cookie[196];
	__u8 option_code;
	__u8 option_len;
	__u8 option_value;
};

/* The start of a DHCPv6 relay message, RFC 8415 section 9. */
struct relay6_packet {
	struct ipv6hdr ip;
	struct udphdr udp;
	__u8 type;
	__u8 hop_count;
	__u8 link[16];
	__u8 peer[16];
};

#define DHCP6_RELAY_FORWARD 12
#define ADDRESS6_TAIL_AT (16 - ETH_ALEN)

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, CONTROL_KINDS);
	__type(key, __u32);
	__type(value, struct control_limit);
} control_limits SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, CONTROL_LINES_MAX);
	__type(key, struct line_key);
	__type(value, struct line_buckets);
} control_lines SEC(".maps");

/* A session's key, or a host's without session ID and address, with the kind in `pad` -> theoretical arrival time. */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, CONTROL_HOSTS_MAX);
	__type(key, struct up_key);
	__type(value, __u64);
} control_hosts SEC(".maps");

/* IPoE host -> IPv4 address of its session. Link-local packets carry nothing else to find the session by. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, SESSIONS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct up_key);
	__type(value, __be32);
} ipv6_hosts SEC(".maps");

/* Drops by kind. They are not in drop_counts, whose size is fixed by the maps that earlier releases pinned. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, CONTROL_KINDS);
	__type(key, __u32);
	__type(value, __u64);
} control_drops SEC(".maps");

/* Drops by line and kind since the daemon last drained the map. */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, POLICED_LINES_MAX);
	__type(key, struct line_key);
	__type(value, struct policed_line);
} policed_lines SEC(".maps");

static __always_inline __u32 kind_of_ipv6(struct ipv6hdr *ip, void *end)
{
	return (void *)(ip + 1) <= end && ip->nexthdr == IPPROTO_UDP ? CONTROL_DHCPV6 : CONTROL_ND;
}

/*
 * The host is the client, not its relay agent, unless the frame comes from the router in front of the client's session.
 * Clients put the message type first; a DISCOVER that does not is policed like the other messages.
 */
static __always_inline __u32 classify_dhcp(struct dhcp_packet *dhcp, void *end, struct up_key *host)
{
	if ((void *)(dhcp + 1) > end || dhcp->ip.ihl != 5)
		return CONTROL_DISCOVER;
	host->address = dhcp->ciaddr;
	if (!bpf_map_lookup_elem(&sessions_up, host))
		copy_mac(host->mac, dhcp->chaddr);
	if (dhcp->option_code == DHCP_OPTION_MESSAGE_TYPE && dhcp->option_value == DHCP_DISCOVER)
		return CONTROL_DISCOVER;
	return CONTROL_DHCP;
}

/*
 * If a router has relayed this DHCPv6 message, the end of the client's address stands for the host. A lightweight relay
 * agent (RFC 6221) keeps the client's source address and MAC address.
 */
static __always_inline bool take_relayed_host(struct relay6_packet *relay, void *end, struct up_key *host)
{
	if ((void *)(relay->peer + sizeof(relay->peer)) > end || relay->ip.nexthdr != IPPROTO_UDP ||
	    relay->type != DHCP6_RELAY_FORWARD ||
	    same_mac(relay->peer + ADDRESS6_TAIL_AT, relay->ip.saddr.in6_u.u6_addr8 + ADDRESS6_TAIL_AT))
		return false;
	copy_mac(host->mac, relay->peer + ADDRESS6_TAIL_AT);
	return true;
}

/* Returns the kind of a control frame, and completes `host` to the key of the session that the frame claims. */
static __always_inline __u32 classify(void *payload, void *end, __u16 type, struct up_key *host)
{
	struct pppoe *pppoe = payload;
	__be32 *address;

	if (type == ETHERTYPE_PROBE)
		return CONTROL_PROBE;
	if (type == ETHERTYPE_PPPOE_DISCOVERY) {
		/* A discovery header has no PPP protocol field. A truncated one is policed as a PADI. */
		if (payload + __builtin_offsetof(struct pppoe, protocol) > end || pppoe->code == PPPOE_PADI)
			return CONTROL_PADI;
		host->sid = bpf_ntohs(pppoe->sid);
		return CONTROL_PPP;
	}
	if (type == ETHERTYPE_PPPOE_SESSION) {
		if ((void *)(pppoe + 1) > end)
			return CONTROL_PPP;
		host->sid = bpf_ntohs(pppoe->sid);
		return pppoe->protocol == bpf_htons(PPP_IPV6) ? kind_of_ipv6((void *)(pppoe + 1), end) : CONTROL_PPP;
	}
	if (type == ETH_P_ARP) {
		mac_word *sender = payload + ARP_SENDER_ADDRESS_AT;

		/* The sender's address completes the key of an IPoE session. */
		if ((void *)(sender + 2) <= end) {
			((mac_word *)&host->address)[0] = sender[0];
			((mac_word *)&host->address)[1] = sender[1];
		}
		return CONTROL_ARP;
	}

	/* DHCP is the only IPv4 that identify() takes for a control frame. The rest is IPv6. */
	if (type == ETH_P_IP)
		return classify_dhcp(payload, end, host);
	if (take_relayed_host(payload, end, host))
		return CONTROL_DHCPV6;
	address = bpf_map_lookup_elem(&ipv6_hosts, host);
	if (address)
		host->address = *address;
	return kind_of_ipv6(payload, end);
}

/* Whether a bucket has a token. */
static __always_inline bool has_token(__u64 *tat_ns, const struct control_rate *rate, __u64 now)
{
	__u64 empty_at = now + rate->burst_ns, tat = *(volatile __u64 *)tat_ns;

	if (!rate->interval_ns || tat < empty_at)
		return true;
	/* A debt from a lower rate must not outlast a change of the limit. */
	if (tat > empty_at + rate->interval_ns)
		*tat_ns = empty_at + rate->interval_ns;
	return false;
}

/* Takes a token. Concurrent CPUs can lose each other's charge only while the bucket is full. */
static __always_inline void take_token(__u64 *tat_ns, const struct control_rate *rate, __u64 now)
{
	if (*(volatile __u64 *)tat_ns < now)
		*tat_ns = now + rate->interval_ns;
	else
		__sync_fetch_and_add(tat_ns, rate->interval_ns);
}

/* Takes a token from the bucket of a host or session; false if there is none. */
static __always_inline bool host_conforms(const struct up_key *host, const struct control_rate *rate, __u64 now)
{
	__u64 *tat_ns = bpf_map_lookup_elem(&control_hosts, host);

	if (!tat_ns) {
		__u64 first = now + rate->interval_ns;

		bpf_map_update_elem(&control_hosts, host, &first, BPF_NOEXIST);
		return true;
	}
	if (!has_token(tat_ns, rate, now))
		return false;
	take_token(tat_ns, rate, now);
	return true;
}

/* Returns a line's bucket for one kind, or NULL if the map has no room. */
static __always_inline __u64 *line_bucket(const struct line_key *line, __u32 kind)
{
	struct line_buckets *buckets = bpf_map_lookup_elem(&control_lines, line);
	__u64 at = kind;

	if (!buckets) {
		struct line_buckets full = {};

		bpf_map_update_elem(&control_lines, line, &full, BPF_NOEXIST);
		buckets = bpf_map_lookup_elem(&control_lines, line);
		if (!buckets)
			return NULL;
	}

	/* Keeps the compiler from dropping the mask, which proves the bounds to the verifier. */
	asm volatile("" : "+r"(at));
	return &buckets->tat_ns[at & (CONTROL_KINDS - 1)];
}

static __always_inline int drop_policed(struct line_key *line, __u32 kind, const __u8 *mac)
{
	__u64 *n = bpf_map_lookup_elem(&control_drops, &kind);
	struct policed_line *policed;

	if (n)
		(*n)++;
	line->kind = kind;
	policed = bpf_map_lookup_elem(&policed_lines, line);
	if (policed) {
		__sync_fetch_and_add(&policed->frames, 1);
	} else {
		struct policed_line first = { .frames = 1 };

		copy_mac(first.mac, mac);
		bpf_map_update_elem(&policed_lines, line, &first, BPF_NOEXIST);
	}
	return XDP_DROP;
}

/* Passes a control frame from an access port if `verdict` and the limits allow it. Not inlined, to limit stack use. */
static __noinline int police(struct xdp_md *ctx, const struct parsed *p, __u16 port, int verdict)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	struct line_key line = { .port = port, .outer = p->outer, .inner = p->inner };
	struct up_key host = { .port = port, .outer = p->outer, .inner = p->inner };
	struct control_limit *limit;
	struct ethhdr *eth = data;
	__u64 now, *line_tat_ns;
	bool is_established;
	__u32 kind;

	if ((void *)(eth + 1) > end)
		return drop_xdp(DROP_MALFORMED);
	copy_mac(host.mac, eth->h_source);
	kind = classify(data + offset_of(p), end, p->type, &host);
	limit = bpf_map_lookup_elem(&control_limits, &kind);
	if (!limit)
		return verdict;

	is_established = bpf_map_lookup_elem(&sessions_up, &host);
	now = bpf_ktime_get_boot_ns();

	/*
	 * Only a session's frame or a PADI shows that the port reaches subscribers. Other frames may come from any
	 * network into which the port was put by mistake.
	 */
	if (is_established || kind == CONTROL_PADI) {
		note_heard(port, now);
		note_heard(1 << 16 | (port & 0xf) << 12 | (line.outer & 0xfff), now);
	}

	/* A frame that the fence drops has been noted above, and takes no token. */
	if (verdict != XDP_PASS)
		return verdict;

	/* A session's frame is charged to that session alone, so that no flood on its line can starve it. */
	host.pad = kind;
	if (is_established)
		return host_conforms(&host, &limit->host, now) ? XDP_PASS : drop_policed(&line, kind, host.mac);

	/*
	 * Without a session, the host's bucket is keyed by its MAC address, whichever session ID or address it claims.
	 */
	host.sid = 0;
	host.address = 0;
	line_tat_ns = line_bucket(&line, kind);
	if (!line_tat_ns)
		return XDP_PASS;
	/*
	 * The line is checked first, so that varying addresses do not fill the hosts' map, and charged last, so that one
	 * host cannot empty the bucket of a shared VLAN.
	 */
	if (!has_token(line_tat_ns, &limit->line, now) || !host_conforms(&host, &limit->host, now))
		return drop_policed(&line, kind, host.mac);
	take_token(line_tat_ns, &limit->line, now);
	return XDP_PASS;
}

#endif
