#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusTesting
import ApusWorkflowCore
import TestTiers
import Testing

private struct NewGuest: Codable { var name = "ada", card: String? = "visa" }
private struct OldGuest: Codable { var name = "eve" }

private struct Hotel<Guest: Codable & Sendable>: DurableActor {
    struct State: DurableState { var guests: [Guest] = [] }
    struct Actions: Declarations {
        let put = Action<[Guest], NoOutput> { $0.state.guests = $1 }
        let erase = Action<NoInput, NoOutput> { $0.discardUnreadValues() }
    }
}

private struct Hotels<Guest: Codable & Sendable>: Registry { let hotel = Hotel<Guest>() }

private struct Trial: DurableState { var plan = "trial" }
private struct Paid: DurableState {
    static let stateMigrations = [StateMigration(from: Trial.self) { _ in Paid() }]
    var plan = "paid"
}

private enum OldChannel: String, Codable { case mail, fax }
private enum NewChannel: String, Codable { case mail }

private struct Notifier<Channel: Codable & Sendable>: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Queues: Declarations {
        let notices = Queue<Channel>(), go = Queue<Bool>()
        let polls = CompletableQueue<Int, Int>(retention: .seconds(10))
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("go", from: \.go)
        let count = try await workflow.batch("collect", from: \.notices, upTo: 10).count
        try await workflow.turn("count") { $0.state.count = count }
    }
}

private struct Notifiers<Channel: Codable & Sendable>: Registry { let notifier = Notifier<Channel>() }

@Suite("Repairs after a deploy", .systemTier, .timeLimit(.minutes(2)))
struct DeployRepairTests {
    @Test("W82: values that were set aside need attention until a turn discards them")
    func setAsideValuesNeedAttention() async throws {
        let first = try await TestNode(Hotels<NewGuest>(), timeout: .seconds(60))
        for key in ["replaced", "erased", "kept"] { try await first.client.hotel(key).put([NewGuest()]) }
        let old = try await first.deploy(switchingTo: Hotels<OldGuest>())
        try await old.client.hotel("replaced").put([OldGuest()])
        try await old.client.hotel("erased").erase()
        try await old.client.hotel("kept").put([OldGuest(), OldGuest(name: "ada")])
        var filter = ActorFilter()
        filter.attention = "setAsideValues"
        #expect(try await old.client.hotel.count(filter) == 1)
        let new = try await old.deploy(switchingTo: Hotels<NewGuest>())
        for (key, cards) in ["replaced": [nil], "erased": [nil], "kept": [nil, "visa"]] as [String: [String?]]
        {
            #expect(try await new.client.hotel(key).snapshot().state.guests.map(\.card) == cards)
        }
        #expect(try await new.client.hotel.count(filter) == 1)
        try await new.client.hotel("replaced").erase()
        try await new.advance(by: .minutes(5))
        #expect(try await new.client.hotel.count(filter) == 0)
    }

    @Test("A migration outdates the stored search attributes")
    func migrationOutdatesAttributes() throws {
        struct Tenant<State: DurableState>: DurableActor {
            struct SearchAttributes: Declarations { let plan = SearchAttribute { "\($0)" } }
        }
        struct Tenants: Registry { let old = Tenant<Trial>(), new = Tenant<Paid>() }
        let kinds = try RegistryReader.kinds(of: Tenants())
        let record = try AttributeRecord.decode(#require(try kinds[0].attributes(ofState: nil)))
        #expect(kinds.map { $0.attributeSchema.isSource(of: record) } == [true, false])
    }

    @Test("An operator can remove an undecodable message from a batch", arguments: [0, 2])
    func removesUndecodableMessage(others: Int) async throws {
        let old = try await TestNode(Notifiers<OldChannel>(), timeout: .seconds(60))
        for channel in [.fax] + Array(repeating: OldChannel.mail, count: others) {
            try await old.client.notifier("a").send(channel, to: \.notices)
        }
        let node = try await old.deploy(switchingTo: Notifiers<NewChannel>())
        let notifier = node.client.notifier("a")
        try await notifier.send(true, to: \.go)
        try await node.settle()
        let reason = try await notifier.snapshot().run?.reason ?? ""
        let number = try #require(reason.firstMatch(of: #/message (\d+) of queue/#).flatMap { UInt64($0.1) })
        #expect(try await !notifier.steer(.cancelMessage(number, queue: "go")).changed)
        #expect(try await notifier.steer(.cancelMessage(number, queue: "notices")).changed)
        if others == 0 { try await notifier.send(.mail, to: \.notices) }
        try await node.settle()
        #expect(try await notifier.snapshot().state.count == max(1, others))
    }

    @Test("A queue's retention answers a waiting sender while the run reads another queue")
    func retentionAnswersWaitingSender() async throws {
        let node = try await TestNode(Notifiers<NewChannel>(), timeout: .seconds(60))
        let notifier = node.client.notifier("a")
        try await notifier.create()
        let clock = Task { while !Task.isCancelled { try await node.advance(by: .seconds(11)) } }
        defer { clock.cancel() }
        let error = await #expect(throws: ActorError.self) { try await notifier.request(1, to: \.polls) }
        #expect(error?.code == "message_expired")
    }

    @Test("A large error is recorded with a truncated message and its code")
    func largeErrorIsTruncated() {
        let record = FailureRecord(describing: ActorError("large", String(repeating: "é", count: 100_000)))
        #expect(
            record.message.utf8.count < 5_000 && record.message.hasPrefix("large: é") && record.value != nil)
    }
}
#endif
