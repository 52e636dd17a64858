/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Structures and maps shared by all XDP and tc programs. src/ebpf/abi.rs mirrors the layouts byte for byte. */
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

#include "counters.h"
#include "mark.h"
#include "port_counters.h"
#include "settings.h"

/*
 * Defines a variable that the daemon writes. It is an array with one entry, which the programs read without a lookup.
 * src/ebpf/loader.rs pins those that must outlast the process.
 */
#define GLOBAL(type, name) type name SEC(".data." #name)

#define GROUPS_MAX 64
#define PORTS_MAX 256
#define NAT_NETWORKS_MAX 1024
#define PROTECTED_MAX 2048
#define PORT_VLANS_MAX 65536
/* per session: a link prefix, an address and a delegated prefix */
#define NETWORKS6_MAX (3 * SESSIONS_MAX)

/* session flags */
#define F_POLICE 0x01 /* token bucket on */
#define F_CLASS 0x02  /* the session has an HTB class (queues.h) */
#define F_S_TAG 0x04  /* outer TPID towards the subscriber is 0x88a8 */
#define F_BLOCK 0x08  /* the subscriber is blocked: all traffic is dropped */
#define F_REDIRECT 0x10 /* XDP can redirect upstream packets to the core port */
#define F_RESTRICT 0x20 /* in the walled garden: nftables judges every packet */
#define F_INSPECT 0x40  /* nftables copies its packets to the intrusion detection */
#define F_BY_ROUTE 0x80 /* only in the flow cache: the destination is in a network routed to the session */
#define F_NO_FAST_PATH (F_RESTRICT | F_INSPECT)

/*
 * The XDP programs pass a packet's next step to the tc ingress programs in the source MAC field, which is not needed
 * after that. The first byte has the group bit set. That is illegal in a source address (IEEE 802.3 section 3.2.3)
 * and the XDP programs drop such frames, so a handoff cannot be forged. XDP metadata would do the same, but not every
 * driver and kernel supports it.
 */
#define MAC_GROUP_BIT 0x01
#define HANDOFF_STACK bpf_htons(0x5554) /* to be routed by the IP stack */
#define HANDOFF_QUEUE bpf_htons(0x5551) /* routed already; to be queued on an access port */
#define HANDOFF_DROP bpf_htons(0x5544)	/* counted as dropped; see steering.h */
#define HANDOFF_TUNNEL bpf_htons(0x554c) /* from an L2TP session, by way of an access port; see l2tp_skb.h */
#define HANDOFF_CORE 0x5560		/* routed already; plus the number of its core port; in host order */

struct handoff {
	__be16 step;
	__u32 value; /* upstream the mark, downstream the access port */
} __attribute__((packed, aligned(2)));

_Static_assert(sizeof(struct handoff) == ETH_ALEN, "must fit the source MAC field");

#define TICK_SHIFT 30 /* timeouts are counted in ticks of 2^30 ns, 1.07 s */
/*
 * The flow cache refreshes a flow with replies this often, so the flow's timeouts include one period. A RST does not
 * remove the cache entry of the other direction, so TCP's period is no longer than the timeout of a closing mapping.
 */
#define REFRESH_TCP_TICKS 224
#define REFRESH_UDP_TICKS 56

#define IP_FRAGMENT_OFFSET 0x1fff
#define IP_MORE_FRAGMENTS 0x2000
#define OUTER_TTL 64
#define PADDING_MAX 32 /* after the shortest UDP packet, with room for tags and a frame checksum */
#define TCP_LEN_MIN 20
#define TCP_FLAGS_AT 13
#define TCP_SUM_AT 16
#define UDP_SUM_AT 6
#define TCP_FIN 0x01
#define TCP_SYN 0x02
#define TCP_RST 0x04

/* The daemon's tests of the core router's routes. Mirrors src/sys/packet.rs. */
#define RETURN_PROBE_PROTOCOL 253
#define RETURN_PROBE_MAGIC 0x544e444d

#define PORT_DNS 53
#define PORT_NTP 123

/* flags of struct runtime */
#define XDP_ATTACHED 0x01    /* every frame of an access port should pass access_xdp */
#define ACCESS_NATIVE 0x02   /* no access port is in generic mode */
#define CORE_NATIVE 0x04     /* no core port is in generic mode */
#define BILLS_ON_XMIT 0x08   /* trace.bpf.c counts the packets that leave a session's queue */

/* The ports' capabilities, as the daemon has detected them. All zeros is safe, but slow. */
struct runtime {
	__u32 flags;
	/* CPUs from this number on must not redirect, since the driver has no transmit queue for them. */
	__u16 cpus_to_core;
	__u16 cpus_to_access;
};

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

