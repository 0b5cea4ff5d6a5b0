// Reports synchronization inside the Swift runtime to Thread Sanitizer on Linux. The runtime is not
// instrumented, so without this library, correct uses of mutexes and continuations appear as races.
//
//     clang -O1 -shared -fPIC sanitizer-annotations.c -o annotations.so
//     LD_PRELOAD=$PWD/annotations.so PROGRAM
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>

#define SWIFT_CALL __attribute__((swiftcall))
#define SWIFT_SELF __attribute__((swift_context))
#define MUTEX_METHOD(suffix) "$s15Synchronization12_MutexHandleV" suffix
#define LOCK_SYMBOL MUTEX_METHOD("9_lockSlowyys6UInt32VF")
#define TRY_LOCK_SYMBOL MUTEX_METHOD("12_tryLockSlowSbyF")
#define UNLOCK_SYMBOL MUTEX_METHOD("11_unlockSlowyyF")

/// Evaluates to the runtime's own version of a function that this library replaces.
#define ORIGINAL(function, symbol) \
    ({ \
        static void *_Atomic address; \
        if (!address) address = dlsym(RTLD_NEXT, symbol); \
        (__typeof__(function) *)(void *)address; \
    })

// The symbols are weak, because child processes without the sanitizer also load this library.
__attribute__((weak)) void __tsan_acquire(void *object);
__attribute__((weak)) void __tsan_release(void *object);
__attribute__((weak)) SWIFT_CALL void *swift_task_getCurrent(void);

static void acquire(void *object) {
    if (__tsan_acquire && object) __tsan_acquire(object);
}

// A mutex is inlined into instrumented code, except for these paths under contention.
SWIFT_CALL void contended_lock(uint32_t thread, SWIFT_SELF void *mutex) __asm__(LOCK_SYMBOL);
SWIFT_CALL bool contended_try_lock(SWIFT_SELF void *mutex) __asm__(TRY_LOCK_SYMBOL);
SWIFT_CALL void contended_unlock(SWIFT_SELF void *mutex) __asm__(UNLOCK_SYMBOL);

SWIFT_CALL void contended_lock(uint32_t thread, SWIFT_SELF void *mutex) {
    ORIGINAL(contended_lock, LOCK_SYMBOL)(thread, mutex);
    acquire(mutex);
}

SWIFT_CALL bool contended_try_lock(SWIFT_SELF void *mutex) {
    bool is_locked = ORIGINAL(contended_try_lock, TRY_LOCK_SYMBOL)(mutex);
    if (is_locked) acquire(mutex);
    return is_locked;
}

SWIFT_CALL void contended_unlock(SWIFT_SELF void *mutex) {
    if (__tsan_release) __tsan_release(mutex);
    ORIGINAL(contended_unlock, UNLOCK_SYMBOL)(mutex);
}

// Resuming a continuation releases its task. If the task has not suspended yet, no acquisition follows.
__attribute__((swiftasynccall)) void swift_continuation_await(void *context) {
    __auto_type original = ORIGINAL(swift_continuation_await, "swift_continuation_await");
    acquire(swift_task_getCurrent());
    return original(context);
}

// The wait of a checked continuation cannot be intercepted. This is the first call after it.
SWIFT_CALL void swift_task_dealloc(void *frame) {
    acquire(swift_task_getCurrent());
    ORIGINAL(swift_task_dealloc, "swift_task_dealloc")(frame);
}
