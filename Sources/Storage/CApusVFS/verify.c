#include "verify.h"
#include "checksum.h"
#include "reads.h"
#include "unnamed.h"
#include <pthread.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "The page trailer needs a little-endian processor"
#endif

// These values are from https://sqlite.org/fileformat2.html.
enum {
    page_bytes = 4096,
    header_bytes = 100,
    reserved_offset = 20,
    page_count_offset = 28,
    application_id_offset = 68,
    log_header_bytes = 32,
    log_salt_offset = 16,
    frame_header_bytes = 24,
    frame_commit_offset = 4,
    frame_salt_offset = 8,
    frame_salt_bytes = 8,
    /// SQLite never writes the page at 1 GiB, whose bytes it uses for locks.
    lock_page = (1 << 30) / page_bytes + 1,
};

typedef struct {
    uint32_t number;
    /// The CRC32C of all earlier bytes of the page, including `number`.
    uint32_t checksum;
    /// Cancels the effect of the other fields on SQLite's own checksum of a log frame.
    uint32_t balance[2];
} page_trailer;

enum { trailer_offset = page_bytes - apus_page_trailer_bytes };

static uint32_t crc_table[256];

__attribute__((constructor)) static void fill_crc_table(void) {
    for (uint32_t byte = 0; byte < 256; byte += 1) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit += 1) crc = crc >> 1 ^ (crc & 1 ? 0x82F63B78 : 0);
        crc_table[byte] = crc;
    }
}

static uint32_t checksum_of(const unsigned char *page) {
    size_t count = trailer_offset + offsetof(page_trailer, checksum);
    uint32_t crc = UINT32_MAX;
    if (apus_has_crc32c()) return ~apus_crc32c(crc, page, count);
    for (size_t index = 0; index < count; index += 1) crc = crc >> 8 ^ crc_table[(crc ^ page[index]) & 255];
    return ~crc;
}

static page_trailer trailer_of(const unsigned char *page) {
    page_trailer trailer;
    memcpy(&trailer, page + trailer_offset, sizeof trailer);
    return trailer;
}

// SQLite sums a log frame before the VFS receives its page: for each pair of words, `s0 += x0 + s1` and then
// `s1 += x1 + s0`. The sums are linear, so the last pair can undo a change of the pair before it. The log
// therefore stays valid, also for a program such as `sqlite3`, whose checkpoint copies the trailers.
void apus_seal_page(unsigned char *page, uint32_t number) {
    page_trailer old = trailer_of(page);
    memcpy(page + trailer_offset, &number, sizeof number);
    page_trailer sealed = {.number = number, .checksum = checksum_of(page)};
    uint32_t first_change = sealed.number - old.number;
    uint32_t second_change = sealed.checksum - old.checksum + first_change;
    sealed.balance[0] = old.balance[0] - first_change - second_change;
    sealed.balance[1] = old.balance[1] - second_change;
    memcpy(page + trailer_offset, &sealed, sizeof sealed);
}

static uint32_t big_endian(const unsigned char *bytes) {
    return (uint32_t)bytes[0] << 24 | (uint32_t)bytes[1] << 16 | (uint32_t)bytes[2] << 8 | bytes[3];
}

void apus_ledger_set(apus_ledger *ledger, uint32_t index, uint32_t checksum) {
    if (!ledger || index >= apus_ledger_count_max) return;
    if (index >= ledger->count) {
        if (checksum == 0) return;
        uint32_t count = index + index / 8 + 16;
        if (count > apus_ledger_count_max) count = apus_ledger_count_max;
        uint32_t *grown = realloc(ledger->checksums, count * sizeof *grown);
        if (!grown) return;
        memset(grown + ledger->count, 0, (count - ledger->count) * sizeof *grown);
        *ledger = (apus_ledger){.checksums = grown, .count = count};
    }
    ledger->checksums[index] = checksum;
}

bool apus_ledger_accepts(const apus_ledger *ledger, uint32_t index, uint32_t checksum) {
    if (!ledger || index >= ledger->count) return true;
    return ledger->checksums[index] == 0 || ledger->checksums[index] == checksum;
}