/* An L2TP session has port 0, its LAC's address in place of the VLAN IDs, SID_L2TP, and a MAC address made of its IDs. */
struct up_key {
	__u16 port;
	__u16 outer;
	__u16 inner;
	__u16 sid; /* host order, 0 is IPoE */
	__u8 mac[ETH_ALEN];
	__u16 pad;
	__be32 address; /* 0 for PPPoE, where the session id is unique */
};

#define SID_L2TP 0xffff /* reserved in PPPoE */

/* A session ID and its CGNAT port blocks; size is 0 without NAT. */
struct block {
	__u64 session;
	__be32 public;
	__u16 first;
	__u16 size;
	__u16 extra[3]; /* first ports of further blocks, then zeros */
	__u16 count;    /* of all blocks */
};

/* One direction of a session's plan. */
struct rate {
	__u64 bps : 48;
	__u64 limit : 16; /* its lowest shared limit (shared_limits.h); 0 for none */
	__u64 burst_ns : 48;
	__u64 guaranteed : 11; /* in bit/s, after the shift */
	__u64 guaranteed_shift : 5;
};

/* A session's upstream forwarding state, apart from CGNAT. */
struct up_path {
	struct rate rate;
	__u32 index;
	__be32 address;
	__u16 port;
	__u8 slot;
	__u8 flags;
	__u16 mtu; /* of a PPP session, in bytes; otherwise 0 */
	__u16 peak; /* the rate of a burst, in 256ths of the plan's; 0 for none */
};

struct up_value {
	struct block block;
	struct up_path path;
};

struct down_path {
	struct rate rate;
	__u32 index;
	__u16 port;
	__u16 outer;
	__u16 inner;
	__u16 sid;
	__u8 mac[ETH_ALEN];
	__u8 slot;
	__u8 flags;
	__u16 mtu; /* in bytes */
	__u16 peak;
	__u32 device; /* egress ifindex if XDP can redirect there; otherwise 0 */
	__be32 lac; /* of an L2TP session, whose `outer`, `inner` and `sid` are the LAC's tunnel ID, session ID and UDP port */
};

struct down_value {
	struct block block;
	struct down_path path;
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

/* Session index -> slot of its group. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SESSIONS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u64);
} session_slots SEC(".maps");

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

/* Networks behind IPsec tunnels, which a FIB lookup does not reveal. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PROTECTED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct nat_key);
	__type(value, __u32);
} protected SEC(".maps");

#define EXEMPT_NETWORKS_MAX 16384

/* The lists of remote networks: exempt from CGNAT, and for each IP version those exempt from rates and the inside ones. */
enum { NAT_4 = 1, INSIDE_4 = 2, INSIDE_6 = 3, RATES_4 = 4, RATES_6 = 6 };

/* What subscribers reach of a network in the lists of inside networks. The longest prefix decides. */
enum { REACH_ALL, REACH_DNS, REACH_NOTHING };

struct exempt_key {
	__u32 prefix_len; /* includes the list */
	__u32 list;
	struct in6_addr address; /* IPv4 uses the first word */
};

/* The lists share one map, because a program may use only 64. Only the inside networks use the value. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, EXEMPT_NETWORKS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct exempt_key);
	__type(value, __u32);
} exempt_networks SEC(".maps");

GLOBAL(struct core, settings);
GLOBAL(struct runtime, runtime);

/* The endpoint of L2TP tunnels. */
struct lns {
	__be32 address; /* 0 for none */
	__u16 port;	/* the access port to which the IP stack attributes their subscribers */
	__u16 slot;
};

GLOBAL(struct lns, lns_endpoint);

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

/* Access port -> ifindex, or 0. Kernel routes point at one port of a group, so access_egress may have to redirect. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << 16);
	__type(key, __u32);
	__type(value, __u32);
} port_devices SEC(".maps");

/*
 * Each CPU's state, and its room for structures that are too large for the stack. They share one map, because a program
 * may use only 64.
 */
enum { CPU_PACKET, CPU_TUNNEL, CPU_FLOW, CPU_FLOW_SAMPLES, CPU_MAPPING, CPU_ROUTES, CPU_ENTRIES };

struct cpu_entry {
	__u64 words[24];
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, CPU_ENTRIES);
	__type(key, __u32);
	__type(value, struct cpu_entry);
} cpu_entries SEC(".maps");

#define per_cpu(entry, type)                                                       \
	({                                                                         \
		_Static_assert(sizeof(type) <= sizeof(struct cpu_entry), "too large"); \
		__u32 at = (entry);                                                \
		(type *)bpf_map_lookup_elem(&cpu_entries, &at);                    \
	})

static __always_inline int drop_xdp(__u32 reason)
{
	count_drop(reason);
	return XDP_DROP;
}

static __always_inline int drop_tc(__u32 reason)
{
	count_drop(reason);
	return TC_ACT_SHOT;
}

