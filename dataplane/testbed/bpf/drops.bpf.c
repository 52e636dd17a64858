/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The sinks of test traffic. */

#define XDP_DROP 1
#define TC_ACT_STOLEN 4

__attribute__((section("xdp"), used)) int drop_frame(void *ctx)
{
	return XDP_DROP;
}

/* Frees the packet as a driver does after sending it. TC_ACT_SHOT would run the programs that trace drops. */
__attribute__((section("classifier"), used)) int drop_packet(void *ctx)
{
	return TC_ACT_STOLEN;
}

char LICENSE[] __attribute__((section("license"), used)) = "Dual MIT/GPL";
