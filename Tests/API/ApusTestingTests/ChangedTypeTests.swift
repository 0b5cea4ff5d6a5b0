import ApusActorCore
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import Testing

@testable import Apus
@testable import ApusTesting

private struct Recipient<Value: Codable & Sendable>: DurableActor {
    typealias Input = Value
    struct State: DurableState { var notes: [String] = [] }
    struct Queues: Declarations { let mail = Queue<Value>() }
    struct Actions: Declarations {
        let echo = Action<Value, String> { _, value in "\(value)" }
        let echoLater = AsyncAction<Value, String> { _, value in "\(value)" }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("mail") { loop in
            let value = try await loop.next("read", from: \.mail).body
            try await loop.turn("note") { $0.state.notes.append("\(value)") }
        }
    }
}

private struct UndecodableValue: Codable {
    init(from decoder: any Decoder) throws { throw Unretryable("invalid") }
}

/// An actor whose key selects the operation that it performs.
private struct Author: DurableActor {
    static let keys: [String] = ["send", "call", "async", "start"]

    func run(_ workflow: inout Workflow<Self>) async throws {
        let key = workflow.key.parts[0]
        let kind = \Post<String>.recipient
        switch key {
        case "call": try await workflow.call(key, kind, key) { $0.echo("text") }
        case "async": try await workflow.call(key, kind, key) { $0.echoLater("text") }
        case "start": _ = try await workflow.start(key, kind, key, input: "text")
        default:
            for text in ["a", "b", "c"] { try await workflow.send(text, text, to: \.mail, of: kind, key) }
        }
    }
}

private struct Post<Value: Codable & Sendable>: Registry {
    let recipient = Recipient<Value>(), author = Author()
}
private struct AuthorOnly: Registry { let author = Author() }

private protocol Counting: Defaulted { mutating func advance() }

private struct Pages: Counting {
    var page: Int = 0
    mutating func advance() { page += 1 }
}

private struct UndeclaredRename: Counting {
    var sheet: Int = 0
    mutating func advance() { sheet += 1 }
}

private struct DeclaredRename: Counting, DurableState {
    static let propertyChanges: [PropertyChange] = [.renamed("leaf", formerly: "page")]
    var leaf: Int = 0
    mutating func advance() { leaf += 10 }
}

private struct Reader<Count: Counting>: DurableActor {
    typealias PerConnectionState = Count
    struct Queues: Declarations { let stop = Queue<Bool>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> Count {
        try await workflow.loop("pages", state: Count()) { loop, count in
            if try await loop.next("stop", from: \.stop).body { return .done(count) }
            count.advance()
            return .again
        }
    }
}

private struct Till<Amount: Codable & Sendable & LosslessStringConvertible>: DurableActor {
    struct State: DurableState { var total: Amount? }
    struct Actions: Declarations { let wake = Action<NoInput, NoOutput> { _ in } }
    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) { turn.state.total = Amount("19.99") }
}

private struct Store<Amount: Codable & Sendable & LosslessStringConvertible>: Registry {
    let till = Till<Amount>()
}
private struct Library<Count: Counting>: Registry { let reader = Reader<Count>() }

private struct Forum<Mark: Codable & Sendable & LosslessStringConvertible>: DurableActor {
    struct State: DurableState { var log: [String] = [] }
    struct PerConnectionState: Defaulted { var mark: Mark? }
    struct Actions: Declarations {
        let marks = Query<[String]> { $0.connections().map { $0.state.mark?.description ?? "reset" } }
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        turn.state.log.append("connected")
        connection.state.mark = Mark("true") ?? Mark("1")
    }

    func onDisconnect(_ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason)
    {
        turn.state.log.append(reason.name)
    }
}

private struct Forums<Mark: Codable & Sendable & LosslessStringConvertible>: Registry {
    let forum = Forum<Mark>()
}

