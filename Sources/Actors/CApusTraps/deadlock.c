#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#if defined(__linux__)
#include <dirent.h>
#include <fcntl.h>
#include <semaphore.h>
#include <sys/syscall.h>
#endif

/// The time that the process has to record the trap and commit after a deadlock is detected.
enum { deadlock_seconds = 8 };

static atomic_ulong trap_total;
static atomic_bool is_deadlocked;

static void say(const char *line) {
    ssize_t written = write(STDERR_FILENO, line, strlen(line));
    (void)written;
}

static void on_deadline(int signal) {
    // The default action is not sufficient, because PID 1 in a container ignores such signals.
    apus_traps_end_process(signal);
}

void apus_process_set_deadline(unsigned seconds) {
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = on_deadline;
    action.sa_flags = SA_NODEFER;
    sigaction(SIGALRM, &action, NULL);
    unsigned earlier = alarm(seconds);
    if (earlier > 0 && earlier < seconds) alarm(earlier);
}

void apus_process_await_deadline(void) {
    // Every other thread may have the signal blocked.
    sigset_t others;
    sigfillset(&others);
    sigdelset(&others, SIGALRM);
    for (;;) sigsuspend(&others);
}

void apus_process_flush_output(void) {
    if (ftrylockfile(stdout) != 0) return;
    fflush(stdout);
    funlockfile(stdout);
}

void apus_process_buffer_lines(void) {
    // The program may have printed already. glibc and Darwin then reset the stream if it gets a new buffer.
    static char buffer[BUFSIZ];
    fflush(stdout);
    setvbuf(stdout, buffer, _IOLBF, sizeof(buffer));
}

uint64_t apus_traps_count(void) { return atomic_load(&trap_total); }

bool apus_shards_are_deadlocked(void) { return atomic_load(&is_deadlocked); }

void apus_shards_declare_deadlock(void) {
    if (atomic_exchange(&is_deadlocked, true)) return;
    apus_process_set_deadline(deadlock_seconds);
    apus_traps_ring();
    // Bypass the logger, because the trapped thread may hold its lock.
    say("apus: a thread is blocked, probably on a lock that trapped code still holds; "
        "exiting so that the node can be restarted\n");
}

#if defined(__linux__)
/// From futex(2), and the largest thread ID from proc(5).
enum { futex_wait = 0, futex_lock_pi = 6, futex_lock_pi2 = 13, futex_command_mask = 0x7F };
enum { futex_owner_mask = 0x3FFFFFFF, thread_id_limit = 1 << 22 };

/// One bit for each thread ID. Trapped threads never exit, so their IDs are not reused.
static atomic_uchar trapped_ids[thread_id_limit / 8];
static sem_t first_fault;
static atomic_bool is_monitored;

static bool has_trapped(uint32_t id) {
    return id < thread_id_limit && (atomic_load(&trapped_ids[id / 8]) >> id % 8 & 1);
}

/// The system call in which a thread is blocked; see proc_pid_syscall(5).
struct blocked_call {
    long number;
    unsigned long address, operation, value, timeout;
};

