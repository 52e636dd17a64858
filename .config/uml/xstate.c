// Lets User-Mode Linux 6.1 run on a CPU with AMX.
//
// It restores a process's vector registers from a buffer of a fixed size, but the host accepts only a whole XSAVE area,
// which AMX makes larger. This library pads the buffer. Guests do not use the registers in the padding.

#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

static long (*next_ptrace)(int, pid_t, void *, void *);
static size_t area_bytes;
// The guest kernel's stacks are too small for it, and only one of its threads restores registers at a time.
static char area[1 << 16];

__attribute__((constructor)) static void init(void)
{
	unsigned int eax, ebx, ecx, edx;

	next_ptrace = dlsym(RTLD_NEXT, "ptrace");
	if (__get_cpuid_count(0xd, 0, &eax, &ebx, &ecx, &edx) && ebx <= sizeof(area))
		area_bytes = ebx;
}

long ptrace(int request, pid_t pid, void *address, void *data)
{
	const struct iovec *given = data;
	struct iovec padded = { area, area_bytes };

	if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE || given->iov_len >= area_bytes)
		return next_ptrace(request, pid, address, data);
	memcpy(area, given->iov_base, given->iov_len);
	return next_ptrace(request, pid, address, &padded);
}