@Suite("Changed types", .timeLimit(.minutes(1)))
struct ChangedTypeTests {
    @Test("Messages and calls wait for code that has their kind and decodes them", arguments: [false, true])
    func messagesWaitForCompatibleCode(lacksKind: Bool) async throws {
        let node = try await TestNode(Post<String>())
        // Pause delivery, so that the messages stay in the senders' outboxes until the deploy.
        _ = await node.restartableHost.instance.host.pauseIncomingMessages(for: .seconds(60))
        for key in Author.keys {
            try await node.client.author(key).create()
            while try await node.client.author(key).snapshot().run?.status == "running" { await Task.yield() }
        }
        // Deploy twice, so that the stored calls are also retried after a restart.
        for _ in 1...2 {
            if lacksKind {
                try await node.deploy(switchingTo: AuthorOnly()).settle()
            } else {
                try await node.deploy(switchingTo: Post<Int>()).settle()
                #expect(try await node.client.recipient("send").snapshot().run?.status == "stalled")
            }
        }
        for _ in 1...2 { try await node.deploy(switchingTo: Post<String>()).settle() }
        for key in Author.keys {
            #expect(try await node.client.author(key).snapshot().run?.status == "completed", "\(key)")
        }
        #expect(try await node.client.recipient("send").snapshot().state.notes == ["a", "b", "c"])
    }

    @Test("A value that a custom decoder rejects fails its call at once")
    func rejectedValuesDoNotWait() async throws {
        let node = try await TestNode(Post<UndecodableValue>())
        try await node.client.author("call").create()
        try await node.settle()
        #expect(try await node.client.author("call").snapshot().run?.status == "failed")
    }

    @Test("The explanation of a parked actor names the retyped property and the remedy")
    func retypedNumberIsExplained() async throws {
        let node = try await TestNode(Store<Double>())
        let till = node.client.till("a")
        try await till.create()
        _ = try await node.deploy(switchingTo: Store<Int>())
        await #expect(throws: (any Error).self) { try await till.wake() }
        let explanation: String = try await till.snapshot().run?.explanation ?? ""
        for part in ["deploy compatible code", #""total" must be an integer"#, "state migration"] {
            #expect(explanation.contains(part))
        }
    }

    @Test("A loop state keeps unread properties, and follows declared renames")
    func loopStateKeepsUnreadProperties() async throws {
        let node = try await TestNode(Library<Pages>())
        let reader = node.client.reader("a")
        func iterate<Count: Counting>(with _: Count.Type) async throws {
            _ = try await node.deploy(switchingTo: Library<Count>())
            for _ in 1...2 { try await reader.send(false, to: \.stop) }
            try await node.settle()
        }
        try await iterate(with: Pages.self)
        try await iterate(with: UndeclaredRename.self)
        try await iterate(with: DeclaredRename.self)
        try await iterate(with: Pages.self)
        try await reader.send(true, to: \.stop)
        #expect(try await reader.awaitRun().page == 24)
    }

    @Test("A client whose connection state cannot be decoded connects again")
    func undecodableConnectionStateReconnects() async throws {
        let old = try await TestNode(Forums<Bool>())
        let user = try await old.user("ada")
        let connection = try await user.client.forum("a").openConnection(NoInput())
        var gaps = connection.gaps.makeAsyncIterator()
        let node = try await old.deploy(switchingTo: Forums<Int>())
        #expect(try await !node.client.forum("a").marks().contains("reset"))
        #expect(try await gaps.next() != nil)
        try await node.settle()
        #expect(try await node.client.forum("a").marks() == ["1"])
        let log: [String] = try await node.client.forum("a").snapshot().state.log
        #expect(log == ["connected", "timed_out", "connected"])
        await user.client.close()
    }

    @Test("A connection state keeps unread properties, and follows declared renames")
    func connectionStateKeepsUnreadProperties() throws {
        let key = ConnectionKey(id: ConnectionID(rawValue: 1), number: 1, subject: "ada")
        var record = ConnectionRecord(key, user: "ada", since: Timestamp(rawValue: 0))
        func update<Count: Counting>(with _: Count.Type) throws {
            var connection = ActorConnection<Reader<Count>>(record)
            connection.state.advance()
            record = try connection.updatedRecord()
        }
        try update(with: Pages.self)
        try update(with: UndeclaredRename.self)
        try update(with: DeclaredRename.self)
        #expect(String(decoding: record.state, as: UTF8.self) == #"{"page":11,"sheet":1}"#)
    }
}
