import ApusBase
import ApusStorage

/// Decides how much of each partition's log to replay, so that a point-in-time restore is consistent across
/// partitions. Performs no I/O.
///
/// Timestamps alone are not enough, because clocks differ and nodes upload at different moments. A record is
/// therefore accepted only after the records in other partitions that it depends on (see `MessageCount`).
struct ConsistentCut {
    typealias RecordBatch = [(record: SealedRecord, counts: [MessageCount])]

    struct Log {
        /// The position of the last record that was received with no gap before it.
        var position: UInt64
        var hash: UInt64
        /// The time of the last accepted record, or of the base backup if no record has been accepted.
        var time: UInt64
        /// The time up to which this partition may have lost records, or nil if it lost none. Earlier
        /// records of other partitions are accepted even if they depend on lost records.
        var forkedAt: UInt64?
        /// The time before which every committed record is known to have been received.
        var provenUntil: UInt64 = 0
        /// The marks beyond `position`, which show that more records exist.
        var unreachedMarks: [ShippingMark] = []
        /// Whether the log accepts no more records, because it passed the restore time or too many of its
        /// records were blocked.
        var isClosed: Bool = false
        /// Batches of records whose preceding records have not arrived yet.
        var outOfOrderBatches: [RecordBatch] = []
        /// Records that depend on a record of another partition that has not been accepted yet.
        var blockedRecords: RecordBatch.SubSequence = []

        var firstBlockedTime: UInt64? { blockedRecords.first?.record.time }

        /// Returns the time up to which a restore to `time` is proven to be complete.
        func completeUntil(_ time: UInt64) -> UInt64 { isClosed ? time : min(provenUntil, time) }

        func isComplete(at time: UInt64) -> Bool {
            completeUntil(time) == time && !hasMissingRecords(at: time)
        }

        /// Whether records are known to exist that were not received, and that may be from before `time`.
        func hasMissingRecords(at time: UInt64) -> Bool {
            let times = unreachedMarks.map(\.completeAt) + outOfOrderBatches.map { $0[0].record.time }
            return !isClosed && times.contains { $0 <= time || provenUntil < time }
        }

        /// Extends the log with the records of `batch` that continue it, up to the restore time. They stay
        /// blocked until `advance` accepts them. The first record after the restore time closes the log.
        /// - Returns: The size of the added records.
        mutating func extend(with batch: RecordBatch, until restoreTime: UInt64) -> Int {
            var addedBytes = 0
            for entry in batch where entry.record.position.rawValue > position {
                guard !isClosed else { break }
                let record = entry.record
                guard record.previousHash == hash else {
                    // The record belongs to a diverged log, so the right record is still missing.
                    expect(.requiring(record.position.rawValue))
                    break
                }
                guard record.time <= restoreTime else {
                    isClosed = true
                    break
                }
                position = record.position.rawValue
                hash = record.hash
                blockedRecords.append(entry)
                addedBytes += record.bytes.count
            }
            return addedBytes
        }

        /// The index of a batch in `outOfOrderBatches` that overlaps or directly follows the log.
        var nextBatchIndex: Int? {
            outOfOrderBatches.firstIndex { $0[0].record.position.rawValue &- 1 <= position }
        }

        /// Advances `provenUntil` after `extend`, using the newest record and the marks that it has reached.
        mutating func updateProvenTime() {
            guard let newest = blockedRecords.last?.record else { return }
            // The next record can have the same time as the newest, so only earlier times are proven.
            if newest.time > 0 { provenUntil = max(provenUntil, newest.time - 1) }
            let marks = exchange(&unreachedMarks, with: [])
            for mark in marks {
                expect(mark)
            }
        }

        /// Takes a mark as proof if the log has reached it, and otherwise keeps it for later.
        mutating func expect(_ mark: ShippingMark) {
            if mark.position <= position {
                provenUntil = max(provenUntil, mark.completeAt)
            } else if unreachedMarks.last != mark {
                unreachedMarks.append(mark)
            }
        }
    }

    /// The maximum total size of blocked records, which accumulate if their dependencies were never shipped.
    private static let blockedBytesMax: Int = 1 << 30

    private let time: UInt64
    private(set) var logs: [Int: Log] = [:]
    private(set) var acceptedBytes: Int = 0
    private var acceptedRecords: [Int: [SealedRecord]] = [:]
    private var blockedBytes: Int = 0
    private var blockedPartitions: Set<Int> = []
    private var counts: [MessageCount.Key: UInt64] = [:]
    private var baseCounts: [MessageCount] = []

    init(at time: UInt64) { self.time = time }

