import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import Synchronization
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct Payments: DurableState { var payments: Int = 0 }

private struct Voucher: DurableActor {
    typealias State = Payments
    struct Actions: Declarations {
        let add = Action<NoInput, NoOutput> { turn in turn.state.payments += 1 }
        let reject = AsyncAction<ActorError, NoOutput> { _, error in throw error }
        let payAndReject = AsyncAction<ActorError, NoOutput> { context, error in
            try await context.turn("pay") { $0.state.payments += 1 }
            throw error
        }
        let payOther: AsyncAction<NoInput, NoOutput> = AsyncAction { context in
            try await context.call(\Shop.voucher, "other") { $0.add() }
        }
        let payAndWait = AsyncAction<NoInput, NoOutput> { context in try await Voucher.payAndWait(context) }
        let payAgain = AsyncAction<NoInput, NoOutput>(idempotent: true) { context in
            try await Voucher.payAndWait(context)
        }
        let payLater = Action<NoInput, NoOutput> { turn in turn.schedule(after: .zero) { $0.payAndWait() } }
        let forward = Action<NoInput, NoOutput> { turn in turn.call(\Shop.voucher, "a") { $0.payAndWait() } }
        let report = StreamAction<NoInput, Int> { context, _ in try await Voucher.payAndWait(context) }
        let reportAgain = StreamAction<NoInput, Int>(idempotent: true) { context, _ in
            try await Voucher.payAndWait(context)
        }
        let redeem: AsyncAction<String, Int> = AsyncAction { context, next in
            try await context.turn { $0.destroy() }
            if next == "turn" { try await context.turn { $0.state.payments += 1 } }
            while next == "hang" { try await context.call(\Shop.voucher, "a") { $0.count() } }
            return 100
        }
        let count = Query<Int> { $0.state.payments }
    }

    static func payAndWait(_ context: ActionContext<Self>) async throws {
        try await context.turn { $0.state.payments += 1 }
        _ = try await context.wait(within: .seconds(30)) { _ in false }
    }
}

private struct SynchronousVoucher: DurableActor {
    typealias State = Payments
    struct Actions: Declarations {
        let payAndWait = Action<NoInput, NoOutput> { turn in turn.state.payments += 1 }
    }
}

private struct Shop: Registry { let voucher: Voucher = Voucher() }
private struct SynchronousShop: Registry { let voucher: SynchronousVoucher = SynchronousVoucher() }

@Suite("The answers and interruptions of asynchronous actions")
struct StartedActionTests {
    private final class Reply: Sendable {
        let result = Mutex<Result<ActorReply, ActorError>?>(nil)

        var error: ActorError? {
            result.withLock { if case .failure(let error)? = $0 { error } else { nil } }
        }
        var output: String? {
            result.withLock { if case .success(.output(let output))? = $0 { output.text } else { nil } }
        }
    }

    private static let path: String = "voucher/a"
    private let node: SteppedNode

    init() throws { node = try SteppedNode(Shop()) }

    @discardableResult
    private func send(
        _ action: String, _ input: some Encodable & Sendable = NoInput(), key: String? = "k",
        position: String? = nil
    ) throws -> Reply {
        var request = ActorRequest(
            target: try #require(ActorAddress(path: Self.path)),
            operation: .action(action, input: Payload(try PayloadCoding.encode(input))),
            identity: key.map { .key($0) })
        request.stream = ReplyChannel(StreamStart(position: position)) { _ in }
        let reply = Reply()
        node.host.submit(request) { result in reply.result.withLock { $0 = result } }
        try node.run()
        return reply
    }

    private func payments(of path: String = Self.path) throws -> String? {
        try node.json("state", "payments", of: path)
    }

    @Test("A11: an action's own error is final for its key, and states whether it follows a change")
    func ownErrorIsRecorded() throws {
        let closed = ActorError("closed", "not today")
        var changed: ActorError = closed
        changed.metadata["changed"] = "true"
        for _ in 0..<2 {
            #expect(try send("reject", closed, key: "one").error == closed)
            #expect(try send("payAndReject", closed, key: "two").error == changed)
            node.restart()
        }
        #expect(try payments() == "1")
    }

