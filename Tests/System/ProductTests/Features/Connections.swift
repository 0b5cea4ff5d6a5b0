import Apus
import ApusBase
import ApusCLI
import ApusProtocol
import ApusRuntime

/// Clients that connect, receive events and presence, and disconnect. After every script line, each client
/// loses its socket and resumes from its last position on the actor's current owner.
struct Connections: Feature {
    /// `guest` is a client's index. Clients 0 and 2 are two browser tabs of the same user.
    enum Operation: Codable {
        case join(guest: Int, number: Int)
        case leave(guest: Int)
        case kick(guest: Int)
        case announce(Int)
        case whisper(Int, user: String)
        case announceAndThrow
    }

    private struct ExpectedClient {
        var number: Int
        var position: String?
        /// The `note` events sent to this client since the last check.
        var expectedNotes: [Int] = []
    }

    private var clients: [Int: ExpectedClient] = [:]
    /// The expected hook calls: the connection number for a connect, and the negated number for a disconnect.
    private var expectedHooks: [Int] = []
    private var lastNumber = 0

    var hasClients: Bool { !clients.isEmpty }

    static var targets: [String] { ActorKeys.workers }
    static func user(of client: Int) -> String { "user-\(client % 2)" }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        [.join(guest: 0, number: dice.nextID())]
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        let client = dice.number(0...2)
        return dice.pick([
            .join(guest: client, number: id), .join(guest: client, number: id), .leave(guest: client),
            .kick(guest: client), .announce(id), .announce(id), .whisper(id, user: user(of: client)),
            .whisper(id, user: user(of: client)), .announceAndThrow,
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard actor.acceptsActions else { return }
        switch operation {
        case .join(let client, let number):
            guard number > lastNumber else { return }
            end(client)
            clients[client] = ExpectedClient(number: number)
            lastNumber = number
            expectedHooks.append(number)
            let position = try await read(client, actor).position
            clients[client]?.position = position
        case .leave(let client):
            guard let number = clients[client]?.number else { return }
            try await Self.send(.disconnect, #"{"number":\#(number)}"#, as: client, to: actor) { _ in true }
            end(client)
        case .kick(let client): if try await actor.call(Self.self, operation) { end(client) }
        case .announce(let id):
            guard try await actor.call(Self.self, operation, action: "performAsync") else { return }
            for client in clients.keys { clients[client]?.expectedNotes.append(id) }
        case .whisper(let id, let user):
            guard try await actor.call(Self.self, operation) else { return }
            for client in clients.keys where Self.user(of: client) == user {
                clients[client]?.expectedNotes.append(id)
            }
        case .announceAndThrow: _ = try await actor.call(Self.self, operation, expecting: 422)
        }
    }

    private mutating func end(_ client: Int) {
        if let number = clients.removeValue(forKey: client)?.number { expectedHooks.append(-number) }
    }

    mutating func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedHooks, "onConnect and onDisconnect run once for each connection",
            "\(actor.list(Self.name)), expected \(expectedHooks)")
        guard lastNumber > 0 else { return }
        // If a user has several connections, expect the presence value of the newest one.
        let presence = Dictionary(clients.map { (Self.user(of: $0), $1.number) }, uniquingKeysWith: max)
        var positions: [Int: String] = [:]
        for (index, client) in clients {
            let seen = try await read(index, actor)
            try verify(
                seen.notes == client.expectedNotes, "a connection receives each of its events once",
                "guest \(index): \(seen.notes), expected \(client.expectedNotes)")
            try verify(
                presence.allSatisfy { seen.users[$0]?.integer == $1 }
                    && (0...1).map(Self.user).allSatisfy { presence[$0] != nil || seen.users[$0] == nil },
                "presence shows the connected users", "\(seen.users), expected \(presence)")
            positions[index] = seen.position
        }
        let list = try await actor.world.get("/v2\(actor.path)/connections")
        try verify(list.body["count"]?.integer == clients.count, "the open connections are listed", "\(list)")
        for (index, position) in positions {
            clients[index]?.position = position
            clients[index]?.expectedNotes = []
        }
    }

    /// Updates the model after a restore. Restoring a single actor reverts its state, but leaves its
    /// connections open.
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        if scope == .deployment { self = backup } else { expectedHooks = backup.expectedHooks }
    }

    // MARK: Requests

    /// Opens or resumes a client's connection, and returns its pending events, the presence snapshot that
    /// follows them, and the position to resume from.
    private func read(
        _ index: Int, _ actor: TestActor
    ) async throws
        -> (notes: [Int], users: JSONValue, position: String?)
    {
        let number = clients[index]?.number ?? 0
        let start = clients[index]?.position
        var seen = (notes: [Int](), users: JSONValue.null, position: start)
        let input = #"{"number":\#(number),"parameters":[\#(index),\#(number)]}"#
        try await Self.send(.connect, input, as: index, after: start, to: actor) { part in
            guard case .value(let json, let position) = part else { return true }
            let value = try JSONValue(json.bytes)
            if value["name"]?.string == "note" { seen.notes.append(value["payload"]?.integer ?? 0) }
            seen.users = value["users"] ?? .null
            seen.position = position
            return value["users"] == nil
        }
        return seen
    }

    /// Sends a request to the actor's owner, and passes each reply part to `receive` until it returns false.
    private static func send(
        _ command: ConnectionRequest.Command, _ input: String, as client: Int, after position: String? = nil,
        to actor: TestActor, receive: (ReplyPart) throws -> Bool
    ) async throws {
        guard let address = ActorAddress(path: "subject/\(actor.key)") else { return }
        for host in actor.deployment.hosts {
            let (parts, continuation) = AsyncThrowingStream.makeStream(of: ReplyPart.self)
            let channel = ReplyChannel(StreamStart(credit: 1 << 30, position: position)) {
                continuation.yield($0)
            }
            defer { channel.close() }
            var request = ActorRequest(
                target: address, operation: .connection(ConnectionRequest(command, Payload(input))))
            request.context = RequestContext(connection: ConnectionID(rawValue: UInt64(client)))
            request.stream = channel
            host.submit(request) { result in
                if case .failure(let error) = result { continuation.finish(throwing: error) }
                continuation.finish()
            }
            do {
                for try await part in parts { guard try receive(part) else { break } }
                return
            } catch ActorError.Code.notOwner { continue } catch let error as ActorError {
                throw Violation("a connection stays open", "guest \(client): \(error)")
            }
        }
        throw Violation("an actor has an owner", actor.key)
    }

    // MARK: Actor code

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .kick(let client): turn.disconnect(.tag("\(client)"))
        case .announce(let id): turn.broadcast(\.note, id)
        case .whisper(let id, let user): turn.broadcast(\.note, id, to: .user(user))
        case .announceAndThrow:
            turn.broadcast(\.note, 0)
            turn.disconnect(.all)
            throw ActorError("expected", "the action fails on purpose")
        case .join, .leave: break
        }
    }
}

extension Subject {
    typealias ConnectionPresence = Int

    /// Makes the reconnection grace period so long that connections never time out. A failover restarts this
    /// period, so timeouts would make the results differ from the reference run.
    var connectionOptions: ConnectionOptions { ConnectionOptions(gracePeriod: .days(10_000)) }

    /// Registers a connection. `parameters` contains the client's index and its connection number.
    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: [Int]) {
        connection.user = Connections.user(of: parameters[0])
        connection.tags = ["\(parameters[0])"]
        connection.presence = parameters[1]
        turn.append(parameters[1], to: Connections.name)
    }

    func onDisconnect(_ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason)
    {
        turn.append(-(connection.presence ?? 0), to: Connections.name)
    }
}
