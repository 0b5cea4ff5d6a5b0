// A preloaded library that makes a process see 32 processors.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>
#include <unistd.h>

enum { processor_count = 32 };

long sysconf(int name) {
    if (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF) return processor_count;
    long (*original)(int) = (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
    return original(name);
}

int sched_getaffinity(pid_t process, size_t size, cpu_set_t *processors) {
    (void)process;
    CPU_ZERO_S(size, processors);
    for (int index = 0; index < processor_count; index++) CPU_SET_S(index, size, processors);
    return 0;
}

int pthread_getaffinity_np(pthread_t thread, size_t size, cpu_set_t *processors) {
    (void)thread;
    return sched_getaffinity(0, size, processors);
}
