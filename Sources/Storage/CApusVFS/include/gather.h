#pragma once
// Including the header here makes a cached module without it out of date.
#include "verify.h"

/// Returns the name of a VFS that combines adjacent writes and delegates everything else to the default VFS.
/// SQLite otherwise makes one system call per page, or two per page of a write-ahead log.
///
/// The buffer is flushed before a read, size query, truncation, sync, unlock or close, and that call reports
/// any write error. Use this VFS only for connections that sync each commit (`synchronous=FULL`). It
/// has no shared memory: a write-ahead log needs `locking_mode=EXCLUSIVE`.
const char *apus_gather_vfs(void);
