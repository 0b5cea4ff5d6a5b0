#if SYSTEM_TIER
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization

@testable import ApusCluster

/// A mock actor host that writes one actor per record and reports when each record is committed.
final class RecordingHost: PartitionHost {
    struct Log {
        var epoch: Epoch
        var position: LogPosition
        var hash: UInt64
        var time: UInt64
        var isServing = false
        var commitWaiters: [(position: LogPosition, notify: @Sendable (Outcome) -> Void)] = []
    }

    enum Outcome: Hashable, Sendable {
        case committed(LogPosition)
        /// The epoch ended before the commit was confirmed.
        case unknown
        case notOwner
    }

    private struct State {
        var logs: [PartitionID: Log] = [:]
        var events: [PartitionEvent] = []
        var waiters:
            [(isMatch: @Sendable (PartitionEvent) -> Bool, continuation: CheckedContinuation<Void, Never>)] =
                []
    }

    let store: ReplicationDriver
    private let state = Mutex(State())

    init(_ store: ReplicationDriver) {
        self.store = store
        store.start(onEvents: { [weak self] in self?.handle($0) }, onFailure: { _ in })
    }

    var events: [PartitionEvent] { state.withLock { $0.events } }

    /// Waits for a matching event, or returns immediately if one has already occurred.
    func waitForEvent(where isMatch: @escaping @Sendable (PartitionEvent) -> Bool) async {
        await withCheckedContinuation { continuation in
            let hasOccurred = state.withLock { state in
                if state.events.contains(where: isMatch) { return true }
                state.waiters.append((isMatch, continuation))
                return false
            }
            if hasOccurred { continuation.resume() }
        }
    }

    func waitUntilServing(_ partition: PartitionID) async {
        await waitForEvent { if case .serve(partition, _) = $0 { true } else { false } }
    }

    /// Appends a record that creates an actor with the state `value`, and passes the commit outcome to
    /// `then`.
    func write(
        _ address: ActorAddress, _ value: [UInt8], to partition: PartitionID,
        then: @escaping @Sendable (Outcome) -> Void
    ) {
        let record = state.withLock { state -> SealedRecord? in
            guard var log = state.logs[partition], log.isServing else { return nil }
            var body = TurnBody(actor: nil)
            body.append(.create(address, time: log.time))
            body.append(.set(.state, value))
            log.position = log.position.next
            let (bytes, hash) = body.sealed(
                partition: partition, epoch: log.epoch, position: log.position, time: log.time,
                previousHash: log.hash)
            log.hash = hash
            log.commitWaiters.append((log.position, then))
            state.logs[partition] = log
            let sealed = SealedRecord(partition: partition, position: log.position, hash: hash, bytes: bytes)
            store.append([sealed])
            return sealed
        }
        if record == nil { then(.notOwner) }
    }

    func write(_ address: ActorAddress, _ value: [UInt8], to partition: PartitionID) async -> Outcome {
        await withCheckedContinuation { continuation in
            write(address, value, to: partition) { continuation.resume(returning: $0) }
        }
    }

    func confirmRead(_ partition: PartitionID) async -> Bool {
        await withCheckedContinuation { continuation in
            store.confirmRead(partition) { continuation.resume(returning: $0) }
        }
    }

    private func handle(_ events: [PartitionEvent]) {
        var notifications: [@Sendable () -> Void] = []
        state.withLock { state in
            for event in events {
                switch event {
                case .lead(let partition, let epoch, let end): beginEpoch(partition, epoch, end, &state)
                case .serve(let partition, _): state.logs[partition]?.isServing = true
                case .standDown(let partition, _):
                    for (_, notify) in state.logs.removeValue(forKey: partition)?.commitWaiters ?? [] {
                        notifications.append { notify(.unknown) }
                    }
                case .committed(let partition, let position):
                    guard var log = state.logs[partition] else { continue }
                    for (waiting, notify) in log.commitWaiters where waiting <= position {
                        notifications.append { notify(.committed(waiting)) }
                    }
                    log.commitWaiters.removeAll { $0.position <= position }
                    state.logs[partition] = log
                }
                state.events.append(event)
                let ready = state.waiters.filter { $0.isMatch(event) }.map(\.continuation)
                state.waiters.removeAll { $0.isMatch(event) }
                for continuation in ready { notifications.append { continuation.resume() } }
            }
        }
        for notify in notifications { notify() }
    }

    private func beginEpoch(_ partition: PartitionID, _ epoch: Epoch, _ end: LogEnd, _ state: inout State) {
        var writer = ByteWriter()
        writer.varint(UInt64(1))
        let time = max(end.time, SystemClock().reading().wall.rawValue)
        let (bytes, hash) = JournalRecord(
            kind: .epochStart, partition: partition, epoch: epoch, position: end.position.next, time: time,
            previousHash: end.hash, body: writer.bytes
        ).encoded()
        state.logs[partition] = Log(epoch: epoch, position: end.position.next, hash: hash, time: time)
        store.append([
            SealedRecord(partition: partition, position: end.position.next, hash: hash, bytes: bytes)
        ])
    }

    var actors: any ActorService { NoActors() }
    func deliver(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        done(.unavailable)
    }
    func setRouter(_ router: any ActorService) {}
    func retryMessages(to partition: PartitionID) {}
    /// Completes the handover immediately, because this host has no work that spans records.
    func handOver(_ partition: PartitionID, _ epoch: Epoch, _ request: HandoverRequest) {
        if case .begin(let done) = request { done() }
    }

    func drain() async {}
    var stopDelay: Duration { .zero }
    func abandon() {}
    func finish() {}
}

/// A stub for tests that send no actor requests.
private struct NoActors: ActorService {
    var kinds: [String] { [] }
    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        reply(.failure(.notOwner))
        return RequestToken(rawValue: 0)
    }
    func abandon(_ token: RequestToken) {}
    func events(of kind: ActorKind) throws(ActorError) -> [String] { throw .notOwner }
    func status() async -> Payload { Payload("{}") }
    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        Payload("{}")
    }
}
#endif
