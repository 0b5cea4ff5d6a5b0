// A preloaded allocator that needs stack space while it holds a global lock. It can be compiled with signed
// return addresses, which Debian 12's C library does not use.
#include <stdatomic.h>
#include <stddef.h>

extern void *__libc_malloc(size_t size);

static atomic_flag is_locked = ATOMIC_FLAG_INIT;

__attribute__((noinline)) static void *allocate(size_t size) {
    volatile size_t scratch[64];
    scratch[0] = size;
    void *block = __libc_malloc(scratch[0]);
    scratch[0] = 0;
    return block;
}

void *malloc(size_t size) {
    while (atomic_flag_test_and_set(&is_locked)) {}
    void *block = allocate(size);
    atomic_flag_clear(&is_locked);
    return block;
}
