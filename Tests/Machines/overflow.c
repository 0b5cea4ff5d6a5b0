// Overflows a thread's stack with a recursion that allocates. The trap must be contained, and the allocator
// must remain usable. The argument shifts the stack, which moves the overflow to another instruction.
#include "CApusTraps.h"
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/// Replaces the Swift runtime's function, which this program does not link.
char *swift_demangle(void) { return NULL; }

static struct apus_actor_thread *_Atomic trapping_thread;
static void *volatile sink;

__attribute__((noinline)) static void recurse(void) {
    sink = malloc(2000);
    if (sink != NULL) recurse();
    sink = NULL;
}

static void *run_user_code(void *shift) {
    struct apus_actor_thread *thread = apus_thread_register();
    apus_thread_keep_reserve(thread);
    atomic_store(&trapping_thread, thread);
    sink = __builtin_alloca((size_t)shift);
    thread->visit = 1;
    recurse();
    return NULL;
}

int main(int count, char **arguments) {
    if (count != 2 || !apus_traps_install()) return 2;
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, 576 << 10);
    pthread_t handle;
    pthread_create(&handle, &attributes, run_user_code, (void *)strtoul(arguments[1], NULL, 10));
    apus_traps_wait(-1);
    const struct apus_actor_thread *thread = atomic_load(&trapping_thread);
    if (!apus_thread_has_trapped(thread) || thread->signal != SIGSEGV || thread->is_fatal) {
        dprintf(STDERR_FILENO, "the stack overflow was not contained\n");
        _exit(1);
    }
    // These calls block if the thread still holds a lock of the allocator.
    sink = malloc(2000);
    malloc_trim(0);
    _exit(0);
}
