import ApusBase

/// Starts the deployment with the previous format version. `ScriptRunner` raises the version before the first
/// operation that needs a newer one.
struct Upgrades: Feature {
    enum Operation: Codable { case bootstrapWithPreviousVersion, raiseFormatVersion }

    static var targets: [String] { [ActorKeys.deployment] }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        dice.oneIn(2) ? [.bootstrapWithPreviousVersion] : []
    }
    static func randomOperation(_ dice: inout Dice) -> Operation { .raiseFormatVersion }
    static func needsCurrentFormat(_ operation: Operation) -> Bool { operation == .raiseFormatVersion }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard operation != .raiseFormatVersion else { return }
        actor.deployment.formatVersion = .oldestWritable
        try await actor.deployment.bootstrap()
    }
}
