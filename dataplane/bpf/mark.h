/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* The packet marks that the tc programs and nftables exchange. src/ebpf/abi.rs has those that nftables uses. */
#ifndef TANDEM_MARK_H
#define TANDEM_MARK_H

/*
 * skb->mark of a packet from a subscriber: 01 unused:2 flags:11 index:17. The two top bits distinguish our marks from
 * those of other software. Index 0 stands for the VPN endpoint.
 */
#define MARK_SIGN 0x40000000u
#define MARK_SIGN_MASK 0xc0000000u
#define MARK_UNBILLED 0x01000000u   /* to be billed when it leaves the stack, or its session's queue */
#define MARK_CLASS 0x00800000u      /* to be queued in its session's HTB class */
#define MARK_ACCEPTED 0x00400000u   /* its flow is in the flow table, so it bypasses conntrack and the rules */
#define MARK_NEW_SOURCE 0x00200000u /* that flow's source must be translated on egress */
#define MARK_CONNTRACK 0x00100000u  /* set by nftables: the flow must stay in conntrack */
#define MARK_HAIRPIN 0x00080000u    /* for a local subscriber, but to be delivered as if it came from the core */
#define MARK_RESTRICTED 0x00040000u /* from a session in the walled garden */
#define MARK_GARDEN 0x00020000u     /* set by nftables: from a host that such sessions may reach */
#define MARK_OTHER_GROUP 0x04000000u /* for another group, so the rules treat it as leaving by the core */
#define MARK_OPENED 0x08000000u     /* set by nftables: a `pass` rule names its destination */
#define MARK_INDEX_MASK 0x0001ffffu

/*
 * Signature of inbound packets that have a mapping or a flow. The mark carries the session index, because the address may be reassigned
 * before the packet leaves.
 */
#define MARK_SIGN_FLOW 0x80000000u
/* An inbound fragment that must be reassembled before its mapping can be found. No session has index 0. */
#define MARK_FRAGMENT MARK_SIGN_FLOW
/* A packet that CGNAT cannot translate. It reenters the stack, where nftables responds with an ICMP error. */
#define MARK_REJECT 0xc0000000u
/* A frame from the daemon's probe socket, which may leave an access port from the port's own address. */
#define MARK_PROBE 0xc0000001u
/* Set by nftables: a LAC's packet for the daemon, which the operator's rules do not judge. */
#define MARK_L2TP 0xc0000002u
/* A probe of the host's firewalls, which the daemon has put on an ingress (src/netfilter/probe.rs). */
#define MARK_FIREWALL_PROBE 0xc0000003u

/*
 * Signature of a subscriber's packet that has passed all checks and waits in a port's qdisc. The mark has the session
 * index, and may have MARK_CLASS, MARK_UNBILLED and MARK_DOWN. skb->tc_index has the length of the IP packet.
 */
#define MARK_LEAVING 0xe0000000u
#define MARK_DOWN 0x02000000u /* counts as the session's download */

#endif
