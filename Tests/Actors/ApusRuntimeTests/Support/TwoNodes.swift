import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

@testable import WorkflowTrials

/// Two hosts that share committed records. Moving a partition between them loses its uncommitted records.
/// Their network drops, duplicates, delays and reorders messages.
final class TwoNodes: Sendable {
    private struct Ownership {
        var node: [Int]
        var epoch: [UInt64]
    }

    let clock = ManualClock()
    let base = MemoryStore()
    private let stores: [NodeStore]
    let hosts: [ActorHost]
    let carrier: UnreliableCarrier
    private let owners: Mutex<Ownership>
    private let sequence = Atomic<UInt64>(0)
    private static let session = SessionID(high: 9, low: 9)

    init(_ registry: some Registry, idle: Duration, seed: UInt64, windowBytesMax: Int? = nil) throws {
        let kinds = try RegistryReader.kinds(of: registry)
        let count = base.identity.ring.partitionCount
        owners = Mutex(
            Ownership(node: (0..<count).map { $0 % 2 }, epoch: [UInt64](repeating: 1, count: count)))
        carrier = UnreliableCarrier(seed: seed)
        let stores = [NodeStore(base, holds: seed % 3 == 0), NodeStore(base, holds: seed % 3 == 0)]
        self.stores = stores
        var settings = HostSettings(shards: 2, idleOverride: idle)
        if let windowBytesMax {
            settings.queueWindowBytesMax = windowBytesMax
            settings.loadedKeysMax = windowBytesMax / 64
        }
        hosts = stores.map { [clock, carrier, settings] store in
            ActorHost(
                kinds: kinds, store: store, clock: clock,
                settings: settings,
                carrier: carrier, logger: quietLogger()
            ) { _ in }
        }
        carrier.connect { [weak self] partition in self.map { $0.hosts[$0.owner(of: partition)] } }
        clock.onAdvance { [weak self] in for host in self?.hosts ?? [] { host.clockDidAdvance() } }
        for partition in 0..<count {
            stores[partition % 2].grantOwnership(PartitionID(partition), Epoch(rawValue: 1))
        }
    }

    deinit { for host in hosts { host.abandon() } }

    private func owner(of partition: PartitionID) -> Int {
        owners.withLock { $0.node[Int(partition.rawValue)] }
    }

    /// Fails a partition over to the other node.
    func move(_ partition: PartitionID) {
        owners.withLock { owners in
            let index = Int(partition.rawValue)
            let old = owners.node[index]
            stores[old].revokeOwnership(partition)
            owners.node[index] = 1 - old
            owners.epoch[index] += 1
            stores[1 - old].grantOwnership(partition, Epoch(rawValue: owners.epoch[index]))
        }
        for host in hosts { host.retryMessages(to: partition) }
    }

    /// Advances time by 50 ms, and releases pending commits and some delayed messages.
    func advanceSimulation() async {
        for store in stores { store.commitPending() }
        clock.advance(by: .milliseconds(50))
        carrier.deliverDelayed()
        for host in hosts { await host.waitUntilReady() }
    }

    /// Performs a request at the owner, and retries it with the same identity after node errors.
    func perform(
        _ kind: String, _ key: String, _ operation: ActorRequest.Operation,
        as identity: RequestIdentity? = nil
    ) async throws -> ActorReply {
        let address = ActorAddress(kind: try ActorKind(kind), key: try ActorKey([key]))
        let partition = base.identity.ring.partition(of: address)
        let number = sequence.add(1, ordering: .relaxed).newValue
        let request = ActorRequest(
            target: address, operation: operation,
            identity: identity ?? .session(Self.session, sequence: number, acknowledged: 0))
        while true {
            let reply = Mutex<Result<ActorReply, ActorError>?>(nil)
            hosts[owner(of: partition)].submit(request) { result in reply.withLock { $0 = result } }
            var result: Result<ActorReply, ActorError>?
            while result == nil {
                await advanceSimulation()
                result = reply.withLock { $0 }
            }
            if case .failure(let error)? = result, error.group == "node" { continue }
            return try result!.get()
        }
    }

    func call(
        _ kind: String, _ key: String, _ action: String, _ input: String = "null"
    ) async throws -> String {
        guard case .output(let output) = try await perform(kind, key, .action(action, input: Payload(input)))
        else { return "" }
        return output.text
    }

    /// Advances the simulation until the condition holds. Throws after `roundsMax` rounds.
    func runUntil(_ what: String, roundsMax: Int = 20_000, _ condition: () async throws -> Bool) async throws
    {
        for _ in 0..<roundsMax {
            if try await condition() { return }
            await advanceSimulation()
        }
        throw Oops("never came: \(what)")
    }
}

/// An unreliable network that randomly drops, duplicates and delays encoded batches.
final class UnreliableCarrier: PartitionCarrier {
    private struct MutableState {
        var random: SplitMix64
        var delayedDeliveries: [@Sendable () -> Void] = []
        var host: (@Sendable (PartitionID) -> ActorHost?)?
        var deliveredCount = 0
    }

    private let lockedState: Mutex<MutableState>

    init(seed: UInt64) { lockedState = Mutex(MutableState(random: SplitMix64(seed: seed))) }

    func connect(_ host: @escaping @Sendable (PartitionID) -> ActorHost?) {
        lockedState.withLock { $0.host = host }
    }

    var deliveredCount: Int { lockedState.withLock { $0.deliveredCount } }

    func sendBatch(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        let bytes = batch.encoded()
        switch lockedState.withLock({ $0.random.next() % 8 }) {
        case 0: done(.unavailable)
        case 1:
            // Deliver the batch, but lose its acknowledgement.
            deliver(bytes) { _ in done(.unavailable) }
        case 2:
            deliver(bytes) { _ in }
            deliver(bytes, done)
        case 3:
            // Deliver a duplicate later.
            lockedState.withLock { $0.delayedDeliveries.append { [self] in deliver(bytes) { _ in } } }
            deliver(bytes, done)
        case 4: lockedState.withLock { $0.delayedDeliveries.append { [self] in deliver(bytes, done) } }
        case 5:
            deliver(bytes) { result in
                self.lockedState.withLock { $0.delayedDeliveries.append { done(result) } }
            }
        default: deliver(bytes, done)
        }
    }

    /// Delivers a random selection of the delayed batches and acknowledgements, in random order.
    func deliverDelayed() {
        let due = lockedState.withLock { live in
            var due: [@Sendable () -> Void] = []
            while !live.delayedDeliveries.isEmpty, live.random.next() % 3 != 0 {
                due.append(
                    live.delayedDeliveries.remove(
                        at: Int(live.random.next() % UInt64(live.delayedDeliveries.count))))
            }
            return due
        }
        for body in due { body() }
    }

    private func deliver(_ bytes: [UInt8], _ done: @escaping @Sendable (BatchResult) -> Void) {
        let find = lockedState.withLock { live in
            live.deliveredCount += 1
            return live.host
        }
        guard let batch = try? MessageBatch.decode(bytes), let host = find?(batch.destination) else {
            return done(.unavailable)
        }
        host.deliver(batch) { result in done((try? BatchResult.decode(result.encoded())) ?? .unavailable) }
    }
}
