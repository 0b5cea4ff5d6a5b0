#define _GNU_SOURCE
#include "capture.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PAGE = APUS_CAPTURE_PAGE_BYTES };

/// SQLite asks the VFS for the time without naming a connection, so each connection has a VFS of its own.
struct apus_capture {
    sqlite3_vfs vfs;
    apus_capture_calls calls;
    char name[40];
    char *scratch_directory;
    int scratch_error;
};

typedef struct {
    sqlite3_file base;
    const apus_capture_calls *calls;
    /// Only for scratch files.
    apus_capture *capture;
    int descriptor;
} capture_file;

static const apus_capture_calls *calls_of(sqlite3_file *file) { return ((capture_file *)file)->calls; }

static int file_close(sqlite3_file *file) {
    (void)file;
    return SQLITE_OK;
}

static int file_read(sqlite3_file *file, void *bytes, int count, sqlite3_int64 offset) {
    const apus_capture_calls *calls = calls_of(file);
    uint32_t pages = 0, page = (uint32_t)(offset / PAGE) + 1;
    int code = calls->size(calls->context, &pages);
    if (code != SQLITE_OK) return code;
    if (page > pages) {
        memset(bytes, 0, (size_t)count);
        return SQLITE_IOERR_SHORT_READ;
    }
    if (count == PAGE && offset % PAGE == 0) return calls->read(calls->context, page, bytes);
    // SQLite reads parts of the first page for the header, and never across the end of a page.
    if (count > PAGE || offset % PAGE + count > PAGE) return SQLITE_IOERR_READ;
    unsigned char whole[PAGE];
    code = calls->read(calls->context, page, whole);
    if (code == SQLITE_OK) memcpy(bytes, whole + offset % PAGE, (size_t)count);
    return code;
}

static int file_write(sqlite3_file *file, const void *bytes, int count, sqlite3_int64 offset) {
    const apus_capture_calls *calls = calls_of(file);
    if (count != PAGE || offset % PAGE != 0) return SQLITE_IOERR_WRITE;
    return calls->write(calls->context, (uint32_t)(offset / PAGE) + 1, bytes);
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size) {
    const apus_capture_calls *calls = calls_of(file);
    return calls->truncate(calls->context, (uint32_t)((size + PAGE - 1) / PAGE));
}

static int file_sync(sqlite3_file *file, int flags) {
    (void)file, (void)flags;
    return SQLITE_OK;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *size) {
    const apus_capture_calls *calls = calls_of(file);
    uint32_t pages = 0;
    int code = calls->size(calls->context, &pages);
    *size = (sqlite3_int64)pages * PAGE;
    return code;
}

static int file_lock(sqlite3_file *file, int level) {
    (void)file, (void)level;
    return SQLITE_OK;
}

static int file_is_reserved(sqlite3_file *file, int *answer) {
    (void)file;
    *answer = 0;
    return SQLITE_OK;
}

static int file_control(sqlite3_file *file, int operation, void *argument) {
    (void)argument;
    if (operation != SQLITE_FCNTL_SYNC) return SQLITE_NOTFOUND;
    return calls_of(file)->sync(calls_of(file)->context);
}

static int file_sector(sqlite3_file *file) {
    (void)file;
    return PAGE;
}

static int file_characteristics(sqlite3_file *file) {
    (void)file;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE | SQLITE_IOCAP_SAFE_APPEND;
}

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_sync,
    .xFileSize = file_size,
    .xLock = file_lock,
    .xUnlock = file_lock,
    .xCheckReservedLock = file_is_reserved,
    .xFileControl = file_control,
    .xSectorSize = file_sector,
    .xDeviceCharacteristics = file_characteristics,
};

static int descriptor_of(sqlite3_file *file) { return ((capture_file *)file)->descriptor; }

/// Stores an `errno` value, and converts it to an SQLite result code.
static int scratch_result(sqlite3_file *file, int error) {
    apus_capture *capture = ((capture_file *)file)->capture;
    if (capture->scratch_error == 0) capture->scratch_error = error;
    return error == 0 ? SQLITE_OK : SQLITE_IOERR;
}

static int scratch_close(sqlite3_file *file) {
    apus_scratch_close(descriptor_of(file));
    return SQLITE_OK;
}