/// Returns false if the kernel does not provide the information.
static bool read_call(long thread_id, struct blocked_call *call) {
    char text[256];
    snprintf(text, sizeof text, "/proc/self/task/%ld/syscall", thread_id);
    int file = open(text, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    ssize_t count = read(file, text, sizeof text - 1);
    close(file);
    if (count <= 0) return false;
    text[count] = 0;
    int fields = sscanf(text, "%ld %lx %lx %lx %lx", &call->number, &call->address, &call->operation,
                        &call->value, &call->timeout);
    if (fields != 5) call->number = -1;
    return true;
}

static bool has_no_timeout(const struct blocked_call *call) {
    return call->number == SYS_futex && call->timeout == 0;
}

bool apus_thread_waits_indefinitely(const struct apus_actor_thread *thread) {
    struct blocked_call call;
    return !read_call(thread->system_id, &call) || has_no_timeout(&call);
}

#if defined(__GLIBC__)
/// The owner of a contended `pthread_mutex_t`, or 0 if the memory is not laid out as one.
///
/// The allocator's locks and the `Mutex` of Swift 6.4 wait in the same way but record no owner. A `Mutex` is
/// followed by its value, which may equal the ID of a trapped thread, so the other members are checked too.
static uint32_t contended_owner(const struct __pthread_mutex_s *mutex) {
    // The bits of `__kind` for the mutex type, process sharing and lock elision.
    enum { kind_mask = 0x3 | 0x80 | 0x300 };
    bool is_held = mutex->__lock == 2 && mutex->__nusers > 0 && mutex->__nusers < thread_id_limit;
    return is_held && (mutex->__kind & ~kind_mask) == 0 ? (uint32_t)mutex->__owner : 0;
}

static uint32_t glibc_mutex_owner(int memory, off_t address) {
    struct __pthread_mutex_s mutex;
    if (!apus_assumption_holds(APUS_C_MUTEX_OWNERS)) return 0;
    return pread(memory, &mutex, sizeof mutex, address) == sizeof mutex ? contended_owner(&mutex) : 0;
}

bool apus_check_mutex_owners(void) {
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&mutex);
    // A wait whose time has expired marks the mutex as contended, so the check needs no second thread.
    const struct timespec past = {0, 0};
    pthread_mutex_timedlock(&mutex, &past);
    uint32_t owner = contended_owner(&mutex.__data);
    pthread_mutex_unlock(&mutex);
    pthread_mutex_destroy(&mutex);
    return owner == (uint32_t)syscall(SYS_gettid);
}
#else
static uint32_t glibc_mutex_owner(int memory, off_t address) {
    (void)memory;
    (void)address;
    return 0;
}

bool apus_check_mutex_owners(void) { return false; }
#endif

/// The thread that owns the lock for which a call waits, or 0 if the lock does not record its owner.
static uint32_t lock_owner(const struct blocked_call *call, int memory) {
    // Read through the file, because the lock may have been freed by now.
    off_t address = (off_t)call->address;
    uint32_t word;
    switch (call->operation & futex_command_mask) {
    // The initialization of a global or a `static let`, and `Mutex` before Swift 6.4.
    case futex_lock_pi:
    case futex_lock_pi2:
        return pread(memory, &word, sizeof word, address) == sizeof word ? word & futex_owner_mask : 0;
    case futex_wait: return (uint32_t)call->value == 2 ? glibc_mutex_owner(memory, address) : 0;
    default: return 0;
    }
}

/// Whether a call waits for a lock that an abandoned thread may hold. Any thread may hold a lock without an
/// owner. An allocator lock that resembles a mutex has 0 or 1 in the owner's place.
static bool may_await_abandoned_thread(const struct blocked_call *call, uint32_t owner) {
    bool is_lock = (call->operation & futex_command_mask) == futex_wait && (uint32_t)call->value == 2;
    return is_lock && (owner <= 1 || !apus_has_normal_priority((int)owner));
}

/// The kinds of threads for whose locks other threads are waiting.
struct lock_waits {
    bool for_trapped, for_abandoned;
};

static struct lock_waits find_lock_waits(DIR *threads) {
    struct lock_waits waits = {false, false};
    int memory = open("/proc/self/mem", O_RDONLY | O_CLOEXEC);
    rewinddir(threads);
    for (struct dirent *entry; (entry = readdir(threads)) != NULL;) {
        int id = atoi(entry->d_name);
        struct blocked_call call;
        if (id <= 0 || has_trapped((uint32_t)id) || !read_call(id, &call) || !has_no_timeout(&call)) continue;
        uint32_t owner = lock_owner(&call, memory);
        waits.for_trapped |= has_trapped(owner);
        waits.for_abandoned |= apus_has_normal_priority(id) && may_await_abandoned_thread(&call, owner);
    }
    if (memory >= 0) close(memory);
    return waits;
}

