/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The constants, structures and maps of the CGNAT mapping table (nat.h). */
#ifndef TANDEM_NAT_MAPS_H
#define TANDEM_NAT_MAPS_H

#include "common.h"

#define MAPPINGS_MAX (1 << 21)
#define MOVED_MAX (1 << 19)
#define NAT_PUBLIC_MAX 4096
#define EVENT_RING_BYTES (1 << 20)

/* Timeouts in ticks. src/nat.rs has the same limits. */
#define IDLE_UDP 336	     /* RFC 4787 REQ-5, plus REFRESH_UDP_TICKS */
#define IDLE_UDP_BRIEF 28    /* REQ-5a: DNS and NTP, whose clients take a new port each time */
#define IDLE_TCP 7160	     /* RFC 5382 REQ-5, established, plus REFRESH_TCP_TICKS */
#define IDLE_TCP_TRANSIENT 225  /* RFC 5382 REQ-5, opening and closing */
#define IDLE_ICMP 56	     /* RFC 5508 REQ-2 */
/* In a full block, mappings that are half-open, closed or only used for DNS or NTP may be reused after this. */
#define IDLE_PRESSURE 10
/* Number of times that an active mapping is replicated per idle timeout. */
#define SYNCS_PER_TIMEOUT 4
#define LONG_AGO 0x8000 /* half the range of `synced`; makes replication due */

/* A port search tries this many ports of the same parity first, and settles for a used port after three times as many. */
#define SEARCH_PARITY 32
#define SEARCH_CHUNK 256
/* Ports that a DNS query tries to share in a full block. */
#define DNS_PROBES 4

/* The TCP port of PPTP's control connection, RFC 2637 section 1.4. */
#define PORT_PPTP 1723

/* Flow state of a mapping. TCP uses all three; UDP stays in the first while it has seen only DNS or NTP. */
enum { FLOW_TRANSIENT, FLOW_OPEN, FLOW_CLOSING };

/* mapping flags */
#define M_MOVED 0x01  /* not on its preferred port: `moved` has the actual one */
#define M_SHARED 0x02 /* used with several remote endpoints, so one FIN does not close it */
#define M_FIN_OUT 0x08
#define M_FIN_IN 0x10
#define M_FINS (M_FIN_OUT | M_FIN_IN)
#define M_HAIRPIN 0x20 /* a local subscriber without NAT has sent to it, so replies to such subscribers are translated */

/* Effects of a packet on its flow. */
#define EFFECT_BEGIN 0x01 /* SYN, or DNS or NTP over UDP */
#define EFFECT_END 0x02	/* FIN or RST */
#define EFFECT_ERROR 0x04 /* RST, or without other flags an ICMP error; never creates a mapping */
/* Lookup flag: match only a mapping with M_HAIRPIN, and change nothing. */
#define ONLY_HAIRPIN 0x08

struct outside {
	__be32 address;
	__be16 port; /* or the ICMP echo identifier, tunnel_port() or call_port() */
	__u8 protocol;
	__u8 is_shared; /* the second user of the port; see claim_shared() */
};

struct inside {
	__be32 address;
	__be16 port;
	__u8 protocol;
	__u8 pad;
};

struct mapping {
	__be32 address;
	__be16 port;
	__u8 state;
	__u8 flags;
	__u32 session; /* low 32 bits of the session ID; the mapping ends with the session */
	__u32 seen;    /* tick of the latest packet */
	__be32 remote;    /* remote endpoint of the most recently started flow */
	__be16 remote_port;
	__u16 synced; /* low 16 bits of the tick when it was last replicated */
};

/* Record in the `told` ring buffer, which the daemon replicates to the other nodes. */
struct mapping_event {
	struct outside outside;
	struct mapping mapping;
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, MAPPINGS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct outside);
	__type(value, struct mapping);
} mappings SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, MOVED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct inside);
	__type(value, __u32); /* the outside port, network order */
} moved SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, EVENT_RING_BYTES);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} told SEC(".maps");

/*
 * Ports reserved by the operator's NAT rules (src/nat/forwards.rs), which CGNAT never assigns. Address 0 matches
 * any. The daemon removes the mappings that had them before.
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct outside);
	__type(value, __u32);
} forwards SEC(".maps");

/* A public address that the host uses too (src/kernel/shared_addresses.rs). */
struct shared_address {
	__u16 host_first; /* the host's connections use the ports from this one on */
	__u16 is_local; /* the core port has it; otherwise it is the group's core address */
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 256);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __be32);
	__type(value, struct shared_address);
} shared_public SEC(".maps");

/* The lower ports of those addresses on which the host listens. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct outside);
	__type(value, __u32);
} host_ports SEC(".maps");

/* Public CGNAT networks -> slot of their group. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, NAT_PUBLIC_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, struct nat_key);
	__type(value, __u32);
} nat_public SEC(".maps");

/* A flag of has_nat_rules: a rule may change the destination of an upload. */
#define RULES_DIVERT 0x02

/* Not 0 if the operator has NAT rules. A packet without a mapping may then belong to conntrack. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u32);
} has_nat_rules SEC(".maps");

#endif
