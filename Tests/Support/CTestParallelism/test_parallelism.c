#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

// Makes Swift Testing run one test for each processor, unless the environment chooses another number.
//
// By default, Swift Testing 6.3 starts all tests at once. Thousands of nodes would then exhaust the file
// descriptors, and each test's time limit would cover the whole run. A manifest cannot set this option, so it
// is set before `main`. `ParallelismTests` fails if a toolchain ignores the variable.
__attribute__((constructor)) static void limit_parallel_tests(void) {
    char width[24];
    snprintf(width, sizeof width, "%ld", sysconf(_SC_NPROCESSORS_ONLN));
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", width, 0);
}
