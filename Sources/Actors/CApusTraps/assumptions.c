// Checks the private details of the C library and the Swift runtime on which the handling of traps depends.
// Each check runs the code that uses the detail on a value whose answer is known.
#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <pthread.h>
#include <stdatomic.h>
#if defined(__linux__)
#include <sys/syscall.h>
#include <unistd.h>
#endif

static atomic_uint rejected;

void apus_assumption_reject(enum apus_assumption assumption) { atomic_fetch_or(&rejected, 1u << assumption); }

bool apus_assumption_holds(enum apus_assumption assumption) {
    return (atomic_load(&rejected) >> assumption & 1) == 0;
}

#if defined(__linux__)
bool apus_futex_names_caller(const void *futex) {
    return *(const volatile uint32_t *)futex == (uint32_t)syscall(SYS_gettid);
}

/// The function that initializes a `static let`. C programs lack it.
extern void swift_once(uint64_t *token, void (*initialize)(void *), void *context) __attribute__((weak));

struct initializer_sample {
    uint64_t token;
    bool names_owner;
};

static void inspect_token(void *context) {
    struct initializer_sample *sample = context;
    // One half of the token is the lock, and the other is the state.
    const char *token = (const char *)&sample->token;
    sample->names_owner = apus_futex_names_caller(token) || apus_futex_names_caller(token + sizeof(uint32_t));
}

static bool check_initializer_locks(void) {
    struct initializer_sample sample = {0, false};
    if (swift_once != NULL) swift_once(&sample.token, inspect_token, &sample);
    return sample.names_owner;
}
#endif

static void check_all(void) {
    if (!apus_check_abort_message()) apus_assumption_reject(APUS_ABORT_MESSAGE);
#if defined(__linux__)
    if (!apus_check_library_ranges()) apus_assumption_reject(APUS_LIBRARY_RANGES);
    if (!apus_check_stream_locks()) apus_assumption_reject(APUS_STREAM_LOCKS);
    if (!apus_check_mutex_owners()) apus_assumption_reject(APUS_C_MUTEX_OWNERS);
    if (!check_initializer_locks()) apus_assumption_reject(APUS_INITIALIZER_OWNERS);
    if (!apus_check_exit_replacement()) apus_assumption_reject(APUS_EXIT_REPLACEMENT);
    if (!apus_check_brief_demangler()) apus_assumption_reject(APUS_BRIEF_DEMANGLER);
#endif
}

void apus_assumptions_check(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, check_all);
}
