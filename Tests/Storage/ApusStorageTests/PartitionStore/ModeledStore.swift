import ApusBase
import ApusReplicationCore
import Testing

@testable import ApusStorage

/// A single node's store without threads, and the actor states that it has acknowledged.
final class ModeledStore {
    /// The states by key, for each partition.
    typealias Model = [[String: [UInt8]]]

    let store: PartitionStore
    private(set) var model: Model
    private var logs: [LogMaker]

    init(
        _ directory: String, model: Model = [[:], [:], [:]],
        configure: (inout StoreConfiguration) -> Void = { _ in }
    ) throws(StoreError) {
        var configuration = StoreConfiguration.test(directory)
        configuration.isStepped = true
        configuration.journalBytesMax = 64 << 10
        configuration.pinnedJournalBytesMax = 128 << 10
        configuration.clock = { .zero }
        configure(&configuration)
        let store = try PartitionStore.open(configuration)
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Issue.record($0) })
        self.store = store
        self.model = model
        logs = model.indices.map { LogMaker($0, end: store.logEnd(of: PartitionID($0))) }
    }

    deinit { store.abandon() }

    /// Creates or changes an actor, and applies the record.
    func write(_ key: String, in partition: Int, bytes: Int = 900, _ extra: [TurnOperation] = []) throws {
        let id = PartitionID(partition)
        let state = [UInt8](repeating: UInt8(logs[partition].end.position.rawValue % 250 + 1), count: bytes)
        let actor: UInt64? = try store.actor(at: address("A", key), in: id)?.id.rawValue
        let creation: [TurnOperation] = actor == nil ? [.create(address("A", key), time: 1)] : []
        store.append([logs[partition].turn(actor, creation + [.set(.state, state)] + extra)])
        while store.stepJournal() {}
        model[partition][key] = state
        store.requestApply([id])
        _ = store.stepApplier(isRound: false)
    }

    /// Ends a damaged partition's epoch, as a single node does.
    func endEpoch(of partition: Int) {
        store.endEpoch(Epoch(rawValue: logs[partition].epoch), ofDamaged: PartitionID(partition))
        logs[partition].epoch += 1
    }

    func checkpoint() {
        store.applier.requestCheckpoint(model.indices.map { PartitionID($0) })
        _ = store.stepApplier(isRound: false)
    }

    /// Writes to the last partition, so that the journal deletes its older rows.
    func turnOverJournal(rows: Int = 8) throws {
        for _ in 0..<rows {
            checkpoint()
            try write("filler", in: model.count - 1, bytes: 20_000)
        }
    }

    func run(rounds: Int) { for _ in 0..<rounds { _ = store.stepApplier(isRound: true) } }

    /// Checks that each read returns the acknowledged state, or a transient error of a damaged partition.
    func expectNoWrongRead(_ comment: Comment) {
        for (number, states) in model.enumerated() {
            let partition = PartitionID(number)
            do throws(StoreError) {
                for (key, state) in states.sorted(by: { $0.key < $1.key }) {
                    let isRight: Bool = try store.actor(at: address("A", key), in: partition)?.state == state
                    #expect(isRight, "\(key) of partition \(number): \(comment)")
                }
                let listed: Int = try store.actors(in: partition, kind: nil, limit: 999, after: nil).count
                #expect(listed == states.count, comment)
            } catch {
                #expect(error.isTransient && store.damage.contains(partition), "\(error): \(comment)")
            }
        }
    }

    /// Returns the contents of a partition's snapshot.
    func snapshot(of partition: Int) throws -> [UInt8] {
        let reader: SnapshotReader = try finish {
            store.exportSnapshot(of: PartitionID(partition), epoch: Epoch(rawValue: 1), epochs: [], reply: $0)
        }
        return try (0..<reader.header.chunkCount).flatMap { index in
            try finish { reader.read(index, reply: $0) }.bytes
        }
    }

    private func finish<Value: Sendable>(
        _ start: (@escaping @Sendable (Result<Value, SnapshotError>) -> Void) -> Void
    ) throws -> Value {
        try awaitResult { reply in
            start(reply)
            while store.stepSnapshots() {}
        }
    }
}
