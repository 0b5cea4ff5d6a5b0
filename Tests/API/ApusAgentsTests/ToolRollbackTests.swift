#if SYSTEM_TIER
import ApusAgents
import ApusBase
import ApusProtocol
import Logging
import Synchronization
import TestTiers
import Testing

@testable import Apus
@testable import ApusExecutor
@testable import ApusRuntime
@testable import ApusTesting

private struct Order: Codable { var item: String }

private struct Market: Registry {
    struct Chat: ChatAgent {
        var model: any ChatModel = ScriptedModel()
        var effects = Effects()

        func run(_ workflow: inout Workflow<Self>) async throws {
            let tools: [Tool<Self>] = [
                .workflow("buy", "") { (scope, order: Order) -> Void in
                    try await scope.buy(order.item, effects)
                },
                .workflow("child", "") { (scope, order: Order) -> Void in
                    try await scope.start("start", \Market.purchase, order.item, rollback: true)
                    _ = try await scope.awaitRun("wait", \Market.purchase, order.item)
                },
            ]
            try await workflow.chat(model: model, tools: tools)
        }
    }

    struct Purchase: DurableActor {
        var effects = Effects()

        func run(_ workflow: inout Workflow<Self>) async throws -> Bool {
            try await workflow.buy(workflow.key.parts[0], effects)
            return true
        }
    }

    var chat = Chat()
    var purchase = Purchase()
}

extension Workflow {
    /// The effect "confirm" shows that the payment is recorded, so that a rollback must refund it.
    fileprivate mutating func buy(_ item: String, _ effects: Effects) async throws {
        try await reversible("pay", input: NoInput()) { _, _ in
            effects.perform("pay \(item)")
        } rollback: { _, _ in
            effects.perform("refund \(item)")
        }
        try await step("confirm") { effects.perform("confirm \(item)") }
    }
}

/// A node without threads, so that a test can act between any two rounds.
private final class SteppedChat {
    private final class Response: Sendable {
        let result = Mutex<Result<ActorReply, ActorError>?>(nil)
    }

    private let makeHost: (MemoryStore) -> ActorHost
    private var store = MemoryStore(crashAfter: nil)
    private var host: ActorHost

    init(_ market: Market) throws {
        let kinds = try RegistryReader.kinds(of: market)
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = 1
        let clock = ManualClock()
        let logger = Logger(label: "stepped") { _ in SwiftLogNoOpLogHandler() }
        makeHost = { [settings] store in
            ActorHost(kinds: kinds, store: store, clock: clock, settings: settings, logger: logger) { _ in }
        }
        host = makeHost(store)
    }

    deinit { host.crashAndTearDown() }

    func crash() {
        let reopened = store.reopened(crashAfter: nil)
        store.crash()
        host.crashAndTearDown()
        store = reopened
        host = makeHost(store)
    }

    /// Runs one round, and returns whether work remains.
    func step() -> Bool { host.step() || (0..<host.shardCount).contains(where: host.hasWork) }

    /// Submits a request, and returns a function that reads its result.
    func submit(_ operation: ActorRequest.Operation) throws -> () -> Result<ActorReply, ActorError>? {
        let response = Response()
        let target = try #require(ActorAddress(path: "chat/lead"))
        let request = ActorRequest(target: target, operation: operation, identity: .key("\(operation)"))
        host.submit(request) { result in response.result.withLock { $0 = result } }
        return { response.result.withLock { $0 } }
    }

    /// Runs rounds until a condition holds. It sleeps while idle, because a model runs outside the rounds.
    func run(until condition: () -> Bool) async throws {
        while !condition() {
            if !step() { try await Task.sleep(for: .milliseconds(1)) }
        }
    }

    /// Submits a request, and runs the node until it has responded and is idle.
    @discardableResult
    func perform(_ operation: ActorRequest.Operation) async throws -> ActorReply {
        let result = try submit(operation)
        try await run { result() != nil }
        while step() {}
        return try #require(result()).get()
    }

    func toolUses() async throws -> [ToolUse] {
        let reply: ActorReply = try await perform(.action("transcript", input: .null))
        guard case .output(let json) = reply else { return [] }
        return try PayloadCoding.decode([Exchange].self, from: json.bytes).flatMap(\.toolUses)
    }
}

@Suite("The rollback of a chat's workflow tool", .systemTier, .timeLimit(.minutes(3)))
struct ToolRollbackTests {
    enum Interruption: CaseIterable {
        case restart, cancel, stop

        var operation: ActorRequest.Operation {
            switch self {
            case .restart: .steer(Steering(.restart(input: nil), options: .rollback, by: "ada"))
            case .cancel: .steer(Steering(.cancel(rollback: true), by: "ada"))
            case .stop: .action("stop", input: .null)
            }
        }
    }

    @Test(
        "A tool is compensated if and only if its result is not stored, whenever the chat is interrupted",
        arguments: Interruption.allCases, [["buy"], ["child"], ["buy", "child"]])
    func compensationMatchesResult(interruption: Interruption, tools: [String]) async throws {
        var outcomes: Set<Bool> = []
        for crashes in [false, true] {
            var rounds = 0
            while let succeeded = try await interrupt(tools, interruption, after: rounds, crashes: crashes) {
                outcomes.formUnion(succeeded)
                rounds += 1
            }
        }
        #expect(outcomes == [false, true])
    }

    /// Interrupts a chat some rounds after its first payment, and checks the effects of its calls.
    /// - Returns: Whether each call succeeded, or nil if the node becomes idle in fewer rounds.
    private func interrupt(
        _ tools: [String], _ interruption: Interruption, after rounds: Int, crashes: Bool
    ) async throws -> [Bool]? {
        let effects = Effects()
        let calls: [ScriptedModel.Reply] = tools.map { .call($0, ["item": .string($0)]) }
        let model = ScriptedModel { request in
            request.messages.count == 1 ? calls.dropFirst().reduce(calls[0], +) : .text("Done.")
        }
        let node = try SteppedChat(
            Market(chat: .init(model: model, effects: effects), purchase: .init(effects: effects)))
        _ = try node.submit(.action("prompt", input: Payload(try PayloadCoding.encode(Prompt("Go")))))
        try await node.run { effects.count("pay \(tools[0])") > 0 }
        for _ in 0..<rounds {
            guard node.step() else { return nil }
        }
        if crashes { node.crash() }
        try await node.perform(interruption.operation)
        let succeeded: [Bool] = try await node.toolUses().map { $0.state == .succeeded }
        try #require(succeeded.count == tools.count)
        for (tool, hasSucceeded) in zip(tools, succeeded) where effects.count("confirm \(tool)") > 0 {
            let refunds: Int = effects.count("refund \(tool)")
            #expect(refunds == (hasSucceeded ? 0 : 1), "\(tool) after \(rounds) rounds, crash: \(crashes)")
        }
        return succeeded
    }
}
#endif
