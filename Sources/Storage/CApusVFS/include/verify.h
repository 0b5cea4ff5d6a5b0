#pragma once
#include <stdbool.h>
#include <stdint.h>

enum {
    /// The bytes that a database with checksums reserves at the end of each 4 KiB page.
    apus_page_trailer_bytes = 16,
    /// The `application_id` of a database with checksums: "Apus" in ASCII.
    apus_page_application_id = 0x41707573,
    /// The file control that fills an `apus_read_status`.
    apus_read_status_control = 0x41707501,
    /// The file control that attaches an `apus_ledger` to a database. The ledger must outlive the connection.
    apus_ledger_control = 0x41707502,
    /// The most entries of a ledger, which cover 4 TiB of pages. A ledger grows with its file.
    apus_ledger_count_max = 1 << 30,
};

/// The checksum that was last written to each page of a file, counted from 0. The value 0 means unknown.
/// An outdated page has a valid checksum of its own, so only the ledger reveals a dropped write.
typedef struct {
    /// Allocated with `malloc`.
    uint32_t *checksums;
    uint32_t count;
} apus_ledger;

/// Sets an entry. It stays unknown if the ledger cannot grow.
void apus_ledger_set(apus_ledger *ledger, uint32_t index, uint32_t checksum);

/// Returns whether an entry is unknown or equals `checksum`.
bool apus_ledger_accepts(const apus_ledger *ledger, uint32_t index, uint32_t checksum);

/// The results of a connection's reads of a database and its write-ahead log.
typedef struct {
    /// The number of log frames up to the last intact commit frame that was read as a whole, as in recovery.
    int recovered_frames;
    /// Whether the disk has failed a read, or a page has failed its checksum. SQLite reports some of these
    /// errors with the same code as a malformed file.
    int has_failed_read;
} apus_read_status;

/// Returns the name of a VFS that adds a checksum to each page that it writes, in the database and in its
/// write-ahead log. Reading a changed, misplaced or missing page fails with `SQLITE_IOERR_DATA`.
///
/// A database has checksums if its header has either value above, so one flipped bit cannot disable them.
/// Other databases pass through unchanged. The VFS has no shared memory, so it needs
/// `locking_mode=EXCLUSIVE`. Do not use `synchronous=FULL`, with which SQLite may write a page in two parts.
/// `reads.h` controls whether its reads wait for the disk.
const char *apus_verify_vfs(void);

/// Writes the trailer of a 4 KiB page. Page numbers start at 1.
void apus_seal_page(unsigned char *page, uint32_t number);
