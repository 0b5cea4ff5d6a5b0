import ApusBase

/// Starts the deployment with an older format version. `ScriptRunner` raises the version before the first
/// operation that needs a newer one.
struct Upgrades: Feature {
    enum Operation: Codable { case bootstrapWithVersion2, bootstrapWithVersion3, raiseFormatVersion }

    /// The features that need no format version above 3.
    static var featuresOfVersion3: [any Feature.Type] {
        [
            Agents.self, Approvals.self, Backups.self, Chats.self, ChildRuns.self, Connections.self,
            Expiry.self,
            IdempotencyKeys.self, Management.self, Migrations.self, Orders.self, Searches.self,
            StreamedReplies.self, Streams.self, Traces.self, Users.self,
        ]
    }

    static var targets: [String] { [ActorKeys.deployment] }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        dice.oneIn(2) ? [dice.oneIn(3) ? .bootstrapWithVersion2 : .bootstrapWithVersion3] : []
    }
    static func randomOperation(_ dice: inout Dice) -> Operation { .raiseFormatVersion }
    static func needsCurrentFormat(_ operation: Operation) -> Bool { operation == .raiseFormatVersion }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard operation != .raiseFormatVersion else { return }
        actor.deployment.formatVersion = operation == .bootstrapWithVersion2 ? .v2 : .v3
        try await actor.deployment.bootstrap()
    }
}
