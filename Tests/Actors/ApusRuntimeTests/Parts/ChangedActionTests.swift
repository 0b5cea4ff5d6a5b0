import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

private struct Fees: DurableState { var orders: Set<String> = [] }

private struct FeeDepot: DurableActor {
    typealias State = Fees
    struct Actions: Declarations {
        let fee = AsyncAction<Bool, NoOutput> { context, commits in
            if commits { try await context.turn { _ = $0.state.orders.insert("a") } }
            _ = try await context.wait(within: .seconds(30)) { _ in false }
        }
        let scheduleFee = Action<Bool, NoOutput> { turn, commits in
            turn.schedule(after: .seconds(1)) { $0.fee(commits) }
        }
        let forwardFee = Action<Bool, NoOutput> { turn, commits in
            turn.call(\FeeHire.depot, "a") { $0.fee(commits) }
        }
    }
}

/// Its action is idempotent, so a retry must still execute it.
private struct SynchronousDepot: DurableActor {
    typealias State = Fees
    struct Actions: Declarations {
        let charge = Action<Bool, NoOutput>(formerly: "fee") { turn, _ in
            turn.state.orders.formUnion(["a", "b"])
        }
        let count = Query<Int> { $0.state.orders.count }
    }
}

private struct FeeHire: Registry { let depot = FeeDepot() }
private struct SynchronousHire: Registry { let depot = SynchronousDepot() }

@Suite("An asynchronous action that a deploy makes synchronous")
struct ChangedActionTests {
    private static let path: String = "depot/a"
    private static let warning: String = "as an asynchronous action"

    @Test(
        "A retried request, firing or call warns if it has committed turns",
        arguments: ["fee", "scheduleFee", "forwardFee"], [false, true])
    func retryWarns(action: String, commits: Bool) throws {
        let node = try SteppedNode(FeeHire())
        let target: String = action == "forwardFee" ? "depot/sender" : Self.path
        try node.submit(.action(action, input: Payload("\(commits)")), to: target)
        try node.run(for: .seconds(2))
        try node.deploy(SynchronousHire())
        try node.run(for: .seconds(2))
        #expect(try node.perform(.action("count", input: .null), on: Self.path) == .output(Payload("2")))
        let lines: [String] = node.logLines(with: Self.warning)
        #expect(lines.map { $0.hasPrefix("depot/a: a retry of action fee") } == (commits ? [true] : []))
    }

    @Test("Another request does not warn, even if it reuses the expired key")
    func otherRequestDoesNotWarn() throws {
        let node = try SteppedNode(FeeHire())
        let address: ActorAddress = try #require(ActorAddress(path: Self.path))
        let request = ActorRequest(
            target: address, operation: .action("fee", input: Payload("true")), identity: .key("once"))
        node.host.submit(request) { _ in }
        try node.run(for: .seconds(1))
        try node.deploy(SynchronousHire())
        try node.perform(.action("charge", input: Payload("true")), on: Self.path)
        node.clock.advance(by: .days(2))
        node.host.submit(request) { _ in }
        try node.run()
        #expect(node.logLines(with: Self.warning).isEmpty)
    }
}