static int scratch_read(sqlite3_file *file, void *bytes, int count, sqlite3_int64 offset) {
    int is_short = 0;
    int error = apus_scratch_read(descriptor_of(file), bytes, (size_t)count, offset, &is_short);
    return error == 0 && is_short ? SQLITE_IOERR_SHORT_READ : scratch_result(file, error);
}

static int scratch_write(sqlite3_file *file, const void *bytes, int count, sqlite3_int64 offset) {
    return scratch_result(file, apus_scratch_write(descriptor_of(file), bytes, (size_t)count, offset));
}

static int scratch_truncate(sqlite3_file *file, sqlite3_int64 size) {
    return scratch_result(file, ftruncate(descriptor_of(file), size) == 0 ? 0 : errno);
}

static int scratch_size(sqlite3_file *file, sqlite3_int64 *size) {
    struct stat status;
    if (fstat(descriptor_of(file), &status) != 0) return scratch_result(file, errno);
    *size = status.st_size;
    return SQLITE_OK;
}

static int scratch_control(sqlite3_file *file, int operation, void *argument) {
    (void)file, (void)operation, (void)argument;
    return SQLITE_NOTFOUND;
}

static const sqlite3_io_methods scratch_methods = {
    .iVersion = 1,
    .xClose = scratch_close,
    .xRead = scratch_read,
    .xWrite = scratch_write,
    .xTruncate = scratch_truncate,
    .xSync = file_sync,
    .xFileSize = scratch_size,
    .xLock = file_lock,
    .xUnlock = file_lock,
    .xCheckReservedLock = file_is_reserved,
    .xFileControl = scratch_control,
    .xSectorSize = file_sector,
    .xDeviceCharacteristics = file_characteristics,
};

static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags) {
    (void)name;
    file->pMethods = NULL;
    apus_capture *capture = (apus_capture *)vfs;
    capture_file *opened = (capture_file *)file;
    opened->calls = &capture->calls;
    opened->capture = capture;
    if (flags & SQLITE_OPEN_MAIN_DB) {
        file->pMethods = &methods;
    } else {
        if (!capture->scratch_directory) return SQLITE_CANTOPEN;
        int error = apus_scratch_open(capture->scratch_directory, &opened->descriptor);
        if (error != 0) return scratch_result(file, error);
        file->pMethods = &scratch_methods;
    }
    if (out_flags) *out_flags = flags;
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int sync_directory) {
    (void)vfs, (void)name, (void)sync_directory;
    return SQLITE_OK;
}

static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *answer) {
    (void)vfs, (void)name, (void)flags;
    *answer = 0;
    return SQLITE_OK;
}

static int vfs_full_path(sqlite3_vfs *vfs, const char *name, int count, char *path) {
    (void)vfs;
    sqlite3_snprintf(count, path, "%s", name);
    return SQLITE_OK;
}

/// Seeds SQLite's process-wide generator, if this is the first VFS that SQLite uses for randomness.
static int vfs_randomness(sqlite3_vfs *vfs, int count, char *bytes) {
    (void)vfs;
    sqlite3_vfs *system = sqlite3_vfs_find(NULL);
    return system->xRandomness(system, count, bytes);
}

static int vfs_sleep(sqlite3_vfs *vfs, int microseconds) {
    (void)vfs;
    return microseconds;
}

static int vfs_last_error(sqlite3_vfs *vfs, int count, char *text) {
    (void)vfs, (void)count, (void)text;
    return 0;
}

/// Milliseconds since noon of the first Julian day.
static int vfs_now(sqlite3_vfs *vfs, sqlite3_int64 *now) {
    const apus_capture_calls *calls = &((apus_capture *)vfs)->calls;
    *now = 210866760000000 + calls->now(calls->context);
    return SQLITE_OK;
}

static int vfs_now_in_days(sqlite3_vfs *vfs, double *now) {
    sqlite3_int64 milliseconds;
    vfs_now(vfs, &milliseconds);
    *now = (double)milliseconds / 86400000.0;
    return SQLITE_OK;
}

/// EXCLUSIVE avoids updating the change counter, so a one-row update writes one page. SECURE_DELETE, which
/// Debian enables, would zero freed pages and thereby add them to the captured change.
static const char settings[] =
    "PRAGMA page_size=4096; PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=MEMORY;"
    "PRAGMA synchronous=OFF; PRAGMA cache_spill=OFF; PRAGMA temp_store=MEMORY; PRAGMA secure_delete=OFF;"
    "PRAGMA mmap_size=0; PRAGMA recursive_triggers=OFF;";