typedef struct verified_file {
    sqlite3_file base;
    sqlite3_file *real;
    /// The database itself, the database of a write-ahead log, or NULL for any other file.
    struct verified_file *database;
    int has_checksums;
    /// The size of the database after its last commit, and whether that size comes from the log.
    uint32_t page_count;
    int is_count_from_log;
    /// The offset and the number of the page whose frame header was written last.
    sqlite3_int64 next_page_offset;
    uint32_t next_page_number;
    /// The salt in the log's header when it was last read.
    unsigned char salt[frame_salt_bytes];
    apus_read_status status;
    /// The pages of a database, or NULL.
    apus_ledger *pages;
    /// The frames that this connection has written to a log. SQLite's recovery verifies the earlier ones.
    apus_ledger frames;
} verified_file;

static verified_file *of(sqlite3_file *file) { return (verified_file *)file; }
static sqlite3_file *real(sqlite3_file *file) { return of(file)->real; }
static const sqlite3_io_methods *calls(sqlite3_file *file) { return real(file)->pMethods; }
static int is_log(sqlite3_file *file) { return of(file)->database != of(file); }
static int has_checksums(sqlite3_file *file) {
    return of(file)->database && of(file)->database->has_checksums;
}

static int is_log_page(int count, sqlite3_int64 offset) {
    sqlite3_int64 offset_in_frame = (offset - log_header_bytes) % (frame_header_bytes + page_bytes);
    return count == page_bytes && offset_in_frame == frame_header_bytes;
}

static uint32_t frame_index(sqlite3_int64 offset) {
    return (uint32_t)(offset / (frame_header_bytes + page_bytes));
}

static bool is_intact_in_log(sqlite3_file *file, const unsigned char *page, sqlite3_int64 offset) {
    uint32_t checksum = trailer_of(page).checksum;
    if (checksum != checksum_of(page)) return false;
    return apus_ledger_accepts(&of(file)->frames, frame_index(offset), checksum);
}

/// Forgets a page that the log supersedes, because another program may checkpoint the log once it is closed.
static void forget_page(sqlite3_file *file, uint32_t number) {
    apus_ledger_set(of(file)->database->pages, number - 1, 0);
}

/// SQLite reads the header before any other page, either from the database or from the log.
static void inspect_header(sqlite3_file *file, const unsigned char *bytes, int count, sqlite3_int64 offset) {
    int may_be_header = is_log(file) ? is_log_page(count, offset) : offset == 0 && count >= header_bytes;
    if (!of(file)->database || !may_be_header || memcmp(bytes, "SQLite format 3", 16) != 0) return;
    of(file)->database->has_checksums = bytes[reserved_offset] == apus_page_trailer_bytes
        || big_endian(bytes + application_id_offset) == apus_page_application_id;
}

/// Reads the database's size if `page` is its first page. The log has the newer copy, if it has any.
static void update_page_count(sqlite3_file *file, const unsigned char *page) {
    verified_file *database = of(file)->database;
    if (trailer_of(page).number != 1 || (database->is_count_from_log && !is_log(file))) return;
    database->page_count = big_endian(page + page_count_offset);
    database->is_count_from_log = is_log(file);
}

/// Verifies the pages that overlap a range of the database. Snapshots and newer versions of SQLite read parts
/// of pages, which are read again as a whole.
static int verify_range(sqlite3_file *file, const unsigned char *bytes, int count, sqlite3_int64 offset) {
    for (sqlite3_int64 start = offset - offset % page_bytes; start < offset + count; start += page_bytes) {
        uint32_t number = (uint32_t)(start / page_bytes + 1);
        if (number == lock_page) continue;
        unsigned char whole[page_bytes];
        const unsigned char *page = whole;
        if (start >= offset && start + page_bytes <= offset + count) {
            page = bytes + (start - offset);
        } else {
            int code = apus_read_file(real(file), whole, page_bytes, start);
            if (code != SQLITE_OK) return code == SQLITE_IOERR_SHORT_READ ? SQLITE_IOERR_DATA : code;
        }
        page_trailer trailer = trailer_of(page);
        if (trailer.number != number || trailer.checksum != checksum_of(page)) return SQLITE_IOERR_DATA;
        if (!apus_ledger_accepts(of(file)->pages, number - 1, trailer.checksum)) return SQLITE_IOERR_DATA;
        update_page_count(file, page);
    }
    return SQLITE_OK;
}

