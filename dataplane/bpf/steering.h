/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Spreads subscribers' frames across CPUs. A NIC picks the receive queue by IP addresses, and finds none behind a PPPoE
 * header or, usually, a second VLAN tag. Without this, one CPU would handle all of those frames.
 */
#ifndef TANDEM_STEERING_H
#define TANDEM_STEERING_H

#include "access.h"

#define STEERING_SLOTS 256

/* Session hash -> CPU number plus 1. All are 0 while steering is off. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, STEERING_SLOTS);
	__type(key, __u32);
	__type(value, __u32);
} steering SEC(".maps");

/* A queue for each CPU, from which a kernel thread feeds access_steered. The loader sets the size. */
struct {
	__uint(type, BPF_MAP_TYPE_CPUMAP);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct bpf_cpumap_val);
} cpu_queues SEC(".maps");

/* Queues a frame for the CPU of its session, unless that is this one. A session's frames thus stay in order. */
static __always_inline bool steer(struct xdp_md *ctx, const struct parsed *p)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	struct pppoe *pppoe = data + offset_of(p);
	struct iphdr *ip = (void *)pppoe;
	__u32 slot, *cpu;

	if (p->type == ETHERTYPE_PPPOE_SESSION && (void *)(pppoe + 1) <= end)
		slot = pppoe->sid;
	else if (p->inner && p->type == ETH_P_IP && (void *)(ip + 1) <= end)
		slot = ip->saddr ^ ip->saddr >> 16;
	else if (p->inner && p->type == ETH_P_IPV6)
		slot = p->outer ^ p->inner;
	else
		return false;
	slot = (slot ^ slot >> 8) % STEERING_SLOTS;
	cpu = bpf_map_lookup_elem(&steering, &slot);
	return cpu && *cpu && *cpu - 1 != bpf_get_smp_processor_id() &&
	       bpf_redirect_map(&cpu_queues, *cpu - 1, XDP_PASS) == XDP_REDIRECT;
}

#endif
