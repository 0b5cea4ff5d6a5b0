import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

private struct Guest: DurableActor {
    func onDestroy(_ turn: inout Turn<Self>) throws {
        for number in 1...3 { turn.send(number, to: \.numbers, of: \Hotel.desk, "e") }
    }
}

private struct Desk: DurableActor {
    struct State: DurableState { var numbers: [Int] = [] }
    struct Queues: Declarations { let numbers: Queue<Int> = Queue<Int>() }
    struct Actions: Declarations { let numbers: Query<[Int]> = Query<[Int]> { $0.state.numbers } }

    var options: ActorOptions { ActorOptions(creation: .explicit) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        for index in 1...4 {
            let number: Int = try await workflow.next("take \(index)", from: \.numbers).body
            try await workflow.turn("note \(index)") { $0.state.numbers.append(number) }
        }
    }
}

private struct Hotel: Registry {
    let guest: Guest = Guest()
    let desk: Desk = Desk()
}

@Suite("Undelivered messages whose sender no longer exists")
struct UndeliveredHolderTests {
    private static let holder: String = UndeliveredHolder.kindName

    private static func waitForReturn(_ node: HarnessNode<Hotel>) async throws {
        try await node.waitFor("the holder has all messages") {
            node.clock.advance(by: .milliseconds(50))
            guard case .document(let found)? = try? await node.perform(holder, "a", .describe) else {
                return false
            }
            return found.text.contains(#""undelivered":{"count":3,"#)
        }
    }

    @Test("W60: messages from onDestroy are kept, found and resent once, in order")
    func messagesOutliveTheirSender() async throws {
        _ = try await WorkflowHarness { _ in Hotel() }.run(.live) { node in
            try await node.create("guest", "a")
            _ = try await node.perform("guest", "a", .destroy)
            try await Self.waitForReturn(node)
            #expect(try await node.manage(Self.holder, "a", .resendUndelivered) == "done")
            try await Self.waitForReturn(node)
            node.crash()
            try await Self.waitForReturn(node)
            #expect(node.store.usedSpaces.contains(.attention))

            let reply: ActorReply = try await node.perform(Self.holder, "a", .read(ReadSavedRun()))
            guard case .document(let saved) = reply else { throw ActorError.internalError }
            #expect(try await ReplayChecker.mismatch(of: ActorCopy(savedRun: saved.text), for: []) == nil)

            try await node.create("desk", "e")
            #expect(try await node.manage(Self.holder, "a", .resendUndelivered) == "done")
            try await node.waitFor("the messages have arrived") {
                try await node.call("desk", "e", "numbers") == "[1,2,3]"
            }
            #expect(try await node.manage(Self.holder, "a", .resendUndelivered) == "nothing to do")
            return true
        }
    }

    @Test("A client cannot create a holder")
    func holderNeedsReturnedMessage() async throws {
        _ = try await WorkflowHarness { _ in Hotel() }.run(.live) { node in
            await #expect(throws: ActorError.self) { try await node.create(Self.holder, "a") }
            await #expect(throws: ActorError.self) { try await node.describe(Self.holder, "a") }
            return true
        }
    }
}
