import ApusBase

/// A database file that arrives in chunks and is collected in a temporary file.
final class DatabaseUpload {
    private static let headerBytes = 100

    let version: String?
    let size: Int
    let file: ScratchFile
    private(set) var receivedBytes = 0
    /// The time of the last chunk, in microseconds since 1970.
    var lastUse: UInt64 = 0

    init(version: String?, size: Int, limits: DatabaseLimits, scratchDirectory: String) throws(DatabaseError)
    {
        guard size > Self.headerBytes else { throw Self.notADatabase }
        guard size <= limits.databaseBytesMax else {
            throw DatabaseError(
                .limit, "the file has \(size) bytes, but a database is limited to \(limits.databaseBytesMax)")
        }
        self.version = version
        self.size = size
        file = try ScratchFile(in: scratchDirectory)
        // Require twice the size, because the temporary file and the stored pages exist at the same time.
        try file.requireSpace(for: 2 * size)
    }

    /// Stores a chunk. Sending the same chunk again is harmless.
    func add(_ bytes: [UInt8], at offset: Int) throws(DatabaseError) {
        guard offset >= 0, offset == receivedBytes || offset == receivedBytes - bytes.count else {
            throw Self.outOfOrderError(offset, expected: receivedBytes)
        }
        guard offset + bytes.count <= size else {
            throw DatabaseError(.value, "the chunk at offset \(offset) extends past the file size of \(size)")
        }
        try file.write(bytes, at: offset)
        if offset < Self.headerBytes, offset + bytes.count >= Self.headerBytes { try checkHeader() }
        receivedBytes = offset + bytes.count
    }

    private func checkHeader() throws(DatabaseError) {
        let header = try file.read(Self.headerBytes, at: 0)
        guard header.starts(with: "SQLite format 3\0".utf8) else { throw Self.notADatabase }
        // Bytes 16 and 17 are the page size, and 18 and 19 the journal mode. Pages may have reserved bytes,
        // as those of Apple's SQLite do.
        let pageBytes = Int(header[16]) << 8 | Int(header[17])
        guard pageBytes == PageDelta.pageBytes, header[18] == 1, header[19] == 1 else {
            throw DatabaseError(
                .value,
                "the file must have a page size of \(PageDelta.pageBytes) bytes and must not be in WAL mode")
        }
        guard size % pageBytes == 0 else {
            throw DatabaseError(
                .value, "the file is truncated: \(size) bytes are not a whole number of pages")
        }
    }

    private static let notADatabase = DatabaseError(.value, "the file is not an SQLite database")

    static func outOfOrderError(_ offset: Int, expected: Int) -> DatabaseError {
        let message = "the chunk at offset \(offset) is out of order; expected offset \(expected)"
        var error = DatabaseError(.value, message)
        error.expectedChunkOffset = expected
        return error
    }
}
