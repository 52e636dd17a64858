/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The sinks of test traffic. */

#define XDP_DROP 1
#define TC_ACT_SHOT 2

__attribute__((section("xdp"), used)) int drop_frame(void *ctx)
{
	return XDP_DROP;
}

__attribute__((section("classifier"), used)) int drop_packet(void *ctx)
{
	return TC_ACT_SHOT;
}

char LICENSE[] __attribute__((section("license"), used)) = "Dual MIT/GPL";
