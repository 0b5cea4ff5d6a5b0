import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTesting
import Foundation
import Synchronization
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

struct Diaries: Registry { let diary: Daybook = Daybook() }

/// An actor that lists its requests, its calls from other actors and its timers in the order of their turns.
struct Daybook: DurableActor {
    struct State: DurableState {
        var written: [Int] = []
        var received: [Int] = []
        var reminders: [Int] = []
    }
    struct Letter: Codable, Sendable {
        let key: String
        let number: Int
    }
    struct Actions: Declarations {
        let write = Action<Int, [Int]> { turn, number in
            turn.state.written.append(number)
            return turn.state.written
        }
        let receive = Action<Int, NoOutput> { (turn, number) -> Void in turn.state.received.append(number) }
        let remind = Action<Int, NoOutput> { (turn, number) -> Void in turn.state.reminders.append(number) }
        let forward: Action<Letter, NoOutput> = Action<Letter, NoOutput> { (turn, letter) -> Void in
            turn.call(\Diaries.diary, letter.key) { $0.receive(letter.number) }
        }
        let plan: Action<Int, NoOutput> = Action<Int, NoOutput> { (turn, number) -> Void in
            _ = turn.schedule(after: .seconds(25), named: "\(number)") { $0.remind(number) }
        }
    }
}

/// A page cache whose misses end when the test decides.
final class HeldPrefetcher: Prefetcher {
    private struct State {
        var cached: Set<ActorAddress> = []
        var pending: [(address: ActorAddress?, done: @Sendable () -> Void)] = []
        var footprints: [Footprint] = []
        var isAvailable: Bool = true
    }

    private let store: MemoryStore
    /// Whether the file system can tell which data is cached.
    private let reportsHits: Bool
    private let state: Mutex<State> = Mutex(State())

    init(_ store: MemoryStore, reportsHits: Bool) {
        self.store = store
        self.reportsHits = reportsHits
    }

    var footprints: [Footprint] { state.withLock { $0.footprints } }
    var pendingCount: Int { state.withLock { $0.pending.count } }

    func isCached(_ address: ActorAddress) -> Bool { state.withLock { $0.cached.contains(address) } }
    func evict() { state.withLock { $0.cached = [] } }
    func setAvailable(_ isAvailable: Bool) { state.withLock { $0.isAvailable = isAvailable } }

    func complete(_ index: Int = 0) {
        let read = state.withLock { $0.pending.remove(at: index) }
        if let address = read.address { state.withLock { _ = $0.cached.insert(address) } }
        read.done()
    }

    func residency(of footprint: Footprint, in partition: PartitionID) -> Residency {
        guard reportsHits, let address = address(of: footprint, in: partition), isCached(address) else {
            return .uncached
        }
        return store.actor(at: address, in: partition) == nil ? .absent : .cached
    }

    func isAvailable(_ partition: PartitionID) -> Bool { state.withLock { $0.isAvailable } }

    func prefetch(_ footprint: Footprint, in partition: PartitionID, done: @escaping @Sendable () -> Void) {
        let address = address(of: footprint, in: partition)
        state.withLock { state in
            state.pending.append((address, done))
            state.footprints.append(footprint)
        }
    }

    private func address(of footprint: Footprint, in partition: PartitionID) -> ActorAddress? {
        switch footprint {
        case .summary(let address), .activation(let address): address
        case .wake(let id), .blob(_, let id, _), .items(_, let id, _, _, _), .messages(_, let id):
            store.actor(id, in: partition)?.address
        }
    }
}

/// A node without threads that owns one partition. A test fails if the shard reads an uncached actor (D230).
final class ColdNode {
    let node: MovingNode
    let disk: HeldPrefetcher
    /// The keys of five actors in the partition.
    private(set) var keys: [String] = []
    private var epoch: UInt64 = 0

    init(seed: UInt64 = 1, reportsHits: Bool = true, waitersMax: Int = 10_000) throws {
        var settings = HostSettings(shards: 1, waitersMax: waitersMax, idleOverride: .seconds(10))
        settings.steppedSeed = seed
        node = try MovingNode(settings: settings, registry: { _ in Diaries() })
        disk = HeldPrefetcher(node.store.base, reportsHits: reportsHits)
        node.store.setPrefetcher(disk) { [disk] address in
            #expect(disk.isCached(address), "the shard waited for \(address) with seed \(seed)")
        }
        for number in 0... {
            if try node.host.ring.partition(of: address("\(number)")) == node.partition {
                keys.append("\(number)")
            }
            if keys.count == 5 { break }
        }
        beginEpoch()
        runUntilIdle()
    }

    deinit { node.host.crashAndTearDown() }

    private func address(_ key: String) throws -> ActorAddress { try MovingNode.address(key, kind: "diary") }

    func beginEpoch() {
        if epoch > 0 { node.store.standDown(node.partition) }
        epoch += 1
        node.store.becomeOwner(node.partition)
    }

    func handOver(_ request: HandoverRequest) {
        node.host.handOver(node.partition, Epoch(rawValue: epoch), request)
    }

    @discardableResult
    func submit(_ number: Int, _ operation: ActorRequest.Operation, to actor: Int) throws -> RequestToken {
        try node.submit("\(number)", operation, key: keys[actor], kind: "diary")
    }

    @discardableResult
    func write(_ number: Int, to actor: Int) throws -> RequestToken {
        try submit(number, .action("write", input: Payload("\(number)")), to: actor)
    }

    func replies(to number: Int) -> [String] {
        let prefix = "\(number): "
        return node.replies.all.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }

    func storedState(of actor: Int) throws -> Daybook.State {
        let stored = node.store.base.actor(at: try address(keys[actor]), in: node.partition)
        guard let bytes = stored?.state, !bytes.isEmpty else { return Daybook.State() }
        return try JSONDecoder().decode(Daybook.State.self, from: Data(bytes))
    }

    func runUntilIdle() { while node.host.step() || node.host.hasWork(0) {} }

    func completeAllReads() {
        for _ in 0..<10_000 {
            runUntilIdle()
            guard disk.pendingCount > 0 else { return }
            disk.complete()
        }
        Issue.record("the prefetches never end")
    }

    func advance(seconds: Int) {
        node.clock.advance(by: .seconds(seconds))
        runUntilIdle()
    }
}
