import Apus

/// Returns a text that identifies one kind of stored value of one tenant.
func marker(_ name: String, of key: ActorKey) -> String { "MARK:\(key.parts[0]):\(name):" }

/// A tenant's main actor, which stores a marker in every kind of value.
struct Clinic: DurableActor {
    typealias Input = String
    static let log: DurableStream<String> = DurableStream("log")

    struct State: DurableState { var note: String = "" }
    struct PerConnectionState: Defaulted { var note: String = "" }
    struct SearchAttributes: Declarations { let note = SearchAttribute { $0.note + "attribute:" } }
    struct Queues: Declarations {
        let unread = Queue<String>()
        let never = Queue<Int>()
    }
    struct Events: Declarations {
        let kept = Event<String>(retained: 1)
        let notice = Event<String>()
    }
    struct Actions: Declarations {
        let plant = Action<Int, String> { turn, cents in
            let key = turn.key
            turn.state.note = marker("state", of: key)
            for name in ["row", "deletedRow", "row"] {
                let patient = String(repeating: marker(name, of: key), count: 300)
                try turn.db.execute("INSERT INTO invoice VALUES (\(patient), \(cents))")
            }
            // Fill the first page of the actor's contents, so that the other markers are on the second.
            for _ in 0..<20 { turn.send(String(repeating: "x", count: 60_000), to: \.unread) }
            turn.send(marker("message", of: key), to: \.unread)
            turn.send(marker("undelivered", of: key), to: \.letters, of: \Practice.archive, "absent")
            turn.broadcast(\.kept, marker("event", of: key))
            turn.append(marker("stream", of: key), to: Clinic.log)
            turn.schedule(every: .days(1), named: "daily") { $0.remind(marker("schedule", of: key)) }
            turn.schedule(after: .seconds(1), named: "soon") { $0.remind("") }
            return marker("response", of: key)
        }
        let forget = Action<NoInput, NoOutput> { turn in
            try turn.db.execute("DELETE FROM invoice WHERE rowid = 2")
        }
        let remind = Action<String, String> { turn, _ in marker("firing", of: turn.key) }
    }

    let options: ActorOptions = ActorOptions(actionTimeout: .days(1), uploadBytesMax: 1 << 20)
    let migrations: [SQL] = ["CREATE TABLE invoice (patient TEXT, cents INTEGER)"]
    let connectionOptions: ConnectionOptions = ConnectionOptions(gracePeriod: .hours(1))

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        connection.state.note = marker("connection", of: turn.key)
        turn.broadcast(\.notice, marker("connectionEvent", of: turn.key), to: .sender)
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let key = workflow.key
        _ = try await workflow.step("register") { marker("history", of: key) }
        try await workflow.loop("wait", state: "") { loop, state in
            guard !state.isEmpty else {
                state = marker("loop", of: key)
                try await loop.step("begin") {}
                return .again
            }
            _ = try await loop.next("never", from: \.never)
            return .again
        }
    }
}

/// An actor below a tenant's key, whose run fails and owes a rollback.
struct Visit: DurableActor {
    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool { true }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let key = workflow.key
        _ = try await workflow.turn("charge") { _ in
            marker("owed", of: key)
        } rollback: { _, _ in
            throw Unretryable(marker("rollbackError", of: key))
        }
        throw Unretryable(marker("failure", of: key))
    }
}

/// A kind that returns every message, because none of its actors exists.
struct LetterArchive: DurableActor {
    struct Queues: Declarations { let letters = Queue<String>() }
    let options: ActorOptions = ActorOptions(creation: .explicit)
}

struct Practice: Registry {
    let clinic: Clinic = Clinic()
    let visit: Visit = Visit()
    let archive: LetterArchive = LetterArchive()
}
