import Apus
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusServer
import Foundation
import Logging
import Synchronization

/// The metrics that a benchmark cluster node reports.
struct NodeCounters: Codable {
    var runsEnded: UInt64 = 0
    var steps: UInt64 = 0
    var records: UInt64 = 0
    var recordBytes: UInt64 = 0
    var meshBytes: UInt64 = 0
    var journalCommits: UInt64 = 0
    var times = ThreadTimes()

    static func + (a: NodeCounters, b: NodeCounters) -> NodeCounters {
        NodeCounters(
            runsEnded: a.runsEnded + b.runsEnded, steps: a.steps + b.steps, records: a.records + b.records,
            recordBytes: a.recordBytes + b.recordBytes, meshBytes: a.meshBytes + b.meshBytes,
            journalCommits: a.journalCommits + b.journalCommits, times: a.times + b.times)
    }

    func since(_ earlier: NodeCounters) -> NodeCounters {
        NodeCounters(
            runsEnded: runsEnded - earlier.runsEnded, steps: steps - earlier.steps,
            records: records - earlier.records, recordBytes: recordBytes - earlier.recordBytes,
            meshBytes: meshBytes - earlier.meshBytes, journalCommits: journalCommits - earlier.journalCommits,
            times: times.since(earlier.times))
    }
}

/// The resources that a node uses. `NodeCounters` omits them, because older node programs do not report them.
struct NodeUsage: Codable {
    var actorsAwake = 0
    var backlogBytes = 0
    var megabytes = 0.0
    var processorSeconds = 0.0

    static func + (a: NodeUsage, b: NodeUsage) -> NodeUsage {
        NodeUsage(
            actorsAwake: a.actorsAwake + b.actorsAwake, backlogBytes: a.backlogBytes + b.backlogBytes,
            megabytes: a.megabytes + b.megabytes, processorSeconds: a.processorSeconds + b.processorSeconds)
    }
}

/// A command for a child node. It is sent as one line of JSON and gets a one-line response.
enum NodeOrder: Codable {
    /// Performs a `/cluster/…` operation with the given name and body.
    case administer(String, String)
    /// Starts `count` runs without waiting for them to finish.
    case start(kind: String, prefix: String, count: Int)
    /// Starts runs at a fixed rate and reports their latencies.
    case paced(prefix: String, count: Int, perSecond: Double)
    /// Stores `bytes` bytes in each of `count` actors.
    case fill(prefix: String, count: Int, bytes: Int)
    /// Increments `count` actors, using idempotency keys so that the requests survive a failover.
    case reach(count: Int)
    case cold(ColdOrder)
    /// Reports `NodeCounters`. Node programs before release 0.9 always include the times of their threads.
    case figures(includesTimes: Bool)
    case usage
}

/// A cluster node that runs in a child process and reads commands from standard input.
enum ClusterChild {
    static func run(_ arguments: [String]) async throws {
        guard arguments.count >= 3, let port = Int(arguments[1]), let meshPort = UInt16(arguments[2]) else {
            throw BenchError("node DIR PORT MESH-PORT [JOURNAL-BYTES]")
        }
        var logger = Logger(label: "bench")
        let level = ProcessInfo.processInfo.environment["BENCH_LOG"].flatMap { Logger.Level(rawValue: $0) }
        logger.logLevel = level ?? .error
        let cluster = ClusterConfiguration(
            mesh: MeshAddress(host: "127.0.0.1", port: meshPort),
            journalBytesMax: arguments.count > 3 ? Int(arguments[3]) : nil)
        var configuration = NodeConfiguration(dataDirectory: arguments[0], port: port)
        // Leaves most of a low limit on open files to the state stores.
        configuration.gateway.connectionsMax = 1_000
        var registry: any Registry = BenchRegistry()
        if Bench.setting(ColdOrder.variable) != nil {
            registry = ColdRegistry()
            configuration.settings.idleOverride = Customers.idleTimeout
        }
        let node = try await MemberNode.start(
            registry, configuration: configuration,
            cluster: cluster, logger: logger, announce: { _ in }, onFailure: { fatalError("\($0)") })
        printLine("ready")
        for await line in lines() {
            let answer: String
            do {
                answer = try await perform(
                    try JSONDecoder().decode(NodeOrder.self, from: Data(line.utf8)), node)
            } catch {
                answer = "error: \(error)".replacingOccurrences(of: "\n", with: " ")
            }
            printLine(answer)
        }
        await node.stop()
    }

    private static func printLine(_ line: String) {
        FileHandle.standardOutput.write(Data((line + "\n").utf8))
    }

    private static func lines() -> AsyncStream<String> {
        AsyncStream { continuation in
            let thread = Thread {
                while let line = readLine() { continuation.yield(line) }
                continuation.finish()
            }
            thread.start()
        }
    }

