import ApusBase
import ApusReplicationCore
import Foundation

@testable import ApusStorage

extension FuzzTarget {
    /// Fuzzes the header of a journal row. The input is also tried with a valid checksum, which mutation
    /// would rarely produce.
    package static let batchHeader = FuzzTarget("BatchHeader", corpus: rows) { bytes in
        if let header = try? BatchHeader.decode(bytes) {
            guard BatchHeader.byteCount + Int(header.entryBytes) == bytes.count else {
                return "a row was accepted whose length is wrong: \(header)"
            }
            _ = header.hash
        }
        guard bytes.count >= 16 else { return nil }
        var row = bytes
        let crc = row.withUnsafeBytes { all in
            CRC32C.checksum(
                UnsafeRawBufferPointer(rebasing: all[16...]),
                continuing: CRC32C.checksum(UnsafeRawBufferPointer(rebasing: all[..<12])))
        }
        for shift in 0..<4 { row[12 + shift] = UInt8(truncatingIfNeeded: crc >> UInt32(shift * 8)) }
        guard let header = try? BatchHeader.decode(row) else { return nil }
        var again = row
        let sealed = BatchHeader.seal(
            &again, version: header.version, entryCount: Int(header.entryCount), sequence: header.sequence,
            oldest: header.oldestSequence, previousHash: header.previousHash)
        return again == row && sealed == header ? nil : "a header has a second form: \(header)"
    }

    /// Checks that a decoded control entry of a journal row encodes to the same bytes.
    package static let controlEntry = FuzzTarget("ControlEntry", corpus: controlEntries.map { $0.encoded() })
    {
        bytes in
        var reader = ByteReader(bytes)
        guard let control = try? ControlEntry.decode(&reader) else { return nil }
        return bytes.starts(with: control.encoded()) ? nil : "a control entry has a second form: \(control)"
    }

    private static let controlEntries: [ControlEntry] = [
        .adopt(Epoch(rawValue: 7)), .truncate(after: LogPosition(rawValue: 9)),
        .epochStart(EpochStart(epoch: Epoch(rawValue: 3), first: LogPosition(rawValue: 5))),
        .reset(
            LogReset(
                mark: LogMark(position: LogPosition(rawValue: 9), epoch: Epoch(rawValue: 4), hash: .max),
                epochs: [EpochStart(epoch: Epoch(rawValue: 4), first: LogPosition(rawValue: 5))], image: 7)),
    ].map { ControlEntry(partition: PartitionID(2), kind: $0) }

    /// Checks that a decoded last-commit marker (`Witness`) encodes to the same bytes.
    package static let witness = FuzzTarget(
        "Witness",
        corpus: [Witness(sequence: 0, hash: 0), Witness(sequence: 5, hash: .max)].map { $0.encoded() }
    ) { bytes in
        guard let witness = Witness(bytes) else { return nil }
        return witness.encoded() == bytes ? nil : "a witness has a second form: \(witness)"
    }

    static let scanPosition = FuzzTarget("ScanPosition", corpus: [ScanPosition(cursor: [1]).encoded()]) {
        bytes in
        guard let position = try? ScanPosition.decode(bytes, partitionCount: 4) else { return nil }
        return position.scannedPartition < 4 && position.comparedPartition < 4 ? nil : "no such partition"
    }

    static let stopRecord = FuzzTarget("StopRecord", corpus: [StopRecord(commits: finalCommits).encoded()]) {
        bytes in
        guard let record = try? StopRecord.decode(bytes) else { return nil }
        return record.encoded() == bytes ? nil : "a stop record has a second form: \(record)"
    }

    private static let finalCommits: [PartitionID: FinalCommit] = [
        PartitionID(1): FinalCommit(epoch: Epoch(rawValue: 2), position: LogPosition(rawValue: 300))
    ]

