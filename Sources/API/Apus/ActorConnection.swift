import ApusActorCore
import ApusBase
import ApusProtocol

/// One client's session at an actor. It survives lost sockets, hibernation, deploys and failovers.
///
/// The value is a copy. To store changes, assign it to ``Turn/connection`` or pass it to ``Turn/update(_:)``.
///
/// ```swift
/// func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: Join) {
///     connection.tags = [parameters.team]
///     connection.presence = ConnectionPresence(name: parameters.name)
/// }
/// ```
public struct ActorConnection<Definition: DurableActor>: Identifiable, Sendable {
    private var storedRecord: ConnectionRecord
    private var changedState: Definition.PerConnectionState?
    /// Encodes `changedState`, preserving any stored JSON members that the state type does not declare.
    private var stateCoding: EvolvingValue<Definition.PerConnectionState>?
    private var changedPresence: Definition.ConnectionPresence??

    init(_ record: ConnectionRecord) { storedRecord = record }

    /// The identifier of the client's session. The client's requests carry it as `RequestContext.connection`.
    public var id: ConnectionID { storedRecord.id }

    /// The time at which the actor accepted the connection.
    public var since: Timestamp { storedRecord.connectedAt }

    /// The identifier of the user, up to 256 bytes. Presence lists all connections of a user as one entry.
    ///
    /// The initial value is the subject of the caller's JWT or the name of the caller's token. If neither
    /// exists, it is the connection's ID.
    public var user: String {
        get { storedRecord.user }
        set { storedRecord.user = newValue }
    }

    /// Up to 32 labels. Use a tag to send an event to a group of connections.
    public var tags: Set<String> {
        get { storedRecord.tags }
        set { storedRecord.tags = newValue }
    }

    /// Durable data of this connection, up to 8 KiB of JSON. Clients do not receive it.
    ///
    /// If a deploy changes the type so that the stored value cannot be decoded, the connection ends as timed
    /// out, and the client connects again. Only `onDisconnect` then reads the state as `init()`.
    public var state: Definition.PerConnectionState {
        get {
            guard changedState == nil, !storedRecord.state.isEmpty,
                let decoded = try? EvolvingValue<Definition.PerConnectionState>().decode(storedRecord.state)
            else { return changedState ?? Definition.PerConnectionState() }
            return decoded
        }
        _modify {
            var value = changedState.take() ?? loadState()
            defer { changedState = value }
            yield &value
        }
    }

    private mutating func loadState() -> Definition.PerConnectionState {
        var coding = EvolvingValue<Definition.PerConnectionState>()
        let loaded = storedRecord.state.isEmpty ? nil : try? coding.load(storedRecord.state)
        stateCoding = coding
        return loaded ?? state
    }

    /// The value that all connected clients see for this user, up to 1 KiB of JSON.
    ///
    /// A user appears in presence while any of the user's connections has a value. The latest change wins.
    public var presence: Definition.ConnectionPresence? {
        get { changedPresence ?? storedRecord.presence.flatMap(Self.decode) }
        set { changedPresence = .some(newValue) }
    }

    static func decode<Value: Decodable>(_ bytes: [UInt8]) -> Value? {
        try? PayloadCoding.decodeAcceptingNumberText(Value.self, from: bytes)
    }

    /// Returns the record to store, including any changes to `state` and `presence`.
    func updatedRecord() throws -> ConnectionRecord {
        var record = storedRecord
        if let changedState, var stateCoding {
            record.state = try stateCoding.encode(changedState, limit: ConnectionLimits.stateBytesMax)
        }
        if let changedPresence { record.presence = try changedPresence.map(PayloadCoding.encode) }
        return record
    }
}

/// A short-lived value that connected clients send to each other, such as a cursor or a typing indicator.
///
/// A signal is never stored and does not wake the actor. Clients that are unreachable or slow miss it.
///
/// ```swift
/// struct Events: Declarations { let typing = Signal<Bool>() }
/// ```
public struct Signal<Payload: Codable & Sendable>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?

    /// Declares a signal.
    /// - Parameter name: The signal's name. The default is the name of the property.
    public init(name: String? = nil) { explicitName = name }
}

protocol SignalDeclaration: NamedDeclaration {}

extension Signal: SignalDeclaration {}

/// The return type of the default `onConnect`. It indicates that the kind does not accept connections.
public struct NoConnectHandler: Sendable {
    /// Produces a compiler error that names the right result type.
    @available(*, unavailable, message: "declare `onConnect` without a result")
    public init() {}

    init(marking _: Void) {}
}

extension DurableActor where ConnectOutput == NoConnectHandler {
    /// The default implementation, which marks the kind as having no connect hook.
    public func onConnect(
        _ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: OnConnectParameters
    ) throws -> NoConnectHandler { NoConnectHandler(marking: ()) }
}

extension DurableActor where MakeMemoryOutput == NoState {
    /// Returns an empty value, for kinds that declare no memory.
    public func makeMemory() -> NoState { NoState() }
}

extension DurableActor {
    /// The default connection options.
    public var connectionOptions: ConnectionOptions {
        DefaultSetting.value(ConnectionOptions(), of: Self.self)
    }

    /// The default implementation does nothing.
    public func onDisconnect(
        _ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason
    ) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onDisconnect")
    }
}
