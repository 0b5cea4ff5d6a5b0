#pragma once

#include "CApusTraps.h"

/// Records that the calling thread has trapped, and releases its locks on the standard streams.
/// Safe to call in a signal handler.
void apus_guest_note_trap(const struct apus_guest_thread *thread);

/// Records that a thread that runs no known user code has trapped. Safe to call in a signal handler.
void apus_ledger_note_foreign_trap(void);
