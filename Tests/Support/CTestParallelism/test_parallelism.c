#define _GNU_SOURCE
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

// A container can see many more processors than its quota allows it to use.
enum { parallel_tests_max = 4 };

static long processor_count(void) {
#ifdef __linux__
    cpu_set_t allowed;
    if (sched_getaffinity(0, sizeof allowed, &allowed) == 0) return CPU_COUNT(&allowed);
#endif
    return sysconf(_SC_NPROCESSORS_ONLN);
}

// Makes Swift Testing run one test for each processor, unless the environment chooses another number.
//
// By default, Swift Testing 6.3 starts all tests at once. Thousands of nodes would then exhaust the file
// descriptors, and each test's time limit would cover the whole run. A manifest cannot set this option, so it
// is set before `main`. `ParallelismTests` fails if a toolchain ignores the variable.
__attribute__((constructor)) static void limit_parallel_tests(void) {
    long count = processor_count();
    if (count > parallel_tests_max) count = parallel_tests_max;
    char width[24];
    snprintf(width, sizeof width, "%ld", count);
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", width, 0);
}
