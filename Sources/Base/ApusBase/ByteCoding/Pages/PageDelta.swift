/// The difference between two pages, as runs of changed bytes. Each run is prefixed with the gap since the
/// previous run and its length. In the worst case, a single run contains the whole page.
package struct PageDelta: Hashable, Sendable {
    /// The page size of all actor databases, which is SQLite's default.
    package static let pageBytes = 4096

    /// The encoded runs.
    package let bytes: [UInt8]

    /// The number of unchanged bytes that ends a run. Shorter gaps are cheaper to copy than a new run header.
    private static let equalBytesToEndRun = 4

    /// Computes the delta from `old` to `new`, or returns nil if they are equal. Both pages must be
    /// `pageBytes` long.
    init?(from old: [UInt8], to new: [UInt8]) {
        var writer = ByteWriter()
        old.withUnsafeBytes { old in
            new.withUnsafeBytes { new in
                var end = 0
                while let run = Self.nextRun(old, new, from: end) {
                    writer.varint(run.lowerBound - end)
                    writer.varint(run.count)
                    writer.raw(UnsafeRawBufferPointer(rebasing: new[run]))
                    end = run.upperBound
                }
            }
        }
        guard writer.count > 0 else { return nil }
        if writer.count > Self.pageBytes + 3 {
            writer.removeAll()
            writer.varint(0)
            writer.varint(Self.pageBytes)
            writer.raw(new)
        }
        bytes = writer.bytes
    }

    /// Validates encoded runs. Throws if a run is malformed or extends beyond the page.
    init(decoding bytes: [UInt8]) throws(WireError) {
        self.bytes = bytes
        try forEachRun { _, _ in }
    }

    private static func nextRun(
        _ old: UnsafeRawBufferPointer, _ new: UnsafeRawBufferPointer, from start: Int
    ) -> Range<Int>? {
        let count = min(old.count, new.count)
        var place = start
        while place + 8 <= count,
            old.loadUnaligned(fromByteOffset: place, as: UInt64.self)
                == new.loadUnaligned(fromByteOffset: place, as: UInt64.self)
        {
            place += 8
        }
        while place < count, old[place] == new[place] { place += 1 }
        guard place < count else { return nil }
        let first = place
        var end = place + 1
        place = end
        while place < count, place - end < equalBytesToEndRun {
            if old[place] != new[place] { end = place + 1 }
            place += 1
        }
        return first..<end
    }

    /// Writes the runs into a page of `pageBytes` bytes.
    func apply(to page: inout [UInt8]) throws(WireError) {
        try forEachRun { place, run in page.replaceSubrange(place..<place + run.count, with: run) }
    }

    private func forEachRun(_ body: (Int, ArraySlice<UInt8>) -> Void) throws(WireError) {
        var reader = ByteReader(bytes)
        var place = 0
        while !reader.isAtEnd {
            place += try reader.count("a byte range's offset", limit: Self.pageBytes - place)
            let length = try reader.count("a byte range", limit: Self.pageBytes - place)
            guard length > 0 else { throw .invalid("a page change has an empty byte range") }
            body(place, bytes[try reader.skip(length)])
            place += length
        }
    }
}
