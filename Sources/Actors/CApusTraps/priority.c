// Lowers the priority of abandoned threads (D57). A new thread inherits its creator's nice value, and a
// process needs CAP_SYS_NICE or RLIMIT_NICE to undo that. A thread is therefore lowered only if it computes.
//
// The policy SCHED_BATCH marks abandoned threads and their descendants, and needs no privilege to undo. Only
// an abandoned thread has its own ID in its name.
//
// The allocator's locks have no priority inheritance. On a busy machine, a lowered thread can hold one for
// seconds, and stall the node until the cluster declares it down. Abandoned threads therefore regain their
// priority while another thread waits for a lock that they may hold.
#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"

#if defined(__linux__)
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

enum { lowest_priority = 19 };
static const struct sched_param no_parameters;

void apus_thread_yield_processor(const struct apus_actor_thread *thread) {
    const int id = thread->system_id;
    char text[64];
    snprintf(text, sizeof text, "/proc/self/task/%d/comm", id);
    int file = open(text, O_WRONLY | O_CLOEXEC);
    bool is_named = write(file, text, (size_t)snprintf(text, sizeof text, "abandon-%d", id)) > 0;
    if (file >= 0) close(file);
    if (is_named && sched_setscheduler(id, SCHED_BATCH, &no_parameters) == 0 && apus_monitor_wake()) return;
    if (id > 0) setpriority(PRIO_PROCESS, (id_t)id, lowest_priority);
}

bool apus_has_normal_priority(int id) {
    int policy = sched_getscheduler(id);
    return policy >= 0 && policy != SCHED_BATCH;
}

bool apus_adjust_priority(int id, bool may_block_others) {
    char text[stat_bytes], state = 0;
    int named_id = 0;
    if (sched_getscheduler(id) != SCHED_BATCH || !apus_read_stat(id, text)) return false;
    sscanf(text, "%*d (abandon-%d) %c", &named_id, &state);
    if (named_id != id) {
        setpriority(PRIO_PROCESS, (id_t)id, getpriority(PRIO_PROCESS, 0));
        sched_setscheduler(id, sched_getscheduler(0), &no_parameters);
    } else if (may_block_others) {
        setpriority(PRIO_PROCESS, (id_t)id, getpriority(PRIO_PROCESS, 0));
    } else if (state == 'R') {
        setpriority(PRIO_PROCESS, (id_t)id, lowest_priority);
    }
    return named_id == id && state == 'R';
}
#else
void apus_thread_yield_processor(const struct apus_actor_thread *thread) { (void)thread; }
#endif
