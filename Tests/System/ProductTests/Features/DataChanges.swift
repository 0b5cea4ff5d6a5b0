import Apus
import ApusCLI
import ApusRuntime
import NIOHTTP1

/// A helper of `CodeChanges` that tests deploys in which state types, actions, queues, schedules and kinds
/// change.
struct DataChanges {
    /// The run status or error code that each actor has after the changed release is deployed, or nil if the
    /// actor keeps working. A `Dossier`'s key selects the data that it stores.
    private static let outcomes: [(path: String, status: String?)] = [
        ("dossier/declared", nil), ("dossier/unread", nil), ("dossier/schedule", "stalled"),
        ("dossier/queue", "stalled"), ("dossier/retyped", "parked"), ("memo/a", "kind_not_found"),
        ("purse/a", nil), ("dossier/replaced", nil),
    ]

    private var hasActors: Bool = false

    /// Creates the actors, and verifies that the deploy check reports exactly the affected ones.
    mutating func prepare(_ world: World) async throws {
        let kinds = try RegistryReader.kinds(of: world.deployment.nextProgram)
        let isRollback = world.deployment.runsChangedCode
        guard hasActors || !isRollback else { return }
        hasActors = true
        for (path, status) in Self.outcomes where !isRollback || path == "purse/a" {
            if !isRollback { _ = try await world.send(.PUT, "/actors/\(path)") }
            try await world.deployment.settle()
            let saved = try await world.get("/actors/\(path)/history?form=stored")
            let found = try await ReplayChecker.mismatch(
                of: ActorCopy(savedRun: saved.body.description), for: kinds)
            try verify(
                (found != nil)
                    == (status != nil || ["dossier/unread", "dossier/replaced"].contains(path) || isRollback),
                "the deploy check predicts every stall and rejection", "\(path): \(found ?? "compatible")")
        }
    }

    func verifyDeploy(_ world: World) async throws {
        guard hasActors else { return }
        try await world.deployment.advance(by: Dossier.delay)
        if world.deployment.runsChangedCode {
            try await useChangedCode(world)
        } else {
            try await verifyRollback(world)
        }
    }

    private func useChangedCode(_ world: World) async throws {
        try await expect("purse/a", "a state migrates once, in the background", world) {
            $0["state"]?["amount"]?.integer == 200
        }
        for (path, status) in Self.outcomes {
            let renamed = path.replacing("dossier", with: "folder")
            let edit = try await world.send(.POST, "/actors/\(renamed)/actions/edit")
            try verify(
                edit.isSuccess == [nil, "stalled"].contains(status), "only predicted requests are rejected",
                "\(path): \(edit)")
            if edit.errorCode?.hasSuffix(status ?? "none") == true { continue }
            try await expect(renamed, "only predicted actors stall", world) {
                status == ["stalled", "parked"].first(where: [$0["run"]?["status"]?.string].contains)
            }
        }
        _ = try await world.send(.POST, "/actors/folder/declared/actions/remind")
        let sent = try await world.send(.POST, "/actors/folder/declared/queues/inbox", #"{"body":1}"#)
        try verify(sent.isSuccess, "a renamed queue accepts messages", "\(sent)")
    }

    private func verifyRollback(_ world: World) async throws {
        for (path, status) in Self.outcomes where path != "purse/a" {
            let wasEdited = [nil, "stalled"].contains(status)
            let deliveries = ["dossier/declared": 4, "dossier/schedule": 3, "dossier/queue": 3][path] ?? 2
            try await expect(path, "no value or work is lost or repeated, unless declared", world) { actor in
                guard let state = actor["state"] else { return false }
                return state["deliveries"]?.integer == deliveries
                    && state["title"]?.string == (wasEdited ? "kept, edited" : "kept")
                    && (state["draft"] == nil) == wasEdited && (state["added"] != nil) == wasEdited
                    && (state["notes"]?.array?.last?["author"] != nil) == (path == "dossier/unread")
                    && (state["$apusSetAside"] != nil) == (path == "dossier/replaced")
            }
        }
        let edit = try await world.send(.POST, "/actors/purse/a/actions/edit")
        try verify(!edit.isSuccess, "older code does not misread a migrated state", "\(edit)")
    }

    private func expect(
        _ path: String, _ invariant: String, _ world: World, _ condition: (JSONValue) -> Bool
    ) async throws {
        let actor = try await CodeChanges.eventually("/actors/\(path)", world, condition)
        try verify(condition(actor), invariant, "\(path): \(actor)")
    }
}

struct Dossier: DurableActor {
    static let delay: Duration = .seconds(1)

