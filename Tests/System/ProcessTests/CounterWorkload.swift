import NIOCore
import NIOHTTP1
import Synchronization

/// Counters with known expected values. Each increment adds one, has its own idempotency key and returns the
/// total, so the next increment reveals a loss or a duplicate.
final class CounterWorkload: Sendable {
    /// The error that is thrown when a counter returns an unexpected total.
    struct Miscount: Error, CustomStringConvertible {
        var description: String
    }

    private let fixture: ClusterFixture
    private let name: String
    private let totals: Mutex<[Int]>
    private let keyCounter = Atomic<Int>(0)
    private let isFinished = Atomic<Bool>(false)

    init(_ fixture: ClusterFixture, _ name: String = "s", counters: Int = 12) {
        self.fixture = fixture
        self.name = name
        totals = Mutex(Array(repeating: 0, count: counters))
    }

    var counters: Range<Int> { totals.withLock { $0.indices } }
    var total: Int { totals.withLock { $0.reduce(0, +) } }

    private func path(_ counter: Int) -> String { "/actors/counter/\(name)\(counter)" }
    private func nextKey() -> String { "\(name)-\(keyCounter.add(1, ordering: .relaxed).oldValue)" }

    /// Increments each counter once through the given nodes, retrying until it succeeds.
    func incrementEachCounter(at nodes: [Int]) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for counter in counters {
                let key = nextKey()
                group.addTask { [self] in try await add(counter, key, at: nodes, HTTPClient()) }
            }
            try await group.waitForAll()
        }
    }

    /// Prevents new increments from starting. Increments in progress still complete.
    func finish() { isFinished.store(true, ordering: .relaxed) }

    /// Increments all counters through any node until `finish` is called.
    func incrementUntilFinished() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for counter in counters {
                group.addTask { [self] in
                    let client = HTTPClient()
                    while !isFinished.load(ordering: .relaxed) {
                        try await add(counter, nextKey(), at: Array(fixture.allMembers.indices), client)
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    /// Applies one increment and records it.
    private func add(_ counter: Int, _ key: String, at nodes: [Int], _ client: HTTPClient) async throws {
        let answer = try await fixture.sendRetrying(
            client, .POST, path(counter) + "/actions/increment", "1", key: key, at: nodes,
            attempt: .seconds(2))
        try recordIncrement(counter, answer)
    }

    private func recordIncrement(_ counter: Int, _ answer: TestResponse) throws {
        let expected = totals.withLock { totals in
            totals[counter] += 1
            return totals[counter]
        }
        guard answer.json["output"] as? Int == expected else {
            throw Miscount(description: "counter \(counter) must be \(expected), is \(answer.text)")
        }
    }

    /// Tries to increment and read each counter through isolated nodes. An increment can be applied without a
    /// response, so the totals are unknown until `retryIncrements` is called.
    /// - Returns: The requests that were wrongly served, and the keys of the attempted increments.
    func attempt(
        at nodes: [Int], within limit: TimeAmount
    ) async -> (served: [String], keys: [(counter: Int, key: String)]) {
        var keys: [(counter: Int, key: String)] = []
        let served = await withTaskGroup(of: String?.self) { group in
            for node in nodes {
                let port = fixture.allMembers[node].port
                for counter in counters {
                    let (path, key) = (path(counter), nextKey())
                    keys.append((counter, key))
                    group.addTask {
                        let change = try? await HTTPClient().send(
                            .POST, path + "/actions/increment", "1", key: key, port: port, within: limit)
                        return change?.status == 200 ? "node \(node) changed \(path)" : nil
                    }
                    group.addTask {
                        let look = try? await HTTPClient().send(
                            .POST, path + "/actions/getState", port: port, within: limit)
                        return look?.status == 200 ? "node \(node) showed \(path)" : nil
                    }
                }
            }
            return await group.reduce(into: [String]()) { if let text = $1 { $0.append(text) } }
        }
        return (served.sorted(), keys)
    }

    /// Retries attempted increments, so that each is applied exactly once.
    func retryIncrements(_ changes: [(counter: Int, key: String)]) async throws {
        let client = HTTPClient()
        for (counter, key) in changes { try await confirm(counter, key, client) }
    }

    private func confirm(_ counter: Int, _ key: String, _ client: HTTPClient) async throws {
        let path = path(counter) + "/actions/increment"
        let answer = try await fixture.sendRetrying(client, .POST, path, "1", key: key)
        totals.withLock { $0[counter] += 1 }
        guard let total = answer.json["output"] as? Int, total > 0 else {
            throw Miscount(description: "\(path) with \(key): \(answer.text)")
        }
    }

    /// Checks that every counter equals its acknowledged total.
    func check() async throws {
        let client = HTTPClient()
        for counter in counters {
            let answer = try await fixture.sendRetrying(client, .POST, path(counter) + "/actions/getState")
            let count = (answer.json["output"] as? [String: Any])?["count"] as? Int
            let expected = totals.withLock { $0[counter] }
            guard count == expected else {
                throw Miscount(description: "counter \(counter) must be \(expected), is \(answer.text)")
            }
        }
    }
}
