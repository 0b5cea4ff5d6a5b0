import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization

@testable import WorkflowTrials

/// A mock service whose calls block until the test calls `finish`. Calls are identified by the key of the
/// calling actor.
final class SlowService: Sendable {
    private struct State {
        var calls: [String] = []
        var waiters: [(name: String, continuation: AsyncStream<Void>.Continuation)] = []
        var unblockedActors: Set<String> = []
        var isOpen = false
    }

    private let state = Mutex(State())

    /// The key of the calling actor for each call, in order.
    var calls: [String] { state.withLock { $0.calls } }

    func call() async throws {
        let name = String(StepAttempt.current?.actor.drop { $0 != "/" }.dropFirst() ?? "")
        let (stream, continuation) = AsyncStream<Void>.makeStream()
        state.withLock { state in
            state.calls.append(name)
            state.waiters.append((name, continuation))
            if state.isOpen || state.unblockedActors.contains(name) { continuation.finish() }
        }
        for await _ in stream {}
        try Task.checkCancellation()
    }

    /// Unblocks the current and future calls of the named actor. If `name` is nil, unblocks all calls.
    func finish(_ name: String? = nil) {
        state.withLock { state in
            if let name { state.unblockedActors.insert(name) } else { state.isOpen = true }
            for waiter in state.waiters where name ?? waiter.name == waiter.name {
                waiter.continuation.finish()
            }
        }
    }
}

private struct Document: Decodable {
    struct Step: Decodable { var actor: String }
    var holders: [Step], next: [Step]
}

extension HarnessNode {
    /// Returns a limit's slot holders and waiting actors, formatted as `a | b c`.
    func queue(of key: String = "api") async throws -> String {
        guard case .document(let json) = try await perform(ActorAddress.limitKind, key, .describe) else {
            return "?"
        }
        let limit = try JSONDecoder().decode(Document.self, from: Data(json.bytes))
        let names = [limit.holders, limit.next].map {
            $0.map { String($0.actor.drop { $0 != "/" }.dropFirst()) }
        }
        return (names[0] + ["|"] + names[1]).joined(separator: " ")
    }

    func expectQueue(_ expected: String) async throws {
        try await waitFor("the queue \(expected)") { try await queue() == expected }
    }

    /// Creates actors one at a time, so that they arrive at the limit in that order.
    func createInOrder(_ keys: String...) async throws {
        for key in keys {
            try await create("lab", key)
            try await waitFor("\(key) has arrived") {
                try await queue().split(separator: " ").contains(key[...])
            }
        }
    }

    func expect(_ key: String, _ status: String, kind: String = "lab") async throws {
        try await waitFor("\(key) is \(status)") { try await describe(kind, key).status == status }
    }

    /// Advances time until a waiting actor has left memory.
    func hibernate(_ key: String, kind: String = "lab") async throws {
        try await waitFor("\(key) hibernates") {
            guard await host.activity().isBusy == false else { return false }
            guard try await describe(kind, key).isAwake else { return true }
            clock.advance(by: .seconds(1))
            return false
        }
    }

    func override(_ json: String) async throws {
        let operation = ActorRequest.Operation.action(ActorAddress.overrideLimitAction, input: Payload(json))
        _ = try await perform(ActorAddress.limitKind, "api", operation)
    }

    /// The number of stored claims and limit items in all partitions.
    var storedLimitItems: Int { storedItems(in: .claim, .limit, .claimBacklog, .limitBacklog) }

    func storedItems(in spaces: ItemSpace...) -> Int {
        (0..<store.identity.ring.partitionCount).reduce(0) { count, partition in
            spaces.reduce(count) {
                $0 + store.items(of: .partition, in: PartitionID(partition), space: $1).count
            }
        }
    }
}