static int has_current_salt(sqlite3_file *file, const unsigned char *frame) {
    return memcmp(frame + frame_salt_offset, of(file)->salt, frame_salt_bytes) == 0;
}

/// Ends SQLite's recovery of a log at a frame with a wrong checksum, by clearing its salt in memory. A crash
/// may leave a new page with an old trailer, which SQLite's own checksum does not notice.
static void check_frame(sqlite3_file *file, unsigned char *frame, sqlite3_int64 offset) {
    const unsigned char *page = frame + frame_header_bytes;
    page_trailer trailer = trailer_of(page);
    if (trailer.number != big_endian(frame) || !is_intact_in_log(file, page, offset)) {
        memset(frame + frame_salt_offset, 0, frame_salt_bytes);
        return;
    }
    if (!has_current_salt(file, frame)) return;
    forget_page(file, trailer.number);
    if (big_endian(frame + frame_commit_offset) != 0) {
        of(file)->database->status.recovered_frames = (int)frame_index(offset) + 1;
    }
}

static int read_verified(sqlite3_file *file, void *into, int count, sqlite3_int64 offset) {
    int code = apus_read_file(real(file), into, count, offset);
    if (code != SQLITE_OK && code != SQLITE_IOERR_SHORT_READ) return code;
    if (!has_checksums(file)) inspect_header(file, into, count, offset);
    if (is_log(file) && offset == 0 && count == log_header_bytes) {
        memcpy(of(file)->salt, (unsigned char *)into + log_salt_offset, frame_salt_bytes);
    }
    int is_frame = is_log(file) && count == frame_header_bytes + page_bytes;
    if (has_checksums(file) && is_frame) check_frame(file, into, offset);
    // Skip reads of the header alone. They precede recovery, which may replace a torn first page.
    int has_pages = is_log(file) ? is_log_page(count, offset) : offset + count > header_bytes;
    if (!has_checksums(file) || !has_pages) return code;
    if (code == SQLITE_IOERR_SHORT_READ) {
        // To create a table, SQLite may move a page that is not committed yet, and then read its old place.
        int is_new = !is_log(file) && offset > 0 && offset / page_bytes >= of(file)->page_count;
        return is_new ? code : SQLITE_IOERR_DATA;
    }
    if (!is_log(file)) return verify_range(file, into, count, offset);
    if (!is_intact_in_log(file, into, offset)) return SQLITE_IOERR_DATA;
    update_page_count(file, into);
    return SQLITE_OK;
}

/// `SQLITE_IOERR_CORRUPTFS`, the code for `EIO`, which older headers lack.
enum { unreadable_code = SQLITE_IOERR | 33 << 8 };

static int file_read(sqlite3_file *file, void *into, int count, sqlite3_int64 offset) {
    int code = read_verified(file, into, count, offset);
    int has_failed = code == unreadable_code || code == SQLITE_IOERR_DATA;
    if (has_failed && of(file)->database) of(file)->database->status.has_failed_read = 1;
    return code;
}

/// Seals a page in SQLite's own buffer, whose reserved bytes belong to the VFS.
static int seal_log_page(sqlite3_file *file, unsigned char *page, sqlite3_int64 offset) {
    uint32_t number = of(file)->next_page_number;
    if (offset != of(file)->next_page_offset) {
        // A transaction is overwriting one of its earlier frames, without writing the frame header again.
        unsigned char stored[4];
        int code = calls(file)->xRead(real(file), stored, sizeof stored, offset - frame_header_bytes);
        if (code != SQLITE_OK) return code;
        number = big_endian(stored);
    }
    apus_seal_page(page, number);
    apus_ledger_set(&of(file)->frames, frame_index(offset), trailer_of(page).checksum);
    forget_page(file, number);
    update_page_count(file, page);
    return SQLITE_OK;
}

