#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static uint64_t *volatile foreign_trap_time;

void *apus_ledger_map(const char *path, size_t size) {
    int file = open(path, O_RDWR | O_CLOEXEC);
    if (file < 0) return NULL;
    void *address = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    return address == MAP_FAILED ? NULL : address;
}

void apus_ledger_watch_foreign_threads(uint64_t *time) { foreign_trap_time = time; }

void apus_ledger_note_foreign_trap(void) {
    struct timespec now;
    if (foreign_trap_time == NULL || clock_gettime(CLOCK_REALTIME, &now) != 0) return;
    *foreign_trap_time = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

struct apus_memory_use apus_memory_use_of(const struct apus_guest_thread *thread) {
    char text[1024] = "/proc/self/stat";
    if (thread != NULL) snprintf(text, sizeof text, "/proc/self/task/%d/stat", thread->system_id);
    int file = open(text, O_RDONLY | O_CLOEXEC);
    ssize_t count = file < 0 ? 0 : read(file, text, sizeof text - 1);
    if (file >= 0) close(file);
    text[count > 0 ? count : 0] = 0;
    // Fields 10 and 24 of proc_pid_stat(5). Field 2 is a name in parentheses, which can contain spaces.
    const char *fields = strrchr(text, ')');
    const char *format = ") %*s %*s %*s %*s %*s %*s %*s %llu %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s "
                         "%*s %llu";
    unsigned long long faults = 0, pages = 0;
    if (fields != NULL) sscanf(fields, format, &faults, &pages);
    return (struct apus_memory_use){faults, pages * (uint64_t)sysconf(_SC_PAGESIZE)};
}