    private static func perform(_ order: NodeOrder, _ node: MemberNode) async throws -> String {
        switch order {
        case .administer(let name, let body):
            let operations: [String: ClusterOperation] = [
                "describe": .describe, "init": .initialize, "join": .join, "token": .createToken,
                "down": .down, "partitions": .partitions,
            ]
            guard let operation = operations[name] else { throw BenchError("no such command: \(name)") }
            return try await node.administrator.perform(operation, Payload(body)).text
        case .start(let kind, let prefix, let count):
            try await all(count, window: count) { index in
                ActorRequest(
                    target: try BenchNode.address(kind, prefix + String(index)),
                    operation: .getOrCreate(input: nil))
            } at: {
                node.actorService
            }
            return "done"
        case .reach(let count):
            try await all(count, window: count) { index in
                ActorRequest(
                    target: try BenchNode.address("tally", "f\(index)"),
                    operation: .action("increment", input: Payload("1")), identity: .key("\(UUID())"))
            } at: {
                node.actorService
            }
            return "done"
        case .paced(let prefix, let count, let perSecond):
            let micros = try await paced(prefix, count, perSecond, node.actorService)
            return String(decoding: try JSONEncoder().encode(micros), as: UTF8.self)
        case .fill(let prefix, let count, let bytes):
            try await all(count, window: 64) { index in
                ActorRequest(
                    target: try BenchNode.address("blob", prefix + String(index)),
                    operation: .action("fill", input: Payload("\(bytes)")))
            } at: {
                node.actorService
            }
            return "done"
        case .cold(let order): return String(try await order.perform(at: node.actorService))
        case .figures(let includesTimes):
            var counters: NodeCounters = try await metrics(node)
            if includesTimes { counters.times = .now() }
            return String(decoding: try JSONEncoder().encode(counters), as: UTF8.self)
        case .usage:
            let status = try await status(node)
            let usage = NodeUsage(
                actorsAwake: status["actorsAwake"] ?? 0, backlogBytes: status["backlogBytes"] ?? 0,
                megabytes: ResidentMemory.megabytes, processorSeconds: ProcessorTime.seconds)
            return String(decoding: try JSONEncoder().encode(usage), as: UTF8.self)
        }
    }

    /// The numbers in the node's status.
    private static func status(_ node: MemberNode) async throws -> [String: Int] {
        let status = try JSONSerialization.jsonObject(with: Data(await node.actorService.status().bytes))
        return (status as? [String: Any])?.compactMapValues { $0 as? Int } ?? [:]
    }

    private static func metrics(_ node: MemberNode) async throws -> NodeCounters {
        let status = try await status(node)
        func number(_ name: String) -> UInt64 { UInt64(status[name] ?? 0) }
        var metrics = NodeCounters(runsEnded: number("runsEnded"), steps: number("steps"))
        if let traffic = node.traffic {
            metrics.records = traffic.records
            metrics.recordBytes = traffic.recordBytes
            metrics.meshBytes = traffic.meshBytes
            metrics.journalCommits = traffic.journalCommits
        }
        return metrics
    }

    /// Performs `count` requests, at most `window` at a time.
    private static func all(
        _ count: Int, window: Int, _ request: @Sendable @escaping (Int) throws -> ActorRequest,
        at service: () -> any ActorService
    ) async throws {
        let crowd = Crowd(count: count, service: service(), request: request)
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            crowd.whenDone { continuation.resume() }
            for _ in 0..<min(window, count) { crowd.next() }
        }
        if let failure = crowd.failure.withLock({ $0 }) { throw BenchError(failure) }
    }

    private static func paced(
        _ prefix: String, _ count: Int, _ perSecond: Double, _ service: any ActorService
    ) async throws -> [Double] {
        let samples = Samples()
        let began = ContinuousClock.now
        try await withThrowingTaskGroup(of: Void.self) { group in
            for index in 0..<count {
                try await Task.sleep(until: began + .seconds(Double(index) / perSecond))
                let target = try BenchNode.address("threeSteps", prefix + String(index))
                let operation = ActorRequest.Operation.request(
                    queue: "job", body: Payload("1"), timeoutMillis: nil)
                group.addTask {
                    let sent = ContinuousClock.now
                    _ = try await answer(ActorRequest(target: target, operation: operation), service)
                    samples.add(ContinuousClock.now - sent)
                }
            }
            try await group.waitForAll()
        }
        return samples.all
    }
}

private func answer(_ request: ActorRequest, _ service: any ActorService) async throws -> ActorReply {
    try await withCheckedContinuation { continuation in
        service.submit(request) { continuation.resume(returning: $0) }
    }.get()
}

/// Keeps a fixed number of requests in flight by starting a new one for each reply.
private final class Crowd: Sendable {
    private let count: Int
    private let service: any ActorService
    private let request: @Sendable (Int) throws -> ActorRequest
    private let started = Atomic<Int>(0)
    private let answered = Atomic<Int>(0)
    private let done = Mutex<(@Sendable () -> Void)?>(nil)
    let failure = Mutex<String?>(nil)

    init(
        count: Int, service: any ActorService, request: @escaping @Sendable (Int) throws -> ActorRequest
    ) {
        self.count = count
        self.service = service
        self.request = request
    }

    func whenDone(_ body: @escaping @Sendable () -> Void) { done.withLock { $0 = body } }

    func next() {
        let index = started.add(1, ordering: .relaxed).oldValue
        guard index < count, let request = try? request(index) else { return }
        submit(request)
    }

    private func submit(_ request: ActorRequest) {
        service.submit(request) { [self] result in
            if case .failure(let error) = result {
                // An overloaded node rejects a request without starting it, so retrying is safe.
                if error.group == "node" {
                    Thread.sleep(forTimeInterval: 0.001)
                    return submit(request)
                }
                failure.withLock { $0 = "\(error)" }
            }
            if answered.add(1, ordering: .relaxed).newValue == count { done.withLock { $0 }?() }
            next()
        }
    }
}