    struct Note: Codable { var text: String, author: String? }
    struct State: DurableState {
        var title: String = ""
        var notes: [Note] = []
        var draft: String?
        var code: String?
        var deliveries: Int = 0
    }
    struct Queues: Declarations { let mail = Queue<Int>(), fax = Queue<Int>() }
    struct Actions: Declarations {
        let escalate = Action<NoInput, NoOutput> { $0.state.deliveries += 1 }
        let archive = Action<NoInput, NoOutput> { $0.state.deliveries += 1 }
    }

    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        turn.state = State(title: "kept", notes: [Note(text: "first", author: nil)], draft: "obsolete")
        turn.schedule(after: Self.delay) { $0.escalate() }
        turn.send(1, to: \.mail, delay: Self.delay)
        switch turn.key.parts[0] {
        case "unread", "replaced": turn.state.notes[0].author = "ada"
        case "schedule": turn.schedule(after: Self.delay) { $0.archive() }
        case "queue": turn.send(1, to: \.fax, delay: Self.delay)
        case "retyped": turn.state.code = "A"
        default: break
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        for number in 0..<3 {
            // The changed release has no `fax`, so the check reports every run that waits for it.
            if workflow.key.parts[0] == "queue" {
                _ = try await workflow.next("read \(number)", from: \.mail, \.fax)
            } else {
                _ = try await workflow.next("read \(number)", from: \.mail)
            }
            try await workflow.turn("count \(number)") { $0.state.deliveries += 1 }
        }
    }
}

/// The next release of `Dossier`.
struct ChangedDossier: DurableActor {
    struct Note: Codable { var text: String }
    struct State: DurableState {
        static let propertyChanges: [PropertyChange] = [
            .renamed("subject", formerly: "title"), .removed("draft"),
        ]
        var subject: String = ""
        var notes: [Note] = []
        var code: Int?
        var deliveries: Int = 0
        var added: Bool = true
    }
    struct Queues: Declarations { let inbox = Queue<Int>(formerly: "mail") }
    struct Actions: Declarations {
        let remind = Action<NoInput, NoOutput>(formerly: "escalate") { $0.state.deliveries += 1 }
        let edit = Action<NoInput, NoOutput> { turn in
            turn.state.subject += ", edited"
            if turn.key.parts == ["replaced"] { turn.state.notes = [] }
            turn.state.notes.insert(Note(text: "second"), at: 0)
        }
    }

    let formerNames: [FormerName] = [.kind("folder", formerly: "dossier")]

    func run(_ workflow: inout Workflow<Self>) async throws {
        for number in 0..<3 {
            _ = try await workflow.next("read \(number)", from: \.inbox)
            try await workflow.turn("count \(number)") { $0.state.deliveries += 1 }
        }
    }
}

struct Purse<State: DurableState>: DurableActor {
    struct Actions: Declarations { let edit = Action<NoInput, NoOutput> { _ in } }
}

struct Euros: DurableState { var amount: Int = 2 }

struct Cents: DurableState {
    static let stateMigrations: [StateMigration] = [
        StateMigration(from: Euros.self) { Cents(amount: $0.amount * 100) }
    ]
    static let updatesInBackground: Bool = true
    var amount: Int = 0
}
