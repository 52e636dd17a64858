/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Structures and maps shared by all programs. src/ebpf/abi.rs mirrors the layouts byte for byte. */
#ifndef TANDEM_COMMON_H
#define TANDEM_COMMON_H

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>
#include <linux/udp.h>
#include <stdbool.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define GROUPS_MAX 64
#define PORTS_MAX 256
#define SESSIONS_MAX 131072
#define NAT_NETWORKS_MAX 1024
#define PORT_VLANS_MAX 65536
/* per session: a link prefix, an address and a delegated prefix */
#define NETWORKS6_MAX (3 * SESSIONS_MAX)

/* session flags */
#define F_POLICE 0x01 /* token bucket on, rate_bps and burst_ns are set */
#define F_CLASS 0x02  /* an HTB class 1:index exists */
#define F_S_TAG 0x04  /* outer TPID towards the subscriber is 0x88a8 */
#define F_BLOCK 0x08  /* the subscriber is blocked: all traffic is dropped */
#define F_FAST 0x10   /* upstream packets may take the fast path */

/*
 * skb->mark of a packet from a subscriber: 01 slot:6 class:1 index:23. The two top bits distinguish our marks from
 * those of other software.
 */
#define MARK_SIGN 0x40000000u
#define MARK_SIGN_MASK 0xc0000000u
#define MARK_SLOT_SHIFT 24
#define MARK_CLASS 0x00800000u
#define MARK_INDEX_MASK 0x007fffffu

/*
 * Signature of translated inbound packets. The mark carries the session index, because the address may be reassigned
 * before the packet leaves.
 */
#define MARK_SIGN_FLOW 0x80000000u
/* The flow began on another node, so the firewall (src/netfilter/firewall.rs) accepts it like an established one. */
#define MARK_REPLICATED 0x00800000u
/* An inbound fragment that must be reassembled before its mapping can be found. No session has index 0. */
#define MARK_FRAGMENT MARK_SIGN_FLOW

/* HTB roots have handle 1: on access and core. */
#define CLASS_MAJOR 0x00010000u

/*
 * access_xdp passes the mark of an accepted packet to access_ingress in the source MAC field, which is not needed
 * after that. The first byte has the group bit set. That is illegal in a source address (IEEE 802.3 section 3.2.3)
 * and access_xdp drops such frames, so the signature cannot be forged. XDP metadata would do the same, but not every
 * driver and kernel supports it.
 */
#define ACCEPTED_SIGN_0 0x55
#define ACCEPTED_SIGN_1 0x54

struct accepted {
	__u8 sign[2];
	__u32 mark;
} __attribute__((packed, aligned(2)));

_Static_assert(sizeof(struct accepted) == ETH_ALEN, "must fit the source MAC field");

/* An access port and the group that it belongs to. */
struct port {
	__u16 port; /* counts from 1; 0 is none */
	__u8 slot;
	__u8 shared; /* the interface has other ports, by outer VLAN */
};

struct port_vlan {
	__u32 ifindex;
	__u32 vlan;
};

struct group {
	__u8 vmac[ETH_ALEN];
	__u8 known;
	__u8 pad;
	__u32 id;
};

struct vmac_key {
	__u8 mac[ETH_ALEN];
	__u8 pad[2];
};

struct up_key {
	__u16 port;
	__u16 outer;
	__u16 inner;
	__u16 sid; /* host order, 0 is IPoE */
	__u8 mac[ETH_ALEN];
	__u16 pad;
	__be32 address; /* 0 for PPPoE, where the session id is unique */
};

/* A session ID and its CGNAT port block; size is 0 without NAT. */
struct block {
	__u64 session;
	__be32 public;
	__u16 first;
	__u16 size;
};

struct up_value {
	struct block block;
	__u64 rate_bps;
	__u64 burst_ns;
	__u32 index;
	__be32 address;
	__u16 port;
	__u8 slot;
	__u8 flags;
	__u8 pad[4];
};