    static let savedLedger = FuzzTarget(
        "SavedLedger", corpus: [SavedLedger(stamp: 7, checksums: [0, 9]).encoded()]
    ) { bytes in
        guard let ledger = try? SavedLedger.decode(bytes) else { return nil }
        return ledger.encoded() == bytes ? nil : "a ledger has a second form: \(ledger)"
    }

    /// Fuzzes the B-tree reader of salvage. Each part of the input is the start of a page, from page 2.
    static let salvagedTree = FuzzTarget("SalvagedTree", corpus: trees) { bytes in
        let frames: [RawPages.Frame] = stride(from: 0, to: bytes.count, by: treePartBytes).map { start in
            let part = Array(bytes[start...].prefix(treePartBytes))
            let page: [UInt8] = part + Data(count: RawPages.pageBytes - part.count)
            return RawPages.Frame(
                number: start / treePartBytes + 2, committedPageCount: 0, isCurrent: true, page: page)
        }
        do {
            var pages = try RawPages(path: "/nonexistent/state.db")
            pages.overlay(frames)
            var keys: [Int64] = []
            let gaps = try RawTrees(pages).forEachRow(under: 2, hasRowIDs: bytes.first != 2) { row in
                keys.append(row.key)
                for column in 0...row.columnCount { _ = row.text(column) }
            }
            guard trees.contains(bytes) else { return nil }
            return keys == [1, 2, 3] && gaps.isEmpty ? nil : "an intact tree has the keys \(keys)"
        } catch {
            return "damage stopped the salvage: \(error)"
        }
    }

    private static let treePartBytes: Int = 32

    /// A table and an index, each with a root and two leaves.
    private static let trees: [[UInt8]] = {
        let table: [[UInt8]] = [
            [5, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 4, 0, 14, 0, 0, 0, 3, 2],
            [13, 0, 0, 0, 2, 0, 0, 0, 0, 12, 0, 17, 3, 1, 2, 1, 7, 3, 2, 2, 15, 65],
            [13, 0, 0, 0, 1, 0, 0, 0, 0, 10, 4, 3, 3, 0, 14, 9],
        ]
        let index: [[UInt8]] = [
            [2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 4, 0, 14, 0, 0, 0, 3, 3, 2, 1, 2],
            [10, 0, 0, 0, 1, 0, 0, 0, 0, 10, 2, 2, 9],
            [10, 0, 0, 0, 1, 0, 0, 0, 0, 10, 5, 3, 1, 14, 3, 9],
        ]
        return [table, index].map { parts in
            parts.flatMap { part -> [UInt8] in part + Data(count: treePartBytes - part.count) }
        }
    }()

    static let contentCursor = FuzzTarget("ContentCursor", corpus: [[1, 4, 6, 1, 9]]) { bytes in
        guard let cursor = try? ContentCursor.decode(bytes) else { return nil }
        return (try? ContentCursor.decode(cursor.encoded())) == cursor ? nil : "a cursor changes: \(cursor)"
    }

    static let journalSummary = FuzzTarget(
        "JournalSummary", corpus: [JournalSummary(sequence: 3, hash: 4, entries: controlEntries).encoded()]
    ) { bytes in
        guard let summary = try? JournalSummary.decode(bytes) else { return nil }
        return (try? JournalSummary.decode(summary.encoded())) == summary
            ? nil : "a summary changes: \(summary)"
    }

    static let actorImage = FuzzTarget(
        "ActorImage",
        corpus: [
            [1, 1, 0, 0], [2, 1, 0, 0, 1, 1, 0x61], [1, 0, 1, 7, 9, 2, 0x7B, 0x7D, 0, 0, 1, 2, 1, 5, 1, 6],
        ]
    ) { bytes in
        guard let image = try? ActorImage.decode(bytes) else { return nil }
        return (try? ActorImage.decode(image.encoded())) == image ? nil : "an image changes: \(image)"
    }

