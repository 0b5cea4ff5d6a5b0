import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

/// Fails at the point that its key names, until it is repaired.
private struct Desk: DurableActor {
    struct State: DurableState {
        var isRepaired: Bool = false
        var isHeld: Bool = false
        var bookings: Int = 0
    }
    struct Queues: Declarations {
        let asks = CompletableQueue<String, String>()
    }
    struct Actions: Declarations {
        let repair = Action<NoInput, NoOutput> { turn in turn.state.isRepaired = true }
        let hold = Action<Bool, NoOutput> { turn, isHeld in turn.state.isHeld = isHeld }
        let reject = Action<NoInput, NoOutput> { _ in throw ActorError("closed", "the desk is closed") }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        switch workflow.key.parts[0] {
        case "held":
            let ask = try await workflow.next("ask", from: \.asks)
            try await workflow.book()
            try await ask.complete("booked")
            return
        case "unread":
            try await workflow.sleep("open", for: .seconds(10))
            try await workflow.requireRepair()
        default: break
        }
        try await workflow.consume("serve", from: \.asks) { scope, ask in
            try await scope.book()
            try await ask.complete("booked")
        }
    }
}

extension Workflow<Desk> {
    fileprivate mutating func requireRepair() async throws {
        try await turn("check") { turn in
            guard turn.state.isRepaired else { throw ActorError("outage", "the provider is down") }
        }
    }

    fileprivate mutating func book() async throws {
        try await requireRepair()
        try await wait("open", until: { !$0.isHeld })
        try await turn("book") { $0.state.bookings += 1 }
    }
}

/// Contacts the desk that its key's second part names, in the way that the first part names.
private struct Lease: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let desk: String = workflow.key.parts[1]
        switch workflow.key.parts[0] {
        case "plain": _ = try await workflow.request("ask", "crane", to: \.asks, of: \Yard.desk, desk)
        case "reversible":
            _ = try await workflow.request(
                "ask", "crane", to: \.asks, of: \Yard.desk, desk, rollback: { _, _ in })
        default:
            _ = try await workflow.call("ask", \Yard.desk, desk) {
                $0.reject()
            } rollback: { _, _ in
            }
        }
    }
}

private struct Yard: Registry {
    let desk: Desk = Desk()
    let lease: Lease = Lease()
}

@Suite("Commands that execute a failed request again")
struct RepeatedRequestTests {
    private let node: SteppedNode

    init() throws { node = try SteppedNode(Yard()) }

    private func start(_ lease: String) throws {
        try node.perform(.getOrCreate(input: nil), on: lease)
        try node.run(for: .minutes(5))
        try #require(try node.status(of: lease) == "failed")
    }

    @discardableResult
    private func send(
        _ command: Steering.Command, _ options: Steering.Options = [], to actor: String
    ) throws -> String {
        let reply: ActorReply = try node.perform(.steer(Steering(command, options: options)), on: actor)
        try node.run(for: .minutes(1))
        guard case .output(let document) = reply else { return "" }
        return document["detail"]?.string ?? ""
    }

    private func read<Read: ReadOperation>(_ read: Read, of actor: String) throws -> Read.Output? {
        guard case .document(let json) = try node.perform(.read(read), on: actor) else { return nil }
        return try PayloadCoding.decode(Read.Output.self, from: json.bytes)
    }

    /// Returns the names of the advised commands that have a warning.
    private func commands(
        with warning: String, for actor: String, _ subject: ProblemExample.Subject? = nil
    ) throws -> [String] {
        let address: ActorAddress = try #require(ActorAddress(path: actor))
        var example = ProblemExample(address, status: .failed, subject: subject)
        example.advice = try read(ReadAdvice(), of: actor)
        let remedies: [Remedy] = example.remedies(for: subject == nil ? .failed : .deadLetters)
        return remedies.filter { $0.purpose.contains(warning) }.map { $0.arguments[1] }
    }

    private func continueDesk(_ desk: String) throws {
        guard try node.status(of: desk) == "failed" else { return }
        let canContinue: Bool = try read(ReadAdvice(), of: desk)?.canContinue == true
        try send(canContinue ? .recover : .restart(), canContinue ? [] : .rollback, to: desk)
    }

