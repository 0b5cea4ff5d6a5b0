/// Makes all idle actors hibernate. In the reference run they stay in memory.
struct Hibernation: Feature {
    enum Operation: Codable { case hibernate }

    static let idleTimeout = Duration.milliseconds(5)
    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation { .hibernate }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        try await actor.deployment.advance(by: Self.idleTimeout * 2)
    }
}
