// SPDX-License-Identifier: (GPL-2.0-only OR MIT)
/*
 * Tracepoint programs, which see what becomes of a packet after the XDP and tc programs have passed it on. They count
 * what the kernel drops, and bill a shaped packet when it leaves its queue.
 *
 * Tracepoints fire for all network namespaces of the host. The programs are in an object of their own because they need
 * the kernel's BTF, without which the data plane must still load.
 */
#include <linux/bpf.h>
#include <linux/errno.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_core_read.h>

#include "counters.h"
#include "mark.h"
#include "port_counters.h"
#include "settings.h"

/* The members that are used of the kernel's types. The loader finds their offsets and values. */
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct net {
	__u64 net_cookie;
};

typedef struct {
	struct net *net;
} possible_net_t;

struct net_device {
	int ifindex;
	possible_net_t nd_net;
};

struct sk_buff {
	struct net_device *dev;
	__u8 pkt_type : 3;
	__u16 tc_index;
	int skb_iif;
	unsigned int len;
	__u32 mark;
	__be16 protocol;
	__u16 network_header;
	unsigned char *head, *data;
};
#pragma clang attribute pop

enum skb_drop_reason {
	SKB_DROP_REASON_NETFILTER_DROP,
	SKB_DROP_REASON_IP_CSUM,
	SKB_DROP_REASON_IP_INHDR,
	SKB_DROP_REASON_IP_OUTNOROUTES,
	SKB_DROP_REASON_NEIGH_FAILED,
	SKB_DROP_REASON_NEIGH_QUEUEFULL,
	SKB_DROP_REASON_TC_EGRESS,
	SKB_DROP_REASON_TC_INGRESS,
	SKB_DROP_REASON_CPU_BACKLOG,
	SKB_DROP_REASON_IP_INADDRERRORS,
	SKB_DROP_REASON_IP_INNOROUTES,
	SKB_DROP_REASON_PKT_TOO_BIG,
	SKB_DROP_REASON_FRAG_REASM_TIMEOUT,
};

