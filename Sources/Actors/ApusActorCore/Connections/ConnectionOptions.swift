/// The grace period and limits for client connections to actors of one kind.
///
/// To change the defaults, declare `connectionOptions` in your actor:
///
/// ```swift
/// let connectionOptions = ConnectionOptions(gracePeriod: .minutes(5), connectionsMax: 50_000)
/// ```
public struct ConnectionOptions: Hashable, Sendable {
    /// How long a connection stays open while its client is unreachable.
    ///
    /// Use more than one minute, because browsers run the timers of a background tab only once a minute.
    public var gracePeriod: Duration
    /// The maximum number of open connections. Further clients are rejected with `connection.too_many`.
    public var connectionsMax: Int
    /// The maximum number of signals that one connection can send in a second.
    public var signalsPerSecond: Int
    /// The number of recent events that the actor stores for clients that resume their connection.
    public var replayEventsMax: Int

    /// Creates options. Each parameter sets the property of the same name.
    public init(
        gracePeriod: Duration = .seconds(120), connectionsMax: Int = 20_000, signalsPerSecond: Int = 60,
        replayEventsMax: Int = 4_096
    ) {
        self.gracePeriod = gracePeriod
        self.connectionsMax = connectionsMax
        self.signalsPerSecond = signalsPerSecond
        self.replayEventsMax = replayEventsMax
    }
}

/// The fixed connection limits, which `ConnectionOptions` cannot change.
package enum ConnectionLimits {
    package static let parametersBytesMax = 16 << 10
    package static let stateBytesMax = 8 << 10
    package static let presenceBytesMax = 1 << 10
    package static let userBytesMax = 256
    package static let tagsMax = 32
    package static let tagBytesMax = 128
    package static let reasonBytesMax = 1 << 10
    package static let signalBytesMax = 4 << 10
    package static let eventBytesMax = 512 << 10
    /// The maximum total size of the events that one actor stores for replay.
    package static let replayBytesMax = 4 << 20
    /// The maximum total size of the states, presences and tags of one actor's connections.
    package static let valueBytesMax: Int = 64 << 20
}
