#pragma once

#include "CApusTraps.h"

/// Records that the calling thread has trapped, and releases its locks on the standard streams.
/// Safe to call in a signal handler.
void apus_thread_note_trap(const struct apus_actor_thread *thread);

/// Records that a thread that runs no known user code has trapped. Safe to call in a signal handler.
void apus_ledger_note_foreign_trap(void);

enum { stat_bytes = 1024 };
/// Reads proc_pid_stat(5) of a thread, or of the process for ID 0. Returns false if it is unavailable.
bool apus_read_stat(int thread_id, char text[stat_bytes]);

/// Makes the monitor examine all threads periodically from now on. Returns false if there is no monitor.
/// Safe to call in a signal handler.
bool apus_monitor_wake(void);

/// Lowers a thread's priority if it is abandoned and running. Gives it the caller's priority, if permitted,
/// if an abandoned thread started it, or if it is abandoned and `may_block_others`.
/// Returns whether the thread is abandoned and running.
bool apus_adjust_priority(int thread_id, bool may_block_others);

/// Whether a thread exists, is not abandoned, and has not inherited an abandoned thread's priority.
bool apus_has_normal_priority(int thread_id);

// The checks of `apus_assumptions_check`. Each returns whether it has passed. The first two also look up the
// addresses that the signal handler uses.
bool apus_check_abort_message(void);
bool apus_check_library_ranges(void);
bool apus_check_stream_locks(void);
bool apus_check_mutex_owners(void);
bool apus_check_exit_replacement(void);
bool apus_check_brief_demangler(void);