static int file_write(sqlite3_file *file, const void *from, int count, sqlite3_int64 offset) {
    // Only checkpoints write to the database, and they copy sealed pages from the log.
    if (has_checksums(file) && is_log(file)) {
        if (count == frame_header_bytes) {
            of(file)->next_page_offset = offset + frame_header_bytes;
            of(file)->next_page_number = big_endian(from);
        } else if (is_log_page(count, offset)) {
            int code = seal_log_page(file, (unsigned char *)from, offset);
            if (code != SQLITE_OK) return code;
        }
    }
    int code = calls(file)->xWrite(real(file), from, count, offset);
    if (code == SQLITE_OK && has_checksums(file) && !is_log(file) && count == page_bytes) {
        apus_ledger_set(of(file)->pages, (uint32_t)(offset / page_bytes), trailer_of(from).checksum);
    }
    return code;
}

static int file_close(sqlite3_file *file) {
    int code = calls(file)->xClose(real(file));
    free(of(file)->frames.checksums);
    free(real(file));
    return code;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size) {
    return calls(file)->xTruncate(real(file), size);
}
static int file_sync(sqlite3_file *file, int flags) { return calls(file)->xSync(real(file), flags); }
static int file_size(sqlite3_file *file, sqlite3_int64 *size) {
    return calls(file)->xFileSize(real(file), size);
}
static int file_lock(sqlite3_file *file, int level) { return calls(file)->xLock(real(file), level); }
static int file_unlock(sqlite3_file *file, int level) { return calls(file)->xUnlock(real(file), level); }
static int file_check_lock(sqlite3_file *file, int *is_locked) {
    return calls(file)->xCheckReservedLock(real(file), is_locked);
}
static int file_control(sqlite3_file *file, int operation, void *argument) {
    if (operation == apus_read_status_control) {
        *(apus_read_status *)argument = of(file)->status;
        return SQLITE_OK;
    }
    if (operation == apus_ledger_control) {
        of(file)->pages = argument;
        return SQLITE_OK;
    }
    return calls(file)->xFileControl(real(file), operation, argument);
}
static int file_sector_size(sqlite3_file *file) { return calls(file)->xSectorSize(real(file)); }
static int file_traits(sqlite3_file *file) { return calls(file)->xDeviceCharacteristics(real(file)); }

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_sync,
    .xFileSize = file_size,
    .xLock = file_lock,
    .xUnlock = file_unlock,
    .xCheckReservedLock = file_check_lock,
    .xFileControl = file_control,
    .xSectorSize = file_sector_size,
    .xDeviceCharacteristics = file_traits,
};

/// Looked up at each use, because a program may register another one later.
static sqlite3_vfs *below(void) { return sqlite3_vfs_find(NULL); }

static int vfs_open(sqlite3_vfs *self, const char *path, sqlite3_file *file, int flags, int *flags_out) {
    (void)self;
    sqlite3_vfs *vfs = below();
    bool is_unnamed = apus_is_unnamed(path);
    int real_bytes = is_unnamed ? apus_unnamed_file_bytes : vfs->szOsFile;
    *of(file) = (verified_file){.real = calloc(1, (size_t)real_bytes)};
    if (!real(file)) return SQLITE_NOMEM;
    if (flags & SQLITE_OPEN_MAIN_DB) of(file)->database = of(file);
    if (flags & SQLITE_OPEN_WAL) of(file)->database = of(sqlite3_database_file_object(path));
    int code = is_unnamed ? apus_unnamed_open(path, real(file), flags, flags_out)
                          : vfs->xOpen(vfs, path, real(file), flags, flags_out);
    if (code == SQLITE_OK) {
        file->pMethods = &methods;
        return code;
    }
    // SQLite requires closing a file whose methods are set, even if opening it failed.
    if (calls(file)) calls(file)->xClose(real(file));
    free(real(file));
    return code;
}

static int vfs_delete(sqlite3_vfs *self, const char *path, int syncs_directory) {
    (void)self;
    if (apus_is_unnamed(path)) return SQLITE_OK;
    sqlite3_vfs *vfs = below();
    return vfs->xDelete(vfs, path, syncs_directory);
}

static sqlite3_vfs verifying;

static void install(void) {
    if (!below()) return;
    apus_reads_install();
    verifying = *below();
    verifying.zName = "apus-verify";
    verifying.pNext = NULL;
    verifying.szOsFile = sizeof(verified_file);
    verifying.xOpen = vfs_open;
    verifying.xDelete = vfs_delete;
    sqlite3_vfs_register(&verifying, 0);
}

const char *apus_verify_vfs(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, install);
    return "apus-verify";
}
