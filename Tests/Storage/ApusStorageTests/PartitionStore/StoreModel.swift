#if SYSTEM_TIER
import ApusBase

@testable import ApusStorage

/// A generated record and its operations.
struct ModelRecord {
    var sealed: SealedRecord
    var end: LogEnd
    var actor: UInt64?
    var operations: [TurnOperation]
}

/// A journal entry in the model. The `Int` in each case is the partition index.
enum ModelEntry {
    case record(Int, ModelRecord)
    case truncate(Int, LogPosition)
    case adopt(Int, Epoch)
    /// A snapshot installation, with the log that produced the snapshot.
    case reset(Int, [ModelRecord])
}

/// A model of all partitions' logs.
struct ModelLogs {
    struct Log {
        /// All records, starting at position 1.
        var records: [ModelRecord] = []
        var promisedEpoch = Epoch(rawValue: 0)

        var end: LogEnd { records.last?.end ?? .empty }
    }
    var logs: [Log]

    init(partitions: Int) { logs = (0..<partitions).map { _ in Log() } }

    mutating func add(_ entry: ModelEntry) {
        switch entry {
        case .record(let partition, let record):
            logs[partition].records.append(record)
            logs[partition].promisedEpoch = max(logs[partition].promisedEpoch, record.end.epoch)
        case .truncate(let partition, let position):
            let surplus = logs[partition].records.count - Int(position.rawValue)
            logs[partition].records.removeLast(surplus)
        case .reset(let partition, let records):
            logs[partition].records = records
            logs[partition].promisedEpoch = max(logs[partition].promisedEpoch, logs[partition].end.epoch)
        case .adopt(let partition, let epoch):
            logs[partition].promisedEpoch = max(logs[partition].promisedEpoch, epoch)
        }
    }

    var ends: [LogEnd] { logs.map(\.end) }
}

/// A model of one partition's state store.
struct ModelState: Equatable {
    struct Actor: Equatable {
        var address: ActorAddress
        var state: [UInt8]?
        var items: [[UInt8]: [UInt8]] = [:]
    }
    private(set) var appliedPosition = LogPosition.zero
    private(set) var actors: [UInt64: Actor] = [:]

    mutating func apply(_ record: ModelRecord) {
        var actor = record.actor
        appliedPosition = record.end.position
        for operation in record.operations {
            switch operation {
            case .create(let address, _):
                actor = appliedPosition.rawValue
                actors[appliedPosition.rawValue] = Actor(address: address)
            case .set(_, let value):
                if let actor { actors[actor]?.state = value }
            case .put(_, let id, let body):
                if let actor { actors[actor]?.items[id] = body }
            case .delete(_, let id):
                if let actor { actors[actor]?.items[id] = nil }
            case .destroy:
                if let actor { actors[actor] = nil }
            default: break
            }
        }
    }
}
#endif
