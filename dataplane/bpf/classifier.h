/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/*
 * Rule classifier: tells whether any firewall or NAT rule could match the first packet of a flow. If none can, XDP
 * accepts the flow without nftables.
 *
 * Each rule has a bit. For each field of the packet, a longest-prefix lookup yields the rules that allow its value, and
 * a rule can match only if all five have its bit. src/flows/classifier.rs fills the map.
 */
#ifndef TANDEM_CLASSIFIER_H
#define TANDEM_CLASSIFIER_H

#include "flow_table.h"

#define CLASSIFIER_MAX 65536
#define RULE_WORDS 48

enum { FIELD_KIND, FIELD_SOURCE, FIELD_DESTINATION, FIELD_SOURCE_PORT, FIELD_DESTINATION_PORT };

struct field {
	__u32 prefix_len;
	__u32 field;
	struct in6_addr value; /* shorter values are left-aligned */
};

struct rule_bits {
	__u64 words[RULE_WORDS];
};

/* Not pinned: it is empty until this process has loaded its rules, and then every packet may match. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, CLASSIFIER_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct field);
	__type(value, struct rule_bits);
} rule_fields SEC(".maps");

static __always_inline struct rule_bits *rules_for(struct field *key, __u32 field)
{
	key->field = field;
	return bpf_map_lookup_elem(&rule_fields, key);
}

__noinline int may_match(const struct flow_packet *p)
{
	struct rule_bits *kind, *source, *destination, *source_port, *destination_port;
	struct field key = { .prefix_len = 32 + 128 };
	__u64 any = 0;

	if (!p)
		return true;

	/* Packets are sampled only while there are no rules. */
	if (p->is_sampled)
		return false;
	key.value.in6_u.u6_addr8[0] = p->tuple.protocol;
	key.value.in6_u.u6_addr8[1] = !!p->is_up << 1 | !!p->tuple.is_ipv6;
	kind = rules_for(&key, FIELD_KIND);

	/* A lookup fails until the daemon has loaded its rules. The classifier may err only towards nftables. */
	if (!kind)
		return true;
	key.value.in6_u.u6_addr16[0] = p->tuple.source_port;
	source_port = rules_for(&key, FIELD_SOURCE_PORT);
	key.value.in6_u.u6_addr16[0] = p->tuple.destination_port;
	destination_port = rules_for(&key, FIELD_DESTINATION_PORT);
	key.value = p->tuple.source;
	source = rules_for(&key, FIELD_SOURCE);
	key.value = p->tuple.destination;
	destination = rules_for(&key, FIELD_DESTINATION);
	if (!source || !destination || !source_port || !destination_port)
		return true;

	for (int i = 0; i < RULE_WORDS; i++)
		if (kind->words[i])
			any |= kind->words[i] & source->words[i] & destination->words[i] & source_port->words[i] &
			       destination_port->words[i];
	return any != 0;
}

#endif
