import ApusBase
import Foundation
import Synchronization

@testable import ApusStorage

/// A temporary directory that is deleted on deallocation.
final class Scratch: Sendable {
    let path: String

    init() {
        path = NSTemporaryDirectory() + "apus-store-" + UUID().uuidString
        try! FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func subpath(_ name: String) -> String { path + "/" + name }

    /// Copies a subdirectory, to capture the state that a crash would leave now.
    @discardableResult
    func copy(_ from: String, to: String) -> String {
        try? FileManager.default.removeItem(atPath: subpath(to))
        try! FileManager.default.copyItem(atPath: subpath(from), toPath: subpath(to))
        return subpath(to)
    }
}

/// Creates a partition's records with a valid hash chain.
struct LogMaker {
    let partition: PartitionID
    var end: LogEnd
    var epoch: UInt64 = 1

    init(_ partition: Int, end: LogEnd = .empty) {
        self.partition = PartitionID(partition)
        self.end = end
    }

    mutating func seal(_ body: [UInt8], kind: JournalRecord.Kind = .turn) -> SealedRecord {
        let record = JournalRecord(
            kind: kind, partition: partition, epoch: Epoch(rawValue: epoch), position: end.position.next,
            time: end.time + 1, previousHash: end.hash, body: body)
        let (bytes, hash) = record.encoded()
        end = LogEnd(epoch: record.epoch, position: record.position, hash: hash, time: record.time)
        return SealedRecord(partition: partition, position: record.position, hash: hash, bytes: bytes)
    }

    mutating func turn(_ actor: UInt64?, _ operations: TurnOperation...) -> SealedRecord {
        turn(actor, operations)
    }

    mutating func turn(_ actor: UInt64?, _ operations: [TurnOperation]) -> SealedRecord {
        var body = TurnBody(actor: actor.map { ActorID(rawValue: $0) })
        for operation in operations { body.append(operation) }
        return seal(body.bytes)
    }
}

func address(_ kind: String, _ key: String...) -> ActorAddress {
    try! ActorAddress(kind: ActorKind(kind), key: ActorKey(key))
}

extension StoreConfiguration {
    /// Returns a test configuration whose apply interval is so long that the timer never applies records.
    static func test(_ directory: String, partitions: Int = 4) -> StoreConfiguration {
        var configuration = StoreConfiguration(directory: directory)
        configuration.partitionCount = partitions
        configuration.applyInterval = .seconds(3_600)
        // Corruption tests assume that the write-ahead log has no preallocated space.
        configuration.walPreallocationBytes = 0
        return configuration
    }
}

/// Records the store's callbacks, and lets a test wait for them.
final class Listener: Sendable {
    private struct State {
        var durablePositions: [PartitionID: LogPosition] = [:]
        var appliedPositions: [PartitionID: LogPosition] = [:]
        var batch: UInt64 = 0
        var failures: [StoreError] = []
        var waiters: [(isMet: @Sendable (State) -> Bool, semaphore: DispatchSemaphore)] = []
    }
    private let state = Mutex(State())

    func start(_ store: PartitionStore, onDurable: @escaping @Sendable ([DurableMark]) -> Void = { _ in }) {
        startReplica(store) { onDurable($0.marks) }
    }

    func startReplica(_ store: PartitionStore, onCommit: @escaping @Sendable (GroupCommit) -> Void) {
        store.setOnApplied { [self] marks in
            update { state in for mark in marks { state.appliedPositions[mark.partition] = mark.position } }
        }
        store.start(
            onCommit: { [self] commit in
                onCommit(commit)
                update { state in
                    for mark in commit.marks { state.durablePositions[mark.partition] = mark.position }
                    state.batch = commit.batch
                }
            },
            onFailure: { [self] error in update { $0.failures.append(error) } })
    }

    var durableBatch: UInt64 { state.withLock { $0.batch } }
    func waitUntilDurable(batch: UInt64) { wait { $0.batch >= batch } }

    var failures: [StoreError] { state.withLock { $0.failures } }
    func durablePosition(_ partition: Int) -> LogPosition {
        state.withLock { $0.durablePositions[PartitionID(partition)] ?? .zero }
    }

    func waitUntilDurable(_ partition: PartitionID, _ position: LogPosition) {
        wait { $0.durablePositions[partition] ?? .zero >= position }
    }
    func waitUntilDurable(_ record: SealedRecord) {
        wait { $0.durablePositions[record.partition] ?? .zero >= record.position }
    }
    func waitUntilApplied(_ record: SealedRecord) { waitUntilApplied(record.partition, record.position) }
    func waitUntilApplied(_ partition: PartitionID, _ position: LogPosition) {
        wait { $0.appliedPositions[partition] ?? .zero >= position }
    }
    func waitForFailure() { wait { !$0.failures.isEmpty } }

    private func update(_ change: (inout State) -> Void) {
        state.withLock { state in
            change(&state)
            let isMet = state.waiters.map { $0.isMet(state) || !state.failures.isEmpty }
            for (waiter, isMet) in zip(state.waiters, isMet) where isMet { waiter.semaphore.signal() }
            state.waiters = zip(state.waiters, isMet).filter { !$0.1 }.map(\.0)
        }
    }

    private func wait(_ isMet: @escaping @Sendable (State) -> Bool) {
        let semaphore = DispatchSemaphore(value: 0)
        let mustWait = state.withLock { state in
            if isMet(state) || !state.failures.isEmpty { return false }
            state.waiters.append((isMet, semaphore))
            return true
        }
        if mustWait { semaphore.wait() }
    }
}

extension SealedRecord {
    var mark: DurableMark { DurableMark(partition: partition, position: position) }
}
