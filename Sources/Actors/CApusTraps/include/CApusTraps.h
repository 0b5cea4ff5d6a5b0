#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// The state of a thread that runs user code, as visible to other threads.
///
/// A trap in user code (an overflow, an index out of range, infinite recursion) stops only the thread: it
/// blocks permanently in the signal handler, and `apus_traps_wait` returns. A trap in runtime code
/// terminates the process as usual.
struct apus_actor_thread {
    /// The shard whose executor the thread owns, or owned when it entered user code; NULL if none.
    const void *shard;
    /// The sequence number of the current call into user code; 0 in runtime code.
    uint64_t visit;
    /// The signal that stopped the thread; 0 while the thread is running. See `apus_thread_has_trapped`.
    int32_t signal;
    /// Whether the process may be corrupt and must exit as soon as the cause is recorded.
    bool is_fatal;
    int32_t system_id;
    int32_t frame_count;
    uintptr_t frames[64];
    void *signal_stack;
    uintptr_t stack_low;
    uintptr_t stack_high;
    /// The start of the stack reserve below `stack_low`, used to return from the C library; 0 if none.
    uintptr_t reserve_low;
    /// Nonzero while the thread returns from the C library. On x86-64, it counts single steps.
    uint32_t steps;
    /// The word of the exit ledger that shows whose code the thread runs; NULL if it has none.
    uint64_t *marker;
    /// The name of the hook that the thread runs, if any.
    const char *name;
    /// Whether the trapped code was isolated to a Swift actor, which then never runs another job.
    bool holds_swift_actor;
    /// The address of the `ReadClock` of a shard's thread; NULL for other threads.
    const void *read_clock;
};

/// Sets whether `apus_traps_install` may install signal handlers. Installed handlers are not removed.
void apus_traps_allow_handlers(bool allows);

/// Installs the signal handlers for traps once, if that is allowed. Returns whether they are installed.
bool apus_traps_install(void);

/// Waits until a thread traps, `apus_traps_ring` is called, or the timeout expires.
void apus_traps_wait(int milliseconds);

/// Wakes the caller of `apus_traps_wait`.
void apus_traps_ring(void);

/// Registers the calling thread to run user code. The result is valid until `apus_thread_free`.
struct apus_actor_thread *apus_thread_register(void);

/// Reserves the end of the stack, so that after a stack overflow the thread can still return from code that
/// holds a process-wide lock.
void apus_thread_keep_reserve(struct apus_actor_thread *thread);

/// Unregisters the calling thread before it exits.
void apus_thread_retire(struct apus_actor_thread *thread);

/// Frees the state of a retired thread. No other thread may still read it.
void apus_thread_free(struct apus_actor_thread *thread);

extern __thread struct apus_actor_thread *apus_thread_here __attribute__((tls_model("initial-exec")));

/// Returns the calling thread's state, or NULL if the thread is not registered.
static inline struct apus_actor_thread *apus_thread_current(void) { return apus_thread_here; }

/// Whether the calling thread owns the shard's executor and is not in user code.
static inline bool apus_thread_owns_shard(const void *shard) {
    return apus_thread_here != NULL && apus_thread_here->visit == 0 && apus_thread_here->shard == shard;
}

/// Whether a trap has stopped the thread. Check this before reading `signal`, `is_fatal` or the frames.
static inline bool apus_thread_has_trapped(const struct apus_actor_thread *thread) {
    return __atomic_load_n(&thread->signal, __ATOMIC_ACQUIRE) != 0;
}

/// Returns the calling thread's remaining stack space in bytes, or a large value if it is unknown.
static inline size_t apus_thread_stack_left(void) {
    if (apus_thread_here == NULL || apus_thread_here->stack_low == 0) return SIZE_MAX;
    uintptr_t here = (uintptr_t)__builtin_frame_address(0);
    return here > apus_thread_here->stack_low ? here - apus_thread_here->stack_low : 0;
}

/// A code address on the stack of a thread that has trapped. Index 0 is the innermost frame.
static inline uintptr_t apus_thread_frame(const struct apus_actor_thread *thread, int32_t index) {
    return thread->frames[index];
}

/// Lowers the thread's scheduling priority so that it uses only idle processor time.
void apus_thread_yield_processor(const struct apus_actor_thread *thread);

/// Releases the stack memory that infinite recursion consumed in a trapped thread.
void apus_thread_release_stack(const struct apus_actor_thread *thread);

/// Terminates the process with `signal`, as if no handler were installed.
void apus_traps_end_process(int signal);

// MARK: Self-checks

/// The private details of the C library and the Swift runtime that this module uses.
enum apus_assumption {
    APUS_ABORT_MESSAGE,
    APUS_LIBRARY_RANGES,
    APUS_STREAM_LOCKS,
    APUS_C_MUTEX_OWNERS,
    APUS_INITIALIZER_OWNERS,
    APUS_SWIFT_MUTEX_OWNERS,
    APUS_EXIT_REPLACEMENT,
    APUS_CURRENT_EXECUTOR,
    APUS_FRAME_POINTERS,
    APUS_BRIEF_DEMANGLER,
};

/// Runs the checks that need no Swift code, once. Do not call it in a signal handler.
void apus_assumptions_check(void);

/// Records that a check has failed, so that this module stops using the detail.
void apus_assumption_reject(enum apus_assumption assumption);

