import Apus
import ApusGateway
import ApusProtocol
import NIOHTTP1

/// Messages to a worker, from clients and from other actors. The worker calls a service for each message.
struct Queues: Feature {
    enum Operation: Codable {
        case send(Int)
        case sendWithPriority(Int)
        case sendDelayed(Int, seconds: Int)
        /// Sends a message with the deduplication key `IdempotencyKeys.keys[key]`.
        case sendDeduplicated(Int, key: Int)
        /// Sends a message through a webhook. Reusing an `event` ID simulates a redelivery.
        case sendByWebhook(Int, event: Int)
        case sendFromActor(Int, to: String)
        /// A job that sleeps before it calls the service.
        case sendSleeping(Int, seconds: Int)
    }

    /// The virtual time by which an unblocked worker must have processed each acknowledged message.
    private var deadlineByMessage: [Int: UInt64] = [:]
    /// The messages that may be processed again, because an operator rewound or restarted the run.
    private var repeatableIDs: Set<Int> = []
    private var sentIDs: Set<Int> = []
    private var mayHaveEnded = false
    /// The message ID for each used deduplication key, or nil if unknown, such as after the actor is
    /// destroyed.
    private var usedKeys: [Int: Int]? = [:]

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        let seconds = dice.number(1...100)
        return dice.pick([
            .send(id), .send(id), .send(id), .sendWithPriority(id), .sendDelayed(id, seconds: seconds),
            .sendFromActor(id, to: ""), .sendSleeping(id, seconds: seconds),
            .sendDeduplicated(id, key: seconds % 3), .sendByWebhook(id, event: seconds % 3),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        var options = ""
        var due = actor.deployment.now
        switch operation {
        case .send, .sendSleeping: break
        case .sendWithPriority: options = #","priority":5"#
        case .sendDelayed(_, let seconds):
            options = #","delayMs":\#(seconds * 1_000)"#
            due += UInt64(seconds) * 1_000_000
        case .sendDeduplicated(let id, let key):
            guard usedKeys != nil, !actor.hasEnded, !actor.isParked else { return }
            options = #","dedupKey":"\#(IdempotencyKeys.keys[key])""#
            if !claimKey(key, for: id) {
                try await actor.enqueue("jobs", Call(Self.self, operation).json, options: options)
                return
            }
        case .sendByWebhook(let id, let event):
            guard usedKeys != nil, !actor.hasEnded, !actor.isParked else { return }
            try await Self.postEvent(event, Call(Self.self, operation), to: actor)
            guard claimKey(-1 - event, for: id) else { return }
            sentIDs.insert(id)
            deadlineByMessage[id] = due
            return
        case .sendFromActor(let id, _):
            guard !actor.hasEnded, !actor.isParked else { return }
            let call = try Call(Self.self, .sendFromActor(id, to: actor.key))
            let response = try await actor.world.actor("sender").post("actions/perform", call.json)
            try verify(response.isSuccess, "an actor can send a message", "\(response)")
            sentIDs.insert(id)
            deadlineByMessage[id] = due
            return
        }
        let body = try #"{"amount":"19.90",\#(Call(Self.self, operation).json.dropFirst())"#
        guard try await actor.enqueue("jobs", body, options: options) else { return }
        sentIDs.insert(operation.id)
        // Expect the message to be processed, unless the actor is parked and its run may have ended. The
        // `parked` status hides whether the run has ended.
        if !actor.isParked || !mayHaveEnded { deadlineByMessage[operation.id] = due }
    }

    /// Records a message's deduplication key. Returns false if an earlier message used the key.
    private mutating func claimKey(_ key: Int, for id: Int) -> Bool {
        guard usedKeys?[key] == nil else { return false }
        usedKeys?[key] = id
        return true
    }

    private static func postEvent(_ event: Int, _ call: Call, to actor: TestActor) async throws {
        let body = try call.json
        let scheme = SignatureScheme(.header(name: "Signature", prefix: ""), secrets: ["secret"])
        let response = try await actor.world.send(
            .POST, "/webhooks/subject/jobs?key=\(actor.key)&event=\(event)", body, token: "none",
            headers: scheme.headers(signing: Array(body.utf8), now: 0).map { ($0.name, $0.value) })
        try verify(response.isSuccess, "a signed event is accepted", "\(response)")
    }

    func check(_ actor: TestActor) async throws {
        let processed = actor.list(Self.name)
        let doubled = processed.filter { id in !repeatableIDs.contains(id) && processed.count { $0 == id } > 1
        }
        try verify(doubled.isEmpty, "a message is processed once", "\(actor.key) has \(processed)")
        try verify(
            sentIDs.isSuperset(of: processed), "only acknowledged messages are processed",
            "\(actor.key) has \(processed), expected a subset of \(sentIDs.sorted())")
        guard Self.targets.contains(actor.key) else { return }
        try verify(actor.status != "failed", "a run fails only if its code throws", actor.runSummary)
        guard actor.isWaitingForJob else { return }
        let missing = deadlineByMessage.filter {
            $0.value <= actor.deployment.now && !processed.contains($0.key)
        }
        try verify(
            missing.isEmpty, "an acknowledged message is processed",
            "\(actor.key) is idle and lacks \(missing.keys.sorted())")
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        switch event {
        case .destroyed:
            self = Self()
            usedKeys = nil
        case .parentRepeated: break
        case .rewound: repeatableIDs = sentIDs
        case .restarted:
            deadlineByMessage = [:]
            repeatableIDs = sentIDs
            mayHaveEnded = false
        case .cancelled:
            deadlineByMessage = [:]
            mayHaveEnded = true
        }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        self = backup
        // The deletion has kept some of the newer deduplication keys, and dropped others.
        if scope == .actor { usedKeys = nil }
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        guard case .sendFromActor(let id, let key) = operation else { return }
        turn.send(try Call(Self.self, .send(id)), to: \.jobs, of: \Program.subject, key)
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        if case .sendSleeping(_, let seconds) = operation {
            try await workflow.sleep("nap", for: .seconds(seconds))
        }
        let id = operation.id
        try await workflow.step("deliver", timeout: nil) {
            try await services.call("deliver", id)
        } commit: { (turn: inout Turn<Subject>) in
            turn.append(id, to: name)
        }
        return id
    }
}

extension Queues.Operation {
    fileprivate var id: Int {
        switch self {
        case .send(let id), .sendWithPriority(let id), .sendDelayed(let id, _), .sendFromActor(let id, _),
            .sendSleeping(let id, _), .sendDeduplicated(let id, _), .sendByWebhook(let id, _):
            id
        }
    }
}

extension Webhook<Subject> {
    static var jobs: Self {
        Webhook(
            "jobs", to: \.jobs, signature: .hmacSHA256(header: "Signature", secrets: ["secret"]),
            acceptsClients: true
        ) {
            WebhookMessage(
                try $0.decode(Call.self), key: [$0.query("key") ?? ""], eventID: $0.query("event") ?? "")
        }
    }
}
