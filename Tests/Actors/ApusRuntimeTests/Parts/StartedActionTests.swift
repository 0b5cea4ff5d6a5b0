import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

private struct Voucher: DurableActor {
    struct State: DurableState { var payments: Int = 0 }
    struct Actions: Declarations {
        /// Stands in for a node that rejects the request.
        let reject = Action<ActorError, NoOutput> { _, error in throw error }
        let pay: AsyncAction<ActorError, NoOutput> = AsyncAction { context, error in
            try await context.turn { $0.state.payments += 1 }
            try await context.call(\Shop.voucher, "other") { $0.reject(error) }
        }
        let payAndStream: StreamAction<ActorError, Int> = StreamAction { context, error, _ in
            try await context.call(\Shop.voucher, "other") { $0.reject(error) }
        }
        let redeem = AsyncAction<NoInput, NoOutput> { context in try await context.turn { $0.destroy() } }
        let redeemLater = Action<NoInput, NoOutput> { turn in
            turn.schedule(after: .seconds(1)) { $0.redeem() }
        }
    }
}

private struct Payout: DurableActor {
    typealias Input = ActorError

    func run(_ workflow: inout Workflow<Self>) async throws -> ActorError? {
        let rejection: ActorError = try workflow.requiredInput
        do {
            try await workflow.call("pay", \Shop.voucher, "a") { $0.pay(rejection) }
            return nil
        } catch let error as ActorError { return error }
    }
}

private struct Shop: Registry {
    let voucher = Voucher()
    let payout = Payout()
}

@Suite("Errors of an asynchronous action that has started")
struct StartedActionTests {
    private static let path: String = "voucher/a"
    private static let unavailable: ActorError = ActorError(.nodeUnavailable, "no owner")
    private static let effects: String = "may have had effects"

    private func payload(_ error: ActorError) throws -> Payload { Payload(try PayloadCoding.encode(error)) }

    private func failure(of action: String, _ input: Payload, on node: SteppedNode) throws -> ActorError {
        var request = ActorRequest(
            target: try #require(ActorAddress(path: Self.path)), operation: .action(action, input: input))
        if action == "payAndStream" { request.stream = ReplyChannel { _ in } }
        let failure = Mutex<ActorError?>(nil)
        node.host.submit(request) { result in
            if case .failure(let error) = result { failure.withLock { $0 = error } }
        }
        try node.run()
        return try #require(failure.withLock { $0 })
    }

    @Test(
        "The error of a nested call never claims that the action was not executed",
        arguments: [unavailable, .notOwner, .startingInCluster, .deadlineExceeded], ["pay", "payAndStream"])
    func rejectionBecomesUnknownOutcome(rejection: ActorError, action: String) throws {
        let error: ActorError = try failure(of: action, payload(rejection), on: SteppedNode(Shop()))
        #expect(error.is(rejection == .deadlineExceeded ? .actionTimedOut : .actorMoved))
        #expect(error.message.contains(Self.effects) && error.message.contains(rejection.message))
        #expect(error.metadata == ["thrownBy": "action"])
    }

    @Test("A stop that rejects a nested call does not let another node repeat the action")
    func stopBeforeNestedCall() throws {
        #expect(try failure(of: "pay", payload(.stoppingBeforeStart), on: SteppedNode(Shop())) == .stopping)
    }

    @Test(
        "A client receives every other error unchanged",
        arguments: [ActorError.moved, .stopping, .overloaded, ActorError("closed", "try again later")])
    func otherErrorIsUnchanged(error: ActorError) throws {
        #expect(try failure(of: "pay", payload(error), on: SteppedNode(Shop())) == error)
    }

    @Test(
        "A run and the log report possible effects if a node error fails a stored call",
        arguments: [unavailable, .moved, .overloaded])
    func storedCallReportsEffects(rejection: ActorError) throws {
        let node = try SteppedNode(Shop())
        try node.perform(.getOrCreate(input: payload(rejection)), on: "payout/p")
        guard case .output(let output) = try node.perform(.awaitRun, on: "payout/p") else {
            Issue.record("the run has no output")
            return
        }
        let error: ActorError = try PayloadCoding.decode(ActorError.self, from: output.bytes)
        #expect(error.is(rejection == .overloaded ? .nodeOverloaded : .actorMoved))
        #expect(error.message.ranges(of: Self.effects).count == 1)
        #expect(node.logLines(with: Self.effects).map { $0.contains("payout/p") } == [true])
    }

    @Test("An action that destroys its actor warns, unless no caller waits", arguments: [false, true])
    func destroyingActionWarns(isScheduled: Bool) throws {
        let node = try SteppedNode(Shop())
        if isScheduled {
            try node.perform(.action("redeemLater", input: .null), on: Self.path)
            try node.run(for: .seconds(2))
            #expect(throws: ActorError.self) { try node.describe(Self.path) }
        } else {
            let error: ActorError = try failure(of: "redeem", .null, on: node)
            #expect(error.is(.actorDestroyed) && error.message.contains(Self.effects))
        }
        #expect(node.logLines(with: "has destroyed its actor").count == (isScheduled ? 0 : 1))
    }
}