    /// Checks that a decoded identity file encodes to the same bytes. The input is also tried with a valid
    /// checksum.
    package static let identityFile = FuzzTarget("IdentityFile", corpus: identities) { bytes in
        var lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        var forms = [bytes]
        if lines.count > 2 {
            let covered = Array(lines.dropLast(2).joined(separator: [UInt8(ascii: "\n")]))
            let crc = CRC32C.checksum(covered + [UInt8(ascii: "\n")])
            lines[lines.count - 2] = Array("crc32c \(crc)".utf8)[...]
            forms.append(Array(lines.joined(separator: [UInt8(ascii: "\n")])))
        }
        for form in forms {
            guard let identity = try? IdentityFile.decode(form) else { continue }
            guard IdentityFile.encode(identity) == form else { return "an identity has a second form" }
        }
        return nil
    }

    /// Checks that an actor key decoded from the state store encodes to the same bytes.
    package static let keyCoding = FuzzTarget("KeyCoding", corpus: keys) { bytes in
        guard let key = KeyCoding.decode(bytes) else { return nil }
        return KeyCoding.encode(key) == bytes ? nil : "a key has a second form: \(key)"
    }

    /// Fuzzes the scan of SQLite's write-ahead log, which disk damage can corrupt arbitrarily.
    package static let logScan = FuzzTarget("LogScan", corpus: logs) { bytes in
        let scan = WALScan(bytes)
        let frames = max(0, bytes.count - 32) / (24 + 512)
        return scan.validFrameCount + scan.trailingCommitCount <= frames
            ? nil : "more frames than fit: \(scan)"
    }

    private static let rows: [[UInt8]] = [1, 2, 3].flatMap { version in
        [[], Samples.records + (version > 1 ? controlEntries.map { $0.encoded() } : [])].map { entries in
            var row = [UInt8](repeating: 0, count: BatchHeader.byteCount) + entries.flatMap(\.self)
            _ = BatchHeader.seal(
                &row, version: version, entryCount: entries.count, sequence: 5, oldest: 4,
                previousHash: 0x0102)
            return row
        }
    }

    private static let identities: [[UInt8]] = [1, 256].compactMap { count in
        HashRing(partitionCount: count, seed: (1, .max)).map { ring in
            IdentityFile.encode(
                StoreIdentity(
                    count == 1 ? .alone : .member, cluster: ClusterID(high: 3, low: 4),
                    node: NodeID(rawValue: 1),
                    store: StoreID(high: 5, low: 6), incarnation: Incarnation(rawValue: 7), ring: ring))
        }
    }

    private static let keys: [[UInt8]] = [["a"], [""], ["a\0b", "ü", ""], ["1", "2", "3"]].compactMap {
        (try? ActorKey($0)).map { KeyCoding.encode($0) }
    }

    /// Seed write-ahead logs with 512-byte pages and valid checksums. See
    /// https://www.sqlite.org/fileformat2.html#walformat.
    private static let logs: [[UInt8]] = [0, 1, 3].map { frames in
        var sum: (UInt32, UInt32) = (0, 0)
        var log: [UInt8] = []
        func add(_ bytes: [UInt8]) {
            for place in stride(from: 0, to: bytes.count, by: 8) {
                sum.0 &+= word(bytes, place) &+ sum.1
                sum.1 &+= word(bytes, place + 4) &+ sum.0
            }
        }
        func word(_ bytes: [UInt8], _ place: Int) -> UInt32 {
            bytes[place..<place + 4].reduce(0) { $0 << 8 | UInt32($1) }
        }
        func big(_ values: UInt32...) -> [UInt8] {
            values.flatMap { value in (0..<4).map { UInt8(truncatingIfNeeded: value >> UInt32(24 - 8 * $0)) }
            }
        }
        let salts = big(7, 8)
        log = big(0x377F_0683, 3_007_000, 512, 0) + salts
        add(log)
        log += big(sum.0, sum.1)
        for frame in 0..<frames {
            let head = big(UInt32(frame) + 1, 1)
            let page = [UInt8](repeating: UInt8(frame), count: 512)
            add(head)
            add(page)
            log += head + salts + big(sum.0, sum.1) + page
        }
        return log
    }
}
