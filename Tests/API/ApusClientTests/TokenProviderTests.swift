import ApusBase
import ApusClient
import ApusGateway
import ApusProtocol
import Logging
import Synchronization
import TestSupport
import Testing

/// A verifier that accepts tokens of the form `a.b.NUMBER`. Token 2 expires after a second.
private final class NumberedTokens: JWTVerifier {
    let receivedTokens = AsyncStream<String>.makeStream()

    func verify(_ token: String, now: Timestamp) throws(ActorError) -> VerifiedJWT {
        receivedTokens.continuation.yield(token)
        let grant = AccessGrant(
            digest: [], name: "jwt:ann", scopes: .call, createdAt: now,
            expiresAt: now + .seconds(token == "a.b.2" ? 1 : 3_600))
        return VerifiedJWT(grant: grant, claims: Claims(subject: "ann"), operations: nil, key: 0)
    }

    func trusts(key: UInt64) -> Bool { true }
    func lacksKey(for token: String) -> Bool { false }
    func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void) { completion() }
}

@Suite("Token providers", .timeLimit(.minutes(2))) struct TokenProviderTests {
    @Test("The client recovers from a token provider failure and an expired token")
    func theClientOutlivesAFailedProviderAndAnExpiredToken() async throws {
        let verifier = NumberedTokens()
        let calls = Atomic(0)
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var node = GatewayConfiguration()
        try node.access.require(operatorToken: "the-token-of-the-operator")
        node.access.jwtVerifier = verifier
        let gateway = try await ClientGateway.start(
            service: FakeActorService(), host: "127.0.0.1", port: 0, configuration: node, logger: logger)
        var configuration = ClientConfiguration()
        configuration.backoffMin = .milliseconds(1)
        configuration.accessTokenProvider = {
            let number = calls.add(1, ordering: .relaxed).newValue
            guard number > 1 else { throw CancellationError() }
            return "a.b.\(number)"
        }
        let connection = ApusConnection(
            host: "127.0.0.1", port: gateway.port, configuration: configuration, logger: logger)
        let counter = try #require(ActorAddress(path: "counter/a"))
        #expect(try await connection.call(counter, "increment", Payload("1")).text == "1")
        #expect(await verifier.receivedTokens.stream.contains { $0 != "a.b.2" })
        #expect(try await connection.call(counter, "increment", Payload("1")).text == "2")
        await connection.close()
        await gateway.stop(within: .zero)
    }
}
