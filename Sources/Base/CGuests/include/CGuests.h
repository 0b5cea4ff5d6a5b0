#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// A thread that runs code of the node's users, and what is known of it from outside.
///
/// A trap in that code (an overflow, an index out of range, endless recursion) ends the thread and not the
/// process: the thread stays where it is for ever, inside of the signal's handler, and whoever watches it is
/// told. In the host's own code a trap ends the process, as it does without this.
struct apus_guest_thread {
    /// The shard whose seat the thread has, or had when it entered the users' code; NULL: none.
    const void *shard;
    /// The number of the visit while users' code runs; 0 in the host's own code.
    uint64_t visit;
    /// The signal that has ended the thread; 0: it goes on.
    volatile int32_t signal;
    /// The process cannot be trusted any more: it is to end as soon as it is written down why.
    volatile bool is_fatal;
    int32_t system_id;
    volatile int32_t frame_count;
    void *frames[24];
    void *signal_stack;
    uintptr_t stack_low;
    uintptr_t stack_high;
    /// The part below `stack_low` that is kept for the way out of the C library; 0: there is none.
    uintptr_t reserve_low;
    /// Steps done on that way.
    uint32_t steps;
};

/// Catches the signals of traps. What is called a second time changes nothing.
void apus_guests_install(void);

/// Waits until a thread has ended or `apus_guests_ring` is called, or for that long.
void apus_guests_wait(int milliseconds);

/// Ends the wait of `apus_guests_wait`.
void apus_guests_ring(void);

/// Makes the calling thread one that may run users' code. What it returns is never freed.
struct apus_guest_thread *apus_guest_register(void);

/// Lets the stack end earlier than it must, so that a thread that has used it up can still leave code that
/// holds a lock of the whole process.
void apus_guest_keep_reserve(struct apus_guest_thread *thread);

/// The calling thread is about to end.
void apus_guest_retire(struct apus_guest_thread *thread);

/// Frees the description of a retired thread, which nobody reads any more.
void apus_guest_free(struct apus_guest_thread *thread);

extern __thread struct apus_guest_thread *apus_guest_here __attribute__((tls_model("initial-exec")));

/// What `apus_guest_register` has returned for the calling thread; NULL: it was not called.
static inline struct apus_guest_thread *apus_guest_current(void) { return apus_guest_here; }

/// How much of its stack the calling thread has left, in bytes; much, if that is not known.
static inline size_t apus_guest_stack_left(void) {
    if (apus_guest_here == NULL || apus_guest_here->stack_low == 0) return SIZE_MAX;
    uintptr_t here = (uintptr_t)__builtin_frame_address(0);
    return here > apus_guest_here->stack_low ? here - apus_guest_here->stack_low : 0;
}

/// Writes where the trap was into `text`, innermost first: names of functions, or places in a program that
/// `addr2line` knows.
void apus_guest_describe(const struct apus_guest_thread *thread, char *text, size_t size);

/// Lets the thread have only the processor time that nobody else wants.
void apus_guest_yield_processor(const struct apus_guest_thread *thread);

/// Gives back the memory that endless recursion has used up on the stack of a thread that has trapped.
void apus_guest_release_stack(const struct apus_guest_thread *thread);

/// Ends the process by the signal that a thread has met, as if it had not been caught.
void apus_guest_end_process(int signal);
