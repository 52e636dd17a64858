/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Bans, and rate-limited reporting of unknown sources. */
#ifndef TANDEM_POLICY_H
#define TANDEM_POLICY_H

#include "common.h"

#define BANS_MAX 16384
#define UNKNOWN_MAX 1024
/* Reports to the daemon per kind, CPU and second. Bounds the cost of a flood from random sources. */
#define UNKNOWN_PER_S 256
#define SECOND_NS 1000000000ull

/* kinds of reports */
#define REPORT_SOURCES 0
#define REPORT_SESSIONS 1
/* Lines share these by a hash. Each gets half of REPORT_SOURCES, so a flood on one leaves room for the others. */
#define REPORT_LINES 2
#define REPORT_KINDS (REPORT_LINES + 61)

/* scopes of a ban */
#define BAN_ALL 0x01
#define BAN_ICMP 0x02

struct ban_key {
	__u32 prefix_len;
	__be32 address;
};

/* Lookups return only the longest match, so each network also carries the scopes of those that cover it. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, BANS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct ban_key);
	__type(value, __u32);
} bans SEC(".maps");

/* IPoE sources without a session. Each is recorded once until the daemon drains the map; the oldest are evicted. */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, UNKNOWN_MAX);
	__type(key, struct up_key);
	__type(value, __u64);
} unknown_sources SEC(".maps");

struct budget {
	__u64 since_ns;
	__u64 spent;
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, REPORT_KINDS);
	__type(key, __u32);
	__type(value, struct budget);
} unknown_budget SEC(".maps");

/*
 * The lowest bit tells whether any ban exists, which saves the trie lookup in the common case. The other bits count the
 * additions of bans, so that the flow cache knows which entries to check again.
 */
GLOBAL(volatile __u32, has_bans);

#define ANY_BAN 0x01

static __always_inline bool is_banned(__be32 address, __u8 protocol)
{
	struct ban_key key = { .prefix_len = 32, .address = address };
	__u32 *scopes;

	if (!(has_bans & ANY_BAN))
		return false;
	scopes = bpf_map_lookup_elem(&bans, &key);
	return scopes && ((*scopes & BAN_ALL) ||
			  ((*scopes & BAN_ICMP) && protocol == IPPROTO_ICMP));
}

static __always_inline bool banned(__be32 source, __be32 destination, __u8 protocol)
{
	return is_banned(source, protocol) || is_banned(destination, protocol);
}

/* Whether an IPv6 address belongs to a session whose IPv4 address is banned. The ban blocks the whole session. */
static __always_inline bool is_banned6(const struct in6_addr *address)
{
	__be32 *holder = has_bans & ANY_BAN ? session_key6(address) : NULL;

	return holder && is_banned(*holder, IPPROTO_IPV6);
}

/* Whether a frame whose IPv4 header starts after a plain Ethernet header is banned. */
static __always_inline bool banned_skb(struct __sk_buff *skb, struct ethhdr *eth)
{
	struct iphdr ip;

	if (!(has_bans & ANY_BAN) || eth->h_proto != bpf_htons(ETH_P_IP) ||
	    bpf_skb_load_bytes(skb, sizeof(*eth), &ip, sizeof(ip)))
		return false;
	return banned(ip.saddr, ip.daddr, ip.protocol);
}

/* Takes one report of this kind from the budget; false if it is exhausted. */
static __always_inline bool may_report(__u32 kind)
{
	struct budget *budget = bpf_map_lookup_elem(&unknown_budget, &kind);
	__u64 now = bpf_ktime_get_boot_ns();

	if (!budget)
		return false;
	if (now - budget->since_ns >= SECOND_NS) {
		budget->since_ns = now;
		budget->spent = 0;
	}
	if (budget->spent >= (kind == REPORT_SOURCES ? 2 * UNKNOWN_PER_S : UNKNOWN_PER_S))
		return false;
	budget->spent++;
	return true;
}

/* Notes the source of an IPoE frame for the daemon. */
static __always_inline void note_unknown(struct up_key *key)
{
	__u32 line = ((__u32)key->port << 24 | (__u32)key->outer << 12 | key->inner) % (REPORT_KINDS - REPORT_LINES);
	__u64 now;

	if (bpf_map_lookup_elem(&unknown_sources, key) || !may_report(REPORT_LINES + line) ||
	    !may_report(REPORT_SOURCES))
		return;
	now = bpf_ktime_get_boot_ns();
	bpf_map_update_elem(&unknown_sources, key, &now, BPF_NOEXIST);
}

#endif