    @Test(
        "A11: an unexpected error after a change is an interruption",
        arguments: [ActorError.internalError, .overloaded, .queueFull("jobs", capacity: 1)], [nil, "k"])
    func unexpectedErrorInterrupts(cause: ActorError, key: String?) throws {
        let error: ActorError = try #require(try send("payAndReject", cause, key: key).error)
        #expect(error.is(.actionInterrupted) && error.httpStatus == 409 && !error.typedCode.isRetryable)
        #expect(
            error.metadata == [
                "cause": "\(cause.typedCode)", "changes": "1", "lastTurn": "pay", "changed": "true",
            ])
        if key != nil { #expect(try send("payAndReject", cause).error == error) }
        #expect(try payments() == "1")
    }

    @Test(
        "An error that an action throws never claims that its request was not executed",
        arguments: [
            ActorError(.nodeUnavailable, "no owner"), .notOwner, .startingInCluster, .deadlineExceeded,
        ])
    func rejectionBecomesUnknownOutcome(rejection: ActorError) throws {
        let error: ActorError = try #require(try send("reject", rejection).error)
        #expect(error.is(rejection == .deadlineExceeded ? .actionTimedOut : .actorMoved))
        #expect(error.metadata == ["thrownBy": "action"])
    }

    @Test("A11: a call whose responses are lost takes effect once")
    func callIsResent() throws {
        final class Losses: Sendable { let errors = Mutex<[ActorError]>([.moved, .overloaded, .stopping]) }
        let losses = Losses()
        for shard in node.host.shards {
            let deliver = shard.sendRequest
            shard.sendRequest = { request, reply in
                deliver(request) { result in
                    reply(losses.errors.withLock { $0.popLast() }.map { .failure($0) } ?? result)
                }
            }
        }
        let reply: Reply = try send("payOther")
        try node.run(for: .seconds(5))
        #expect(reply.output != nil && losses.errors.withLock(\.isEmpty))
        #expect(try payments(of: "voucher/other") == "1")
    }

    @Test(
        "A11: only an idempotent action starts again after a change",
        arguments: [("payAndWait", 1), ("report", 1), ("payAgain", 2), ("reportAgain", 2)])
    func idempotentActionStartsAgain(action: String, count: Int) throws {
        try send(action)
        node.restart()
        let retry: Reply = try send(action)
        try node.run(for: .minutes(1))
        #expect(retry.error?.typedCode == (count == 1 ? .actionInterrupted : nil))
        #expect(try payments() == "\(count)")
    }

    @Test("A11: a resumed stream makes changes only if it is idempotent")
    func resumedStreamMakesNoChange() throws {
        let error: ActorError = try #require(try send("report", position: "1").error)
        #expect(error.is(.actionInterrupted) && error.message.contains("idempotent: true"))
        #expect(try payments() == "0")
        try send("reportAgain", key: nil, position: "1")
        #expect(try payments() == "1")
    }

    @Test("A11: an action that destroys its actor returns its answer, also to a retry")
    func destroyingActionAnswers() throws {
        #expect(try send("redeem", "return").output == "100")
        #expect(throws: ActorError.self) { try node.describe(Self.path) }
        node.restart()
        #expect(try send("redeem", "return").output == "100")
        #expect(throws: ActorError.self) { try node.describe(Self.path) }
    }

    @Test(
        "A11: after destroying its actor, an action makes no change and still times out",
        arguments: ["turn", "hang"])
    func destroyingTurnIsLastChange(next: String) throws {
        let reply: Reply = try send("redeem", next)
        try node.run(for: .minutes(2))
        #expect(reply.error?.typedCode == .actionInterrupted)
        #expect(try send("count", key: nil).output == "0")
    }

    @Test("A11: an action whose actor another caller destroys after a change is interrupted")
    func destructionInterrupts() throws {
        let reply: Reply = try send("payAndWait")
        try node.perform(.destroy, on: Self.path)
        #expect(reply.error?.metadata["cause"] == "actor.destroyed")
        #expect(try send("payAndWait").error?.typedCode == .actionInterrupted)
    }

    @Test(
        "A11: a deploy that makes the action synchronous repeats no change",
        arguments: ["payAndWait", "payLater", "forward"])
    func synchronousActionRepeatsNothing(action: String) throws {
        try send(action)
        try node.deploy(SynchronousShop())
        try node.run(for: .seconds(2))
        let report: String? =
            action == "payAndWait" ? try send(action).error?.message : try node.describe(Self.path).text
        #expect(report?.contains("was interrupted after 1 change") == true)
        #expect(try payments() == "1")
    }
}
