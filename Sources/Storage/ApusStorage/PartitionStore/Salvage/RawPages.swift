import ApusBase
import CApusVFS

/// The pages of an SQLite file and its write-ahead log, read without SQLite, which stops at the first bad
/// page and writes to the files that it recovers. Format: https://www.sqlite.org/fileformat2.html.
struct RawPages {
    /// One page image in the write-ahead log.
    struct Frame {
        var number: Int
        /// The size of the database in pages if the frame ends a transaction, and otherwise 0.
        var committedPageCount: Int
        /// Whether the frame was written since the log's last reset.
        var isCurrent: Bool
        var page: [UInt8]
    }

    static let pageBytes: Int = 4_096
    private static let trailerBytes: Int = Int(apus_page_trailer_bytes)

    let hasChecksums: Bool
    let frames: [Frame]
    /// The number of frames whose transactions SQLite would recover.
    let recoverableFrameCount: Int
    /// Whether `page` also returns pages that fail their checksum.
    var ignoresChecksums: Bool = false
    private(set) var count: Int
    private let file: RawFile
    private let ledger: PageLedger
    private var loggedPages: [Int: [UInt8]] = [:]

    var usableBytes: Int { Self.pageBytes - (hasChecksums ? Self.trailerBytes : 0) }

    /// Opens the files. No frame is visible until you call `overlay`.
    init(path: String) throws(StoreError) {
        file = try RawFile(path: path)
        ledger = PageLedger(savedBeside: path)
        let logFile = try RawFile(path: path + "-wal")
        let log: [UInt8] = try logFile.read(0..<logFile.byteCount)
        let scan = WALScan(log)
        frames = Self.frames(in: log, isHeaderBroken: scan.isHeaderBroken)
        recoverableFrameCount = scan.validFrameCount
        // Examine several pages, so that damage to one cannot disable the verification of the others.
        let first: [UInt8] = try file.read(0..<Self.pageBytes)
        var isSealed: Bool = first.bigEndian(at: 68, count: 4) == Int(apus_page_application_id)
        count = file.byteCount / Self.pageBytes
        for number in 1...max(count, 1) where !isSealed {
            let page: [UInt8] = try file.read((number - 1) * Self.pageBytes..<number * Self.pageBytes)
            isSealed = Self.sealedNumber(of: page) == number
        }
        hasChecksums = isSealed || frames.contains { Self.sealedNumber(of: $0.page) == $0.number }
        // A truncated file has fewer pages than its header states.
        if Self.sealedNumber(of: first) == 1 { count = first.bigEndian(at: 28, count: 4) ?? count }
    }

    private static func frames(in log: [UInt8], isHeaderBroken: Bool) -> [Frame] {
        let frameBytes: Int = WALScan.frameHeaderBytes + pageBytes
        guard log.count >= WALScan.headerBytes + frameBytes else { return [] }
        // The first frame repeats the header's salt.
        let salt = log[(isHeaderBroken ? WALScan.headerBytes + 8 : 16)...].prefix(8)
        return stride(from: WALScan.headerBytes, through: log.count - frameBytes, by: frameBytes).map {
            start in
            Frame(
                number: log.bigEndian(at: start, count: 4) ?? 0,
                committedPageCount: log.bigEndian(at: start + 4, count: 4) ?? 0,
                isCurrent: log[start + 8..<start + 16] == salt,
                page: Array(log[start + WALScan.frameHeaderBytes..<start + frameBytes]))
        }
    }

    /// Returns the page number in a page's trailer, or nil if the page fails its checksum.
    static func sealedNumber(of page: [UInt8]) -> Int? {
        page.withUnsafeBytes { bytes in
            let checksumOffset: Int = pageBytes - trailerBytes + 4
            let checksum: UInt32 = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[..<checksumOffset]))
            guard checksum == bytes.loadUnaligned(fromByteOffset: checksumOffset, as: UInt32.self) else {
                return nil
            }
            return Int(bytes.loadUnaligned(fromByteOffset: checksumOffset - 4, as: UInt32.self))
        }
    }

    /// Returns the page number in a page's trailer without verifying it.
    static func claimedNumber(of page: [UInt8]) -> Int {
        page.withUnsafeBytes {
            Int($0.loadUnaligned(fromByteOffset: pageBytes - trailerBytes, as: UInt32.self))
        }
    }

    /// Returns the checksum in a page's trailer without verifying it.
    static func claimedChecksum(of page: [UInt8]) -> UInt32 {
        page.withUnsafeBytes {
            $0.loadUnaligned(fromByteOffset: pageBytes - trailerBytes + 4, as: UInt32.self)
        }
    }

    /// Lays frames over the database file. A later frame replaces an earlier one of the same page.
    mutating func overlay(_ frames: some Sequence<Frame>) {
        for frame in frames {
            loggedPages[frame.number] = frame.page
            // Only the first page has a verified copy of the size in the frame's header.
            let hasSize: Bool = frame.number == 1 && Self.sealedNumber(of: frame.page) == 1
            if hasSize { count = frame.page.bigEndian(at: 28, count: 4) ?? count }
        }
    }

    /// Returns a page, counted from 1, or nil if it is missing, outdated or fails its checksum.
    func page(_ number: Int) throws(StoreError) -> [UInt8]? {
        var page: [UInt8]? = loggedPages[number]
        if page == nil, number >= 1, number <= file.byteCount / Self.pageBytes {
            page = try file.read((number - 1) * Self.pageBytes..<number * Self.pageBytes)
        }
        guard let page, hasChecksums, !ignoresChecksums else { return page }
        guard loggedPages[number] != nil || ledger.accepts(page, number: number) else { return nil }
        return Self.sealedNumber(of: page) == number ? page : nil
    }
}
