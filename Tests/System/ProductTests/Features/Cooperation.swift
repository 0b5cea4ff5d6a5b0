import Apus
import ApusBase
import ApusCLI
import NIOHTTP1

/// An actor whose key starts with a team number. Its run never reads the `mail` queue, so webhook events
/// overflow it.
struct Complaint: DurableActor {
    static let period: Duration = .seconds(40)

    struct Queues: Declarations {
        let mail: Queue<Int> = Queue(capacity: 1)
        let close: Queue<Bool> = Queue()
    }
    struct Actions: Declarations {
        let note: Action<Int, NoOutput> = .init { turn, id in
            turn.call(\Program.notepad, turn.key) { $0.add(id) }
        }
        let noteEarly: Action<Int, NoOutput> = .init { turn, id in
            turn.call(\Program.notepad, "late") { $0.add(id) }
        }
        let countNotepads: AsyncAction<NoInput, Int> = .init { context in
            try await context.index(of: \Program.notepad, under: context.key).count()
        }
    }

    let options: ActorOptions = ActorOptions(creation: .explicit)
    let retention: RetentionPolicy = RetentionPolicy(completed: period, from: .endOfRun)
    let webhooks: [Webhook<Self>] = [
        Webhook("mail", to: \.mail, signature: .custom { _ in true }) { request in
            let id = try request.decode(Int.self)
            return WebhookMessage(id, key: try ActorKey(["1", "c"]), eventID: "\(id)")
        }
    ]

    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool { false }
    func authorizeSearch(_ caller: Caller) -> SearchPermission {
        caller.claims?.integer("team").map { .keys(under: "\($0)") } ?? .denied
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) { turn.create(\Program.notepad, turn.key) }
    func onDestroy(_ turn: inout Turn<Self>) { turn.destroy(\Program.notepad, turn.key) }
    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("close", from: \.close)
    }
}

/// An actor that exists exactly as long as the complaint with the same key.
struct Notepad: DurableActor {
    struct State: DurableState { var notes: [Int] = [] }
    struct Actions: Declarations {
        let add: Action<Int, NoOutput> = .init(access: .internal) { turn, id in turn.state.notes.append(id) }
    }

    let options: ActorOptions = ActorOptions(creation: .explicit)
}

/// Tests calls between actors, explicit creation, undelivered calls, backlogs, searches by end users, and
/// webhooks to a full queue or an ended run.
struct Cooperation: Feature {
    enum Operation: Codable {
        case create, note(Int), mail(Int), close, destroy, search
        /// Calls a notepad that does not exist yet.
        case noteEarly(Int)
        /// Creates that notepad, and sends the undelivered calls again.
        case resend
        case backlog(Backlog.Operation)
    }

    private struct Model {
        var notes: [Int] = []
        var undelivered: [Int] = []
        var eventCount: Int = 0
        var isClosed: Bool = false
    }

    private static let path: String = "/v2/actors/complaint/1,c"
    private static let notepadPath: String = "/v2/actors/notepad/1,c"

    /// The expected complaint; nil if it does not exist.
    private var model: Model?
    private var isInUse: Bool = false
    /// The number of undelivered calls that destroyed complaints have left.
    private var orphanCount: Int = 0
    private var backlog: Backlog = Backlog()

