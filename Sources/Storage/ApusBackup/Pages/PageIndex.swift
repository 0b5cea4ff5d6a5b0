import ApusBase
import ApusCrypto

/// Identifies a page by the first 128 bits of its SHA-256 hash. The hash must be cryptographic, because users
/// control page contents and could otherwise create collisions.
package struct PageDigest: Hashable, Sendable {
    var high: UInt64
    var low: UInt64

    init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    init(of bytes: UnsafeRawBufferPointer) {
        self = Self.hash(bytes).withUnsafeBytes { digest in
            PageDigest(
                high: digest.loadUnaligned(as: UInt64.self).bigEndian,
                low: digest.loadUnaligned(fromByteOffset: 8, as: UInt64.self).bigEndian)
        }
    }

    /// Returns the digest of some bytes as 32 hexadecimal digits.
    static func hexDigest(of bytes: [UInt8]) -> String {
        bytes.withUnsafeBytes { hash($0).prefix(16).hex }
    }

    private static func hash(_ bytes: UnsafeRawBufferPointer) -> [UInt8] {
        let digest = HashFunction.sha256.hash(buffer: bytes)
        // Hashing fails only if OpenSSL is broken. Crash in that case, because all pages would look equal.
        precondition(!digest.isEmpty, "OpenSSL cannot compute SHA-256")
        return digest
    }
}

/// Lists the pages of one partition's state store in a backup, and the pack that contains each page.
///
/// A pack is a file of concatenated pages. The backup's manifest has the names of the packs.
package struct PageIndex: Hashable, Sendable {
    static let pageBytes = 4_096
    static let packPagesMax = 2_048
    private static let version: UInt8 = 1

    struct Page: Hashable, Sendable {
        var digest: PageDigest
        var pack: Int
        var slot: Int
    }

    /// The number of pages in each pack, including pages that only other backups use.
    var packSizes: [Int] = []
    var pages: [Page] = []

    /// Encodes the pack sizes, followed by the digest and location of each page.
    package func encoded() -> [UInt8] {
        let entryBytesEstimate = 20
        var writer = ByteWriter(version: Self.version, capacity: entryBytesEstimate * pages.count)
        writer.varint(packSizes.count)
        for size in packSizes {
            writer.varint(size)
        }
        writer.varint(pages.count)
        for page in pages {
            writer.fixed(page.digest.high)
            writer.fixed(page.digest.low)
            writer.varint(page.pack)
            writer.varint(page.slot)
        }
        return writer.bytes
    }

    /// Decodes an index, and verifies that each page lies within a pack of a valid size.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> PageIndex {
        var reader = try ByteReader(versioned: bytes, "page index", newest: version)
        var index = PageIndex()
        for _ in 0..<(try reader.count("packs", limit: bytes.count)) {
            let size = try reader.varint()
            guard 1...UInt64(packPagesMax) ~= size else { throw .invalid("a pack has \(size) pages") }
            index.packSizes.append(Int(size))
        }
        for _ in 0..<(try reader.count("pages", limit: bytes.count)) {
            let digest = PageDigest(high: try reader.fixed(), low: try reader.fixed())
            let pack = try reader.varint()
            let slot = try reader.varint()
            guard pack < index.packSizes.count, slot < index.packSizes[Int(pack)] else {
                throw .invalid("a page is outside its pack")
            }
            index.pages.append(Page(digest: digest, pack: Int(pack), slot: Int(slot)))
        }
        try reader.finish()
        return index
    }
}
