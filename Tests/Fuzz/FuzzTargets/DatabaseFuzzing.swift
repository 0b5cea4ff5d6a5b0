import ApusBase
import ApusStorage

extension FuzzTarget {
    /// Checks that a decoded database change round-trips, and either applies to a page or is rejected.
    package static let databaseChange = FuzzTarget("DatabaseChange", corpus: [sampleChange]) { bytes in
        func decode(_ bytes: [UInt8]) -> DatabaseChange? {
            var reader = ByteReader(bytes)
            return try? DatabaseChange(from: &reader)
        }
        guard let change = decode(bytes) else { return nil }
        guard decode(change.encoded()) == change else { return "a change differs after it was re-encoded" }
        let pages = change.changes.compactMap { try? $0.applied(to: nil) }
        return pages.allSatisfy { $0.count == PageDelta.pageBytes } ? nil : "a page has another size"
    }

    /// Checks that applying a fuzzed `ValueEdit` never traps. The resulting value is checked only for the
    /// unmodified seed input.
    package static let valueEdit = FuzzTarget("ValueEdit", corpus: [edit]) { bytes in
        guard let new = try? ValueEdit(stored: bytes).applied(to: oldValue) else { return nil }
        return new == editedValue || bytes != edit ? nil : "a change leads to another value"
    }

    /// Checks that a decoded staging marker round-trips, and that `StagingCleanup` can build a record from
    /// it.
    package static let stagingMarker = FuzzTarget(
        "StagingMarker",
        corpus: [Array(StagingMarker(isCommitted: true, pagesBefore: 2, pagesAfter: 300).encoded().prefix(8))]
    ) { bytes in
        guard let marker = try? StagingMarker.decode(bytes) else { return nil }
        var cleanup = StagingCleanup(marker)
        guard (try? cleanup.nextRecord(pagesMax: 1 << 30) { _, _ in [] }) != nil else {
            return "the cleanup is empty"
        }
        return (try? StagingMarker.decode(marker.encoded())) == marker
            ? nil : "a marker changes when encoded again"
    }

    private static let oldValue = [UInt8]((0..<3000).map { UInt8(truncatingIfNeeded: $0 &* $0 >> 3) })
    private static let editedValue = [1, 2, 3] + oldValue[0..<1000] + [4] + oldValue[1100...]
    private static let edit = ValueEdit(from: oldValue, to: editedValue)?.bytes ?? []

    /// A change to two empty pages: one byte of page 1, and all of page 3.
    private static let sampleChange: [UInt8] = {
        let zeros = [UInt8](repeating: 0, count: PageDelta.pageBytes)
        var first = zeros
        first[300] = 9
        let third = [UInt8](repeating: 7, count: PageDelta.pageBytes)
        var writer = ByteWriter()
        writer.byte(1)
        for number in [1, 3, 2] { writer.varint(number) }
        for (distance, page, start, run) in [(1, first, 300, [9]), (2, third, 0, third)] {
            writer.varint(distance)
            writer.fixed(XXH64.hash(zeros))
            writer.fixed(XXH64.hash(page))
            var delta = ByteWriter()
            delta.varint(start)
            delta.blob(run)
            writer.blob(delta.bytes)
        }
        return writer.bytes
    }()
}