/// The options that affect an actor's SQL. Their defaults depend on how SQLite was compiled.
static const struct { int option, value; } options[] = {
    {SQLITE_DBCONFIG_ENABLE_FKEY, 1},
    {SQLITE_DBCONFIG_ENABLE_TRIGGER, 1},
    {SQLITE_DBCONFIG_ENABLE_VIEW, 1},
    {SQLITE_DBCONFIG_TRUSTED_SCHEMA, 1},
    // Stored schemas and released programs may have strings in double quotes.
    {SQLITE_DBCONFIG_DQS_DDL, 1},
    {SQLITE_DBCONFIG_DQS_DML, 1},
    // Apple enables this, so that renaming a table breaks its views and triggers.
    {SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, 0},
    {SQLITE_DBCONFIG_LEGACY_FILE_FORMAT, 0},
    // Prevents SQL from writing to the schema table and to the shadow tables of virtual tables.
    {SQLITE_DBCONFIG_DEFENSIVE, 1},
};

/// The cache size also bounds the memory that one sort uses.
static const char scratch_settings[] =
    "PRAGMA journal_mode=TRUNCATE; PRAGMA cache_size=-16384; PRAGMA cache_spill=ON; PRAGMA temp_store=FILE;";

/// Added in SQLite 3.38. The weak declaration lets one program build and run with 3.37 too.
extern int sqlite3_error_offset(sqlite3 *database) __attribute__((weak));

int apus_capture_error_offset(sqlite3 *database) {
    return sqlite3_error_offset ? sqlite3_error_offset(database) : -1;
}

int apus_capture_scratch_error(const apus_capture *capture) { return capture ? capture->scratch_error : 0; }

void apus_capture_foreign_keys(sqlite3 *database, int is_on) {
    sqlite3_db_config(database, SQLITE_DBCONFIG_ENABLE_FKEY, is_on, NULL);
}

int apus_capture_open(
    const apus_capture_calls *calls, const char *scratch_directory, apus_capture **capture,
    sqlite3 **database) {
    static _Atomic uint64_t opened;
    *capture = NULL;
    *database = NULL;
    int code = sqlite3_initialize();
    if (code != SQLITE_OK) return code;
    apus_capture *made = calloc(1, sizeof *made);
    if (!made) return SQLITE_NOMEM;
    made->calls = *calls;
    sqlite3_snprintf(sizeof made->name, made->name, "apus-capture-%llu", atomic_fetch_add(&opened, 1));
    made->vfs = (sqlite3_vfs){
        .iVersion = 2,
        .szOsFile = sizeof(capture_file),
        .mxPathname = 64,
        .zName = made->name,
        .xOpen = vfs_open,
        .xDelete = vfs_delete,
        .xAccess = vfs_access,
        .xFullPathname = vfs_full_path,
        .xRandomness = vfs_randomness,
        .xSleep = vfs_sleep,
        .xCurrentTime = vfs_now_in_days,
        .xGetLastError = vfs_last_error,
        .xCurrentTimeInt64 = vfs_now,
    };
    code = sqlite3_vfs_register(&made->vfs, 0);
    if (code != SQLITE_OK) {
        free(made);
        return code;
    }
    int flags =
        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE;
    code = sqlite3_open_v2("/actor", database, flags, made->name);
    if (code == SQLITE_OK) code = sqlite3_exec(*database, settings, NULL, NULL, NULL);
    if (code == SQLITE_OK && scratch_directory) {
        made->scratch_directory = strdup(scratch_directory);
        code = made->scratch_directory ? sqlite3_exec(*database, scratch_settings, NULL, NULL, NULL)
                                       : SQLITE_NOMEM;
    }
    for (size_t index = 0; code == SQLITE_OK && index < sizeof options / sizeof *options; index++) {
        code = sqlite3_db_config(*database, options[index].option, options[index].value, (int *)0);
    }
    if (code == SQLITE_OK) {
        *capture = made;
        return code;
    }
    apus_capture_close(made, *database);
    *database = NULL;
    return code;
}

void apus_capture_close(apus_capture *capture, sqlite3 *database) {
    sqlite3_close(database);
    sqlite3_vfs_unregister(&capture->vfs);
    free(capture->scratch_directory);
    free(capture);
}
