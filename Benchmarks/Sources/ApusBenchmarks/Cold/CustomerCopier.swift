import ApusBase
import ApusRuntime
import ApusStorage

/// Fills a stopped node's store with copies of its first customer. The records pass through the journal and
/// the applier as usual, but no actor runs.
struct CustomerCopier {
    private static let backlogBytesMax: Int = 32 << 20
    private static let recordsPerAppend: Int = 1_000

    private let store: PartitionStore
    private let createdAt: UInt64
    /// The operations that follow the creation of each copy.
    private var contents: [TurnOperation] = []
    /// The operations that make a partition track the use of its actors.
    private let rules: [TurnOperation]

    static func fill(_ directory: String, to count: Int) async throws {
        var configuration = StoreConfiguration(directory: directory)
        configuration.emptiesLogsOnClose = true
        configuration.threadPool = .readers
        let store = try PartitionStore.open(configuration)
        store.start(onDurable: { [weak store] in store?.commit($0) }, onFailure: { Bench.log("\($0)") })
        var numbers = [[Int]](repeating: [], count: configuration.partitionCount)
        let ring: HashRing = store.identity.ring
        for number in 1..<count {
            numbers[Int(ring.partition(of: try Customers.address(number)).rawValue)].append(number)
        }
        let copier = try CustomerCopier(store)
        for index in numbers.indices { try await copier.add(numbers[index], to: PartitionID(index)) }
        try store.close()
    }

    private init(_ store: PartitionStore) throws {
        let address: ActorAddress = try Customers.address(0)
        let partition: PartitionID = store.identity.ring.partition(of: address)
        guard let original = try store.actor(at: address, in: partition), let state = original.state,
            let run = original.run
        else { throw BenchError("the first customer is not stored") }
        self.store = store
        createdAt = original.createdAt
        rules = try store.items(of: .partition, in: partition, space: .retention).map {
            .ofPartition(.put(.retention, id: $0.id, $0.body))
        }
        contents = [.set(.state, state), .set(.run, run), .wake(at: original.wakeAt)]
        // `state` already includes the edits.
        for space in ItemSpace.allCases where space != .stateEdit {
            contents += try store.items(of: original.id, in: partition, space: space).map {
                .put(space, id: $0.id, $0.body)
            }
        }
    }

    private func add(_ numbers: [Int], to partition: PartitionID) async throws {
        var end: LogEnd = store.logEnd(of: partition)
        func seal(_ operations: [TurnOperation]) -> SealedRecord {
            var body = TurnBody(actor: nil)
            for operation in operations { body.append(operation) }
            end.position = end.position.next
            let (bytes, hash) = body.sealed(
                partition: partition, epoch: Epoch(rawValue: 1), position: end.position,
                time: max(end.time, createdAt), previousHash: end.hash)
            end.hash = hash
            return SealedRecord(partition: partition, position: end.position, hash: hash, bytes: bytes)
        }
        store.append([seal(rules)])
        for start in stride(from: 0, to: numbers.count, by: Self.recordsPerAppend) {
            try await waitUntil("the applier") { store.backlogBytes < Self.backlogBytesMax }
            let records: [SealedRecord] = try numbers[start...].prefix(Self.recordsPerAppend).map {
                seal([.create(try Customers.address($0), time: createdAt)] + contents)
            }
            store.append(records)
        }
    }
}