struct down_value {
	struct block block;
	__u64 rate_bps;
	__u64 burst_ns;
	__u32 index;
	__u16 port;
	__u16 outer;
	__u16 inner;
	__u16 sid;
	__u8 mac[ETH_ALEN];
	__u8 slot;
	__u8 flags;
	__u16 mtu; /* in bytes */
	__u16 pad;
	__u32 device; /* egress ifindex for the fast path; 0 disables it */
	__u32 pad2;
};

/* One direction of a session; a cache line, since the directions run on different CPUs. */
struct flow {
	__u64 packets;
	__u64 bytes;
	__u64 dropped;
	__u64 tat_ns; /* theoretical arrival time of the token bucket */
	__u64 refused; /* dropped because the port block was full */
	/* Port search state for TCP, UDP and ICMP: the tick when the block was full, and the part to search next. */
	__u32 full[3];
	__u32 part[3];
};

struct flows {
	struct flow up;
	struct flow down;
};

enum drop_reason {
	DROP_NO_SESSION,
	DROP_SPOOFED_SOURCE,
	DROP_FENCE_SHUT,
	DROP_POLICED,
	DROP_MALFORMED,
	DROP_OTHER_MAC,
	DROP_NOT_IPV4,
	DROP_NO_GROUP,
	DROP_FOREIGN_FRAME,
	DROP_SEGMENT_OFFLOAD,
	DROP_NO_ROOM,
	DROP_STALE_FLOW,
	DROP_UNTRANSLATED,
	DROP_BANNED,
	DROP_DISALLOWED,
	DROP_LINK_LOCAL,
	DROP_NO_MAPPING,
	DROP_NO_PORT,
	DROP_CLUSTER_PORT,
	DROP_REASONS,
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, SESSIONS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct up_key);
	__type(value, struct up_value);
} sessions_up SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, SESSIONS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __be32);
	__type(value, struct down_value);
} sessions_down SEC(".maps");

/* Prefix of a session -> its IPv4 address. Every session has one, and it is the key for all other state. */
struct network6 {
	__u32 prefix_len;
	struct in6_addr address;
};

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, NETWORKS6_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct network6);
	__type(value, __be32);
} networks6 SEC(".maps");

/* Session counters. The daemon reads them through mmap and adds traffic counted on other nodes. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SESSIONS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct flows);
} session_flows SEC(".maps");

/* Slot -> end of the quorum lease, in ns of CLOCK_BOOTTIME. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, GROUPS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} fences SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, GROUPS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct group);
} group_info SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, GROUPS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct vmac_key);
	__type(value, __u32);
} vmacs SEC(".maps");

/* Private pool networks, whose addresses must not leave untranslated. */
struct nat_key {
	__u32 prefix_len;
	__be32 address;
};

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, NAT_NETWORKS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct nat_key);
	__type(value, __u32);
} nat_networks SEC(".maps");

/* Interface index -> access port. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct port);
} ports SEC(".maps");

/* (ifindex, outer VLAN) -> access port, where ports share an interface. Other VLANs use the entry in `ports`. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORT_VLANS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct port_vlan);
	__type(value, struct port);
} port_vlans SEC(".maps");

/* Access port -> ifindex. Kernel routes point at one port of a group, so access_egress may have to redirect. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u32);
} port_devices SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, DROP_REASONS);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} drop_counts SEC(".maps");

static __always_inline void count_drop(__u32 reason)
{
	__u64 *n = bpf_map_lookup_elem(&drop_counts, &reason);

	if (n)
		(*n)++; /* not atomic: per CPU, and neither XDP nor tc is re-entrant */
}

static __always_inline int drop_xdp(__u32 reason)
{
	count_drop(reason);
	return XDP_DROP;
}

static __always_inline bool fence_open(__u32 slot)
{
	__u64 *until = bpf_map_lookup_elem(&fences, &slot);

	return until && bpf_ktime_get_boot_ns() < *(volatile __u64 *)until;
}

