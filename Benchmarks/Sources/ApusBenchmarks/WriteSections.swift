import Apus
import Foundation
import Synchronization

/// A counter that hibernates immediately after each request.
struct Napper: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let count = Query<Int> { $0.state.count }
        let increment = Action<Int, NoOutput> { turn, amount in turn.state.count += amount }
    }

    let options = ActorOptions(idle: .milliseconds(1))
}

extension Sections {
    private static let clients = 32

    /// Single requests over HTTP to the owner, in a cluster of three processes with three replicas.
    @Sendable static func writes() async throws -> [BenchResult] {
        let cluster = try BenchCluster(size: 3)
        defer { cluster.end() }
        let count = Bench.setting("BENCH_WRITES") ?? 4_000
        let ports = cluster.members.map(\.port)
        let few = max(1, count / 4)
        // This also creates the files of all partitions, which a node does only once.
        try create("napper", prefix: "n", count: count, action: "increment", ports: ports)
        try BenchCluster.wait("hibernation", seconds: 30) { try cluster.usage().actorsAwake == 0 }
        let client = try OwnerClient(ports: ports)
        func time(_ count: Int, _ request: (Int) throws -> OwnerClient.Request) throws -> Samples {
            let requests = try (0..<count).map(request)
            let samples = Samples()
            for request in requests {
                samples.add(try ContinuousClock().measure { try client.send(request) })
            }
            return samples
        }
        let wakes = try time(few) { try client.request("napper", "n\($0)", action: "count") }
        let increment = try client.request("tally", "hot", action: "increment", input: "1")
        let query = try client.request("tally", "hot", action: "count")
        _ = try time(few) { _ in increment }
        let writes = try time(count) { _ in increment }
        let raw = try RawDisk.commits(in: cluster.directory, bytes: 200, count: 2_000)
        let reads = try time(count) { _ in query }
        let total = String(decoding: try client.send(query), as: UTF8.self)
        guard total == #"{"output":\#(few + count)}"# else { throw BenchError("lost increments: \(total)") }
        let creations = try time(few) { try client.request("tally", "c\($0)", action: nil) }
        let written = try time(few) { try client.request("tally", "w\($0)", action: "increment", input: "1") }

        let commit = (raw.percentile(0.5) / 1_000, "raw SQLite commit p50")
        let median = writes.percentile(0.5) / 1_000
        let tail = writes.percentile(0.99) / 1_000
        let read = (reads.percentile(0.5) / 1_000, "warm read p50")
        var metrics = [
            BenchResult("replicated write over HTTP, at the owner, p50", median, "ms", beside: commit),
            BenchResult("  p99", tail, "ms", beside: commit),
            BenchResult("  raw SQLite commit, p99", raw.percentile(0.99) / 1_000, "ms"),
        ]
        for (name, samples, limit) in [
            ("warm read", reads, nil), ("create", creations, commit),
            ("create with a write", written, commit),
            ("wake and read", wakes, read),
        ] {
            metrics += [
                BenchResult("\(name) over HTTP, p50", samples.percentile(0.5) / 1_000, "ms", beside: limit),
                BenchResult("  p99", samples.percentile(0.99) / 1_000, "ms"),
            ]
        }
        return try metrics + manyCreations(cluster, count: 5 * count, commitMillis: commit.0)
    }

    private static func manyCreations(
        _ cluster: BenchCluster, count: Int, commitMillis: Double
    ) throws -> [BenchResult] {
        let before = try cluster.usage()
        let seconds = try create(
            "tally", prefix: "m", count: count, action: nil, ports: cluster.members.map(\.port))
        let after = try cluster.usage()
        let awake = after.actorsAwake - before.actorsAwake
        guard awake > 0 else {
            throw BenchError("actors hibernated during the measurement; lower BENCH_WRITES")
        }
        return [
            BenchResult(
                "creations/s over HTTP, \(clients) at once", Double(count) / seconds, "/s",
                beside: (Double(clients) * 1_000 / commitMillis, "\(clients) per raw SQLite commit")),
            BenchResult(
                "  memory per awake actor, sum of all nodes",
                (after.megabytes - before.megabytes) * 1_024 / Double(awake), "KB"),
        ]
    }

    /// Creates actors from one thread for each client, and returns the seconds that this takes.
    @discardableResult
    private static func create(
        _ kind: String, prefix: String, count: Int, action: String?, ports: [Int]
    ) throws -> Double {
        let connected = DispatchGroup()
        let finished = DispatchGroup()
        let start = DispatchSemaphore(value: 0)
        let next = Atomic(0)
        let failure = Mutex<String?>(nil)
        for _ in 0..<clients {
            connected.enter()
            finished.enter()
            Thread.detachNewThread {
                defer { finished.leave() }
                let connection = Result { try OwnerClient(ports: ports) }
                connected.leave()
                start.wait()
                do {
                    let client = try connection.get()
                    let input = action == nil ? "" : "1"
                    while case let index = next.add(1, ordering: .relaxed).oldValue, index < count {
                        try client.send(
                            client.request(kind, "\(prefix)\(index)", action: action, input: input))
                    }
                } catch {
                    failure.withLock { $0 = "\(error)" }
                    next.store(count, ordering: .relaxed)
                }
            }
        }
        // The sockets' timeouts bound both waits.
        connected.wait()
        let duration = ContinuousClock().measure {
            for _ in 0..<clients { start.signal() }
            finished.wait()
        }
        if let failure = failure.withLock({ $0 }) { throw BenchError(failure) }
        return duration.inSeconds
    }
}
