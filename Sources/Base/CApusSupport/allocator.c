#include "allocator.h"
#include <stdlib.h>
#if defined(__GLIBC__)
#include <malloc.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <unistd.h>

static atomic_bool is_configured;

/// glibc creates up to this many arenas for each processor (mallopt(3), `M_ARENA_TEST`).
enum { arenas_per_processor = 8 };

static int clamp(size_t value, size_t low, size_t high) {
    return (int)(value < low ? low : value > high ? high : value);
}
#endif

void apus_allocator_configure(size_t retained_bytes_max) {
#if defined(__GLIBC__)
    atomic_store(&is_configured, true);
    long processors = sysconf(_SC_NPROCESSORS_ONLN);
    // The thresholds apply to each arena, and `malloc_trim` cannot release the top of a thread's arena.
    size_t share = retained_bytes_max / arenas_per_processor / (processors > 0 ? (size_t)processors : 1);
    // The lower bounds are glibc's initial values. Setting any of them disables its adaptive threshold.
    mallopt(M_MMAP_THRESHOLD, clamp(share, 128 << 10, 32 << 20));
    mallopt(M_TRIM_THRESHOLD, clamp(share, 128 << 10, 256 << 20));
    // A heap keeps this much when it shrinks. Without it, a heap grows with one `mprotect` call per page.
    mallopt(M_TOP_PAD, clamp(share / 2, 128 << 10, 60 << 20));
#else
    (void)retained_bytes_max;
#endif
}

void apus_allocator_trim(void) {
#if defined(__GLIBC__)
    if (atomic_load(&is_configured)) malloc_trim(0);
#endif
}
