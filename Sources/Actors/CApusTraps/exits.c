#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#if defined(__linux__)
#include <sys/syscall.h>
#endif
#include <time.h>
#include <unistd.h>

static uint64_t *volatile foreign_trap_record, *volatile exit_record;
static pid_t watched_process;

void *apus_ledger_map(const char *path, size_t size) {
    int file = open(path, O_RDWR | O_CLOEXEC);
    if (file < 0) return NULL;
    void *address = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    return address == MAP_FAILED ? NULL : address;
}

void apus_ledger_watch_process(uint64_t *foreign_trap, uint64_t *exit_call) {
    watched_process = getpid();
    foreign_trap_record = foreign_trap;
    exit_record = exit_call;
}

static void note(uint64_t *record, uint64_t mark) {
    struct timespec now;
    // A forked child shares the mapping, but its exit is not the node's.
    if (record == NULL || getpid() != watched_process || clock_gettime(CLOCK_REALTIME, &now) != 0) return;
    record[1] = mark;
    record[0] = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

void apus_ledger_note_foreign_trap(void) { note(foreign_trap_record, 0); }

#if defined(__linux__)
/// Replaces the C library's function, which runs no handlers, to record the actor that calls it.
__attribute__((noreturn)) static void record_and_exit(int status) {
    const struct apus_actor_thread *thread = apus_thread_current();
    if (thread != NULL && thread->visit != 0 && thread->marker != NULL)
        note(exit_record, apus_marker_mark(thread->marker));
    for (;;) syscall(SYS_exit_group, status);
}

__attribute__((weak, alias("record_and_exit"))) void _exit(int status);
__attribute__((weak)) void _Exit(int status) { _exit(status); }

bool apus_check_exit_replacement(void) {
    // The linker or the loader may have chosen another definition.
    void (*volatile chosen)(int) = _exit;
    return chosen == record_and_exit;
}
#endif

bool apus_read_stat(int thread_id, char text[stat_bytes]) {
    snprintf(text, stat_bytes, "/proc/self/task/%d/stat", thread_id);
    int file = open(thread_id == 0 ? "/proc/self/stat" : text, O_RDONLY | O_CLOEXEC);
    ssize_t count = file < 0 ? 0 : read(file, text, stat_bytes - 1);
    if (file >= 0) close(file);
    text[count > 0 ? count : 0] = 0;
    return count > 0;
}

struct apus_memory_use apus_memory_use_of(const struct apus_actor_thread *thread) {
    char text[stat_bytes];
    apus_read_stat(thread == NULL ? 0 : thread->system_id, text);
    // Fields 10 and 24 of proc_pid_stat(5). Field 2 is a name in parentheses, which can contain spaces.
    const char *fields = strrchr(text, ')');
    const char *format = ") %*s %*s %*s %*s %*s %*s %*s %llu %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s "
                         "%*s %llu";
    unsigned long long faults = 0, pages = 0;
    if (fields != NULL) sscanf(fields, format, &faults, &pages);
    return (struct apus_memory_use){faults, pages * (uint64_t)sysconf(_SC_PAGESIZE)};
}
