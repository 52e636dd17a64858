/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The policer and the traffic counters of sessions. */
#ifndef TANDEM_METER_H
#define TANDEM_METER_H

#include "common.h"

#define PEAK_BURST_NS 100000000ull

/* Results of the policer. METER_CONGESTED passes the packet, marked if its sender supports ECN (RFC 3168). */
enum { METER_PASS, METER_CONGESTED, METER_DROP };

/*
 * Generic cell rate algorithm (ITU-T I.371). The bucket is one word, so compare-and-swap replaces locking. Marking
 * begins when the backlog exceeds mark_ns, so that a sender can slow down before it loses a packet.
 */
static __always_inline int police_rate(__u64 *tat_ns, __u64 bytes, __u64 rate_bps, __u64 burst_ns, __u64 mark_ns,
				       __u64 now)
{
	__u64 cost_ns;

	if (!rate_bps)
		return METER_PASS;
	cost_ns = bytes * 8 * 1000000000ull / rate_bps;
	/* Retry on contention. After the last attempt the packet passes uncharged. */
	for (int i = 0; i < 4; i++) {
		__u64 old = *(volatile __u64 *)tat_ns;
		__u64 from = old > now ? old : now;

		if (from - now > burst_ns)
			return METER_DROP;
		if (__sync_val_compare_and_swap(tat_ns, old, from + cost_ns) == old)
			return from - now > mark_ns ? METER_CONGESTED : METER_PASS;
	}
	return METER_PASS;
}

/* The second bucket of sessions with a burst, two for each session. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2 * SESSIONS_MAX);
	__type(key, __u32);
	__type(value, __u64);
} peak_buckets SEC(".maps");

/* Polices the peak rate of a burst. */
__noinline int police_peak(__u32 bucket, __u64 bytes, __u64 peak_bps, __u64 now)
{
	__u64 *tat_ns = bpf_map_lookup_elem(&peak_buckets, &bucket);

	return tat_ns ? police_rate(tat_ns, bytes, peak_bps, PEAK_BURST_NS, PEAK_BURST_NS / 2, now) : METER_PASS;
}

/* The limits of one direction of a session. */
struct limits {
	__u64 rate_bps;
	__u64 burst_ns;
	__u32 bucket;
	__u16 peak;
	__u8 flags;
};

/* Returns the limits in a `struct up_path` or `struct down_path`. */
#define limits_of(path, is_down) \
	((struct limits){ (path)->rate_bps, (path)->burst_ns, (path)->index * 2 + (is_down), (path)->peak, (path)->flags })

/* Polices and counts a packet. With a burst, the first bucket is deep and marks only near its end. */
static __always_inline int meter(struct direction *d, struct limits limits, __u64 bytes, __u64 now)
{
	int result = METER_PASS, peak = METER_PASS;

	if (limits.flags & F_POLICE) {
		result = police_rate(&d->tat_ns, bytes, limits.rate_bps, limits.burst_ns,
				     limits.burst_ns - (limits.burst_ns >> (limits.peak ? 5 : 1)), now);
		if (limits.peak && result != METER_DROP)
			peak = police_peak(limits.bucket, bytes, limits.rate_bps * limits.peak >> 8, now);
		/* A packet above the peak rate must not use up the burst. */
		if (peak == METER_DROP && limits.rate_bps)
			__sync_fetch_and_add(&d->tat_ns, -(bytes * 8 * 1000000000ull / limits.rate_bps));
		result = peak > result ? peak : result;
	}
	if (result == METER_DROP) {
		__sync_fetch_and_add(&d->dropped, 1);
		return result;
	}
	__sync_fetch_and_add(&d->packets, 1);
	__sync_fetch_and_add(&d->bytes, bytes);
	return result;
}

#endif
