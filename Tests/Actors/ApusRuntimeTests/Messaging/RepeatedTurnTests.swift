import Apus
import ApusBase
import ApusProtocol
import Foundation
import Testing

@testable import WorkflowTrials

private struct Wallet: DurableActor {
    struct State: DurableState { var debits: Int = 0 }
    struct Actions: Declarations {
        /// Debits the wallet, and then times out.
        let payOut = AsyncAction<NoInput, NoOutput> { context, _ in
            try await context.turn { $0.state.debits += 1 }
            _ = try await context.wait(within: .hours(1)) { _ in false }
            return NoOutput()
        }
    }
}

private struct Counter: DurableActor {
    struct Actions: Declarations {
        let reject = Action<NoInput, NoOutput> { _ in throw ActorError("closed", "the counter is closed") }
    }
}

/// Calls the wallet or the counter in the way that its key names.
private struct Payout: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        switch workflow.key.parts[0] {
        case "call": _ = try await workflow.call("pay", \Bank.wallet, "a") { $0.payOut() }
        case "plainCall": _ = try await workflow.call("pay", \Bank.counter, "a") { $0.reject() }
        case "oneWay": try await workflow.turn("pay") { $0.call(\Bank.wallet, "a") { $0.payOut() } }
        case "plainOneWay": try await workflow.turn("pay") { $0.call(\Bank.counter, "a") { $0.reject() } }
        default:
            try await workflow.turn("reserve") { _ in
            } rollback: { turn in
                turn.call(\Bank.wallet, "a") { $0.payOut() }
            }
            throw Unretryable("sold out")
        }
    }
}

private struct Bank: Registry {
    let wallet: Wallet = Wallet()
    let counter: Counter = Counter()
    let payout: Payout = Payout()
}

@Suite("Commands that repeat the turns of an asynchronous action")
struct RepeatedTurnTests {
    private static let warning: String = "asynchronous action repeats the turns"

    private func failedNode(_ key: String) throws -> SteppedNode {
        let node = try SteppedNode(Bank())
        _ = try node.perform(.getOrCreate(input: nil), on: "payout/\(key)")
        try node.run(for: .minutes(5))
        return node
    }

    private func detail(of steering: Steering, _ key: String, on node: SteppedNode) throws -> String {
        guard case .output(let document) = try node.perform(.steer(steering), on: "payout/\(key)") else {
            return ""
        }
        return document["detail"]?.string ?? ""
    }

    private func advice(_ key: String, on node: SteppedNode) throws -> [String] {
        let path: String = "payout/\(key)"
        guard case .document(let document) = try node.perform(.read(ReadAdvice()), on: path) else {
            return []
        }
        var example = ProblemExample(try #require(ActorAddress(path: path)), status: .failed)
        example.advice = try JSONDecoder().decode(ReadAdvice.Output.self, from: Data(document.bytes))
        return example.remedies(for: .failed).map(\.purpose)
    }

    @Test("The advice, the preview and the output of `recover` say so", arguments: ["call", "rollback"])
    func recoverWarns(key: String) throws {
        let node: SteppedNode = try failedNode(key)
        #expect(try advice(key, on: node).first?.contains(Self.warning) == true)
        #expect(try detail(of: Steering(.recover, options: .preview), key, on: node).contains(Self.warning))
        #expect(try detail(of: Steering(.recover), key, on: node).contains(Self.warning))
        try node.run(for: .seconds(1))
        #expect(try node.json("state", "debits", of: "wallet/a") == "2")
    }

    @Test(
        "The advice to continue a child and its parent warns for each run that repeats turns",
        arguments: [false, true], [false, true])
    func recoveryOfFamilyWarns(childRepeats: Bool, parentRepeats: Bool) throws {
        var parent = ReadAdvice.Output()
        parent.canContinue = true
        parent.permitsChildRecovery = true
        parent.repeatsActionTurns = parentRepeats
        var child = ReadAdvice.Output()
        child.canContinueIfPermitted = true
        child.repeatsActionTurns = childRepeats
        var awaited = ReadAdvice.AwaitedChild()
        awaited.address = "payout/child"
        var example = ProblemExample(try #require(ActorAddress(path: "payout/parent")), status: .failed)
        example.advice = parent
        example.addClosedChild(awaited, childAdvice: child)
        let warnings: [Bool] = example.remedies(for: .failed).map { $0.purpose.contains(Self.warning) }
        #expect(warnings == [childRepeats, parentRepeats])
    }

    @Test("The output of `resend` says so")
    func resendWarns() throws {
        let node: SteppedNode = try failedNode("oneWay")
        let output: String = try detail(of: Steering(.resendUndelivered), "oneWay", on: node)
        #expect(output.contains(Self.warning) && output.contains("a new idempotency key"))
        try node.run(for: .seconds(1))
        #expect(try node.json("state", "debits", of: "wallet/a") == "2")
    }

    @Test("A call to a synchronous action causes no warning")
    func synchronousActionNeedsNoWarning() throws {
        let node: SteppedNode = try failedNode("plainCall")
        #expect(try advice("plainCall", on: node).first == "Fix the cause, then continue the run")
        #expect(try detail(of: Steering(.recover), "plainCall", on: node) == #"the run will retry "pay""#)
        let sender: SteppedNode = try failedNode("plainOneWay")
        let resend = Steering(.resendUndelivered)
        #expect(try detail(of: resend, "plainOneWay", on: sender) == "1 message was sent again")
    }
}
