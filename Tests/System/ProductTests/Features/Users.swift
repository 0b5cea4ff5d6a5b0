import Apus
import ApusCLI
import ApusCrypto
import ApusServer
import Foundation
import NIOHTTP1

/// End users with JWTs, whose requests can reach the actor through any node.
struct Users: Feature {
    enum Operation: Codable { case call(user: Int) }

    private struct Payload: Encodable {
        var sub: String
        var exp: Int
        var team: Int
        var aud: [String]?
    }

    private static let secret = String(repeating: "fedcba9876543210", count: 2)

    static var issuer: JWTIssuer {
        var issuer = JWTIssuer(.secret(secret))
        issuer.scopes = [.call, .follow]
        return issuer
    }

    static func token(for user: Int, seconds: Int = 86_400, audiences: [String]? = nil) throws -> String {
        let payload = Payload(
            sub: "user-\(user)", exp: Int(Date().timeIntervalSince1970) + seconds, team: user, aud: audiences)
        let parts = [Data(#"{"alg":"HS256","typ":"JWT"}"#.utf8), try JSONEncoder().encode(payload)]
        let signed = parts.map(base64URL).joined(separator: ".")
        let signature = HashFunction.sha256.hmac(Array(signed.utf8), key: Array(secret.utf8))
        return signed + "." + base64URL(Data(signature))
    }

    private static func base64URL(_ data: Data) -> String {
        data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing(
            "=", with: "")
    }

    static func randomOperation(_ dice: inout Dice) -> Operation { .call(user: dice.nextID()) }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard case .call(let user) = operation, actor.acceptsActions else { return }
        let token = try Self.token(for: user)
        let world = actor.world
        let call = try Call(Self.self, operation).json
        let response = try await world.send(.POST, actor.path + "/actions/perform", call, token: token)
        try verify(response.isSuccess, "a turn sees the user's subject and claims", "\(response)")
        let followed = try await world.get(actor.path, token: token)
        try verify(
            followed.body["state"] != nil && followed.body["queues"] == nil,
            "a follower sees only state and run",
            "\(followed)")
        guard let failure = followed.body["run"]?["failure"] else { return }
        let type = failure["type"]?.string ?? ""
        let message = failure["message"]?.string ?? ""
        try verify(
            ["ActorError", "StepFailure"].contains(type) || message.hasPrefix("the run "),
            "a follower sees no unexpected error's text", "\(followed)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        guard case .call(let user) = operation, turn.caller?.subject == "user-\(user)",
            turn.caller?.claims?.integer("team") == user
        else { throw ActorError("wrong_caller", turn.caller?.name ?? "none") }
    }
}
