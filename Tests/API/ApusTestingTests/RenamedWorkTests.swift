#if SYSTEM_TIER
import Apus
import ApusClient
import ApusTesting
import TestTiers
import Testing

private struct Notes: DurableState { var notes: [String] = [] }

private struct Ticket: DurableActor {
    typealias State = Notes
    struct Queues: Declarations { let mail = Queue<String>() }
    struct Actions: Declarations {
        let escalate = Action<String, NoOutput> { turn, note in turn.state.notes.append(note) }
        let arm = Action<NoInput, NoOutput> { turn in
            turn.schedule(every: .hours(1)) { $0.escalate("hourly") }
            turn.schedule(after: .minutes(90), named: "sla") { $0.escalate("sla") }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let note = try await workflow.next("read", from: \.mail).body
        try await workflow.turn("note") { $0.state.notes.append(note) }
    }
}

private struct RenamedTicket: DurableActor {
    typealias State = Notes
    struct Queues: Declarations { let inbox = Queue<String>(formerly: "mail") }
    struct Actions: Declarations {
        let remind = Action<String, NoOutput>(formerly: "escalate") { turn, note in
            turn.state.notes.append(note)
        }
        let disarm = Action<NoInput, NoOutput> { turn in
            for name in ["remind", "deadline"] { turn.cancelSchedule(name) }
        }
    }

    let formerNames: [FormerName] = [
        .kind("issue", formerly: "ticket"), .schedule("deadline", formerly: "sla"),
    ]

    func onWake(_ turn: inout Turn<Self>) { turn.schedule(every: .hours(1)) { $0.remind("hourly") } }
    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool {
        request.operation != .action("remind")
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let note = try await workflow.next("read", from: \.inbox).body
        try await workflow.turn("note") { $0.state.notes.append(note) }
    }
}

private struct StrippedTicket: DurableActor {
    typealias State = Notes
    struct Queues: Declarations { let other = Queue<String>() }
    struct Actions: Declarations {
        let disarm = Action<NoInput, NoOutput> { turn in
            for name in ["escalate", "sla"] { turn.cancelSchedule(name) }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("read", from: \.other)
    }
}

private struct Sender: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.turn("send") { $0.send("sent", to: \.mail, of: \Original.ticket, "a") }
        _ = try await workflow.call("call", \Original.ticket, "a") { $0.escalate("called") }
    }
}

private struct Original: Registry { let ticket = Ticket(), sender = Sender() }
private struct CompatibleRegistry: Registry { let issue = RenamedTicket() }
private struct BreakingRegistry: Registry { let ticket = StrippedTicket(), sender = Sender() }

@Suite("Renamed and undeliverable work", .systemTier)
struct RenamedWorkTests {
    @Test("Schedules and messages follow the renames of their kind, action, queue and schedule")
    func storedWorkFollowsRenames() async throws {
        let old = try await TestNode(Original())
        try await old.client.ticket("a").arm()
        let node = try await old.deploy(switchingTo: CompatibleRegistry())
        let issue = node.client.issue("a")
        try await old.client.ticket("a").send("mail", to: \.mail)
        try await node.advance(by: .minutes(61))
        #expect(try await issue.snapshot().state.notes == ["mail", "hourly"])
        try await issue.disarm()
        #expect(try await issue.schedules().isEmpty)
    }

    @Test("A former name cannot bypass authorize, or be used by another kind")
    func formerNamesAreUnambiguous() throws {
        struct Both: Registry { let issue = RenamedTicket(), ticket = Ticket() }
        #expect(throws: EvolutionError.self) { try RegistryReader.kinds(of: Both()) }
        guard
            case .synchronous(let allows)? = try RegistryReader.kinds(of: CompatibleRegistry())[0]
                .authorizeRule
        else {
            throw Unretryable("the kind has no guard")
        }
        let decisions: [Bool] = try ["escalate", "remind", "disarm"].map {
            try allows(
                Caller(name: "ada", scopes: []), AccessRequest(key: ActorKey(["a"]), operation: .action($0)))
        }
        #expect(decisions == [false, false, true])
    }

    @Test("A schedule without its action stalls the actor until it is cancelled or the action returns")
    func scheduleWithoutActionStallsActor() async throws {
        let old = try await TestNode(Original())
        let ticket = old.client.ticket("a")
        for key in ["a", "b"] { try await old.client.ticket(key).arm() }
        let node = try await old.deploy(switchingTo: BreakingRegistry())
        try await node.advance(by: .hours(50))
        #expect(try await ticket.snapshot().run?.reason?.contains(#"no action "escalate""#) == true)
        try await node.client.ticket("b").disarm()
        let stalled = try await node.client.ticket.list(ActorFilter(statuses: ["stalled"]))
        #expect(stalled.actors.map(\.key.description) == ["a"])
        try await node.deploy(switchingTo: Original()).settle()
        #expect(try await ticket.snapshot().state.notes.sorted() == ["hourly", "sla"])
        #expect(try await ticket.snapshot().run?.status == "waiting")
    }

    @Test("Messages and calls from other actors wait for code that declares their queue and action")
    func messagesWaitForTheirDeclarations() async throws {
        let node = try await TestNode(BreakingRegistry())
        try await node.client.sender("s").create()
        try await node.advance(by: .hours(1))
        #expect(try await node.client.ticket("a").snapshot().run?.status == "stalled")
        try await node.deploy(switchingTo: Original()).settle()
        #expect(try await node.client.ticket("a").snapshot().state.notes.sorted() == ["called", "sent"])
        #expect(try await node.client.sender("s").snapshot().run?.status == "completed")
    }
}
#endif
