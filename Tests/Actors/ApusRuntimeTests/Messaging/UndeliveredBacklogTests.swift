#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import TestTiers
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct Form: Codable, Sendable {
    var number: Int
    var padding: String
}

private struct Applicant: DurableActor {
    struct Order: Codable, Sendable {
        var office: String
        var number: Int
        var bytes: Int
    }
    struct Actions: Declarations {
        let ping: Action<NoInput, NoOutput> = .init { _ in }
        let pingAll: Action<[String], NoOutput> = .init { turn, keys in
            for key in keys { turn.call(\Town.applicant, key) { $0.ping() } }
        }
        let submitMany: Action<Int, NoOutput> = .init { turn, count in
            for number in 1...count {
                turn.call(\Town.office, "e") { $0.file(Form(number: number, padding: "")) }
            }
        }
        let submit: Action<Order, NoOutput> = .init { turn, order in
            let form = Form(number: order.number, padding: String(repeating: "x", count: order.bytes))
            turn.call(\Town.office, order.office) { $0.file(form) }
        }
    }
}

/// An actor that returns all calls until it is created.
private struct Office: DurableActor {
    struct State: DurableState { var numbers: [Int] = [] }
    struct Actions: Declarations {
        let file: Action<Form, NoOutput> = .init { turn, form in turn.state.numbers.append(form.number) }
    }

    var options: ActorOptions { ActorOptions(creation: .explicit) }
}

private struct Town: Registry {
    let applicant: Applicant = Applicant()
    let office: Office = Office()
}

private struct OfficeOnly: Registry { let office: Office = Office() }

@Suite("Backlogs of undelivered messages", .systemTier)
struct UndeliveredBacklogTests {
    private static let sender: String = "applicant/a"
    private static let holder: String = UndeliveredHolder.kindName + "/a"
    /// The size of a form of which five fill a batch.
    private static let largeBytes: Int = 900_000

    private static func order(_ number: Int, to office: String = "e", bytes: Int = 0) -> String {
        #"{"office":"\#(office)","number":\#(number),"bytes":\#(bytes)}"#
    }

    private func submit(_ numbers: ClosedRange<Int>, bytes: Int = 0, on node: SteppedNode) throws {
        for number in numbers {
            try node.perform(
                .action("submit", input: Payload(Self.order(number, bytes: bytes))), on: Self.sender)
        }
    }

    /// Creates the office, resends the messages of an actor, and returns the numbers that have arrived.
    private func openOffice(resendingFrom path: String, on node: SteppedNode) throws -> String? {
        try node.perform(.getOrCreate(input: nil), on: "office/e")
        try node.command(.resendUndelivered, on: path)
        return try node.json("state", "numbers", of: "office/e")
    }

    @Test("W60: messages keep their order through a resend of several batches that fails")
    func failedResendKeepsOrder() throws {
        let node = try SteppedNode(Town())
        try submit(1...7, bytes: Self.largeBytes, on: node)
        try node.command(.resendUndelivered, on: Self.sender)
        #expect(try openOffice(resendingFrom: Self.sender, on: node) == "[1,2,3,4,5,6,7]")
    }

    @Test(
        "W201: messages keep their order through a failing resend that a crash interrupts",
        arguments: TestTier.choose(quick: [8], system: [0, 1, 2, 5, 8, 11, 13, 14]))
    func interruptedResendKeepsOrder(recordsBeforeCrash: Int) throws {
        let node = try SteppedNode(Town())
        try submit(1...7, bytes: Self.largeBytes, on: node)
        node.restart(crashingAfter: recordsBeforeCrash)
        try node.submit(.steer(Steering(.resendUndelivered)), to: Self.sender)
        // The client repeats its command only in some cases.
        if recordsBeforeCrash.isMultiple(of: 2) { node.forgetRequests() }
        try node.run(for: .seconds(20))
        #expect(try openOffice(resendingFrom: Self.sender, on: node) == "[1,2,3,4,5,6,7]")
    }

    @Test("W60: messages that are returned together are all kept, even if their sender cannot be loaded")
    func returnedMessagesAreKept() throws {
        let node = try SteppedNode(Town())
        try node.perform(.getOrCreate(input: nil), on: Self.sender)
        // Crash after the turn, so that its messages return to a program that lacks the sender's kind.
        node.restart(crashingAfter: 1)
        try node.submit(.action("submitMany", input: Payload("3")), to: Self.sender)
        for _ in 0..<1_000 where !node.store.isCrashed { _ = node.host.step() }
        try #require(node.store.isCrashed && !node.store.usedSpaces.contains(.undelivered))
        node.forgetRequests()
        try node.deploy(OfficeOnly())
        try node.run(for: .seconds(20))
        #expect(node.store.usedSpaces.contains(.undelivered))
        try node.deploy(Town())
        #expect(try openOffice(resendingFrom: Self.sender, on: node) == "[1,2,3]")
    }

    @Test("The messages of a destroyed sender keep their age, and are not logged again")
    func transferKeepsTheAge() throws {
        let node = try SteppedNode(Town())
        try submit(1...2, on: node)
        let before = try #require(node.describe(Self.sender)["undelivered"]).text
        try node.run(for: .minutes(5))
        try node.perform(.destroy, on: Self.sender)
        #expect(try node.describe(Self.holder)["undelivered"]?.text == before)
        #expect(node.logLines(with: "cannot deliver").count == 2)
    }

