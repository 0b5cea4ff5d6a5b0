/// A binary delta between two versions of a large value: ranges copied from the old value, in order, with
/// literal bytes between them.
package struct ValueEdit: Hashable, Sendable {
    /// The encoded edit. Version 1 holds the new value's hash and length, followed by segments. Each segment
    /// has literal bytes, the number of old bytes to skip, and the number of old bytes to copy.
    package let bytes: [UInt8]

    private static let valueBytesMax = 64 << 20
    /// The block size for matching the new value against the old one.
    private static let blockBytes = 32
    /// An in-place overwrite of up to this many bytes is detected without a block lookup.
    private static let overwrittenBytesMax = 16
    /// The maximum ratio of skipped old bytes to the length of the match that follows them.
    private static let skipRatioMax = 4

    /// Computes the edit from `old` to `new`. Returns nil if it would be larger than half of `new`.
    package init?(from old: [UInt8], to new: [UInt8]) {
        var writer = ByteWriter(version: 1, capacity: 64)
        writer.fixed(XXH64.hash(new))
        writer.varint(new.count)
        let isShort = old.withUnsafeBytes { old in
            new.withUnsafeBytes { new in
                Self.write(Self.matches(old, new), old, new, to: &writer, limit: new.count / 2)
            }
        }
        guard isShort else { return nil }
        bytes = writer.bytes
    }

    /// Compares eight bytes at a time, which is faster than the bytewise `==` of arrays.
    package static func isEqual(_ one: [UInt8], _ other: [UInt8]) -> Bool {
        one.withUnsafeBytes { one in other.withUnsafeBytes { isEqual(one, $0) } }
    }

    static func isEqual(_ one: UnsafeRawBufferPointer, _ other: UnsafeRawBufferPointer) -> Bool {
        one.count == other.count && equalCount(one, 0, other, 0, limit: one.count) == one.count
    }

    /// Wraps a stored edit without validation. `applied(to:)` detects corruption.
    package init(stored bytes: [UInt8]) { self.bytes = bytes }

    /// Returns the new value.
    /// - Throws: A `WireError` if the edit is corrupt or was created for a different old value.
    package func applied(to old: [UInt8]) throws(WireError) -> [UInt8] {
        var reader = try ByteReader(versioned: bytes, "value edit", newest: 1)
        let hash = try reader.fixed(UInt64.self)
        let count = try reader.count("a value", limit: Self.valueBytesMax)
        var new: [UInt8] = []
        new.reserveCapacity(min(count, old.count + bytes.count))
        var place = 0
        while !reader.isAtEnd {
            new += bytes[try reader.blobRange()]
            place += try reader.count("an edit's skipped range", limit: old.count - place)
            let taken = try reader.count("an edit's copied range", limit: old.count - place)
            new += old[place..<place + taken]
            place += taken
        }
        guard new.count == count, XXH64.hash(new) == hash else {
            throw .invalid("applying a value edit does not reproduce the stored value")
        }
        return new
    }
}

extension ValueEdit {
    /// A byte range that occurs in both values.
    private struct Match {
        var oldOffset: Int
        var newOffset: Int
        var count: Int
    }

    private static func write(
        _ matches: [Match], _ old: UnsafeRawBufferPointer, _ new: UnsafeRawBufferPointer,
        to writer: inout ByteWriter, limit: Int
    ) -> Bool {
        var oldEnd = 0
        var newEnd = 0
        for match in matches + [Match(oldOffset: old.count, newOffset: new.count, count: 0)] {
            if match.count == 0, match.newOffset == newEnd { break }
            let own = UnsafeRawBufferPointer(rebasing: new[newEnd..<match.newOffset])
            guard writer.count + own.count <= limit else { return false }
            writer.blob(own)
            writer.varint(match.oldOffset - oldEnd)
            writer.varint(match.count)
            oldEnd = match.oldOffset + match.count
            newEnd = match.newOffset + match.count
        }
        return writer.count <= limit
    }

    /// Returns the common prefix, the matching blocks in the middle, and the common suffix.
    private static func matches(
        _ old: UnsafeRawBufferPointer, _ new: UnsafeRawBufferPointer
    ) -> [Match] {
        let start = equalCount(old, 0, new, 0, limit: min(old.count, new.count))
        var end = 0
        let endMax = min(old.count, new.count) - start
        while end + 8 <= endMax, word(old, old.count - 8 - end) == word(new, new.count - 8 - end) { end += 8 }
        while end < endMax, old[old.count - 1 - end] == new[new.count - 1 - end] { end += 1 }
        var matches: [Match] = []
        if start > 0 { matches.append(Match(oldOffset: 0, newOffset: 0, count: start)) }
        matches += matchingBlocks(old, start..<old.count - end, new, start..<new.count - end)
        if end > 0 {
            matches.append(Match(oldOffset: old.count - end, newOffset: new.count - end, count: end))
        }
        return matches
    }