/// Adjusts the priority of each thread, and returns whether any abandoned thread is running.
static bool adjust_priorities(DIR *threads, bool may_block_others) {
    bool is_any_running = false;
    rewinddir(threads);
    for (struct dirent *entry; (entry = readdir(threads)) != NULL;) {
        int id = atoi(entry->d_name);
        if (id > 0) is_any_running |= apus_adjust_priority(id, may_block_others);
    }
    return is_any_running;
}

/// Examines all threads once a second, or ten times a second while an abandoned thread runs.
static void examine_until_deadlock(void) {
    // The directory stays open, because opening it allocates, and could wait for an abandoned thread.
    DIR *threads = NULL;
    while (!apus_shards_are_deadlocked()) {
        if (threads == NULL) threads = opendir("/proc/self/task");
        bool is_urgent = false;
        if (threads != NULL) {
            struct lock_waits waits = find_lock_waits(threads);
            if (waits.for_trapped) return;
            is_urgent = adjust_priorities(threads, waits.for_abandoned);
        }
        usleep(is_urgent ? 100000 : 1000000);
    }
}

static void *monitor(void *unused) {
    (void)unused;
    pthread_setname_np(pthread_self(), "apus-deadlock");
    while (sem_wait(&first_fault) != 0) {}
    examine_until_deadlock();
    apus_shards_declare_deadlock();
    apus_process_await_deadline();
}

bool apus_monitor_wake(void) { return atomic_load(&is_monitored) && sem_post(&first_fault) == 0; }

void apus_traps_monitor(void) {
    static atomic_flag is_started = ATOMIC_FLAG_INIT;
    if (atomic_flag_test_and_set(&is_started)) return;
    sem_init(&first_fault, 0, 0);
    atomic_store(&is_monitored, true);
    pthread_t thread;
    if (pthread_create(&thread, NULL, monitor, NULL) == 0) pthread_detach(thread);
}
#else
bool apus_thread_waits_indefinitely(const struct apus_actor_thread *thread) {
    (void)thread;
    return false;
}

void apus_traps_monitor(void) {}
#endif

/// Whether the calling thread holds the lock of a stream.
static bool owns_stream(FILE *stream) {
#if defined(__GLIBC__)
    // Only the owner is read, because the meaning of the depth changed in glibc 2.37.
    const volatile struct { int state, depth; pthread_t owner; } *lock = stream->_lock;
    return lock != NULL && pthread_equal(lock->owner, pthread_self());
#else
    (void)stream;
    return false;
#endif
}

bool apus_check_stream_locks(void) {
    // Another thread may hold the locks of the standard streams.
    char byte = 0;
    FILE *stream = fmemopen(&byte, sizeof byte, "r");
    if (stream == NULL) return false;
    bool is_correct = !owns_stream(stream);
    flockfile(stream);
    flockfile(stream);
    for (int depth = 2; depth > 0; depth--) {
        is_correct &= owns_stream(stream);
        funlockfile(stream);
    }
    is_correct &= !owns_stream(stream);
    fclose(stream);
    return is_correct;
}

/// `print` calls `description` while it holds the lock of the stream, which itself is intact.
static void release_stream(FILE *stream) {
    if (!apus_assumption_holds(APUS_STREAM_LOCKS)) return;
    while (owns_stream(stream)) funlockfile(stream);
}

void apus_thread_note_trap(const struct apus_actor_thread *thread) {
    if (!thread->is_fatal) {
        release_stream(stdout);
        release_stream(stderr);
    }
    atomic_fetch_add(&trap_total, 1);
#if defined(__linux__)
    int32_t id = thread->system_id;
    if (id > 0 && id < thread_id_limit) atomic_fetch_or(&trapped_ids[id / 8], (unsigned char)(1 << id % 8));
    apus_monitor_wake();
#endif
}
