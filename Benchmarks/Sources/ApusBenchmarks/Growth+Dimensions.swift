import Apus
import ApusBase
import ApusProtocol
import Foundation

/// Takes one message of its backlog for each request, so that the backlog keeps its length.
struct Clerk: DurableActor {
    struct Queues: Declarations {
        let backlog = Queue<Int>(capacity: 100_000)
        let take = CompletableQueue<Int, Int>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("work") { loop in
            let request = try await loop.next("request", from: \.take)
            try await request.complete(try await loop.next("message", from: \.backlog).body)
        }
    }
}

/// Appends values to one stream.
struct Scribe: DurableActor {
    static let log = DurableStream<Int>("log", bytesMax: 64 << 20)

    struct Actions: Declarations {
        let append = Action<Int, NoOutput> { turn, count in
            for number in 0..<count { turn.append(number, to: Scribe.log) }
        }
    }
}

extension Growth {
    static let dimensions = [
        // Two shards keep 100,000 actors in memory, so the large size is above the eviction limit.
        Dimension("awake", 15_000, "actors", awakeActors),
        Dimension("timers", 2_000, "due timers", dueTimers),
        Dimension("queue", 1_000, "queued", queueLength),
        Dimension("history", 4_900, "steps", historyLength),
        Dimension("subscribers", 1_000, "subscribers", subscribers),
        Dimension("connections", 900, "connections", connections),
        Dimension("keys", 10_000, "keys", idempotencyKeys),
        Dimension("database", 4, "MB", databaseSize),
        Dimension("stream", 10_000, "values", streamLength),
        // The number of partitions is a power of two.
        Dimension("partitions", 256, "partitions", factor: 8, both: PartitionGrowth.compare),
    ]

    private static let increment = ActorRequest.Operation.action("increment", input: Payload("1"))
    private static let operations = 3_000
    /// The requests that wait at one actor at the same time.
    private static let window = 100

    private static func request(_ kind: String, _ operation: ActorRequest.Operation) throws -> ActorRequest {
        ActorRequest(target: try BenchNode.address(kind, "a"), operation: operation)
    }

    private static func message(to queue: String) -> ActorRequest.Operation {
        .request(queue: queue, body: Payload("1"), timeoutMillis: nil)
    }

    /// The cost of requests to the actor `kind/a`.
    private static func cost(
        on bench: BenchNode, _ kind: String, _ operation: (Int) -> ActorRequest.Operation
    ) async throws -> Double {
        try await cost(on: bench, operations: operations) { round in
            try await bench.performAll(round * operations..<(round + 1) * operations, batch: window) {
                try request(kind, operation($0))
            }
        }
    }

    @Sendable private static func awakeActors(_ size: Int) async throws -> Costs {
        try await withNode { bench in
            try await bench.performAll("tally", 0..<size, increment)
            let action = try await cost(on: bench, operations: operations) { _ in
                try await bench.performAll("tally", size - operations..<size, increment)
            }
            let creation = try await cost(on: bench, operations: operations) { round in
                try await bench.performAll("tally", prefix: "r\(round)-", 0..<operations, increment)
            }
            return [("action on an awake actor", action), ("create with a write", creation)]
        }
    }

    /// Each size has one round, because timers must be set long before they are due.
    @Sendable private static func dueTimers(_ size: Int) async throws -> Costs {
        try await withNode(idle: .milliseconds(1)) { bench in
            // The first runs create the partitions' files, and the next show how long timers take to set.
            _ = try await Sections.timed(bench, "alarm", prefix: "f", count: 2_000)
            try await bench.allAsleep()
            let seconds = try await Sections.timed(bench, "alarm", prefix: "w", count: 2_000)
            let due = Date() + 1 + min(30, 2.5 * seconds * Double(size) / 2_000)
            let input = Payload("\(UInt64(due.timeIntervalSince1970 * 1e6))")
            try await bench.performAll("alarm", 0..<size, .getOrCreate(input: input))
            try await bench.allAsleep()
            guard Date() < due else { throw BenchError("timers were due before all of them were set") }
            // An idle node would close its state stores, and the timers would pay for opening them.
            while due.timeIntervalSinceNow > 2 {
                try await bench.performAll("alarm", 0..<2_000, .describe)
                try await Task.sleep(for: .seconds(1))
            }
            try await Task.sleep(for: .seconds(max(0, due.timeIntervalSinceNow - 0.01)))
            let began = ProcessorTime.seconds
            try await waitUntil("the timers", every: .milliseconds(20)) {
                try await bench.metric("runsEnded") >= 4_000 + size
            }
            try await bench.allAsleep()
            return [("one timer", (ProcessorTime.seconds - began) * 1e6 / Double(size))]
        }
    }

    @Sendable private static func queueLength(_ size: Int) async throws -> Costs {
        try await withNode { bench in
            let send = ActorRequest.Operation.send(queue: "backlog", body: Payload("1"))
            try await bench.performAll(0..<size) { _ in try request("clerk", send) }
            let micros = try await cost(on: bench, "clerk") { $0 % 2 == 0 ? send : message(to: "take") }
            return [("send and take", 2 * micros)]
        }
    }

