#pragma once

/// Stops SQLite from counting its memory, for which every allocation of every thread takes the same lock.
/// It has no effect after the first use of SQLite.
///
/// This also disables SQLite's heap limits in the whole process. The libraries therefore leave the setting
/// alone, because an application may use those limits for its own databases.
void apus_disable_sqlite_statistics(void);
