import Apus
import ApusClient
import ApusTesting
import Testing

/// An actor that uses every part of the connections API, and logs its hooks.
struct Lounge: DurableActor {
    struct Join: Codable, Sendable {
        var tag = "guest"
        var padding = 0
    }

    struct SayInput: Codable, Sendable {
        var text: String
        var audience = "all"
        var name = ""
        var count = 1

        var selection: ConnectionAudience {
            switch audience {
            case "others": .others
            case "sender": .sender
            case "user": .user(name)
            case "tag": .tag(name)
            case "connection": .connection(ConnectionID(name) ?? ConnectionID(rawValue: 0))
            default: .all
            }
        }
    }

    struct State: DurableState {
        var log: [String] = []
        var wakes = 0
    }

    struct PerConnectionState: Defaulted {
        var said = 0
        var padding = ""
    }

    struct ConnectionPresence: Codable, Sendable { var mood: String }
    struct Cache: Sendable { var hits = 0 }

    struct Events: Declarations {
        let said = Event<String>()
        let typing = Signal<String>()
    }

    struct Actions: Declarations {
        let say = Action<SayInput, Int> { turn, say in
            for index in 0..<say.count {
                turn.broadcast(\.said, say.count == 1 ? say.text : "\(say.text)\(index)", to: say.selection)
            }
            turn.connection?.state.said += 1
            if say.text == "fail" { throw ActorError("failed", "on purpose") }
            return turn.connection?.state.said ?? -1
        }
        let announce = Action<String, NoOutput> { turn, text in turn.broadcast(\.said, text) }
        let nudge = Action<String, NoOutput> { turn, text in turn.signal(\.typing, text) }
        let feel = Action<String, NoOutput> { turn, mood in turn.connection?.presence?.mood = mood }
        let kick = Action<String, NoOutput> { turn, user in
            turn.broadcast(\.said, "goodbye", to: .user(user))
            turn.disconnect(.user(user), reason: "banned")
            turn.broadcast(\.said, "after")
        }
        let hit = Action<Bool, String> { turn, fails in
            turn.memory.hits += 1
            if fails { throw ActorError("failed", "on purpose") }
            return "\(turn.definition.greeting) \(turn.memory.hits)"
        }
        let hits = Query<String> { "\($0.definition.greeting) \($0.memory.hits)" }
        let users = Query<[String]> { $0.connections().map(\.user) }
        let moods = Query<[String: String]> { $0.presence.mapValues(\.mood) }
    }

    var greeting = "hello"
    var connectionOptions = ConnectionOptions()
    var retention = RetentionPolicy.forever

    func makeMemory() -> Cache { Cache() }
    func onWake(_ turn: inout Turn<Self>) { turn.state.wakes += 1 }

    func onConnect(
        _ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: Join
    ) throws {
        turn.state.log.append("+\(connection.user)")
        if parameters.tag == "banned" { throw ActorError("banned", "you are banned") }
        connection.tags = [parameters.tag]
        connection.state.padding = String(repeating: "x", count: parameters.padding)
        connection.presence = ConnectionPresence(mood: "new")
    }

    func onDisconnect(
        _ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason
    ) throws {
        turn.state.log.append("-\(connection.user) \(reason.name) \(connection.state.said)")
        if connection.tags == ["throws"] { throw ActorError("failed", "on purpose") }
        turn.send("\(connection.user) \(reason.name)", to: \.departures, of: \Lounges.porter, "porter")
    }
}

/// Records the disconnections that `Lounge` actors report. It accepts no connections itself.
struct Porter: DurableActor {
    // Checks at compile time that an actor's own types with these names do not clash with the connections
    // API.
    private enum ConnectionState {}
    private enum ConnectionParameters {}
    private enum PresenceState {}
    private enum MemoryState {}

    struct State: DurableState { var departures: [String] = [] }
    struct Queues: Declarations { let departures = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("departures") { iteration in
            let departure = try await iteration.next("departure", from: \.departures).body
            try await iteration.turn("note") { $0.state.departures.append(departure) }
        }
    }
}

struct Lounges: Registry {
    var lounge = Lounge()
    let porter = Porter()
}

/// Simulates one of a user's browser tabs, connected to the actor `lounge/a`.
final class UserTab {
    let user: TestUser<Lounges>
    let connection: ClientConnection<Lounge>
    private var events: any AsyncIteratorProtocol<String, any Error>

    init(_ user: TestUser<Lounges>, tag: String = "guest") async throws {
        self.user = user
        connection = try await user.client.lounge("a").openConnection(.init(tag: tag))
        events = connection.events(\.said).makeAsyncIterator()
    }

    var lounge: ActorReference<Lounge> { connection.actor }

    /// Returns the events that arrive before `marker`.
    func events(before marker: String) async throws -> [String] {
        var received = [String]()
        var events = self.events
        while let event = try await events.next(isolation: nil), event != marker { received.append(event) }
        return received
    }

    /// Waits until the presence that this client has received equals `moods`, which maps users to their
    /// moods.
    func waitForPresence(_ moods: [String: String]) async throws {
        for try await presence in connection.presenceUpdates where presence.mapValues(\.mood) == moods {
            return
        }
        Issue.record("the connection ended with \(connection.presence), not \(moods)")
    }
}
