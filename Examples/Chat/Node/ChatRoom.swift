import Apus

/// A chat room with presence, private messages and typing indicators.
struct ChatRoom: DurableActor {
    struct Join: Codable, Sendable {
        var name: String
    }

    struct Draft: Codable, Sendable {
        var text: String
        /// The recipient of a private message.
        var to: String?
    }

    struct Line: Codable, Sendable {
        var number: Int, from: String, to: String?, text: String
    }

    struct State: DurableState {
        var count = 0
        /// The latest public lines.
        var lines: [Line] = []
    }

    struct ConnectionPresence: Codable, Sendable { var name: String }

    struct Events: Declarations {
        let history = Event<[Line]>()
        let said = Event<Line>()
        let typing = Signal<Bool>()
    }

    struct Actions: Declarations {
        let say = Action<Draft, NoOutput> { turn, draft in
            guard let from = turn.connection?.user else { throw ActorError("not_connected", "join first") }
            guard 1...1_000 ~= draft.text.utf8.count else {
                throw ActorError("invalid_text", "a message must have 1 to 1,000 bytes")
            }
            turn.state.count += 1
            let line = Line(number: turn.state.count, from: from, to: draft.to, text: draft.text)
            guard let to = draft.to else {
                turn.state.lines = turn.state.lines.suffix(49) + [line]
                turn.broadcast(\.said, line, to: .all)
                return
            }
            guard !turn.connections(.user(to)).isEmpty else { throw ActorError("absent", "\(to) has left") }
            for user in Set([from, to]) { turn.broadcast(\.said, line, to: .user(user)) }
        }
    }

    func onConnect(
        _ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: Join
    ) throws {
        guard 1...64 ~= parameters.name.utf8.count else {
            throw ActorError("invalid_name", "a name must have 1 to 64 bytes")
        }
        // With a JWT, the user is its subject. Without one, anyone can join under any name.
        connection.user = turn.caller?.subject ?? parameters.name
        connection.presence = ConnectionPresence(name: parameters.name)
        turn.broadcast(\.history, turn.state.lines, to: .sender)
    }
}
