import ApusBase
import ApusStorage
import Synchronization

/// Keeps the newest records of a node's own partitions in memory until they are shipped. When it is full, it
/// drops records, and the shipper reads them from the journal instead. It is thread-safe.
package final class RecordTap: Sendable {
    struct Ownership: Equatable, Sendable {
        var epoch: Epoch
        var commitPosition: LogPosition
        /// Whether the log was empty when the epoch began.
        var wasEmpty: Bool
        var isServing: Bool = false
    }

    private struct State {
        var ownerships: [Ownership?]
        var records: [[SealedRecord]]
        var bytes: Int = 0
    }

    private let state: Mutex<State>
    private let bytesMax: Int

    init(partitionCount: Int, bytesMax: Int) {
        self.bytesMax = bytesMax
        state = Mutex(
            State(
                ownerships: Array(repeating: nil, count: partitionCount),
                records: Array(repeating: [], count: partitionCount)))
    }

    package func beginEpoch(_ partition: PartitionID, epoch: Epoch, after end: LogPosition) {
        replace(
            Int(partition.rawValue),
            with: Ownership(epoch: epoch, commitPosition: end, wasEmpty: end == .zero))
    }

    package func serve(_ partition: PartitionID, epoch: Epoch) {
        let index = Int(partition.rawValue)
        state.withLock { state in
            guard state.ownerships[index]?.epoch == epoch else { return }
            state.ownerships[index]?.isServing = true
        }
    }

    /// Drops a partition and its records, unless a later epoch has already begun.
    package func endOwnership(_ partition: PartitionID, epoch: Epoch) {
        let index = Int(partition.rawValue)
        if let current = ownership(of: index), current.epoch > epoch { return }
        replace(index, with: nil)
    }

    package func commit(_ partition: PartitionID, through position: LogPosition) {
        let index = Int(partition.rawValue)
        state.withLock { state in
            guard let current = state.ownerships[index], current.commitPosition < position else { return }
            state.ownerships[index]?.commitPosition = position
        }
    }

    /// Buffers the records that belong to their partitions' current epochs, unless the buffer is full.
    package func append(_ records: [SealedRecord]) {
        state.withLock { state in
            guard state.bytes < bytesMax else { return }
            for record in records {
                let partition = Int(record.partition.rawValue)
                guard state.ownerships[partition]?.epoch == record.epoch else { continue }
                state.records[partition].append(record)
                // The limit is on memory, so unused capacity counts too.
                state.bytes += record.bytes.capacity
            }
        }
    }

    /// The ownership state of each partition that the node is serving, by partition number.
    var servedPartitions: [Int: Ownership] {
        var served: [Int: Ownership] = [:]
        let ownerships = state.withLock { $0.ownerships }
        for (index, ownership) in ownerships.enumerated() where ownership?.isServing == true {
            served[index] = ownership
        }
        return served
    }

    func ownership(of partition: Int) -> Ownership? { state.withLock { $0.ownerships[partition] } }

    /// Removes and returns the consecutive records that directly follow `position`, up to `end`. Discards the
    /// records at or before `position`.
    func take(_ partition: Int, after position: UInt64, through end: LogPosition) -> [SealedRecord] {
        let (all, taken) = state.withLock { state in
            let all = state.records[partition]
            let start = all.firstIndex { $0.position.rawValue > position } ?? all.count
            var next = start
            while next < all.count, all[next].position <= end {
                let expected = position + UInt64(next - start + 1)
                guard all[next].position.rawValue == expected else { break }
                next += 1
            }
            state.records[partition] = Array(all[next...])
            return (all, start..<next)
        }
        subtractSize(of: all[..<taken.upperBound])
        // Avoid a copy in the usual case that all records are taken.
        return taken == all.indices ? all : Array(all[taken])
    }

    /// Discards the records at or before `position`.
    func discard(_ partition: Int, through position: UInt64) {
        // No record is at position zero, so none is taken.
        _ = take(partition, after: position, through: .zero)
    }

    private func replace(_ partition: Int, with ownership: Ownership?) {
        let dropped = state.withLock { state in
            state.ownerships[partition] = ownership
            return exchange(&state.records[partition], with: [])
        }
        subtractSize(of: dropped[...])
    }

    /// Subtracts removed records from the buffer size. Their sizes are added up outside the lock.
    private func subtractSize(of records: ArraySlice<SealedRecord>) {
        let bytes = records.reduce(0) { $0 + $1.bytes.capacity }
        state.withLock { $0.bytes -= bytes }
    }
}
