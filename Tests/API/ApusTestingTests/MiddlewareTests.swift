import Apus
import ApusBase
import ApusClient
import ApusTesting
import Logging
import Testing

private enum Tenant { @TaskLocal static var current: String = "none" }

private struct Outage: Error {}

private struct Layer: StepMiddleware {
    let body: @Sendable (RunningStep, NextStepHandler) async throws -> Void

    func handle(_ step: RunningStep, next: NextStepHandler) async throws { try await body(step, next) }
}

private struct Booking: DurableActor {
    let effects: EffectList<String>

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        let scenario = workflow.key.parts[1]
        let retry = RetryPolicy(retries: 1, initial: .zero)
        let book: @Sendable (String, StepAttempt) async throws -> Int = { scenario, attempt in
            effects.add("book \(Tenant.current)")
            if scenario == "down" || scenario == "flaky" && attempt.number == 1 { throw Outage() }
            return 7
        }
        guard scenario == "flaky" else {
            return try await workflow.step("book", input: scenario, retry: retry, book)
        }
        try await workflow.reversible("book", input: scenario, retry: retry, book) { _, _ in
            effects.add("cancel \(Tenant.current)")
        }
        try await workflow.forEach("mails", over: [1]) { branch, _ in
            try await branch.step("mail") { effects.add("mail \(Tenant.current)") }
        }
        try await workflow.sleep("pause", for: .hours(1))
        throw Unretryable("sold out")
    }
}

private struct Program: Registry {
    var booking = Booking(effects: EffectList())
    // The inferred type does not satisfy the requirement, which must not disable the middleware.
    var stepMiddleware: [Layer] = []
}

@Suite("Step middleware", .timeLimit(.minutes(2)))
struct MiddlewareTests {
    private let effects = EffectList<String>()

    private let log = TestLog()

    private func node(_ layers: Layer...) async throws -> TestNode<Program> {
        let program = Program(booking: Booking(effects: effects), stepMiddleware: layers)
        return try await TestNode(program, logger: log.logger)
    }

    private func outcome(
        _ scenario: String, with layer: Layer
    ) async throws -> String {
        let node = try await node(layer)
        let booking = node.client.booking("acme", scenario)
        try await booking.create()
        do { return "\(try await booking.awaitRun())" } catch let failure as RunFailure {
            return failure.message
        }
    }

    @Test("Middleware wraps each attempt and rollback in its order, and never a replay")
    func wrapsEveryAttempt() async throws {
        let seen = EffectList<String>()
        let outer = Layer { step, next in
            try await Tenant.$current.withValue(step.key.parts[0]) { try await next() }
        }
        let inner = Layer { step, next in
            seen.add("\(Tenant.current) \(step.kind) \(step.name) \(step.attempt.number) \(step.isRollback)")
            do { try await next() } catch {
                seen.add("\(type(of: error))")
                throw error
            }
        }
        let node = try await node(outer, inner)
        try await node.client.booking("acme", "flaky").create()
        try await node.advance(by: .minutes(1))
        node.crash()
        try await node.advance(by: .hours(1))
        #expect(effects.all == ["book acme", "book acme", "mail acme", "cancel acme"])
        #expect(
            seen.all == [
                "acme booking book 1 false", "Outage", "acme booking book 2 false",
                "acme booking mail 1 false", "acme booking book 1 true",
            ])
    }

    @Test("An error after a successful next fails the attempt, which is retried")
    func errorAfterSuccessFailsAttempt() async throws {
        let transaction = Layer { step, next in
            try await next()
            if step.attempt.number == 1 { throw Outage() }
        }
        #expect(try await outcome("ok", with: transaction) == "7")
        #expect(effects.all.count == 2)
    }

    @Test("Middleware can convert the error of a step, but cannot swallow it or repeat the step")
    func errorIsConverted() async throws {
        let converting = Layer { _, next in
            do { try await next() } catch { throw Unretryable("replaced") }
        }
        let swallowing = Layer { _, next in try? await next() }
        let repeating = Layer { _, next in
            do { try await next() } catch { try await next() }
        }
        #expect(try await outcome("down", with: converting).hasSuffix("1 attempt: replaced"))
        #expect(try await outcome("down", with: swallowing).hasSuffix("2 attempts: Outage()"))
        #expect(try await outcome("down", with: repeating).hasSuffix("2 attempts: Outage()"))
        #expect(effects.all.count == 5)
    }

    @Test("Middleware receives the error that a test injects")
    func injectedErrorReachesMiddleware() async throws {
        let seen = EffectList<String>()
        let node = try await node(
            Layer { _, next in
                do { try await next() } catch { seen.add("\(error)") }
            })
        node.fail(step: "book", with: Outage())
        try await node.client.booking("acme", "ok").create()
        try await node.settle()
        #expect(seen.all == ["Outage()"])
    }

    @Test("A second call of next runs nothing, and fails the attempt")
    func secondCallFails() async throws {
        let twice = Layer { _, next in
            try await next()
            try await next()
        }
        #expect(try await outcome("ok", with: twice).contains("2 attempts: `next` can be called only once"))
        #expect(effects.all.count == 2)
    }

    @Test("A test node rejects middleware that is declared on a kind")
    func middlewareOnKindIsReported() async throws {
        struct Misplacing: DurableActor { let stepMiddleware = [Layer { _, next in try await next() }] }
        struct Misplaced: Registry { let item = Misplacing() }
        struct Forwarding: Registry {
            let item = Misplacing()
            var stepMiddleware: [any StepMiddleware] { item.stepMiddleware }
        }
        _ = try await TestNode(Forwarding(), logger: log.logger)
        #expect(log.lines.isEmpty)
        let error = await #expect(throws: SetupError.self) { try await TestNode(Misplaced()) }
        #expect(error?.description.hasPrefix("item: `stepMiddleware` would be ignored") == true)
    }

    @Test("An attempt fails if middleware throws before next, or never calls it")
    func skippedBodyFails() async throws {
        #expect(
            try await outcome("ok", with: Layer { _, _ in throw Unretryable("denied") }).hasSuffix("denied"))
        let kept = EffectList<NextStepHandler>()
        let message = try await outcome("ok", with: Layer { _, next in kept.add(next) })
        #expect(message.hasSuffix("Layer returned without awaiting `next`"))
        await #expect(throws: (any Error).self) { try await kept.all[0]() }
        #expect(effects.all.isEmpty)
    }

    @Test("Middleware with the wrong name causes a warning")
    func misnamedMiddlewareWarns() throws {
        struct Misnamed: Registry { let middleware = [Layer { _, next in try await next() }] }
        #expect(NearMisses.warnings(in: Misnamed(), kinds: []).first?.contains("let stepMiddleware") == true)
        #expect(NearMisses.warnings(in: Program(), kinds: []) == [])
    }
}
