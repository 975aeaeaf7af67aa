// Lets User-mode Linux 6.1 run on a CPU with AMX. The harness loads this library with LD_PRELOAD.
//
// That kernel restores a process's vector registers from a buffer that ends after the AVX-512 state. The host accepts
// only its own, larger size, so the guest's first process is killed. This ptrace() pads the buffer with zeros. No
// state is lost, because a process can use AMX only with a permission that the guest cannot request.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*libc_ptrace)(int, ...);

// The guest kernel's stacks are small, and only one of its threads calls ptrace().
static char padded[1 << 16];
static size_t host_size;

__attribute__((constructor)) static void find_libc_ptrace(void) {
    libc_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, int pid, void *address, void *data) {
    if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE) {
        return libc_ptrace(request, pid, address, data);
    }
    if (host_size == 0) {
        struct iovec probe = {padded, sizeof padded};
        if (libc_ptrace(PTRACE_GETREGSET, pid, address, &probe) < 0) {
            return -1;
        }
        host_size = probe.iov_len;
        memset(padded, 0, sizeof padded);
    }
    const struct iovec *given = data;
    if (given->iov_len >= host_size) {
        return libc_ptrace(request, pid, address, data);
    }
    memcpy(padded, given->iov_base, given->iov_len);
    struct iovec whole = {padded, host_size};
    return libc_ptrace(request, pid, address, &whole);
}
