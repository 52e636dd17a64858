/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * PPTP through CGNAT (RFC 2637). A server's GRE packets carry the call ID that the subscriber has named on the control
 * connection, so that request creates a mapping. It counts as moved from the server's tunnel_port(), which lets the
 * subscriber's own GRE packets find it. No packet's call ID is changed.
 */
#ifndef TANDEM_PPTP_H
#define TANDEM_PPTP_H

#include "nat_skb.h"

#define PPTP_COOKIE 0x1a2b3c4d
#define PPTP_OUTGOING_CALL_REQUEST 7
#define TCP_OFFSET_AT 12

/* The start of an Outgoing-Call-Request, RFC 2637 section 2.7. */
struct call_request {
	__be16 length;
	__be16 message_type;
	__be32 cookie;
	__be16 control_type;
	__be16 reserved;
	__be16 call_id;
	__be16 serial_number;
};

/*
 * Maps the call if a subscriber's IPv4 packet requests one. Returns false if a neighbour on its public address has a
 * call with that ID to that server, and would get the packets of both.
 */
static __noinline int map_call(struct __sk_buff *skb)
{
	struct call_request request;
	struct down_value *session;
	struct new_mapping *new;
	struct mapping_event *t;
	struct inside from;
	struct iphdr ip;
	__u32 l4, to;
	__be16 port;
	__u8 offset;

	if (bpf_skb_load_bytes(skb, AT_IP, &ip, sizeof(ip)) || ip.protocol != IPPROTO_TCP ||
	    (ip.frag_off & bpf_htons(IP_FRAGMENT_OFFSET)))
		return true;
	l4 = AT_IP + ip.ihl * 4;
	if (bpf_skb_load_bytes(skb, l4 + 2, &port, sizeof(port)) || port != bpf_htons(PORT_PPTP))
		return true;
	if (bpf_skb_load_bytes(skb, l4 + TCP_OFFSET_AT, &offset, sizeof(offset)) ||
	    bpf_skb_load_bytes(skb, l4 + (offset >> 4) * 4, &request, sizeof(request)) ||
	    request.cookie != bpf_htonl(PPTP_COOKIE) || request.control_type != bpf_htons(PPTP_OUTGOING_CALL_REQUEST))
		return true;

	session = bpf_map_lookup_elem(&sessions_down, &ip.saddr);
	new = per_cpu(CPU_MAPPING, struct new_mapping);
	if (!session || !session->block.size || !new || is_nat_exempt(ip.daddr))
		return true;
	t = &new->event;
	*t = (struct mapping_event){};
	t->outside.address = session->block.public;
	t->outside.port = to = call_port(ip.daddr, request.call_id);
	t->outside.protocol = IPPROTO_GRE;
	t->mapping.address = ip.saddr;
	t->mapping.port = tunnel_port(ip.daddr);
	t->mapping.state = FLOW_OPEN;
	t->mapping.flags = M_MOVED;
	t->mapping.session = session->block.session;
	t->mapping.synced = t->mapping.seen = now_tick();
	t->mapping.remote = ip.daddr;
	if (!claim(t, PORT_FREE))
		return false;

	from = (struct inside){ t->mapping.address, t->mapping.port, IPPROTO_GRE, 0 };
	bpf_map_update_elem(&moved, &from, &to, BPF_ANY);
	bpf_ringbuf_output(&told, t, sizeof(*t), BPF_RB_NO_WAKEUP);
	return true;
}

#endif
