import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation

/// The cases of the `growth` section that bring one actor to a documented maximum.
enum WideGrowth {
    static let dimensions: [Growth.Dimension] = [
        wholeRun("deadlines", .deadline, "branch with a deadline"),
        wholeRun("limited", .limit, "step behind a limit"),
        wholeRun("remote", .remote, "remote step"),
        wholeRun("compensations", .compensation, "step and compensation"),
        wholeRun("children", .child, "child run", branches: 100),
        Growth.Dimension("approvals", 1_000, "branches", approvals),
        Growth.Dimension("slow-limit", 1_000, "branches") { try await slowStep(.slowLimit, $0) },
        Growth.Dimension("slow-consumer", 2_000, "queued") { try await slowStep(.slowConsumer, $0) },
        items("schedules", 100, action: "schedule"), items("messages", 100, action: "send"),
        items("events", 100, action: "broadcast"), items("streams", 25, action: "openStreams"),
        items("blobs", 100, action: "storeBlobs"),
        Growth.Dimension("conditions", 1_000, "branches", conditions),
        Growth.Dimension("pages", 1_000, "branches", pages),
        Growth.Dimension("rows", 100_000, "rows", rows),
    ]

    private static func start(
        _ work: Fan.Work, _ count: Int, as key: String, on bench: BenchNode
    ) async throws {
        let input = Payload(encoding: Fan.Input(work: work, count: count))
        _ = try await bench.perform("fan", key, .getOrCreate(input: input))
    }

    /// Waits until the process uses almost no processor time.
    private static func settle() async throws {
        try await waitUntil("the node to become idle") {
            let before = ProcessorTime.seconds
            try await Task.sleep(for: .milliseconds(100))
            return ProcessorTime.seconds - before < 0.005
        }
    }

    private static func wholeRun(
        _ name: String, _ work: Fan.Work, _ operation: String, branches: Int = 1_000
    ) -> Growth.Dimension {
        Growth.Dimension(name, branches, "branches") { size in
            try await Growth.withNode { bench in
                if work == .remote { try connectWorker(to: bench.node.host) }
                // Both sizes process the same number of items, so that fixed costs have the same share.
                let runs = 10 * branches / size
                let micros = try await Growth.cost(on: bench, operations: runs * size) { round in
                    for key in (0..<runs).map({ "\(round)-\($0)" }) {
                        try await start(work, size, as: key, on: bench)
                        do {
                            _ = try await bench.perform("fan", key, .awaitRun)
                        } catch let error as ActorError where error.is(.runFailed) && work == .compensation {
                            // This run fails on purpose.
                        }
                    }
                }
                return [(operation, micros)]
            }
        }
    }

    /// Connects a worker in this process, which finishes each job at once.
    private static func connectWorker(to host: ActorHost) throws {
        var work = ActorRequest(
            target: try BenchNode.address(ActorAddress.taskKind, Fan.task),
            operation: .job(.work(worker: "bench", slots: 100)))
        let channel = ReplyChannel { [weak host] part in
            guard let host, case .value(let offer, _) = part,
                let lease = offer["lease"]?.string.flatMap(Lease.init),
                let key = offer["key"]?.elements?.first?.string,
                let actor = try? BenchNode.address("fan", key)
            else { return }
            host.submit(ActorRequest(target: actor, operation: .job(.start(lease)))) { _ in
                host.submit(
                    ActorRequest(target: actor, operation: .job(.finish(lease, .output(Payload("1")))))
                ) { _ in }
            }
        }
        work.stream = channel
        host.submit(work) { _ in }
        channel.grant(1 << 30)
    }

    @Sendable private static func approvals(_ size: Int) async throws -> Growth.Costs {
        try await Growth.withNode { bench in
            try await start(.approval, size, as: "a", on: bench)
            try await settle()
            let count = 100
            func cost(of item: (Int) -> Int) async throws -> Double {
                try await Growth.cost(on: bench, operations: count) { round in
                    for number in round * count..<(round + 1) * count {
                        _ = try await bench.perform(
                            "fan", "a", .send(queue: "approvals", body: Payload("\(item(number))")))
                    }
                    try await settle()
                }
            }
            let oldest = try await cost { $0 }
            let newest = try await cost { size - 1 - $0 }
            // The median round has this many open waits on average.
            let evaluations = Double(size) - 6.5 * Double(count)
            return [
                ("approval for the oldest branch", oldest),
                ("one condition", (newest - oldest) / evaluations),
            ]
        }
    }

    private static func slowStep(_ work: Fan.Work, _ size: Int) async throws -> Growth.Costs {
        try await Growth.withNode { bench in
            try await start(work, size, as: "a", on: bench)
            for _ in 0..<(work == .slowConsumer ? size / 1_000 : 0) {
                _ = try await bench.perform("fan", "a", .action("send", input: Payload("1000")))
            }
            try await settle()
            // Wait for the state store without polling, which would cost more than the steps.
            try await Task.sleep(for: .seconds(10))
            let steps = 8
            let began = ProcessorTime.seconds
            try await Task.sleep(for: Fan.slowInterval * steps)
            let micros = (ProcessorTime.seconds - began) * 1e6 / Double(steps)
            return [("step behind a slow limit", micros)]
        }
    }

