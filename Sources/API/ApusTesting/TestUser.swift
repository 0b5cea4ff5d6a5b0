import Apus
import ApusClient
import ApusGateway
import ApusProtocol
import Logging

/// A signed-in user with one client, like one browser tab. The test can interrupt its network.
///
/// ```swift
/// let ada = try await node.user("ada")
/// let room = try await ada.client.room("lobby").openConnection()
/// ada.goOffline()
/// try await node.advance(by: .minutes(3))
/// ```
///
/// The node treats the user as the subject of a JWT with the scopes `call`, `follow` and `cancel`, so it
/// calls `authorize` and `authorizeSearch`.
public final class TestUser<R: Registry>: Sendable {
    /// The user's client, which has its own session.
    public let client: Client<R>
    private let link: UserLink
    /// Keeps the node running while the test uses only this user.
    private let lifetime: NodeLifetime

    init(
        _ claims: Claims, of service: any ActorService & ActorSearching, access: UserAccess,
        lifetime: NodeLifetime
    ) async throws {
        let logger = Logger.forTests(nil)
        let policy: AccessPolicy = try access.policy(for: claims)
        self.lifetime = lifetime
        link = UserLink(to: service) { access.outdatedError(of: policy, for: $0.name) }
        var server = GatewayConfiguration()
        server.access = policy
        server.threadCount = 1
        let gateway = try await ClientGateway.start(
            service: link, host: "127.0.0.1", port: 0, configuration: server, logger: logger)
        var configuration = ClientConfiguration()
        configuration.accessToken = "test.user.token"
        client = try Client(
            R.self, node: "http://127.0.0.1:\(gateway.port)", configuration: configuration, logger: logger)
        lifetime.add { [client] in
            await client.close()
            await gateway.stop(within: .zero)
        }
    }

    /// Makes the client unreachable. The grace periods of its connections start, and new requests wait.
    public func goOffline() { link.setOnline(false) }

    /// Resumes the client's connections, and sends the requests that were made while it was offline.
    public func goOnline() { link.setOnline(true) }
}

extension TestNode {
    /// Creates a client for a user. Call it twice with one subject to simulate two tabs.
    ///
    /// The client stays open until you close it or the node stops.
    /// - Parameters:
    ///   - subject: The value of `turn.caller?.subject`.
    ///   - claims: A JSON object with further claims.
    public func user(_ subject: String, claims: String = "{}") async throws -> TestUser<R> {
        try await TestUser(
            Claims(subject: subject, json: claims), of: restartableHost, access: restartableHost.access,
            lifetime: lifetime)
    }
}

extension TestCluster {
    /// Creates a client for a user. Call it twice with one subject to simulate two tabs.
    ///
    /// The client stays open until you close it or the node stops.
    /// - Parameters:
    ///   - subject: The value of `turn.caller?.subject`.
    ///   - claims: A JSON object with further claims.
    public func user(_ subject: String, claims: String = "{}") async throws -> TestUser<R> {
        try await TestUser(
            Claims(subject: subject, json: claims), of: hosts, access: access, lifetime: lifetime)
    }
}