#define REASON(name) bpf_core_enum_value(enum skb_drop_reason, SKB_DROP_REASON_##name)
#define is_reason(reason, name) \
	(bpf_core_enum_value_exists(enum skb_drop_reason, SKB_DROP_REASON_##name) && (reason) == REASON(name))

#define DEVICES_MAX 1024
#define NOT_COUNTED (~0u)

/* The loader sets these by name: the node's network namespace, and the IDs of the maps in steering.h. */
const volatile __u64 net_cookie = 0;
const volatile __u32 queue_ids[4] = {};

/* Interface index -> 1 for an access or core interface, and 0 for a device below one. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, DEVICES_MAX);
	__type(key, __u32);
	__type(value, __u32);
} traced_devices SEC(".maps");

/* The other object's `settings`. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, struct core);
} core_device SEC(".maps");

/*
 * The first queue ID of the instance that bills. The previous process's program stays attached until the new program
 * is, and only one of them may bill.
 */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
	__type(key, __u32);
	__type(value, __u32);
} billing_id SEC(".maps");

static __always_inline bool is_in_namespace(const struct net_device *dev)
{
	return dev->nd_net.net->net_cookie == net_cookie;
}

static __always_inline __u32 *traced(const struct net_device *dev)
{
	__u32 ifindex = dev->ifindex;

	return is_in_namespace(dev) ? bpf_map_lookup_elem(&traced_devices, &ifindex) : NULL;
}

static __always_inline bool is_steering(__u32 map_id)
{
	return map_id == queue_ids[0] || map_id == queue_ids[1] || map_id == queue_ids[2] || map_id == queue_ids[3];
}

/* Returns the counters for a mark with MARK_LEAVING. */
static __always_inline struct direction *direction_of(__u32 mark)
{
	__u32 index = mark & MARK_INDEX_MASK;
	struct counters *counters = bpf_map_lookup_elem(&session_flows, &index);

	if (!counters)
		return NULL;
	return mark & MARK_DOWN ? &counters->down : &counters->up;
}

/* (skb, dev): a qdisc passes a packet to the driver. For a bond or VLAN device this fires again for the NIC. */
SEC("tp_btf/net_dev_start_xmit")
int net_dev_start_xmit(__u64 *args)
{
	const struct sk_buff *skb = (void *)args[0];
	__u32 mark = skb->mark, *is_port, *id;
	struct direction *direction;
	struct core *settings;

	if ((mark & (MARK_LEAVING | MARK_UNBILLED)) != (MARK_LEAVING | MARK_UNBILLED))
		return 0;
	is_port = traced((void *)args[1]);
	direction = direction_of(mark);
	id = only_entry(&billing_id);
	if (!is_port || !*is_port || !direction || !id || *id != queue_ids[0])
		return 0;
	count_packet(direction, skb->tc_index);
	settings = only_entry(&core_device);
	if (settings && (settings->flags & COUNTS_PORTS))
		count_frames(((struct net_device *)args[1])->ifindex, true, skb->len, 1);
	return 0;
}

/* Whether this is a unicast IP packet that has not been passed to one of the host's own transport protocols. */
static __always_inline bool is_in_ip_layer(const struct sk_buff *skb)
{
	return (skb->protocol == bpf_htons(ETH_P_IP) || skb->protocol == bpf_htons(ETH_P_IPV6)) &&
	       BPF_CORE_READ_BITFIELD_PROBED(skb, pkt_type) == PACKET_HOST &&
	       (long)BPF_CORE_READ(skb, data) == (long)BPF_CORE_READ(skb, head) + skb->network_header;
}

/* Translates the kernel's reason for dropping a packet in transit into ours, or NOT_COUNTED. */
static __always_inline __u32 stack_reason(const struct sk_buff *skb, __u32 reason)
{
	__u32 sign = skb->mark & MARK_SIGN_MASK;

	if (is_reason(reason, NETFILTER_DROP))
		return DROP_FIREWALL;
	if (is_reason(reason, IP_INNOROUTES) || is_reason(reason, IP_OUTNOROUTES) || is_reason(reason, IP_INADDRERRORS))
		return DROP_NO_ROUTE;
	if (is_reason(reason, NEIGH_FAILED) || is_reason(reason, NEIGH_QUEUEFULL))
		return DROP_NO_NEIGHBOUR;
	if (is_reason(reason, PKT_TOO_BIG))
		return DROP_TOO_BIG;
	if (is_reason(reason, IP_INHDR) || is_reason(reason, IP_CSUM))
		return DROP_IP_HEADER;
	if (is_reason(reason, CPU_BACKLOG))
		return DROP_CPU_QUEUE_FULL;
	if (sign == MARK_SIGN || sign == MARK_SIGN_FLOW || is_reason(reason, FRAG_REASM_TIMEOUT))
		return DROP_IP_STACK;
	return is_in_ip_layer(skb) ? DROP_IP_STACK : NOT_COUNTED;
}

/* Counts a packet that a qdisc or driver has dropped. The sessions' queues are on the ports, not on the NICs below. */
static __always_inline void count_queue_drop(const struct net_device *dev, __u32 mark)
{
	struct direction *direction = direction_of(mark);
	__u32 *is_port = traced(dev);
	bool is_shaped = (mark & MARK_CLASS) && is_port && *is_port;

	count_drop(is_shaped ? DROP_SHAPED : DROP_TX_QUEUE_FULL);
	if (direction && is_shaped)
		__sync_fetch_and_add(&direction->dropped, 1);
}

/* Whether a forwarded frame has reached a NIC below a bond or VLAN device. Generic XDP sends such frames without a mark. */
static __always_inline bool is_below_port(const struct sk_buff *skb)
{
	__u32 *is_port = traced(skb->dev);

	return is_port && !*is_port && skb->dev->ifindex != skb->skb_iif &&
	       BPF_CORE_READ_BITFIELD_PROBED(skb, pkt_type) != PACKET_OUTGOING;
}

/* (skb, location, reason): the kernel drops a packet. */
SEC("tp_btf/kfree_skb")
int kfree_skb(__u64 *args)
{
	const struct sk_buff *skb = (void *)args[0];
	__u32 mark = skb->mark, reason = args[2], ifindex = skb->skb_iif;

	/* reject() has counted its packets, and a probe of the host's firewalls is nobody's traffic. */
	if (mark == MARK_REJECT || mark == MARK_FIREWALL_PROBE)
		return 0;
	/* The tc programs count their own drops. */
	if (is_reason(reason, TC_INGRESS) || is_reason(reason, TC_EGRESS))
		return 0;
	if ((mark & MARK_LEAVING) == MARK_LEAVING) {
		/* PACKET_OUTGOING is a packet socket's copy. */
		if (is_in_namespace(skb->dev) && BPF_CORE_READ_BITFIELD_PROBED(skb, pkt_type) != PACKET_OUTGOING)
			count_queue_drop(skb->dev, mark);
		return 0;
	}

	/* Of the rest, only packets that came from one of our devices count. */
	if (!is_in_namespace(skb->dev) || !bpf_map_lookup_elem(&traced_devices, &ifindex))
		return 0;
	reason = stack_reason(skb, reason);
	if (reason != NOT_COUNTED)
		count_drop(reason);
	else if (is_below_port(skb))
		count_drop(DROP_TX_QUEUE_FULL);
	return 0;
}

/* (map_id, processed, drops, to_cpu): frames are added to another CPU's queue. */
SEC("tp_btf/xdp_cpumap_enqueue")
int xdp_cpumap_enqueue(__u64 *args)
{
	if ((__u32)args[2] && is_steering(args[0]))
		count_drops(DROP_CPU_QUEUE_FULL, (__u32)args[2]);
	return 0;
}

/* (map_id, processed, drops, sched, stats): that CPU has handled a batch, and found no memory for some frames. */
SEC("tp_btf/xdp_cpumap_kthread")
int xdp_cpumap_kthread(__u64 *args)
{
	if ((__u32)args[2] && is_steering(args[0]))
		count_drops(DROP_NO_ROOM, (__u32)args[2]);
	return 0;
}

/* (dev, xdp, target, error, map_type, map_id, index): a redirect is refused. */
SEC("tp_btf/xdp_redirect_err")
int xdp_redirect_err(__u64 *args)
{
	/* In generic mode, a full queue shows here and in xdp_cpumap_enqueue. */
	if (traced((void *)args[0]) && !((int)args[3] == -ENOSPC && is_steering(args[5])))
		count_drop(DROP_REDIRECT_FAILED);
	return 0;
}

/* (from, to, sent, drops, error): redirected frames are passed to the driver. */
SEC("tp_btf/xdp_devmap_xmit")
int xdp_devmap_xmit(__u64 *args)
{
	if ((__u32)args[3] && traced((void *)args[1]))
		count_drops((int)args[4] ? DROP_REDIRECT_FAILED : DROP_TX_RING_FULL, (__u32)args[3]);
	return 0;
}

/* (dev, sent, drops, error): veth passes on the frames of XDP_TX. Other drivers report a failure as an exception. */
SEC("tp_btf/xdp_bulk_tx")
int xdp_bulk_tx(__u64 *args)
{
	if ((__u32)args[2] && traced((void *)args[0]))
		count_drops((int)args[3] ? DROP_REDIRECT_FAILED : DROP_TX_RING_FULL, (__u32)args[2]);
	return 0;
}

/* (dev, xdp, action): an action failed. Generic XDP also reports a redirect to a full ring as XDP_TX. */
SEC("tp_btf/xdp_exception")
int xdp_exception(__u64 *args)
{
	if ((__u32)args[2] == XDP_TX && traced((void *)args[0]))
		count_drop(DROP_TX_RING_FULL);
	return 0;
}

char LICENSE[] SEC("license") = "Dual MIT/GPL";
