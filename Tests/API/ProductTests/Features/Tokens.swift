import NIOHTTP1

/// Access tokens, which must survive restarts and restores.
struct Tokens: Feature {
    enum Operation: Codable { case create, revokeOldest }

    private var valid: [(id: String, secret: String)] = []

    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation { dice.oneIn(3) ? .revokeOldest : .create }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        if operation == .create, valid.count < 2 {
            valid.append(try await actor.world.createToken(#"{"may":["read"]}"#))
        } else if operation == .revokeOldest, !valid.isEmpty {
            let response = try await actor.world.send(.DELETE, "/access/\(valid.removeFirst().id)")
            try verify(response.isSuccess, "a token can be revoked", "\(response)")
        }
    }

    func check(_ actor: TestActor) async throws {
        guard let token = valid.first else { return }
        let response = try await actor.world.get(actor.world.actor("absent").path, token: token.secret)
        try verify(response.status == 404, "an acknowledged token stays valid", "\(response)")
    }
}
