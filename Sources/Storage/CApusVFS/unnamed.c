#define _GNU_SOURCE
#include "unnamed.h"

#include "scratch.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define NAME_PREFIX "/.apus-unnamed-"

typedef struct {
    sqlite3_file base;
    int descriptor;
} unnamed_file;

const int apus_unnamed_file_bytes = sizeof(unnamed_file);

static int descriptor_of(sqlite3_file *file) { return ((unnamed_file *)file)->descriptor; }

static int file_close(sqlite3_file *file) {
    close(descriptor_of(file));
    return SQLITE_OK;
}

static int file_read(sqlite3_file *file, void *into, int count, sqlite3_int64 offset) {
    int is_short;
    int error = apus_scratch_read(descriptor_of(file), into, (size_t)count, offset, &is_short);
    if (error != 0) return SQLITE_IOERR_READ;
    return is_short ? SQLITE_IOERR_SHORT_READ : SQLITE_OK;
}

// `apus_scratch_write` would leave a node's reserve unused, which a small temporary directory lacks.
static int file_write(sqlite3_file *file, const void *from, int count, sqlite3_int64 offset) {
    for (int done = 0; done < count;) {
        const char *rest = (const char *)from + done;
        ssize_t written = pwrite(descriptor_of(file), rest, (size_t)(count - done), offset + done);
        if (written < 0 && errno == EINTR) continue;
        if (written < 0 && errno != ENOSPC) return SQLITE_IOERR_WRITE;
        if (written <= 0) return SQLITE_FULL;
        done += (int)written;
    }
    return SQLITE_OK;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size) {
    return ftruncate(descriptor_of(file), size) == 0 ? SQLITE_OK : SQLITE_IOERR_TRUNCATE;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *size) {
    struct stat status;
    if (fstat(descriptor_of(file), &status) != 0) return SQLITE_IOERR_FSTAT;
    *size = status.st_size;
    return SQLITE_OK;
}

/// Syncs, locks or unlocks. The file does not survive a crash, and no other process can open it.
static int file_ignore(sqlite3_file *file, int argument) {
    (void)file;
    (void)argument;
    return SQLITE_OK;
}

static int file_check_lock(sqlite3_file *file, int *is_locked) {
    (void)file;
    *is_locked = 0;
    return SQLITE_OK;
}

static int file_control(sqlite3_file *file, int operation, void *argument) {
    (void)file;
    (void)argument;
    // `Connection` requires this setting. It has no effect, because a log is never deleted by name.
    return operation == SQLITE_FCNTL_PERSIST_WAL ? SQLITE_OK : SQLITE_NOTFOUND;
}

static int file_sector_size(sqlite3_file *file) {
    (void)file;
    return 4096;
}

static int file_traits(sqlite3_file *file) {
    (void)file;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_ignore,
    .xFileSize = file_size,
    .xLock = file_ignore,
    .xUnlock = file_ignore,
    .xCheckReservedLock = file_check_lock,
    .xFileControl = file_control,
    .xSectorSize = file_sector_size,
    .xDeviceCharacteristics = file_traits,
};

bool apus_is_unnamed(const char *path) {
    const char *name = path ? strrchr(path, '/') : NULL;
    return name && strncmp(name, NAME_PREFIX, strlen(NAME_PREFIX)) == 0;
}

/// Returns a new descriptor of the file that `name` stands for, or -1.
static int duplicate(const char *name) {
    int descriptor;
    unsigned long long inode;
    if (sscanf(name, NAME_PREFIX "%d-%llu", &descriptor, &inode) != 2) return -1;
    // After the file is closed, its descriptor's number can belong to any other file.
    struct stat status;
    if (fstat(descriptor, &status) != 0 || status.st_ino != inode) return -1;
    return fcntl(descriptor, F_DUPFD_CLOEXEC, 0);
}

/// Returns the descriptor of a new file in the directory that is the first `length` bytes of `path`, or -1.
static int create(const char *path, size_t length) {
    char *directory = strndup(path, length);
    if (!directory) return -1;
    int descriptor;
    int error = apus_scratch_open(directory, &descriptor);
    free(directory);
    return error == 0 ? descriptor : -1;
}

int apus_unnamed_open(const char *path, sqlite3_file *file, int flags, int *flags_out) {
    const char *name = strrchr(path, '/');
    int descriptor = flags & SQLITE_OPEN_MAIN_DB ? duplicate(name) : create(path, (size_t)(name - path) + 1);
    if (descriptor < 0) return SQLITE_CANTOPEN;
    *(unnamed_file *)file = (unnamed_file){.base.pMethods = &methods, .descriptor = descriptor};
    if (flags_out) *flags_out = flags;
    return SQLITE_OK;
}
