/// Scans an SQLite write-ahead log for synced transactions that SQLite would silently drop (D15). SQLite's
/// recovery stops at the first frame with a bad checksum and ignores the rest.
///
/// The journal syncs each commit before writing the next, so only the last transaction can legitimately be
/// torn. File format: https://www.sqlite.org/fileformat2.html#the_write_ahead_log.
package struct WALScan: Hashable {
    /// The number of frames that SQLite will recover.
    package private(set) var validFrameCount = 0
    /// The number of commit frames with the current salt that follow the recoverable frames.
    package private(set) var trailingCommitCount = 0
    /// Whether the file has contents but an invalid header.
    package private(set) var isHeaderBroken = false

    /// Whether a synced transaction would be dropped.
    package var losesCommits: Bool { isHeaderBroken || trailingCommitCount > 1 }

    static let headerBytes = 32
    static let frameHeaderBytes = 24

    package init(_ bytes: [UInt8]) {
        guard bytes.count > Self.headerBytes else { return }
        // An all-zero file is preallocated and unused. A zeroed header followed by data is corruption.
        if bytes[..<4].allSatisfy({ $0 == 0 }), bytes.allSatisfy({ $0 == 0 }) { return }
        bytes.withUnsafeBytes { scan($0) }
    }

    private mutating func scan(_ bytes: UnsafeRawBufferPointer) {
        let magic = Self.readBigEndian(bytes, 0)
        let pageSize = Int(Self.readBigEndian(bytes, 8))
        var sum = Checksum(bigEndianWords: magic & 1 == 1)
        sum.add(bytes, 0..<24)
        guard magic & ~1 == 0x377F_0682, pageSize >= 512, pageSize <= 65_536, pageSize & (pageSize - 1) == 0,
            sum.first == Self.readBigEndian(bytes, 24), sum.second == Self.readBigEndian(bytes, 28)
        else {
            isHeaderBroken = true
            return
        }
        let frameBytes = Self.frameHeaderBytes + pageSize
        var offset = Self.headerBytes
        var isSound = true
        var frames = 0
        while offset + frameBytes <= bytes.count {
            defer { offset += frameBytes }
            // A frame is current if its salt matches the header's. Other frames predate the last reset of the
            // log.
            let isCurrent =
                bytes.loadUnaligned(fromByteOffset: offset + 8, as: UInt64.self)
                == bytes.loadUnaligned(fromByteOffset: 16, as: UInt64.self)
            let isCommit = Self.readBigEndian(bytes, offset + 4) != 0
            if isSound {
                sum.add(bytes, offset..<offset + 8)
                sum.add(bytes, offset + 24..<offset + frameBytes)
                isSound =
                    isCurrent && sum.first == Self.readBigEndian(bytes, offset + 16)
                    && sum.second == Self.readBigEndian(bytes, offset + 20)
            }
            frames += 1
            if isSound {
                if isCommit { validFrameCount = frames }
            } else if isCurrent && isCommit {
                trailingCommitCount += 1
            }
        }
    }

    private static func readBigEndian(_ bytes: UnsafeRawBufferPointer, _ offset: Int) -> UInt32 {
        UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }

    /// The running checksum of headers and frames.
    private struct Checksum {
        let swapsBytes: Bool
        var first: UInt32 = 0
        var second: UInt32 = 0

        init(bigEndianWords: Bool) {
            let isHostBigEndian = UInt32(bigEndian: 1) == 1
            swapsBytes = bigEndianWords != isHostBigEndian
        }

        /// Adds pairs of words. The bounds of `range` are multiples of 8, so the words are aligned.
        mutating func add(_ bytes: UnsafeRawBufferPointer, _ range: Range<Int>) {
            UnsafeRawBufferPointer(rebasing: bytes[range]).withMemoryRebound(to: UInt32.self) { words in
                var index = 0
                while index < words.count {
                    first &+= value(of: words[index]) &+ second
                    second &+= value(of: words[index + 1]) &+ first
                    index += 2
                }
            }
        }

        private func value(of word: UInt32) -> UInt32 { swapsBytes ? word.byteSwapped : word }
    }
}
