#pragma once

#include <stddef.h>

/// Makes the allocator retain freed memory for the next burst. Otherwise it would release and reacquire
/// memory for every batch of records. All arenas together keep at most `retained_bytes_max` that
/// `apus_allocator_trim` cannot release, or glibc's default of 128 KiB each if that is more.
void apus_allocator_configure(size_t retained_bytes_max);

/// Returns unused memory to the system. It takes milliseconds, so avoid latency-sensitive threads.
/// Does nothing unless `apus_allocator_configure` was called.
void apus_allocator_trim(void);
