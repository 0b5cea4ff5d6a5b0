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
/// Actors see the user as the subject of a JWT. `authorize` is not called.
public final class TestUser<R: Registry>: Sendable {
    /// The user's client, which has its own session.
    public let client: Client<R>
    private let link: UserLink
    private let gateway: ClientGateway

    init(_ claims: Claims, of service: any ActorService) async throws {
        let logger = Logger.forTests(nil)
        link = UserLink(claims, to: service)
        gateway = try await ClientGateway.start(service: link, host: "127.0.0.1", port: 0, logger: logger)
        client = try Client(R.self, node: "http://127.0.0.1:\(gateway.port)", logger: logger)
    }

    deinit {
        Task { [client, gateway] in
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
    /// The client is closed when the test releases the result.
    /// - Parameters:
    ///   - subject: The value of `turn.caller?.subject`.
    ///   - claims: A JSON object with further claims.
    public func user(_ subject: String, claims: String = "{}") async throws -> TestUser<R> {
        try await TestUser(Claims(subject: subject, json: claims), of: restartableHost)
    }
}

extension TestCluster {
    /// Creates a client for a user. Call it twice with one subject to simulate two tabs.
    ///
    /// The client is closed when the test releases the result.
    /// - Parameters:
    ///   - subject: The value of `turn.caller?.subject`.
    ///   - claims: A JSON object with further claims.
    public func user(_ subject: String, claims: String = "{}") async throws -> TestUser<R> {
        try await TestUser(Claims(subject: subject, json: claims), of: hosts)
    }
}
