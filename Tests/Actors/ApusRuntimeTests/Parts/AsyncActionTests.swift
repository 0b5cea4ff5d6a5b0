import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

/// Named barriers that suspend an action until the test calls `allow` with the same name.
private final class Gates: Sendable {
    private let openGates = Mutex<Set<String>>([])
    private let reachedGates = Mutex<[String]>([])
    func allow(_ name: String) { openGates.withLock { _ = $0.insert(name) } }
    func wait(at name: String) async throws {
        reachedGates.withLock { $0.append(name) }
        while !openGates.withLock({ $0.contains(name) }) {
            try Task.checkCancellation()
            await Task.yield()
        }
    }
    /// The gates that actions have reached, in order.
    var reachedNames: [String] { reachedGates.withLock { $0 } }
}

private struct Fetcher: DurableActor {
    struct State: DurableState { var log: [String] = [] }
    struct Actions: Declarations {
        let fetch = AsyncAction<String, [String]> { context, name in
            let before = try await context.turn { turn in
                turn.state.log.append("\(name) begins")
                return turn.state.log.count
            }
            context.definition.log.record("key \(context.idempotencyKey)")
            try await context.turn("middle") { $0.state.log.append("\(name) had \(before)") }
            try await context.turn { $0.state.log.append("\(name) ends") }
            return try await context.state.log
        }
        let wait = AsyncAction<String, Int> { context, name in
            try await context.turn { $0.state.log.append("begin \(name)") }
            do { try await context.definition.gates.wait(at: name) } catch {
                context.definition.log.record("cancelled \(name)")
                // A turn after the action has ended must be rejected.
                do { try await context.turn { $0.state.log.append("late") } } catch {
                    context.definition.log.record("refused \(name)")
                }
                throw error
            }
            return try await context.turn { turn in
                turn.state.log.append("end \(name)")
                return turn.state.log.count
            }
        }
        let log = Query<[String]> { $0.state.log }
    }
    let log: EffectLog
    var gates = Gates()
    var options: ActorOptions { ActorOptions(idle: .seconds(1), actionTimeout: .seconds(90)) }
}

private struct Fetchers: Registry {
    let fetcher: Fetcher
    init() { self.init(EffectLog()) }
    init(_ log: EffectLog, gates: Gates = Gates()) { fetcher = Fetcher(log: log, gates: gates) }
}

@Suite("Asynchronous actions")
struct AsyncActionTests {
    @Test("A11 A13: a retry after a crash receives the recorded answer")
    func retryDoesNotRepeatTurns() async throws {
        let (outputs, effects, _) = try await WorkflowHarness { Fetchers($0) }.run(.live) { node in
            var outputs: [String] = []
            for name in ["x", "y"] {
                let fetch = ActorRequest.Operation.action("fetch", input: Payload(#""\#(name)""#))
                for _ in 0..<2 {
                    let reply = try await node.perform("fetcher", "a", fetch, as: .key(name))
                    guard case .output(let output) = reply else { return outputs }
                    outputs.append(output.text)
                    node.crash()
                }
            }
            // Each of the two requests keeps its idempotency key across restarts.
            #expect(node.effects.distinctNames.count == 2)
            return outputs + [try await node.call("fetcher", "a", "log")]
        }
        let first = #"["x begins","x had 1","x ends"]"#
        let both = #"["x begins","x had 1","x ends","y begins","y had 4","y ends"]"#
        #expect(outputs == [first, first, both, both, both])
        #expect(effects.count == 2)
    }

    @Test("A11 A5: actions interleave, a retry joins the running action, and the actor stays awake")
    func actionsInterleave() async throws {
        let gates = Gates()
        let (seen, _, _) = try await WorkflowHarness { Fetchers($0, gates: gates) }.run(
            .hibernatedAtEveryWait
        ) {
            node in
            func wait(_ name: String) -> ActorRequest.Operation {
                .action("wait", input: Payload(#""\#(name)""#))
            }
            async let one = node.perform("fetcher", "a", wait("1"), as: .key("one"))
            try await node.waitFor("one") { gates.reachedNames == ["1"] }
            async let two = node.perform("fetcher", "a", wait("2"))
            try await node.waitFor("two") { gates.reachedNames == ["1", "2"] }
            async let again = node.perform("fetcher", "a", wait("1"), as: .key("one"))
            for _ in 0..<10 { await node.host.waitUntilReady() }
            let isAwake = try await node.describe("fetcher", "a").isAwake
            gates.allow("2")
            let second = try await two
            gates.allow("1")
            let replies = [second, try await one, try await again]
            try await node.waitFor("asleep") { try await !node.describe("fetcher", "a").isAwake }
            let log = try await node.call("fetcher", "a", "log")
            return replies.map { "\($0)" } + ["\(isAwake)", log, "\(gates.reachedNames)"]
        }
        let outputs = ["3", "4", "4"].map { "\(ActorReply.output(Payload($0)))" }
        #expect(seen == outputs + ["true", #"["begin 1","begin 2","end 2","end 1"]"#, #"["1", "2"]"#])
    }

    @Test("A11: a timeout fails the request, cancels the task and rejects its later turns")
    func timeoutCancelsAction() async throws {
        let (seen, _, _) = try await WorkflowHarness { Fetchers($0) }.run(.live) { node in
            let wait = ActorRequest.Operation.action("wait", input: Payload(#""x""#))
            async let refusal = node.errorCode("fetcher", "a", wait, as: .key("slow"))
            try await node.waitFor("begun") { try await node.call("fetcher", "a", "log") == #"["begin x"]"# }
            node.clock.advance(by: .seconds(89))
            for _ in 0..<10 { await node.host.waitUntilReady() }
            #expect(node.effects.names.isEmpty)
            node.clock.advance(by: .seconds(2))
            let rejectionCode = try await refusal
            try await node.waitFor("the end") { node.effects.names.count == 2 }
            return [rejectionCode ?? "", try await node.call("fetcher", "a", "log")] + node.effects.names
        }
        #expect(seen == ["actor.action_interrupted", #"["begin x"]"#, "cancelled x", "refused x"])
    }

    @Test("A7 A11: a graceful stop fails the request, and a retry learns of the interruption")
    func retryIsInterruptedAfterStop() async throws {
        let gates = Gates()
        let (seen, _, _) = try await WorkflowHarness { Fetchers($0, gates: gates) }.run(.live) { node in
            let wait = ActorRequest.Operation.action("wait", input: Payload(#""x""#))
            async let refusal = node.errorCode("fetcher", "a", wait, as: .key("slow"))
            try await node.waitFor("begun") { gates.reachedNames == ["x"] }
            try await node.restart()
            let rejectionCode = try await refusal
            gates.allow("x")
            let retryCode = try await node.errorCode("fetcher", "a", wait, as: .key("slow"))
            return [rejectionCode ?? "", retryCode ?? "", try await node.call("fetcher", "a", "log")]
        }
        #expect(seen == ["node.stopping", "actor.action_interrupted", #"["begin x"]"#])
    }
}
