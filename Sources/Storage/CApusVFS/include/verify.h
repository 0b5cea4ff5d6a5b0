#pragma once
#include <stdint.h>

enum {
    /// The bytes that a database with checksums reserves at the end of each 4 KiB page.
    apus_page_trailer_bytes = 16,
    /// The `application_id` of a database with checksums: "Apus" in ASCII.
    apus_page_application_id = 0x41707573,
};

/// Returns the name of a VFS that adds a checksum to each page that it writes, in the database and in its
/// write-ahead log. Reading a changed, misplaced or missing page fails with `SQLITE_IOERR_DATA`.
///
/// A database has checksums if its header has either value above, so one flipped bit cannot disable them.
/// Other databases pass through unchanged. The VFS has no shared memory, so it needs
/// `locking_mode=EXCLUSIVE`. Do not use `synchronous=FULL`, with which SQLite may write a page in two parts.
const char *apus_verify_vfs(void);

/// Writes the trailer of a 4 KiB page. Page numbers start at 1.
void apus_seal_page(unsigned char *page, uint32_t number);