    @Sendable private static func conditions(_ size: Int) async throws -> Growth.Costs {
        try await Growth.withNode { bench in
            try await start(.condition, size, as: "a", on: bench)
            try await settle()
            let turns = 200_000 / size
            let micros = try await Growth.cost(on: bench, operations: turns * size) { _ in
                for _ in 0..<turns {
                    _ = try await bench.perform("fan", "a", .action("increment", input: .null))
                }
            }
            return [("one state condition", micros)]
        }
    }

    /// Reads a run whose branches have each cancelled a timer, as the inspector and `apus runs show` do.
    @Sendable private static func pages(_ size: Int) async throws -> Growth.Costs {
        try await Growth.withNode { bench in
            try await start(.deadline, size, as: "a", on: bench)
            _ = try await bench.perform("fan", "a", .awaitRun)
            let observed = try await Growth.cost(on: bench, operations: size) { _ in
                // A record discards the history that the previous round has cached.
                _ = try await bench.perform("fan", "a", .action("increment", input: .null))
                var page = try await changes(after: nil, on: bench.node.host)
                while page.isPartial { page = try await changes(after: page.position, on: bench.node.host) }
            }
            let read = try await Growth.cost(on: bench, operations: size) { _ in
                _ = try await bench.perform("fan", "a", .history)
            }
            return [("observing a branch", observed), ("reading a branch's history", read)]
        }
    }

    private static func changes(after position: String?, on host: ActorHost) async throws -> EventDelivery {
        let events = AsyncStream<EventDelivery>.makeStream()
        let subscription = try host.subscribe(
            to: ClientWire.changesEvent, of: BenchNode.address("fan", "a"), after: position
        ) { events.continuation.yield($0) }
        defer { host.abandon(subscription) }
        let event = await events.stream.first { _ in true }
        guard let event, event.ending == nil else { throw BenchError("the subscription has ended") }
        return event
    }

    /// Compares the largest SQL result, and nearly the largest change of one turn, with a tenth of each.
    @Sendable private static func rows(_ size: Int) async throws -> Growth.Costs {
        try await Growth.withNode { bench in
            let inserts = size / 12
            let inserted = try await Growth.cost(on: bench, operations: inserts) { round in
                _ = try await bench.perform(
                    "notes", "\(round)", .action("fill", input: Payload("\(inserts)")))
            }
            let read = try await Growth.cost(on: bench, operations: size) { _ in
                _ = try await bench.perform("notes", "0", .action("read", input: Payload("\(size)")))
            }
            return [("row of a result", read), ("insert of a twelfth in one turn", inserted)]
        }
    }

    /// Adds items to new actors, either all in one turn or one in each turn.
    private static func items(_ name: String, _ usual: Int, action: String) -> Growth.Dimension {
        Growth.Dimension(name, usual, name) { size in
            try await Growth.withNode { bench in
                let total = 20 * usual
                var costs: Growth.Costs = []
                for (operation, perTurn) in [("item of one turn", size), ("turn with one item", 1)] {
                    let micros = try await Growth.cost(on: bench, operations: total) { round in
                        try await bench.performAll(0..<total / perTurn, batch: 100) { turn in
                            ActorRequest(
                                target: try BenchNode.address(
                                    "fan", "\(perTurn)-\(round)-\(turn * perTurn / size)"),
                                operation: .action(action, input: Payload("\(perTurn)")))
                        }
                    }
                    costs.append((operation, micros))
                }
                return costs
            }
        }
    }

    /// Measures queries to another actor of the shard while a run with 10,000 open branches wakes.
    static func neighbor() async throws -> [BenchResult] {
        var bench = try await BenchNode(shards: 1)
        defer { bench.remove() }
        try await start(.idle, 10_000, as: "a", on: bench)
        let latencies = Samples()
        let query = ActorRequest(
            target: try BenchNode.address("tally", "a"), operation: .action("count", input: .null))
        for _ in 0..<Growth.rounds {
            try await settle()
            try await bench.stop()
            bench = try await BenchNode(directory: bench.directory, polls: false, shards: 1)
            let host = bench.node.host
            _ = try await host.perform(query)
            // Send at a fixed rate, so that a stall delays every query that arrives during it.
            let load = Task {
                while true {
                    let sent = ContinuousClock.now
                    host.submit(query) { _ in latencies.add(.now - sent) }
                    try await Task.sleep(for: .milliseconds(1))
                }
            }
            defer { load.cancel() }
            _ = try await bench.perform("fan", "a", .action("touch", input: .null))
            try await waitUntil("the replay", every: .milliseconds(10)) {
                guard case .document(let actor) = try await bench.perform("fan", "a", .describe) else {
                    return false
                }
                // A description lists 64 waits, and counts the others.
                return actor.text.contains("and 9936 more")
            }
        }
        try await bench.stop()
        return [
            BenchResult(
                "query beside a waking run of 10,000 branches, p99", latencies.percentile(0.99) / 1_000, "ms",
                beside: (latencies.percentile(0.5) / 1_000, "p50")),
            BenchResult("  max", latencies.percentile(1) / 1_000, "ms"),
        ]
    }
}