/// Whether no check has rejected the assumption. Safe to call in a signal handler.
bool apus_assumption_holds(enum apus_assumption assumption);

/// Whether the calling code is isolated to a Swift actor.
bool apus_thread_is_in_swift_actor(void);

#if defined(__linux__)
/// Whether a futex word contains the calling thread's ID, as an uncontended lock with an owner does.
bool apus_futex_names_caller(const void *futex);

enum { APUS_SAMPLE_FRAMES = 2 };

/// Returns how many of the innermost `APUS_SAMPLE_FRAMES` callers are the same in the chain of frame pointers
/// and in the unwind tables.
int apus_frames_matching_unwinder(void);
#endif

// MARK: Deadlocks after a trap

/// The number of threads of the process that have trapped.
uint64_t apus_traps_count(void);

/// Starts a thread that, from the first trap on, looks for threads that wait for a trapped thread's lock.
void apus_traps_monitor(void);

/// Whether the thread is in a futex wait without a timeout. True if unknown on Linux; false elsewhere.
bool apus_thread_waits_indefinitely(const struct apus_actor_thread *thread);

/// Reports a deadlock on the standard error, sets a deadline for the process, and ends `apus_traps_wait`.
void apus_shards_declare_deadlock(void);

/// Whether a deadlock was declared.
bool apus_shards_are_deadlocked(void);

/// Terminates the process within `seconds` by SIGALRM, or with status 142 if it is PID 1.
void apus_process_set_deadline(unsigned seconds);

/// Blocks until the deadline ends the process, and makes sure that one thread accepts its signal.
__attribute__((noreturn)) void apus_process_await_deadline(void);

/// Flushes the standard output, unless another thread holds its lock.
void apus_process_flush_output(void);

/// Makes the standard output write each line at once, also to a file or a pipe.
void apus_process_buffer_lines(void);

// MARK: Evidence about exits

/// The low bits of a marker, which give the state of the actor's code.
enum { APUS_CODE_RUNNING = 2, APUS_CODE_BLOCKING = 3, APUS_CODE_MASK = 3 };

/// Shows that the thread runs the code of the actor with this mark.
static inline void apus_marker_begin(const struct apus_actor_thread *thread, uint64_t mark) {
    if (thread->marker != NULL) __atomic_store_n(thread->marker, mark | APUS_CODE_RUNNING, __ATOMIC_RELAXED);
}

/// Shows that the code has returned. The mark stays, because the code may have started a detached task.
static inline void apus_marker_end(const struct apus_actor_thread *thread) {
    if (thread->marker == NULL) return;
    uint64_t mark = __atomic_load_n(thread->marker, __ATOMIC_RELAXED) & ~(uint64_t)APUS_CODE_MASK;
    __atomic_store_n(thread->marker, mark, __ATOMIC_RELAXED);
}

/// Returns the mark in a marker, without the state of the code.
static inline uint64_t apus_marker_mark(const uint64_t *marker) {
    return __atomic_load_n(marker, __ATOMIC_RELAXED) & ~(uint64_t)APUS_CODE_MASK;
}

/// Frees a marker, so that any thread can claim it. Does nothing for NULL.
static inline void apus_marker_free(uint64_t *marker) {
    if (marker != NULL) __atomic_store_n(marker, 0, __ATOMIC_RELEASE);
}

/// Sets a marker if it has the expected value, and returns whether it did.
static inline bool apus_marker_replace(uint64_t *marker, uint64_t expected, uint64_t value) {
    return __atomic_compare_exchange_n(marker, &expected, value, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
}

/// Maps a file for reading and writing. Returns NULL on failure.
void *apus_ledger_map(const char *path, size_t size);

/// Sets the records that receive the time and the mark when an unregistered thread traps, and when user code
/// calls `_exit`.
void apus_ledger_watch_process(uint64_t *foreign_trap, uint64_t *exit_call);

struct apus_memory_use {
    uint64_t page_faults;
    uint64_t resident_bytes;
};

/// Returns the counters of a thread, or of the process for NULL. They are zero on systems other than Linux.
struct apus_memory_use apus_memory_use_of(const struct apus_actor_thread *thread);

// MARK: Symbols

/// A child process that reads addresses from a socket and writes functions and lines to it.
struct apus_symbolizer {
    /// Negative if the process could not be started.
    int socket;
    int process;
};

/// The files that can contain user code.
enum apus_code_file {
    APUS_EXECUTABLE,
    /// The shared library that contains Apus, if any. Swift Build links each test target as one.
    APUS_OWN_LIBRARY,
};

/// Starts `llvm-symbolizer` or `addr2line` for a file.
struct apus_symbolizer apus_symbolizer_start(const char *tool, bool is_llvm, enum apus_code_file file);

/// Ends the process and closes its socket.
void apus_symbolizer_stop(struct apus_symbolizer symbolizer);

/// Converts a code address to an address in a file. Returns 0 for code in another file.
uintptr_t apus_symbol_file_address(uintptr_t address, enum apus_code_file file);

/// Writes the exported symbol at an address, or else its file and offset.
void apus_symbol_describe(uintptr_t address, char *text, size_t size);

/// Returns the readable form of a symbol, which the caller frees, or NULL if the symbol is not mangled.
char *apus_symbol_demangle(const char *name);
