/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Packet sampling for flow export. A packet is considered once, when it leaves for the core or for a subscriber, with
 * the addresses that it has on the subscriber's side. While sampling is off, it costs one read.
 */
#ifndef TANDEM_SAMPLING_H
#define TANDEM_SAMPLING_H

#include "capture.h"
#include "routes.h"

#define SAMPLE_HEAD_BYTES 76 /* an IPv4 header with all options, and TCP's flags */
#define SAMPLE_RING_BYTES (1 << 19) /* about 5,000 samples, which bounds the daemon's work */

struct sample {
	__u32 bytes; /* of the IP packet */
	__u32 input; /* ifindex; 0 for the node's own packets */
	__u32 output;
	__u32 is_down;
	__u32 index; /* of its session */
	__u8 head[SAMPLE_HEAD_BYTES]; /* undefined beyond `bytes` */
};

struct sampler {
	__u64 missed; /* samples for which the ring buffer had no room */
	__u64 to_skip;
	struct sample sample;
};

/* One in this many packets is sampled; 0 for none. */
GLOBAL(__u32, sampling_rate);

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct sampler);
} samplers SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, SAMPLE_RING_BYTES);
} sampled_packets SEC(".maps");

/* Returns whether to sample this packet. The gaps are random, or periodic traffic could always fall between them. */
__noinline int count_for_sample(__u32 rate)
{
	struct sampler *sampler = only_entry(&samplers);
	__u32 gaps = 2 * rate - 1;

	/*
	 * The counter wraps when it runs out, which makes the sample due. A gap that is too long for this rate is left
	 * from a former rate, and ends too.
	 */
	if (!sampler || --sampler->to_skip < gaps)
		return false;
	sampler->to_skip = bpf_get_prandom_u32() % gaps;
	return true;
}

static __always_inline bool is_sample_due(void)
{
	__u32 rate = *(volatile __u32 *)&sampling_rate;

	return rate && count_for_sample(rate);
}

static __always_inline __u64 last_sampled_byte(__u32 bytes)
{
	return last_byte(bytes < SAMPLE_HEAD_BYTES ? bytes : SAMPLE_HEAD_BYTES);
}

static __always_inline void submit_sample(struct sampler *sampler, __u32 bytes, __u32 input, __u32 output, bool is_down)
{
	sampler->sample.bytes = bytes;
	sampler->sample.input = input;
	sampler->sample.output = output;
	sampler->sample.is_down = is_down;
	if (bpf_ringbuf_output(&sampled_packets, &sampler->sample, sizeof(sampler->sample), BPF_RB_NO_WAKEUP))
		sampler->missed++;
}

/* Samples the packet after a plain Ethernet header. `to_core` is its core port, or CORE_PORTS_MAX for a download. */
static __noinline int sample_xdp(struct xdp_md *ctx, __u32 index, __u32 bytes, __u32 access_port, __u32 to_core)
{
	__u32 access = access_device(access_port), device;
	struct sampler *sampler = only_entry(&samplers);
	bool is_down = to_core >= CORE_PORTS_MAX;
	__u64 last = last_sampled_byte(bytes);

	if (!sampler || !access || last >= SAMPLE_HEAD_BYTES ||
	    bpf_xdp_load_bytes(ctx, ETH_HLEN, sampler->sample.head, last + 1))
		return 0;
	sampler->sample.index = index;
	/* A bond's member counts as the first core port. */
	device = core_device(is_down ? (__u32)core_port(ctx->ingress_ifindex) : to_core);
	submit_sample(sampler, bytes, is_down ? device : access, is_down ? access : device, is_down);
	return 0;
}

static __noinline int sample_skb(struct __sk_buff *skb, __u32 index, __u32 bytes, __u32 output, bool is_down)
{
	struct sampler *sampler = only_entry(&samplers);
	__u64 last = last_sampled_byte(bytes);

	if (!sampler || last >= SAMPLE_HEAD_BYTES || bpf_skb_load_bytes(skb, ETH_HLEN, sampler->sample.head, last + 1))
		return 0;
	sampler->sample.index = index;
	submit_sample(sampler, bytes, skb->ingress_ifindex, output, is_down);
	return 0;
}

#endif
