// The functions in this file replace those of the C library for the whole program, including SQLite.
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include "disk_model.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/// The largest single operation, in the 512-byte blocks of `getrusage`.
enum { blocks_per_operation = 512 };

static atomic_int read_latency;
static atomic_int sync_latency;
static atomic_long read_count;

void disk_model_set_latency(int read_micros, int sync_micros) {
    read_latency = read_micros;
    sync_latency = sync_micros;
}

long disk_model_read_count(void) { return read_count; }

static void wait_micros(long micros) {
    if (micros == 0) return;
    struct timespec left = {.tv_sec = micros / 1000000, .tv_nsec = micros % 1000000 * 1000};
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) continue;
}

static long blocks_read_by_thread(void) {
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? usage.ru_inblock : 0;
}

ssize_t pread(int file, void *buffer, size_t count, off_t offset) {
    if (read_latency == 0) return syscall(SYS_pread64, file, buffer, count, offset);
    long before = blocks_read_by_thread();
    ssize_t result = syscall(SYS_pread64, file, buffer, count, offset);
    long operations = (blocks_read_by_thread() - before + blocks_per_operation - 1) / blocks_per_operation;
    read_count += operations;
    wait_micros(operations * read_latency);
    return result;
}

ssize_t pread64(int file, void *buffer, size_t count, off64_t offset) {
    return pread(file, buffer, count, offset);
}

/// Counts the cached pages of a range with cachestat(2). Returns -1 before Linux 6.5.
static long cached_page_count(int file, off_t offset, size_t count) {
    enum { cachestat_call = 451 };
    uint64_t range[2] = {(uint64_t)offset, count};
    struct { uint64_t cached, dirty, writeback, evicted, recently_evicted; } pages;
    return syscall(cachestat_call, file, range, &pages, 0L) == 0 ? (long)pages.cached : -1;
}

/// Whether a range of a file has a page that is not in the page cache. It starts no read.
static int has_uncached_page(int file, off_t offset, size_t count) {
    long page_bytes = sysconf(_SC_PAGESIZE);
    off_t start = offset - offset % page_bytes;
    size_t length = (size_t)(offset - start) + count;
    long cached_count = cached_page_count(file, start, length);
    if (cached_count >= 0) return (size_t)(cached_count * page_bytes) < length;
    // A mapping costs more than the read that it examines, which lowers the results for cold data.
    char *pages = mmap(NULL, length, PROT_READ, MAP_SHARED, file, start);
    if (pages == MAP_FAILED) return 0;
    unsigned char state = 1;
    for (size_t done = 0; done < length && (state & 1); done += page_bytes) mincore(pages + done, 1, &state);
    munmap(pages, length);
    return !(state & 1);
}

// The kernel fetches the pages of a failed `RWF_NOWAIT` read, which would make the next read of them free.
ssize_t preadv2(int file, const struct iovec *parts, int part_count, off_t offset, int flags) {
    if (read_latency > 0 && (flags & RWF_NOWAIT) && has_uncached_page(file, offset, parts[0].iov_len)) {
        errno = EAGAIN;
        return -1;
    }
    return syscall(SYS_preadv2, file, parts, (long)part_count, offset, 0L, flags);
}

ssize_t preadv64v2(int file, const struct iovec *parts, int part_count, off64_t offset, int flags) {
    return preadv2(file, parts, part_count, offset, flags);
}

int fsync(int file) {
    wait_micros(sync_latency);
    return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    wait_micros(sync_latency);
    return (int)syscall(SYS_fdatasync, file);
}