    /// Adds a partition, starting from the log position and message counts of its base backup. Dependencies
    /// on partitions that are never added are ignored.
    mutating func start(_ partition: Int, at log: Log, counts: [MessageCount]) {
        logs[partition] = log
        baseCounts += counts
        mergeCounts(counts)
    }

    /// The keys of the base backups' message counts that depend on records that were not accepted. The
    /// restore is consistent only if this list is empty.
    var conflicts: [MessageCount.Key] { baseCounts.filter { !isSatisfied($0, at: .max) }.map(\.key) }

    mutating func expect(_ mark: ShippingMark, of partition: Int) { logs[partition]?.expect(mark) }

    /// Adds a batch of consecutive records of one partition, for `advance` to accept. Batches can overlap,
    /// and can arrive in any order. Ignores the batch if its log is closed or was never started.
    mutating func add(_ batch: RecordBatch) {
        guard let first = batch.first else { return }
        let partition = Int(first.record.partition.rawValue)
        guard logs[partition]?.isClosed == false else { return }
        // Take the log out of the dictionary, so that changing it does not copy its records.
        guard var log = logs.removeValue(forKey: partition) else { return }
        let previousPosition = log.position
        // Of a batch after the restore time, the first record suffices to close the log.
        log.outOfOrderBatches.append(first.record.time <= time ? batch : [first])
        while let index = log.nextBatchIndex {
            let next = log.outOfOrderBatches.remove(at: index)
            let addedBytes = log.extend(with: next, until: time)
            blockedBytes += addedBytes
        }
        if log.position > previousPosition { log.updateProvenTime() }
        logs[partition] = log
        blockedPartitions.insert(partition)
    }

    /// Accepts all records whose dependencies are satisfied.
    /// Repeats until nothing changes, because an accepted record can unblock other partitions. Then closes
    /// logs if the records that remain blocked use too much memory.
    mutating func advance() {
        var bytesBeforePass: Int
        repeat {
            bytesBeforePass = acceptedBytes
            for partition in blockedPartitions {
                acceptRecords(of: partition)
            }
        } while acceptedBytes > bytesBeforePass
        limitBlockedRecords()
    }

    /// Closes the logs with the most blocked records until the rest fit in `blockedBytesMax`. Each keeps its
    /// first blocked record, whose time the report needs.
    private mutating func limitBlockedRecords() {
        while blockedBytes > Self.blockedBytesMax {
            let longest = logs.max { $0.value.blockedRecords.count < $1.value.blockedRecords.count }
            guard let (partition, log) = longest, log.blockedRecords.count > 1 else { return }
            blockedBytes -= log.blockedRecords.dropFirst().reduce(0) { $0 + $1.record.bytes.count }
            logs[partition]?.blockedRecords = Array(log.blockedRecords.prefix(1))[...]
            logs[partition]?.isClosed = true
        }
    }

    /// Accepts a partition's blocked records up to the first whose dependencies are not satisfied.
    private mutating func acceptRecords(of partition: Int) {
        guard var blocked = logs[partition]?.blockedRecords else { return }
        var records: [SealedRecord] = []
        while let (record, recordCounts) = blocked.first {
            let isReady = recordCounts.allSatisfy { isSatisfied($0, at: record.time) }
            guard isReady else { break }
            blocked = blocked.dropFirst()
            mergeCounts(recordCounts)
            records.append(record)
            acceptedBytes += record.bytes.count
            blockedBytes -= record.bytes.count
        }
        if blocked.isEmpty { blockedPartitions.remove(partition) }
        guard let last = records.last else { return }
        acceptedRecords[partition, default: []] += records
        // An empty slice would keep the storage of the accepted records alive.
        logs[partition]?.blockedRecords = blocked.isEmpty ? [] : blocked
        logs[partition]?.time = last.time
    }

    /// Removes and returns the accepted records. The caller must apply them to the state stores.
    mutating func takeAccepted() -> [Int: [SealedRecord]] {
        acceptedBytes = 0
        return exchange(&acceptedRecords, with: [:])
    }

    /// Whether the peer has accepted the records that `count` depends on, or cannot be expected to.
    private func isSatisfied(_ count: MessageCount, at time: UInt64) -> Bool {
        guard let bound = count.key.upperBoundKey else { return true }
        if count.value <= counts[bound, default: 0] { return true }
        guard let peerLog = logs[bound.partition] else { return true }
        guard let forkedAt = peerLog.forkedAt else { return false }
        return time < forkedAt
    }

    private mutating func mergeCounts(_ new: [MessageCount]) {
        for count in new {
            counts[count.key] = max(counts[count.key] ?? 0, count.value)
        }
    }
}
