import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging
import Synchronization
import Testing

@testable import WorkflowTrials

/// A node without threads whose partitions commit, apply and fail over at times that a seed determines.
final class ShakyNode {
    /// A request that is repeated after each failure of the node, until it has another result.
    final class Call: Sendable {
        fileprivate let request: ActorRequest
        fileprivate let lastResult: Mutex<Result<ActorReply, ActorError>?> = Mutex(nil)

        fileprivate init(_ request: ActorRequest) { self.request = request }

        var result: Result<ActorReply, ActorError>? { lastResult.withLock { $0 } }
    }

    let host: ActorHost
    /// Called after each round.
    var afterRound: (ActorHost) -> Void = { _ in }
    /// The partitions that get no owner.
    var unavailablePartitions: Set<PartitionID> = [] {
        didSet {
            for partition in unavailablePartitions.subtracting(unownedPartitions) {
                store.standDown(partition)
            }
            unownedPartitions.formUnion(unavailablePartitions)
        }
    }
    private let clock: ManualClock = ManualClock()
    let store: MovingStore = MovingStore()
    private let partitions: [PartitionID]
    private var unownedPartitions: Set<PartitionID>
    private var random: SplitMix64
    private var openCalls: [Call] = []
    private var callCount: Int = 0

    init(
        _ registry: some Registry, settings: HostSettings, seed: UInt64, logger: Logger = quietLogger()
    ) throws {
        var settings = settings
        settings.steppedSeed = seed
        random = SplitMix64(seed: seed)
        partitions = (0..<store.identity.ring.partitionCount).map { PartitionID($0) }
        unownedPartitions = Set(partitions)
        store.holdCommits()
        store.holdApplying()
        host = ActorHost(
            kinds: try RegistryReader.kinds(of: registry), store: store, clock: clock, settings: settings,
            logger: logger
        ) { _ in }
        settle()
    }

    deinit { host.crashAndTearDown() }

    @discardableResult
    func submit(_ operation: ActorRequest.Operation, to path: String) throws -> Call {
        callCount += 1
        let target = try #require(ActorAddress(path: path))
        let call = Call(ActorRequest(target: target, operation: operation, identity: .key("\(callCount)")))
        openCalls.append(call)
        send(call)
        return call
    }

    func perform(_ operation: ActorRequest.Operation, on path: String) throws -> ActorReply {
        let call = try submit(operation, to: path)
        settle()
        return try #require(call.result).get()
    }

    private func send(_ call: Call) {
        call.lastResult.withLock { $0 = nil }
        host.submit(call.request) { result in call.lastResult.withLock { $0 = result } }
    }

    private func repeatFailedCalls() {
        for call in exchange(&openCalls, with: []) {
            if case .failure(let error)? = call.result, error.group == "node" { send(call) }
            if call.result == nil { openCalls.append(call) }
        }
    }

    /// Runs rounds in which the store lags, and partitions lose their uncommitted records and their owner.
    func shake(rounds: Int) {
        for _ in 0..<rounds {
            let partition = partitions[Int.random(in: partitions.indices, using: &random)]
            switch Int.random(in: 0..<40, using: &random) {
            case 0..<20: store.commit(partition)
            case 20..<24: store.commit(partition, 1)
            case 24..<32: store.apply(partition)
            case 32..<35: clock.advance(by: .milliseconds(40))
            case 35..<39: takeOver(partition)
            default:
                guard unownedPartitions.insert(partition).inserted else { break }
                store.standDown(partition, keeping: Int.random(in: 0...2, using: &random))
            }
            repeatFailedCalls()
            step()
        }
    }

    private func takeOver(_ partition: PartitionID) {
        guard !unavailablePartitions.contains(partition) else { return }
        if unownedPartitions.remove(partition) != nil { store.becomeOwner(partition) }
    }

    @discardableResult
    private func step() -> Bool {
        let isBusy = host.step()
        host.assertInvariants()
        afterRound(host)
        return isBusy
    }

    /// Runs without faults until the node is idle, and fires the timers that are due within `duration`.
    func settle(for duration: Duration = .zero) {
        for partition in partitions { takeOver(partition) }
        let end = (clock.reading().wall + duration).rawValue
        for _ in 0..<100_000 {
            let isBusy = step()
            for partition in partitions {
                store.commit(partition)
                store.apply(partition)
            }
            repeatFailedCalls()
            if isBusy || (0..<host.shardCount).contains(where: host.hasWork) { continue }
            let now = clock.reading().wall.rawValue
            let next = host.nextDeadline() ?? .max
            if now >= end, next > now { return }
            clock.advance(to: max(now, min(next, end)))
        }
        Issue.record("the node never became idle")
    }
}
