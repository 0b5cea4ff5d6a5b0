import NIOHTTP1

/// Access tokens, which must survive restarts and restores.
struct Tokens: Feature {
    enum Operation: Codable, Equatable { case create, revokeOldest, revokeUser(Int) }

    private var validTokens: [(id: String, secret: String)] = []
    private var revokedJWT: String?

    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        dice.pick([.create, .create, .revokeOldest, .revokeUser(dice.nextID())])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        if operation == .create, validTokens.count < 2 {
            validTokens.append(try await actor.world.createToken(#"{"may":["read"]}"#))
        } else if operation == .revokeOldest, !validTokens.isEmpty {
            let response = try await actor.world.send(.DELETE, "/access/\(validTokens.removeFirst().id)")
            try verify(response.isSuccess, "a token can be revoked", "\(response)")
        } else if case .revokeUser(let user) = operation {
            let response = try await actor.world.send(.DELETE, "/access/jwt:user-\(user)")
            try verify(response.isSuccess, "a user's JWTs can be revoked", "\(response)")
            revokedJWT = try Users.token(for: user)
        }
    }

    /// A token that was revoked since the backup returns only if no later backup lacks it (D313).
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        let unrevoked: Set<String> = Set(validTokens.map(\.id))
        validTokens = backup.validTokens.filter { unrevoked.contains($0.id) }
        revokedJWT = backup.revokedJWT
    }

    func check(_ actor: TestActor) async throws {
        let deadline = ContinuousClock.now + Deployment.timeout
        // Poll, because the revocation reaches other nodes asynchronously, with the partition map.
        while let revokedJWT, try await actor.world.get("/whoami", token: revokedJWT).status != 401 {
            try verify(.now < deadline, "a revoked JWT stays revoked", "")
        }
        guard let token = validTokens.first else { return }
        let response = try await actor.world.get(actor.world.actor("absent").path, token: token.secret)
        try verify(response.status == 404, "an acknowledged token stays valid", "\(response)")
    }
}
