#pragma once
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/// A directory that simulates power loss, I/O errors, a full disk and bit rot.
///
/// SQLite's writes go through a VFS that is installed as the default. The stores' direct writes go
/// through the `apus_file_` functions. Paths outside registered directories are unaffected. Until a file
/// is synced, its old contents are kept, so that `apus_disk_crash` can revert any part of the data
/// written.
typedef struct apus_disk apus_disk;

/// Installs the VFS as the default, once. Connections that are already open are unaffected.
void apus_disk_install(void);

/// Registers an existing directory by its real path, without a trailing slash. Its files count as synced.
apus_disk *apus_disk_create(const char *directory);
/// Unregisters the disk without deleting its files. Operations on open files fail from now on.
void apus_disk_destroy(apus_disk *disk);

/// How many files are open.
int apus_disk_open_files(const apus_disk *disk);

/// Simulates a power failure. Keeps or reverts each unsynced 512-byte sector and length change, and
/// reverts the unsynced directory changes after a random point. No file may be open.
void apus_disk_crash(apus_disk *disk, uint64_t seed);

enum apus_disk_fault {
    APUS_DISK_NO_FAULT,
    /// A write fails and writes nothing.
    APUS_DISK_WRITE_ERROR,
    /// A write fails after writing part of its data.
    APUS_DISK_SHORT_WRITE,
    /// A sync fails and permanently loses some unsynced data. The next sync succeeds.
    APUS_DISK_SYNC_ERROR,
    /// The disk becomes full, so files cannot grow or be created.
    APUS_DISK_FULL,
};
/// Injects the fault into the next applicable operation, after skipping `after` of them.
void apus_disk_fail(apus_disk *disk, enum apus_disk_fault fault, uint64_t after);
/// Allows `after` more operations, and then fails all of them, including reads.
void apus_disk_die(apus_disk *disk, uint64_t after);
/// Clears all active and scheduled faults.
void apus_disk_heal(apus_disk *disk);
/// Whether a fault has occurred since the disk was last healed.
int apus_disk_has_failed(const apus_disk *disk);
/// Whether every operation fails.
int apus_disk_is_dead(const apus_disk *disk);
/// Whether there is no room left.
int apus_disk_is_full(const apus_disk *disk);
/// Sets whether syncs report success without making data durable.
void apus_disk_set_lying(apus_disk *disk, int is_lying);
/// Flips a bit in a synced file. Returns the byte's offset, or -1 if the file is empty or missing.
int64_t apus_disk_rot(apus_disk *disk, const char *path, uint64_t seed);

/// The number of writes, truncations, syncs and directory changes so far.
uint64_t apus_disk_operations(const apus_disk *disk);
/// A hash of the sequence of operations, excluding their data.
uint64_t apus_disk_trace(const apus_disk *disk);
/// Seeds SQLite's process-wide random number generator.
void apus_disk_seed_sqlite(uint64_t seed);

/// System call wrappers for files that are written without SQLite.
int apus_file_open(const char *path, int flags, mode_t mode);
int apus_file_close(int descriptor);
int64_t apus_file_write(int descriptor, const void *bytes, size_t count, int64_t offset);
int apus_file_sync(int descriptor, int is_whole);
int apus_file_sync_directory(const char *path);
int apus_file_make_directory(const char *path, mode_t mode);
int apus_file_rename(const char *path, const char *name);
int apus_file_unlink(const char *path);
