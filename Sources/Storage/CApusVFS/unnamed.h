#pragma once
#include <sqlite3.h>
#include <stdbool.h>

/// SQLite files without a name, which disappear however their process ends.
///
/// SQLite opens files only by name, so `DIRECTORY/.apus-unnamed-DESCRIPTOR-INODE` stands for an open file.
/// `UnnamedFile` creates such paths. The path with a suffix, such as `-wal`, stands for a new unnamed file in
/// the same directory, which lasts until SQLite closes it.

/// The size of the `sqlite3_file` that `apus_unnamed_open` needs.
extern const int apus_unnamed_file_bytes;

/// Whether `path`, which can be NULL, stands for an unnamed file.
bool apus_is_unnamed(const char *path);

/// Opens an unnamed file like the `xOpen` of a VFS. The file takes no locks.
int apus_unnamed_open(const char *path, sqlite3_file *file, int flags, int *flags_out);
