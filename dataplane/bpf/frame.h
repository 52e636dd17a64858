/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Encapsulation towards subscribers: Ethernet, up to two VLAN tags, PPPoE. */
#ifndef TANDEM_FRAME_H
#define TANDEM_FRAME_H

#include "common.h"

#define ETHERTYPE_PPPOE_SESSION 0x8864
#define PPP_IPV4 0x0021
#define PPP_IPV6 0x0057
#define PPPOE_VERSION_TYPE 0x11

#define TAG_LEN 4
#define TYPE_LEN 2
#define PPPOE_LEN 8 /* PPPoE header and PPP protocol, RFC 2516 section 4 */
#define PPPOE_MTU 1492 /* over standard Ethernet */
#define FRAME_LEN_MAX (sizeof(struct ethhdr) + 2 * TAG_LEN + PPPOE_LEN)

static __always_inline bool is_pppoe(const struct down_path *session)
{
	return session->sid;
}

/* Whether the subscriber speaks PPP, so that its hosts may not know the session's MTU. */
static __always_inline bool is_ppp(const struct down_path *session)
{
	return is_pppoe(session);
}

/* Returns the bytes that a session's encapsulation adds to an Ethernet header. */
static __always_inline __u32 encap_len(const struct down_path *session)
{
	return (session->outer ? TAG_LEN : 0) + (session->inner ? TAG_LEN : 0) +
	       (is_pppoe(session) ? PPPOE_LEN : 0);
}

/* Writes the headers into space reserved before the packet; false if the buffer is too short. */
static __always_inline bool put_frame(void *data, void *end, const struct down_path *session,
				      const struct group *group, __be16 type, __u32 bytes)
{
	struct ethhdr *eth = data;
	__be16 *at = data + 2 * ETH_ALEN;

	if (data + FRAME_LEN_MAX > end)
		return false;
	copy_mac(eth->h_dest, session->mac);
	copy_mac(eth->h_source, group->vmac);
	if (session->outer) {
		*at++ = bpf_htons(session->flags & F_S_TAG ? ETH_P_8021AD : ETH_P_8021Q);
		*at++ = bpf_htons(session->outer);
	}
	if (session->inner) {
		*at++ = bpf_htons(ETH_P_8021Q);
		*at++ = bpf_htons(session->inner);
	}
	if (!is_pppoe(session)) {
		*at = type;
		return true;
	}
	*at++ = bpf_htons(ETHERTYPE_PPPOE_SESSION);
	*at++ = bpf_htons(PPPOE_VERSION_TYPE << 8);
	*at++ = bpf_htons(session->sid);
	*at++ = bpf_htons(bytes + TYPE_LEN);
	*at = bpf_htons(type == bpf_htons(ETH_P_IPV6) ? PPP_IPV6 : PPP_IPV4);
	return true;
}

#endif