    @Test(
        "W63: recovering both runs executes a request once, whichever has the reply first",
        arguments: ["handled", "unread", "held"], [false, true])
    func recoveriesExecuteRequestOnce(key: String, isHeld: Bool) throws {
        let lease: String = "lease/plain/\(key)"
        let desk: String = "desk/\(key)"
        try start(lease)
        try node.run(for: .days(isHeld ? 0 : 3))
        try node.call("repair", "null", on: desk)
        if isHeld { try node.call("hold", "true", on: desk) }
        try continueDesk(desk)
        try send(.recover, to: lease)
        node.restart()
        try node.call("hold", "false", on: desk)
        try node.run(for: .minutes(5))
        #expect(try node.status(of: lease) == "completed")
        #expect(try node.json("state", "bookings", of: desk) == "1")
        #expect(try read(ListMessages(queue: "asks", limit: 9), of: desk)?.messages.isEmpty == true)
    }

    @Test("W63: a resent request replaces its dead letter")
    func resendReplacesDeadLetter() throws {
        try start("lease/plain/handled")
        for _ in 0..<2 { try send(.recover, to: "lease/plain/handled") }
        #expect(try node.status(of: "lease/plain/handled") == "failed")
        #expect(
            try read(ListMessages(queue: "asks:failed", limit: 9), of: "desk/handled")?.messages.count == 1)
    }

    @Test("W63: `redeliver` refuses a request whose sender has received its error, and moves other messages")
    func redeliveryRefusesFailedRequest() throws {
        let desk: String = "desk/handled"
        let queue: String = "asks:failed"
        try start("lease/plain/handled")
        try node.send(#""ladder""#, to: "asks", of: desk)
        try node.call("repair", "null", on: desk)
        let id: UInt64 = try #require(
            try read(ListMessages(queue: queue, limit: 1), of: desk)?.messages.first?.id)
        #expect(try commands(with: "e", for: desk, .deadLetter(id, queue: queue)) == ["show", "cancel"])
        #expect(try send(.redeliver(queue: queue), to: desk).contains("was moved"))
        for command in [Steering.Command.redeliver(queue: queue), .redeliver(queue: queue, message: id)] {
            let error = #expect(throws: ActorError.self) { try send(command, to: desk) }
            #expect(error?.message.contains("apus runs recover") == true)
        }
        #expect(try node.json("state", "bookings", of: desk) == "1")
    }

    @Test("W300: a continued target executes no request that it has failed", arguments: ["unread", "held"])
    func targetSkipsFailedRequest(key: String) throws {
        let desk: String = "desk/\(key)"
        try start("lease/reversible/\(key)")
        try node.call("repair", "null", on: desk)
        node.confirmsPlans = false
        if key == "held" {
            for command in [Steering.Command.recover, .restart()] {
                let options: Steering.Options = command == .recover ? [] : [.rollback, .redeliverMessages]
                let error = #expect(throws: ActorError.self) { try send(command, options, to: desk) }
                #expect(error.flatMap(Acceptance.init(neededAfter:))?.repeats == ["asks"])
            }
        } else {
            try send(.recover, to: desk)
            #expect(try node.status(of: desk) == "waiting")
        }
        #expect(try node.json("state", "bookings", of: desk) == "0")
        #expect(try read(ListMessages(queue: "asks:failed", limit: 9), of: desk)?.messages.count == 1)
    }

    @Test("The advised sequence executes a request once", arguments: ["handled", "unread", "held"])
    func advisedSequenceIsSafe(key: String) throws {
        let lease: String = "lease/reversible/\(key)"
        let desk: String = "desk/\(key)"
        let queue: String = "asks:failed"
        try start(lease)
        try node.call("repair", "null", on: desk)
        let message = try #require(try read(ListMessages(queue: queue, limit: 1), of: desk)?.messages.first)
        try send(.cancelMessage(message.id, queue: queue), to: desk)
        try continueDesk(desk)
        try send(.recover, to: lease)
        #expect(try node.status(of: lease) == "completed")
        #expect(try node.json("state", "bookings", of: desk) == "1")
    }

    @Test("A recorded call to an action causes no warning")
    func actionNeedsNoWarning() throws {
        try start("lease/call/handled")
        #expect(try send(.recover, to: "lease/call/handled") == #"the run will retry "ask""#)
    }
}