    @Sendable private static func historyLength(_ size: Int) async throws -> Costs {
        let create = ActorRequest.Operation.getOrCreate(input: Payload("{\"steps\":\(size)}"))
        let awake = try await withNode { bench in
            _ = try await bench.perform("longHistory", "a", create)
            return [
                ("message to a run", try await cost(on: bench, "longHistory") { _ in message(to: "work") })
            ]
        }
        return try await awake
            + withNode(idle: .milliseconds(1)) { bench in
                _ = try await bench.perform("longHistory", "a", create)
                let wakes = max(1, 40_000 / size)
                let micros = try await cost(on: bench, operations: wakes * size) { _ in
                    for _ in 0..<wakes {
                        try await bench.performAll(0..<1) { _ in
                            try request("longHistory", message(to: "work"))
                        }
                        try await bench.allAsleep()
                    }
                }
                return [("wake, per replayed step", micros)]
            }
    }

    @Sendable private static func subscribers(_ size: Int) async throws -> Costs {
        try await withNode { bench in
            let host = bench.node.host
            let hall = try BenchNode.address("hall", "a")
            let events = 1_000_000 / size
            let say = ActorRequest.Operation.action("say", input: Payload("\"a\""))
            let deliveries = Countdown((rounds + 1) * events * size)
            for _ in 0..<size {
                _ = try host.subscribe(to: "said", of: hall) { _ in deliveries.countOne() }
            }
            let delivery = try await cost(on: bench, operations: events * size) { _ in
                try await bench.performAll(0..<events, batch: window) { _ in try request("hall", say) }
            }
            try await deliveries.wait()
            let changes = 10 * operations
            let change = try await cost(on: bench, operations: changes) { _ in
                for _ in 0..<changes / window {
                    let added = try (0..<window).map { _ in try host.subscribe(to: "said", of: hall) { _ in }
                    }
                    for subscription in added { host.abandon(subscription) }
                    _ = try await bench.perform("hall", "a", .describe)
                }
            }
            return [("event, per subscriber", delivery), ("subscribe and unsubscribe", change)]
        }
    }

    /// The clients run in this process, so the cost includes their reads and writes.
    @Sendable private static func connections(_ size: Int) async throws -> Costs {
        try BlockingSocket.raiseFileLimit(to: 2 * size + 2_000)
        return try await withNode { bench in
            let sockets = try (0..<size).map { _ in try BlockingWebSocket(port: bench.node.port) }
            for (index, socket) in sockets.enumerated() { try socket.join(as: "user-\(index)") }
            for socket in sockets { try socket.read(until: #""connected""#) }
            let events = max(1, 12_000 / size)
            let delivery = try await cost(on: bench, operations: events * size) { _ in
                for _ in 0..<events {
                    let text = UUID().uuidString
                    try sockets[0].call("say", "\"\(text)\"")
                    for socket in sockets { try socket.read(until: text) }
                }
            }
            let visitor = try BlockingWebSocket(port: bench.node.port)
            let visits = 200
            let visit = try await cost(on: bench, operations: visits) { round in
                for number in round * visits + 1...(round + 1) * visits {
                    try visitor.join(as: "visitor", number: number)
                    try visitor.read(until: #""connected""#)
                    try visitor.call("apus:disconnect", #"{"number":\#(number)}"#)
                    try visitor.read(until: #""closed""#)
                }
            }
            return [("event, per connection", delivery), ("connect and disconnect", visit)]
        }
    }

    @Sendable private static func idempotencyKeys(_ size: Int) async throws -> Costs {
        try await withNode { bench in
            func send(_ count: Int, batch: Int) async throws {
                try await bench.performAll(0..<count, batch: batch) { _ in
                    var request = try request("tally", increment)
                    request.identity = .key(UUID().uuidString)
                    return request
                }
            }
            try await send(size, batch: 1_000)
            let micros = try await cost(on: bench, operations: 2_000) { _ in
                try await send(2_000, batch: window)
            }
            return [("action with a new key", micros)]
        }
    }

    @Sendable private static func databaseSize(_ megabytes: Int) async throws -> Costs {
        try await withNode { bench in
            let rowsPerMegabyte = 10_000
            try await bench.performAll(0..<megabytes, batch: 1) { _ in
                try request("notes", .action("fill", input: Payload("\(rowsPerMegabyte)")))
            }
            let micros = try await cost(on: bench, "notes") {
                .action("edit", input: Payload("\($0 * 7_919 % (megabytes * rowsPerMegabyte) + 1)"))
            }
            return [("update of a random row", micros)]
        }
    }

    @Sendable private static func streamLength(_ size: Int) async throws -> Costs {
        try await withNode { bench in
            try await bench.performAll(0..<size / 500, batch: 1) { _ in
                try request("scribe", .action("append", input: Payload("500")))
            }
            let micros = try await cost(on: bench, "scribe") { _ in .action("append", input: Payload("1")) }
            return [("append to a stream", micros)]
        }
    }
}