    @Test("A stored resend matches the golden bytes")
    func resendMatchesGoldenBytes() throws {
        let address = try #require(ActorAddress(path: Self.sender))
        let message = Resend(address: address, sender: ActorID(rawValue: 3), endNumber: 258).message
        #expect(message.content == .finishResend(endNumber: 258))
        #expect(Resend(message)?.endNumber == 258)
    }

    @Test(
        "W60: the messages of a destroyed sender reach the holder in order, despite a crash",
        arguments: TestTier.choose(quick: [2], system: Array(0..<12)))
    func messagesSurviveTheirSender(recordsBeforeCrash: Int) throws {
        let node = try SteppedNode(Town())
        try submit(1...7, bytes: Self.largeBytes, on: node)
        node.restart(crashingAfter: recordsBeforeCrash)
        // This message may return while the earlier ones are being moved.
        try node.submit(.action("submit", input: Payload(Self.order(8))), to: Self.sender)
        try node.submit(.destroy, to: Self.sender)
        try node.run(for: .seconds(20))
        #expect(try openOffice(resendingFrom: Self.holder, on: node) == "[1,2,3,4,5,6,7,8]")
    }

    @Test("A transfer whose holder is unavailable delays no other actor, and keeps the order")
    func stalledTransferDelaysNobody() throws {
        let node = try ShakyNode(Town(), settings: HostSettings(shards: 2), seed: 1)
        func partition(_ path: String) throws -> PartitionID {
            node.store.identity.ring.partition(of: try #require(ActorAddress(path: path)))
        }
        let keys = (0..<64).map { "k\($0)" }
        // The sender, its office and its neighbors are available while the holder is not.
        let home = try partition("office/e")
        let neighbors = try keys.filter { try partition("applicant/\($0)") == home }
        let key = try #require(
            neighbors.first { try partition("\(UndeliveredHolder.kindName)/\($0)") != home })
        let others = neighbors.filter { $0 != key }
        let sender = "applicant/\(key)"
        let holder = "\(UndeliveredHolder.kindName)/\(key)"
        for number in 1...7 {
            let input = Payload(Self.order(number, bytes: Self.largeBytes))
            _ = try node.perform(.action("submit", input: input), on: sender)
        }
        node.unavailablePartitions = [try partition(holder)]
        try node.submit(.action("submit", input: Payload(Self.order(8))), to: sender)
        _ = try node.perform(.destroy, on: sender)

        let caller = "applicant/\(others[0])"
        _ = try node.perform(.action("pingAll", input: Payload("\([key, others[1]])")), on: caller)
        _ = try node.perform(.describe, on: "applicant/\(others[1])")
        guard case .document(let description) = try node.perform(.describe, on: caller) else {
            throw ActorError.internalError
        }
        #expect(description["undelivered"]?["count"]?.text == "1", "the call to the destroyed sender returns")

        node.unavailablePartitions = []
        node.settle(for: .seconds(20))
        _ = try node.perform(.getOrCreate(input: nil), on: "office/e")
        _ = try node.perform(.steer(Steering(.resendUndelivered)), on: holder)
        guard case .document(let office) = try node.perform(.describe, on: "office/e") else {
            throw ActorError.internalError
        }
        #expect(office["state"]?["numbers"]?.text == "[1,2,3,4,5,6,7,8]")
    }

    @Test("A13: a new actor at the sender's address does not delete or inherit its messages")
    func newActorLeavesMessagesToHolder() throws {
        let node = try SteppedNode(Town())
        try submit(1...3, on: node)
        try node.submit(.destroy, to: Self.sender)
        try node.perform(.getOrCreate(input: nil), on: Self.sender)
        #expect(try node.json("undelivered", "count", of: Self.sender) == nil)
        #expect(try node.json("undelivered", "count", of: Self.holder) == "3")

        try node.perform(.destroy, on: Self.holder)
        try node.run(for: .seconds(20))
        #expect(throws: ActorError.self) { try node.describe(Self.holder) }
    }

    @Test("A count groups the messages of all senders by their target")
    func messagesAreGroupedByTarget() async throws {
        _ = try await WorkflowHarness { _ in Town() }.run(.live) { node in
            for (sender, office) in [("a", "e"), ("a", "f"), ("a", "e"), ("b", "e")] {
                _ = try await node.call("applicant", sender, "submit", Self.order(1, to: office))
            }
            try await node.waitFor("the messages have returned") {
                await node.host.status().text.contains(#""messagesUndelivered":4"#)
            }
            let search = try ActorSearch(query: "attention=undelivered&group=target", isCount: true)
            let counts = try await node.host.search(search).counts(for: search).text
            #expect(counts.hasPrefix(#"{"count":2,"#))
            #expect(counts.contains(#"{"values":{"target":"office/e"},"count":2,"messages":3,"#))
            #expect(counts.contains(#"{"values":{"target":"office/f"},"count":1,"messages":1,"#))
            #expect(counts.contains(#""example":"applicant/a","message":"actor.not_found: "#))

            await #expect(throws: ActorError.self) {
                try await node.host.search(ActorSearch(groupings: [.target]))
            }
            return true
        }
    }
}
#endif
