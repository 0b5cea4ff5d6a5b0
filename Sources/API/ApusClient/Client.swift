import Apus
import ApusBase
import ApusProtocol
import Logging

/// A client whose kinds, actions, queues and events are typed by a registry.
///
/// ```swift
/// let client = try Client(Shop.self, nodes: ["http://a:7420", "http://b:7420"])
/// try await client.counter("a").increment(4)
/// try await client.order("order-123").send(.init(approved: true), to: \.approval)
/// ```
///
/// The client sends each request to the node that owns the actor. If that node fails, the client resends
/// pending requests to another node, and each takes effect only once. Share one client between tasks.
@dynamicMemberLookup
public final class Client<R: Registry>: Sendable {
    /// The underlying untyped connection, which provides the status and access to other kinds.
    public let connection: ApusConnection
    private let names = RegistryTable<R>.shared

    /// Creates a client that connects to a node on its first request.
    /// - Parameters:
    ///   - registry: The registry's type. No actors run in the client.
    ///   - node: The node's URL, as `http://HOST:PORT` or `https://HOST:PORT`.
    ///   - configuration: The token, timeouts and limits.
    ///   - logger: The logger.
    /// - Throws: ``ClientConfigurationError`` if the URL or the TLS settings are invalid.
    public init(
        _ registry: R.Type = R.self, node: String = "http://127.0.0.1:7420",
        configuration: ClientConfiguration = .init(), logger: Logger = Logger(label: "apus.client")
    ) throws(ClientConfigurationError) {
        connection = try ApusConnection(nodes: [node], configuration: configuration, logger: logger)
    }

    /// Creates a client that connects to a cluster on its first request.
    /// - Parameters:
    ///   - registry: The registry's type. No actors run in the client.
    ///   - nodes: The URLs of some nodes, with the scheme `http` or `https`. The client discovers the others.
    ///   - configuration: The token, timeouts and limits.
    ///   - logger: The logger.
    /// - Throws: ``ClientConfigurationError`` if the list is empty, or a URL or the TLS settings are invalid.
    public init(
        _ registry: R.Type = R.self, nodes: [String], configuration: ClientConfiguration = .init(),
        logger: Logger = Logger(label: "apus.client")
    ) throws(ClientConfigurationError) {
        connection = try ApusConnection(nodes: nodes, configuration: configuration, logger: logger)
    }

    /// Returns a reference to the kind that a registry property declares, such as `client.counter`.
    public subscript<Definition: DurableActor>(
        dynamicMember path: KeyPath<R, Definition>
    ) -> KindReference<Definition> {
        KindReference(
            name: Result { () throws(ActorError) in try names.name(of: path) }, connection: connection)
    }

    /// Closes the connection. Pending requests fail with `ClientError.closed`.
    public func close() async { await connection.close() }
}

/// The error for an invalid node URL or invalid TLS settings.
public struct ClientConfigurationError: Error, Hashable, Sendable, CustomStringConvertible {
    public var description: String
}

/// A reference to a kind. Call it with a key to get an actor.
public struct KindReference<Definition: DurableActor>: Sendable {
    /// The kind's name, or an error if the kind is not registered.
    let name: Result<String, ActorError>
    let connection: ApusConnection

    /// Returns a reference to the actor with this key of one to eight parts. The actor need not exist.
    ///
    /// If the key is invalid, every request fails with `request.malformed`.
    public func callAsFunction(_ key: String...) -> ActorReference<Definition> {
        ActorReference(kind, ActorKey(unchecked: key), connection)
    }

    /// Returns a reference to an actor. Its key is formed by concatenating the key parts of the arguments.
    @_disfavoredOverload
    public func callAsFunction(_ key: any ActorKeyConvertible...) -> ActorReference<Definition> {
        ActorReference(kind, ActorKey(joining: key), connection)
    }

    var kind: Result<ActorKind, ActorError> {
        name.flatMap { name in
            do { return .success(try ActorKind(name)) } catch { return .failure(.badRequest("\(error)")) }
        }
    }

    /// Returns a reference to the actor with a validated key.
    public func callAsFunction(_ key: ActorKey) throws -> ActorReference<Definition> {
        ActorReference(.success(try kind.get()), key, connection)
    }
}
