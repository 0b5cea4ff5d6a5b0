import Apus
import ApusBase
import ApusCLI
import ApusExecutor
import ApusProtocol
import ApusRuntime
import NIOHTTP1

/// An actor of a kind with a retention policy.
struct Ticket: DurableActor {
    static let period = Duration.seconds(160)

    struct Actions: Declarations { let read = Query<Bool> { _ in true } }

    let retention = RetentionPolicy(completed: period)

    func run(_ workflow: inout Workflow<Self>) async throws { _ = try await workflow.step("work") { 1 } }
}

/// Actor expiry, exemption from retention, and `apus actors delete`.
struct Expiry: Feature {
    enum Operation: Codable { case use, keep, unkeep, delete, previewDelete, wait }

    private static let path = "/actors/ticket/t"
    /// How long a ticket may outlive its retention period. After a crash, its last-use time is approximate,
    /// and the partition's new owner delays deletions.
    private static let tolerance = Ticket.period / 16 + .seconds(60)

    /// The start of the retention period; nil if the ticket does not exist.
    private var lastUse: Timestamp?
    private var isKept = false
    /// Whether the script has used this feature on this target.
    private var isInUse = false

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { [.wait] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        dice.pick([.use, .use, .use, .use, .keep, .unkeep, .delete, .previewDelete, .wait])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        let deployment = actor.deployment
        let now = deployment.clock.reading().wall
        isInUse = true
        switch operation {
        case .use:
            let response = try await world.send(.POST, "\(Self.path)/actions/read")
            try verify(response.isSuccess, "a query creates or uses an actor", "\(response)")
            lastUse = now
        case .keep, .unkeep:
            // Create the ticket first, so that the response does not depend on exactly when it expires.
            try await perform(.use, on: actor)
            let response = try await world.send(.POST, "\(Self.path)/\(operation)", "{}")
            try verify(
                response.didChange == (isKept != (operation == .keep)), "keep is idempotent", "\(response)")
            isKept = operation == .keep
        case .delete, .previewDelete:
            let confirmation = operation == .delete ? ["--yes"] : ["--yes", "--preview"]
            try await world.runCLI(
                ["actors", "delete", "--kind", "ticket"] + confirmation, port: deployment.ports[0])
            if operation == .delete, !isKept { lastUse = nil }
        case .wait:
            guard lastUse != nil else { return }
            try await deployment.advance(by: Ticket.period + Self.tolerance)
            let response = try await world.get(Self.path)
            try verify(response.isSuccess == isKept, "an actor expires unless it is kept", "\(response)")
        }
    }

    mutating func check(_ actor: TestActor) async throws {
        guard isInUse else { return }
        let response = try await actor.world.get(Self.path)
        guard let lastUse else {
            return try verify(response.status == 404, "a deleted actor stays deleted", "\(response)")
        }
        guard response.status == 404 else {
            try checkDescribedExpiry(response.body, lastUse: lastUse)
            let isMarked = response.body["kept"]?.boolean == true
            return try verify(isMarked == isKept, "the exemption is durable", "\(response)")
        }
        let idle = actor.deployment.clock.reading().wall.since(lastUse)
        try verify(!isKept && idle >= Ticket.period, "no actor expires early", "idle for \(idle)")
        self.lastUse = nil
    }

    private func checkDescribedExpiry(_ description: JSONValue, lastUse: Timestamp) throws {
        guard description["run"]?["status"]?.string == "completed" else { return }
        let reason = description["expiryPreventedBy"]?.string
        try verify(
            reason == (isKept ? "kept" : nil), "a description names what prevents expiry", "\(description)")
        guard !isKept else { return }
        let expiry = description["expiresAt"]?.string.flatMap { Instant($0) } ?? .zero
        // Descriptions round times down to milliseconds.
        let earliest = lastUse + (Ticket.period - .milliseconds(1))
        try verify(expiry.micros > earliest.rawValue, "a described expiry is not early", "\(description)")
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        self = backup
        // Restoring a deployment restarts every retention period.
        if lastUse != nil { lastUse = actor.deployment.clock.reading().wall }
    }
}
