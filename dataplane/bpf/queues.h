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

/* Returns the length of the IP packet after a plain Ethernet header, without the frame's padding. */
static __always_inline __u32 ip_bytes(struct __sk_buff *skb)
{
	__u32 bytes = skb->len - ETH_HLEN, stated;
	__be16 words[3];

	if (skb->gso_size || bpf_skb_load_bytes(skb, ETH_HLEN, words, sizeof(words)))
		return bytes;
	stated = bpf_ntohs(words[0]) >> 12 == 6 ? sizeof(struct ipv6hdr) + bpf_ntohs(words[2]) : bpf_ntohs(words[1]);
	return stated < bytes ? stated : bytes;
}

/* Passes a subscriber's packet to the qdisc of `device`. `mark` has its session index and the flags of MARK_LEAVING. */
static __always_inline void enqueue(struct __sk_buff *skb, __u32 device, __u32 mark, __u32 bytes)
{
	set_class(skb, device, mark & MARK_CLASS ? mark & MARK_INDEX_MASK : 0);
	skb->mark = MARK_LEAVING | mark;
	/* When a program returns TC_ACT_OK, the hook overwrites tc_index with tc_classid. */
	skb->tc_index = skb->tc_classid = bytes;
}

/* Passes a frame from a virtual MAC while its fence is open. Another program may have called enqueue() for it. */
static __always_inline int pass_fenced(struct __sk_buff *skb, __u32 slot)
{
	skb->tc_classid = skb->tc_index;
	return fence_open(slot) ? TC_ACT_OK : drop_tc(DROP_FENCE_SHUT);
}

static __always_inline void count_skb(struct __sk_buff *skb, bool is_sent)
{
	if (is_set(COUNTS_PORTS))
		count_frames(skb->ifindex, is_sent, skb->len, skb->gso_segs ? skb->gso_segs : 1);
}

/* Counts a frame that an egress program passes. A frame that its queue may yet drop is left to trace.bpf.c. */
static __always_inline int count_sent(struct __sk_buff *skb, int verdict)
{
	if (verdict == TC_ACT_OK && (skb->mark & (MARK_LEAVING | MARK_UNBILLED)) != (MARK_LEAVING | MARK_UNBILLED))
		count_skb(skb, true);
	return verdict;
}

#endif
