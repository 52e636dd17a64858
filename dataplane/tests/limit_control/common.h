/* SPDX-License-Identifier: (GPL-2.0-only OR MIT) */
/* Takes the place of bpf/common.h, so that the shared limits compile as a program for the host. */
#define TANDEM_COMMON_H

#include <linux/types.h>
#include <stdbool.h>
#include <stdlib.h>

#define __uint(name, value) int name
#define __type(name, type) type *name
#define SEC(name)
#define __noinline
#define bpf_get_smp_processor_id() 0
#define bpf_get_prandom_u32() ((__u32)random() << 1)

void *bpf_map_lookup_elem(const void *map, const void *key);

struct rate {
	__u64 bps, limit, guaranteed, guaranteed_shift;
};
