/// Chooses the size of a state store's page cache.
///
/// To compare a key in a `WITHOUT ROWID` table, SQLite reads the whole row with its overflow pages. One
/// search among a million items of 2 KB therefore visits about 30 pages, and a smaller cache rereads all of
/// them.
enum PageCacheSize {
    /// The size for a small file, of which a node can have hundreds open.
    static let kibibytesMin: Int = 48
    private static let kibibytesMax: Int = 1_024
    /// The size during a transaction with many writes, whose changed pages would displace all others.
    static let bulkKibibytes: Int = 2_048
    static let bulkWritesMin: Int = 64

    /// Returns about a thousandth of the file's size, within the limits.
    static func kibibytes(forFileBytes bytes: Int) -> Int {
        min(kibibytesMax, max(kibibytesMin, bytes >> 20))
    }
}

extension Connection {
    /// Sets the page cache to the size for the current file.
    func fitPageCache() throws(SQLiteError) {
        try setPageCache(kibibytes: PageCacheSize.kibibytes(forFileBytes: try fileBytes()))
    }

    func setPageCache(kibibytes: Int) throws(SQLiteError) { try pragma("cache_size=-\(kibibytes)") }
}
