/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Selects a session's HTB class. A port has one HTB tree, or one for each of several transmit queues (src/qos/trees.rs). */
#ifndef TANDEM_QUEUES_H
#define TANDEM_QUEUES_H

#include "common.h"

#define SINGLE_TREE 1
#define FIRST_TREE 0xffe0

/* Interface index -> its number of trees, a power of two. A port with a single tree may be absent. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u32);
} htb_trees SEC(".maps");

/* Directs a packet that leaves `device` to the class of the session at `index`. No session has index 0. */
static __always_inline void set_class(struct __sk_buff *skb, __u32 device, __u32 index)
{
	__u32 *trees = index ? bpf_map_lookup_elem(&htb_trees, &device) : NULL;
	__u32 tree;

	if (!trees || *trees == 1) {
		skb->priority = index ? SINGLE_TREE << 16 | index : 0;
		return;
	}
	/* mqprio selects the transmit queue by the priority's low bits. A bond uses the recorded queue instead. */
	tree = index & (*trees - 1);
	skb->priority = (FIRST_TREE + tree) << 16 | index;
	skb->queue_mapping = tree + 1;
}

#endif