    static var targets: [String] { [ActorKeys.deployment] }
    /// Sends one event to a full queue, and one to an ended run. Then drains a backlog.
    static var closingOperations: [Operation] {
        [.mail(-1), .mail(-2), .noteEarly(-4), .resend, .close, .mail(-3), .noteEarly(-5), .destroy]
            + [.backlog(.fill), .backlog(.purge), .backlog(.fill), .backlog(.drain)]
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([
            .create, .create, .note(id), .note(id), .mail(id), .mail(id), .close, .destroy, .search,
            .noteEarly(id), .noteEarly(id), .resend, .backlog(.fill), .backlog(.drain), .backlog(.purge),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        isInUse = true
        let response: Response
        switch operation {
        case .backlog(let step):
            try await backlog.perform(step, in: world)
            return
        case .create:
            response = try await world.send(.PUT, Self.path)
            model = model ?? Model()
        case .mail(let id):
            response = try await world.send(.POST, "/webhooks/complaint/mail", "\(id)", token: "none")
            model = model ?? Model()
            model?.eventCount += 1
        case .note(let id):
            response = try await world.send(.POST, Self.path + "/actions/note", "\(id)")
            model?.notes.append(id)
            let direct = try await world.send(.POST, Self.notepadPath + "/actions/add", "0")
            try verify(direct.status == 403, "no client calls an internal action", "\(direct)")
        case .noteEarly(let id):
            response = try await world.send(.POST, Self.path + "/actions/noteEarly", "\(id)")
            model?.undelivered.append(id)
        case .resend:
            // A closed complaint would expire as soon as it has no undelivered calls.
            guard model?.isClosed != true else { return }
            response = try await resend(actor)
            model?.undelivered = []
        case .close:
            guard model?.isClosed != true else { return }
            response = try await world.send(.POST, Self.path + "/queues/close", #"{"body":true}"#)
        case .destroy: response = try await world.send(.DELETE, Self.path)
        case .search:
            response = try await world.send(.POST, Self.path + "/actions/countNotepads")
            try verify(
                model == nil || response.body["output"]?.integer == 1, "an actor can search", "\(response)")
            try await searchAsUsers(world)
        }
        try verify(
            model == nil ? response.status == 404 : response.isSuccess,
            "only a creation or an event creates the actor", "\(response)")
        if case .destroy = operation {
            orphanCount += model?.undelivered.count ?? 0
            model = nil
        }
        guard case .close = operation, model != nil else { return }
        try await actor.deployment.settle()
        try await actor.deployment.advance(by: Complaint.period + .seconds(70))
        if model?.eventCount == 0, model?.undelivered == [] { model = nil } else { model?.isClosed = true }
    }

    private func resend(_ actor: TestActor) async throws -> Response {
        let path = "/v2/actors/notepad/late"
        _ = try await actor.world.send(.PUT, path)
        let response = try await actor.world.send(.POST, Self.path + "/resend-undelivered", "{}")
        try await actor.deployment.settle()
        let notepad = try await actor.world.get(path)
        let notes = notepad.body["state"]?["notes"]?.array?.compactMap(\.integer)
        try verify(notes == model?.undelivered ?? [], "resent calls arrive once and in order", "\(notepad)")
        _ = try await actor.world.send(.DELETE, path)
        return response
    }

    private func searchAsUsers(_ world: World) async throws {
        for team in [1, 2] {
            let page = try await world.get("/actors?kind=complaint", token: Users.token(for: team))
            try verify(
                page.body["actors"]?.array?.count == (team == 1 && model != nil ? 1 : 0),
                "users find exactly the actors of their team", "\(page)")
        }
    }

    private func checkUndeliveredCalls(_ world: World) async throws {
        let counts = try await world.get("/actors/count?attention=undelivered&group=target")
        let group = counts.body["groups"]?.array?.first { $0["values"]?["target"]?.string == "notepad/late" }
        let expected = orphanCount + (model?.undelivered.count ?? 0)
        try verify(
            counts.isSuccess && (group?["messages"]?.integer ?? 0) == expected,
            "undelivered calls outlive their sender, and are counted by target", "\(expected): \(counts)")
    }

    func check(_ actor: TestActor) async throws {
        guard isInUse else { return }
        let complaint = try await actor.world.get(Self.path)
        let notepad = try await actor.world.get(Self.notepadPath)
        let senders = try await actor.world.get("/actors?kind=complaint&attention=undelivered")
        let senderCount = model?.undelivered.isEmpty == false ? 1 : 0
        try verify(
            (senders.body["actors"]?.array?.count ?? 0) == senderCount, "a search finds undelivered calls",
            "\(senders)")
        try await checkUndeliveredCalls(actor.world)
        try await backlog.check(in: actor.world)
        let events: Int? = complaint.isSuccess ? complaint.body["queues"]?["mail"]?.integer ?? 0 : nil
        try verify(events == model?.eventCount, "an actor expires only without unread events", "\(complaint)")
        try verify(
            notepad.body["state"]?["notes"]?.array?.compactMap(\.integer) == model?.notes,
            "a turn's calls take effect once and in order", "\(notepad)")
    }
}