    /// Returns the number of consecutive equal bytes, starting at the two offsets.
    private static func equalCount(
        _ old: UnsafeRawBufferPointer, _ oldStart: Int, _ new: UnsafeRawBufferPointer, _ newStart: Int,
        limit: Int
    ) -> Int {
        var count = 0
        while count + 8 <= limit, word(old, oldStart + count) == word(new, newStart + count) { count += 8 }
        while count < limit, old[oldStart + count] == new[newStart + count] { count += 1 }
        return count
    }

    fileprivate static func word(_ bytes: UnsafeRawBufferPointer, _ place: Int) -> UInt64 {
        bytes.loadUnaligned(fromByteOffset: place, as: UInt64.self)
    }

    /// Finds blocks of the old value at any offset in the new value.
    private static func matchingBlocks(
        _ old: UnsafeRawBufferPointer, _ oldRange: Range<Int>, _ new: UnsafeRawBufferPointer,
        _ newRange: Range<Int>
    ) -> [Match] {
        guard oldRange.count >= 2 * blockBytes, newRange.count >= 2 * blockBytes else { return [] }
        let blockOffsets = BlockIndex(old, oldRange, blockBytes: blockBytes)
        func count(_ found: Int, _ place: Int) -> Int {
            let limit = min(oldRange.upperBound - found, newRange.upperBound - place)
            return equalCount(old, found, new, place, limit: limit)
        }
        var matches: [Match] = []
        var oldEnd = oldRange.lowerBound
        var newEnd = newRange.lowerBound
        var place = newEnd
        while place + blockBytes <= newRange.upperBound {
            // First look for the block at the same relative offset in the old value. If it is not there, look
            // it up by hash in case it has moved.
            let distance = place - newEnd
            var found = oldEnd + distance
            if distance > overwrittenBytesMax || found + blockBytes > oldRange.upperBound
                || count(found, place) < blockBytes
            {
                found = blockOffsets.candidateOffset(of: new, place) ?? -1
            }
            guard found >= oldEnd, case let count = count(found, place), count >= blockBytes else {
                place += 1
                continue
            }
            var before = 0
            while found - before > oldEnd, place - before > newEnd,
                old[found - before - 1] == new[place - before - 1]
            { before += 1 }
            // Reject a short match far ahead in the old value. Copying only moves forward, so a coincidental
            // match would skip bytes that could be reused.
            guard found - oldEnd - distance <= skipRatioMax * (before + count) else {
                place += 1
                continue
            }
            matches.append(Match(oldOffset: found - before, newOffset: place - before, count: count + before))
            oldEnd = found + count
            newEnd = place + count
            place = newEnd
        }
        return matches
    }
}

/// A hash index of the offsets of a value's aligned blocks. Duplicates and collisions are omitted.
private struct BlockIndex {
    private static let none: Int32 = -1
    private static let collision: Int32 = -2

    private var blockOffsets: [Int32]
    private let bits: UInt64

    init(_ bytes: UnsafeRawBufferPointer, _ range: Range<Int>, blockBytes: Int) {
        var bits: UInt64 = 4
        while 1 << bits < range.count / blockBytes * 4 { bits += 1 }
        self.bits = bits
        blockOffsets = [Int32](repeating: Self.none, count: 1 << bits)
        for block in stride(from: range.lowerBound, through: range.upperBound - blockBytes, by: blockBytes) {
            let slot = slot(bytes, block)
            blockOffsets[slot] =
                blockOffsets[slot] == Self.none ? Int32(truncatingIfNeeded: block) : Self.collision
        }
    }

    /// Returns a candidate offset for the block. The caller must verify the match.
    func candidateOffset(of bytes: UnsafeRawBufferPointer, _ place: Int) -> Int? {
        let found = blockOffsets[slot(bytes, place)]
        return found < 0 ? nil : Int(found)
    }

    private func slot(_ bytes: UnsafeRawBufferPointer, _ place: Int) -> Int {
        func word(_ offset: Int) -> UInt64 { ValueEdit.word(bytes, place + offset) }
        var mixed = word(0) &* 0x9E37_79B1_85EB_CA87
        mixed = (mixed ^ mixed >> 29 ^ word(8)) &* 0xC2B2_AE3D_27D4_EB4F
        mixed = (mixed ^ mixed >> 29 ^ word(16)) &* 0x9E37_79B1_85EB_CA87
        mixed = (mixed ^ mixed >> 29 ^ word(24)) &* 0xC2B2_AE3D_27D4_EB4F
        return Int(truncatingIfNeeded: mixed >> (64 - bits))
    }
}
