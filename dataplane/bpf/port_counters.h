/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Counts all frames of the ports. A driver's own counters may or may not include those that XDP forwards. */
#ifndef TANDEM_PORT_COUNTERS_H
#define TANDEM_PORT_COUNTERS_H

#include "counters.h"

struct port_counters {
	__u64 bytes[2]; /* received and sent */
	__u64 packets[2];
};

/* By interface index. It has the ports and the devices below them while they are counted, and is empty otherwise. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_HASH);
	__uint(max_entries, 1024);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct port_counters);
} port_counters SEC(".maps");

__noinline int count_frames(__u32 ifindex, __u32 is_sent, __u32 bytes, __u32 packets)
{
	struct port_counters *counters = bpf_map_lookup_elem(&port_counters, &ifindex);

	if (counters) {
		counters->bytes[is_sent & 1] += bytes;
		counters->packets[is_sent & 1] += packets;
	}
	return 0;
}

#endif
