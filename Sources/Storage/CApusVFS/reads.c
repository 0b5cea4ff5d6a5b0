#define _GNU_SOURCE
#include "reads.h"
#include <errno.h>
#include <sqlite3.h>
#include <stddef.h>
#include <sys/uio.h>
#include <time.h>
#if defined(RWF_NOWAIT)
#include <sys/vfs.h>
#endif

static __thread enum { unrestricted, restricted, missed } mode;

void apus_cached_reads_begin(void) { mode = restricted; }

bool apus_cached_reads_end(void) {
    bool is_cached = mode != missed;
    mode = unrestricted;
    return is_cached;
}

bool apus_cached_reads_reject_wait(void) {
    if (mode == unrestricted) return false;
    mode = missed;
    return true;
}

bool apus_cached_reads_have_missed(void) { return mode == missed; }

typedef struct {
    /// The total of all waits. During a wait, its start time is subtracted, which makes the value negative.
    /// One word thus gives other threads a consistent reading.
    int64_t total_nanos;
    /// The start time of the wait in progress, or 0.
    int64_t start_nanos;
} read_clock;

static __thread read_clock own_clock;

static int64_t now_nanos(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

const void *apus_read_clock_current(void) { return &own_clock; }

void apus_read_clock_start(void) {
    int64_t now = now_nanos();
    __atomic_store_n(&own_clock.total_nanos, own_clock.total_nanos - now, __ATOMIC_RELAXED);
    __atomic_store_n(&own_clock.start_nanos, now, __ATOMIC_RELAXED);
}

void apus_read_clock_stop(void) {
    __atomic_store_n(&own_clock.total_nanos, own_clock.total_nanos + now_nanos(), __ATOMIC_RELAXED);
    __atomic_store_n(&own_clock.start_nanos, 0, __ATOMIC_RELAXED);
}

uint64_t apus_read_clock_micros(const void *clock) {
    int64_t nanos = __atomic_load_n(&((const read_clock *)clock)->total_nanos, __ATOMIC_RELAXED);
    if (nanos < 0) nanos += now_nanos();
    return (uint64_t)nanos / 1000;
}

uint64_t apus_read_clock_pending_micros(const void *clock) {
    int64_t start = __atomic_load_n(&((const read_clock *)clock)->start_nanos, __ATOMIC_RELAXED);
    return start == 0 ? 0 : (uint64_t)(now_nanos() - start) / 1000;
}

typedef ssize_t (*pread_call)(int descriptor, void *into, size_t count, off_t offset);

/// The system call that `read_in_mode` has replaced; NULL if it is not installed.
static pread_call blocking_read;

#if defined(RWF_NOWAIT)
/// Whether a file is on tmpfs, which has no disk and rejects `RWF_NOWAIT`.
static bool is_in_memory(int descriptor) {
    const long tmpfs_magic = 0x01021994;
    struct statfs status;
    return fstatfs(descriptor, &status) == 0 && status.f_type == tmpfs_magic;
}

static ssize_t read_in_mode(int descriptor, void *into, size_t count, off_t offset) {
    if (mode == unrestricted) return blocking_read(descriptor, into, count, offset);
    struct iovec buffer = {.iov_base = into, .iov_len = count};
    ssize_t result = preadv2(descriptor, &buffer, 1, offset, RWF_NOWAIT);
    if (result == (ssize_t)count) return result;
    if (result < 0 && errno == EOPNOTSUPP && is_in_memory(descriptor)) {
        return blocking_read(descriptor, into, count, offset);
    }
    // Only a blocking read can tell a partly cached range from a truncated file or a faulty disk.
    mode = missed;
    errno = EAGAIN;
    return -1;
}

// SQLite does not expose its descriptors, and closing a second descriptor of a file would release SQLite's
// locks. Its table of system calls is therefore the only place for the flag.
void apus_reads_install(void) {
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");
    if (!vfs || vfs->iVersion < 3 || !vfs->xGetSystemCall || !vfs->xSetSystemCall) return;
    const char *name = vfs->xGetSystemCall(vfs, "pread") ? "pread" : "pread64";
    blocking_read = (pread_call)vfs->xGetSystemCall(vfs, name);
    if (!blocking_read) return;
    // Another thread may be reading, and must see `blocking_read` before it sees the replacement.
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
    if (vfs->xSetSystemCall(vfs, name, (sqlite3_syscall_ptr)read_in_mode) != SQLITE_OK) blocking_read = NULL;
}
#else
void apus_reads_install(void) {}
#endif

int apus_read_file(void *file, void *into, int count, int64_t offset) {
    if (!blocking_read && apus_cached_reads_reject_wait()) return SQLITE_IOERR_READ;
    apus_read_clock_start();
    int code = ((sqlite3_file *)file)->pMethods->xRead(file, into, count, offset);
    apus_read_clock_stop();
    return code;
}