/*
 * MAC addresses are always 2-byte aligned and are accessed as 16-bit words: bytewise access costs as much as a map
 * lookup.
 */
typedef __u16 __attribute__((may_alias)) mac_word;

static __always_inline bool same_mac(const __u8 *a, const __u8 *b)
{
	const mac_word *x = (const void *)a, *y = (const void *)b;

	return x[0] == y[0] && x[1] == y[1] && x[2] == y[2];
}

/* Whether this is a VRRP virtual MAC, ours or another router's: 00:00:5e:00:01:VRID, RFC 9568 section 7.3. */
static __always_inline bool is_virtual(const __u8 *mac)
{
	return !mac[0] && !mac[1] && mac[2] == 0x5e && !mac[3] && mac[4] == 1;
}

static __always_inline void copy_mac(__u8 *to, const __u8 *from)
{
	mac_word *x = (void *)to;
	const mac_word *y = (const void *)from;

	x[0] = y[0];
	x[1] = y[1];
	x[2] = y[2];
}

/* A MAC address as a number. */
static __always_inline __u64 mac_bits(const __u8 *mac)
{
	const mac_word *x = (const void *)mac;

	return x[0] | (__u64)x[1] << 16 | (__u64)x[2] << 32;
}

/* Returns the IPv4 address of the session that an IPv6 address belongs to. */
static __always_inline __be32 *session_key6(const struct in6_addr *address)
{
	struct network6 key = { .prefix_len = 128, .address = *address };

	return bpf_map_lookup_elem(&networks6, &key);
}

/*
 * Like session_key6(), for an IPv4 address in a network routed to a session. Those networks are stored as IPv4-mapped
 * prefixes, RFC 4291 section 2.5.5.2.
 */
static __always_inline __be32 *session_key4(__be32 address)
{
	struct in6_addr mapped = {};

	mapped.in6_u.u6_addr16[5] = 0xffff;
	mapped.in6_u.u6_addr32[3] = address;
	return session_key6(&mapped);
}

/* Whether an address is link-local (fe80::/10) or multicast, and so is never forwarded. */
static __always_inline bool stays_on_link(const struct in6_addr *address)
{
	const __u8 *bytes = address->in6_u.u6_addr8;

	return bytes[0] == 0xff || (bytes[0] == 0xfe && (bytes[1] & 0xc0) == 0x80);
}

static __always_inline struct group *group_at(__u32 slot)
{
	struct group *g = bpf_map_lookup_elem(&group_info, &slot);

	return g && g->known ? g : NULL;
}

/*
 * Generic cell rate algorithm (ITU-T I.371). The bucket is one word, so compare-and-swap replaces locking. Returns
 * whether the packet conforms.
 */
static __always_inline bool conforms(struct flow *f, __u64 bytes, __u64 rate_bps, __u64 burst_ns)
{
	__u64 now = bpf_ktime_get_boot_ns();
	__u64 cost_ns;

	if (!rate_bps)
		return true;
	cost_ns = bytes * 8 * 1000000000ull / rate_bps;
	/* Retry on contention. After the last attempt the packet passes uncharged. */
	for (int i = 0; i < 4; i++) {
		__u64 old = *(volatile __u64 *)&f->tat_ns;
		__u64 from = old > now ? old : now;

		if (from - now > burst_ns)
			return false;
		if (__sync_val_compare_and_swap(&f->tat_ns, old, from + cost_ns) == old)
			return true;
	}
	return true;
}

/* Polices and counts a packet; returns whether it passes. */
static __always_inline bool meter(struct flow *f, __u8 flags, __u64 bytes, __u64 rate_bps, __u64 burst_ns)
{
	if ((flags & F_POLICE) && !conforms(f, bytes, rate_bps, burst_ns)) {
		__sync_fetch_and_add(&f->dropped, 1);
		return false;
	}
	__sync_fetch_and_add(&f->packets, 1);
	__sync_fetch_and_add(&f->bytes, bytes);
	return true;
}

#endif
