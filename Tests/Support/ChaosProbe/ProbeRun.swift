import ApusBase
import ApusCLI
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1
import Synchronization

/// The targets, request rate and timeouts of a probe.
package struct ProbeSettings: Sendable {
    package var seed: UInt64 = 1
    package var nodes: [NodeLocation]
    package var actorCount = 16
    /// The maximum number of concurrent calls per actor.
    package var clientsPerActor = 2
    package var pause: Duration = .milliseconds(100)
    /// The timeout of one attempt, after which the probe tries another node.
    package var attemptTimeout: Duration = .seconds(1)
    /// How long a call is retried before its outcome counts as unknown.
    package var timeout: Duration = .seconds(120)
    /// How long the probe uses one set of counters. This limits the linearizability checker's memory, which
    /// grows with the number of calls to a counter.
    package var roundDuration: Duration = .seconds(120)

    package init(nodes: [NodeLocation]) { self.nodes = nodes }
}

/// Repeatedly calls a few counters, rotating over the nodes, and reports each call.
package final class ProbeRun: Sendable {
    private let settings: ProbeSettings
    private let callers: [HTTPCaller]
    private let name: String
    private let isStopping = Atomic<Bool>(false)
    private let recordLock = Mutex(())
    private let selector: Mutex<NodeSelector>
    private let clock = ContinuousClock()
    private let start: ContinuousClock.Instant
    /// The wall-clock time at `start`. It is read once, so clock changes cannot distort the history.
    private let startMicros: Int64

    package init(_ settings: ProbeSettings) {
        self.settings = settings
        callers = settings.nodes.map {
            HTTPCaller(
                $0.address, token: NodeConnection.tokenFromEnvironment,
                caFile: NodeConnection.caFileFromEnvironment,
                bodyBytesMax: 1 << 20)
        }
        selector = Mutex(NodeSelector(nodes: settings.nodes.count))
        start = clock.now
        startMicros = Int64(Date().timeIntervalSince1970 * 1_000_000)
        name = "probe-\(settings.seed)-\(startMicros)"
    }

    /// Stops the probe after the calls in flight have completed.
    package func stop() { isStopping.store(true, ordering: .relaxed) }

    /// Runs until `limit` elapses or `stop` is called. Invokes `record` serially, once for each call.
    package func run(
        for limit: Duration, record: @escaping @Sendable (ProbeCall) -> Void
    ) async {
        await withDiscardingTaskGroup { group in
            for actor in 0..<settings.actorCount {
                for client in 0..<settings.clientsPerActor {
                    group.addTask { [self] in
                        var random = SplitMix64(
                            seed: settings.seed &+ UInt64(actor * settings.clientsPerActor + client))
                        while !isStopping.load(ordering: .relaxed), clock.now - start < limit {
                            let call = await perform(actor, client, &random)
                            recordLock.withLock { _ in record(call) }
                            try? await Task.sleep(for: settings.pause)
                        }
                    }
                }
            }
        }
    }

    private func micros(_ instant: ContinuousClock.Instant) -> Int64 {
        let (seconds, attoseconds) = (instant - start).components
        return startMicros + seconds * 1_000_000 + attoseconds / 1_000_000_000_000
    }

    private func perform(_ actor: Int, _ client: Int, _ random: inout SplitMix64) async -> ProbeCall {
        let began = clock.now
        let round = Int((began - start) / settings.roundDuration)
        let delta = Int.random(in: 0..<100, using: &random) < 30 ? nil : Int.random(in: 1...9, using: &random)
        let path =
            "/actors/counter/\(name)-\(round)-\(actor)/actions/"
            + (delta == nil ? "getState" : "increment")
        let identity = "\(name)-\(client)-\(micros(began))-\(UInt32.random(in: 0...(.max), using: &random))"
        var call = ProbeCall(
            actor: actor, round: round, client: client, delta: delta, began: micros(began), tried: 0,
            ended: 0, attempts: 0, total: nil)
        var node = selector.withLock { $0.nextNode() }
        call.firstNode = node
        while true {
            let caller = callers[node]
            call.attempts += 1
            call.tried = micros(clock.now)
            do throws(HTTPFailure) {
                let reply = try await caller.send(
                    .POST, path, headers: delta == nil ? [] : [("Idempotency-Key", identity)],
                    body: delta.map { Array("\($0)".utf8) } ?? [], timeout: settings.attemptTimeout)
                call.total = reply.isSuccess ? Self.total(reply.body) : nil
                call.failure = call.total == nil ? "\(reply.status)" : nil
            } catch { call.failure = "\(error)" }
            call.ended = micros(clock.now)
            if call.total != nil { selector.withLock { $0.recordSuccess(at: node) } }
            if call.total != nil || clock.now - began >= settings.timeout { return call }
            node = selector.withLock { $0.retryNode(after: node) }
            // Back off to avoid a tight retry loop against a dead node.
            try? await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Parses the total from `{"output": 7}` or `{"output": {"count": 7}}`.
    private static func total(_ body: [UInt8]) -> Int? {
        struct Count: Decodable { var count: Int }
        struct Plain: Decodable { var output: Int }
        struct Whole: Decodable { var output: Count }
        let data = Data(body)
        if let plain = try? JSONDecoder().decode(Plain.self, from: data) { return plain.output }
        return (try? JSONDecoder().decode(Whole.self, from: data))?.output.count
    }
}
