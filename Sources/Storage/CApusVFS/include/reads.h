#pragma once
#include <stdbool.h>
#include <stdint.h>

// Controls and measures how the calling thread waits for the files of the verifying VFS.

/// Restricts the thread to data in the kernel's page cache. Any other read fails with `SQLITE_IOERR_READ`.
/// Every read fails if the system cannot tell what is cached.
void apus_cached_reads_begin(void);
/// Ends the restriction, and returns whether all data was cached.
bool apus_cached_reads_end(void);
/// Records a miss and returns true if the thread is restricted. Call it before a wait.
bool apus_cached_reads_reject_wait(void);
/// Whether the thread is restricted and a read has failed for that reason.
bool apus_cached_reads_have_missed(void);

/// Returns the clock that measures the thread's waits. It is valid until the thread exits.
const void *apus_read_clock_current(void);
/// Starts and stops the thread's clock. These calls do not nest.
void apus_read_clock_start(void);
void apus_read_clock_stop(void);
/// Returns the total time of a clock, including a wait in progress. Any thread may call this.
uint64_t apus_read_clock_micros(const void *clock);
/// Returns the time of the wait in progress, or 0 if there is none.
uint64_t apus_read_clock_pending_micros(const void *clock);

/// Prepares SQLite for restricted reads. Call it once.
void apus_reads_install(void);
/// Reads from an `sqlite3_file` under the thread's restriction, and measures the wait.
int apus_read_file(void *file, void *into, int count, int64_t offset);
