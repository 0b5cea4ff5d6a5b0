import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import TestSupport
import Testing

@testable import WorkflowTrials

/// A registry of actors for testing record size limits and format versions.
struct Warehouse: Registry {
    var depot: Depot
    var ledger = StockLedger()
    init() { self.init(EffectLog()) { _, _ in nil } }
    init(_ log: EffectLog, _ script: @escaping Depot.Script) { depot = Depot(log: log, script: script) }
}

struct Depot: DurableActor {
    typealias Script = @Sendable (inout Workflow<Depot>, EffectLog) async throws -> Int?

    struct State: DurableState {
        var count = 0
        var wakes = 0
    }
    struct Queues: Declarations {
        let crates = Queue<String>(messageBytesMax: 4 << 20)
        let asks = CompletableQueue<Int, String>()
    }
    struct Events: Declarations { let stored = Event<String>(retained: 100) }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
        let wakes = Query<Int> { $0.state.wakes }
        let ignore = Action<String, NoOutput> { (_, _) -> Void in }
        let announce = Action<Int, NoOutput> { (turn, megabytes) -> Void in
            turn.state.count += 1
            for _ in 0..<megabytes * 16 { turn.broadcast(\.stored, fillerText(63 << 10)) }
        }
        let planMany = Action<Int, NoOutput> { (turn, megabytes) -> Void in
            turn.state.count += 1
            for number in 0..<megabytes * 16 {
                turn.schedule(after: .days(1), named: "\(number)") { $0.ignore(fillerText(63 << 10)) }
            }
        }
        let plan = Action<String, NoOutput> { (turn, name) -> Void in
            turn.state.count += 1
            turn.schedule(every: .days(1), named: name) { $0.add(100) }
        }
    }

    let log: EffectLog
    let script: Script
    /// Raises the turn timeout, because encoding 17 MiB can exceed the default on a busy machine.
    var options: ActorOptions { ActorOptions(turnTimeout: .seconds(600)) }

    func onWake(_ turn: inout Turn<Self>) throws { turn.state.wakes += 1 }

    func run(_ workflow: inout Workflow<Self>) async throws -> Int? { try await script(&workflow, log) }
}

/// An actor whose `onWake` hook a test can change by deploying new code.
struct StockLedger: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Queues: Declarations { let entries = Queue<Int>() }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
    }

    var wake: @Sendable (inout Turn<StockLedger>) throws -> Void = { _ in }

    func onWake(_ turn: inout Turn<Self>) throws { try wake(&turn) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let amount = try await workflow.next("entry", from: \.entries).body
        try await workflow.turn("book") { $0.state.count += amount }
    }
}

func fillerText(_ count: Int) -> String {
    // `String(repeating:count:)` appends one copy at a time, so repeat a long block.
    let block = String(repeating: "a", count: 1_024)
    return String(repeating: block, count: count / 1_024) + String(block.prefix(count % 1_024))
}

/// Runs `body` on a single node whose store uses the given format version.
func inWarehouse(
    at version: FormatVersion = .current, _ way: WorkflowHarness<Warehouse>.Mode = .live,
    script: @escaping Depot.Script = { _, _ in nil },
    _ body: @Sendable (HarnessNode<Warehouse>) async throws -> Void
) async throws {
    _ = try await WorkflowHarness { Warehouse($0, script) }.run(way) { node in
        node.store.formatVersion = version
        try await body(node)
        return true
    }
}

extension HarnessNode where R == Warehouse {
    func refusal(of action: String, _ input: String = "null", at key: String = "a") async throws -> String? {
        try await errorCode("depot", key, .action(action, input: Payload(input)))
    }

    func count(_ key: String = "a") async throws -> String { try await call("depot", key, "count") }

    /// Advances the clock one second at a time until the run has the given status.
    @discardableResult
    func pollUntilStatus(
        _ status: String, _ kind: String = "depot", _ key: String = "a"
    ) async throws -> Description {
        try await poll(kind, key) { $0.status == status }
    }

    /// Advances the clock one second at a time until the actor's description meets the condition. Sleeps
    /// between polls, because a debug build needs the CPU time to process large records.
    @discardableResult
    func poll(
        _ kind: String = "depot", _ key: String = "a", until condition: (Description) -> Bool
    ) async throws -> Description {
        var last: Description?
        try await waitUntil(
            "a change of \(kind)/\(key), which is \(String(describing: last))", within: .seconds(300)
        ) {
            clock.advance(by: .seconds(1))
            let found = try await describe(kind, key)
            last = found
            return condition(found)
        }
        return try #require(last)
    }
}