static __always_inline bool is_set(__u32 flag)
{
	return settings.flags & flag;
}

/* Returns the ifindex of an access port, or 0. */
static __always_inline __u32 access_device(__u32 port)
{
	__u32 *device = bpf_map_lookup_elem(&port_devices, &port);

	return device ? *device : 0;
}

static __always_inline __u32 core_device(__u32 port)
{
	return settings.devices[port % CORE_PORTS_MAX];
}

/* Counts a frame that XDP has received from a port, or sends to one. */
static __always_inline void count_xdp(struct xdp_md *ctx, __u32 ifindex, bool is_sent)
{
	if (is_set(COUNTS_PORTS))
		count_frames(ifindex, is_sent, bpf_xdp_get_buff_len(ctx), 1);
}

static __always_inline int redirect_xdp(struct xdp_md *ctx, __u32 ifindex)
{
	count_xdp(ctx, ifindex, true);
	return bpf_redirect(ifindex, 0);
}

static __always_inline bool has_runtime(__u32 flag)
{
	return runtime.flags & flag;
}

static __always_inline __u32 now_tick(void)
{
	return bpf_ktime_get_coarse_ns() >> TICK_SHIFT;
}

static __always_inline bool fence_open_at(__u32 slot, __u64 now)
{
	__u64 *until = bpf_map_lookup_elem(&fences, &slot);

	return until && now < *(volatile __u64 *)until;
}

static __always_inline bool fence_open(__u32 slot)
{
	return fence_open_at(slot, bpf_ktime_get_boot_ns());
}

static __always_inline bool is_private(__be32 address)
{
	struct nat_key key = { .prefix_len = 32, .address = address };

	return bpf_map_lookup_elem(&nat_networks, &key);
}

/* Whether a remote address is in one of the provider's networks, which see private addresses. */
__noinline int is_nat_exempt(__be32 remote)
{
	struct exempt_key key = { .prefix_len = 64, .list = NAT_4, .address.in6_u.u6_addr32[0] = remote };

	return is_set(NAT_EXEMPTS) && bpf_map_lookup_elem(&exempt_networks, &key);
}

/* Whether CGNAT hides a subscriber's address from a remote one. */
static __always_inline bool is_hidden(__be32 address, __be32 remote)
{
	return is_private(address) && !is_nat_exempt(remote);
}

static __always_inline bool is_protected(__be32 address)
{
	struct nat_key key = { .prefix_len = 32, .address = address };

	return bpf_map_lookup_elem(&protected, &key);
}

/* Whether a protocol is tracked and translated by its addresses alone. */
static __always_inline bool is_esp_or_gre(__u8 protocol)
{
	return protocol == IPPROTO_ESP || protocol == IPPROTO_GRE;
}

/* Whether the clients of a UDP service take a new port for each request. */
static __always_inline bool is_dns_or_ntp(__be16 port)
{
	return port == bpf_htons(PORT_DNS) || port == bpf_htons(PORT_NTP);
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
	const mac_word *words = (const void *)mac;

	return !words[0] && words[1] == bpf_htons(0x5e00) && mac[4] == 1;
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

/* Stores an IPv4 address in its IPv4-mapped form, RFC 4291 section 2.5.5.2. */
static __always_inline void set_mapped(struct in6_addr *to, __be32 address)
{
	__be32 *words = to->in6_u.u6_addr32;

	words[0] = words[1] = 0;
	words[2] = bpf_htonl(0xffff);
	words[3] = address;
}

static __always_inline __be32 unmapped(const struct in6_addr *address)
{
	return address->in6_u.u6_addr32[3];
}

static __always_inline bool same_address(const struct in6_addr *a, const struct in6_addr *b)
{
	const __be32 *x = a->in6_u.u6_addr32, *y = b->in6_u.u6_addr32;

	return !((x[0] ^ y[0]) | (x[1] ^ y[1]) | (x[2] ^ y[2]) | (x[3] ^ y[3]));
}

/* Like session_key6(), for an IPv4 address in a network routed to a session. Those are stored in mapped form. */
static __always_inline __be32 *session_key4(__be32 address)
{
	struct network6 key = { .prefix_len = 128 };

	set_mapped(&key.address, address);
	return bpf_map_lookup_elem(&networks6, &key);
}

/* Returns the session for a result of session_key4() or session_key6(). */
static __always_inline struct down_value *session_at(const __be32 *key)
{
	return key ? bpf_map_lookup_elem(&sessions_down, key) : NULL;
}

/* Returns the session that has an IPv4 address, as its own or in a routed network. */
static __always_inline struct down_value *session_of4(__be32 address)
{
	struct down_value *session = bpf_map_lookup_elem(&sessions_down, &address);

	return session ? session : session_at(session_key4(address));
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

#endif
