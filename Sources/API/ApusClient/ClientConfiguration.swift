/// The settings of a client.
public struct ClientConfiguration: Sendable {
    /// The access token, for nodes that require authentication.
    public var accessToken: String?
    /// Returns a valid token, such as the signed-in user's JWT. It replaces `accessToken`.
    ///
    /// The client calls it for each new socket, before the token expires and on `refresh()`. If it throws or
    /// a node rejects its token, the client calls it again with backoff.
    public var accessTokenProvider: (@Sendable () async throws -> String)?
    /// A PEM file with the certificate authorities to trust for `https` URLs. If `nil`, the system's trust
    /// store is used.
    public var caFile: String?
    /// The maximum number of pending requests. Further requests fail with `ClientError.tooManyRequests`.
    public var pendingMax = 10_000
    /// The number of unread events above which a reader is behind. Its subscription ends if further events of
    /// 24 MiB arrive before it catches up.
    public var bufferedEventsMax = 1024
    /// The default request timeout.
    public var timeout: Duration = .seconds(60)
    /// The first reconnection delay. It doubles up to `backoffMax`, with 50% jitter.
    public var backoffMin: Duration = .milliseconds(250)
    /// The maximum delay between attempts to reconnect. A worker waits at most one second.
    public var backoffMax: Duration = .seconds(30)
    /// The timeout of one connection attempt.
    public var connectTimeout: Duration = .seconds(10)
    /// How long a connection may receive no data before the client pings the node. If no response arrives
    /// within the same interval, the client closes the connection.
    public var heartbeat: Duration = .seconds(30)
    /// The ping interval that replaces `heartbeat` while requests are pending.
    ///
    /// The client waits for a response for the same time, or three times as long if it knows only one node.
    public var probe: Duration = .seconds(2)
    /// The maximum number of nodes to connect to. Requests for any other node are forwarded by a connected
    /// node.
    public var connectionsMax = 64
    /// The idle time after which a connection to a node is closed. One connection always stays open.
    public var idle: Duration = .seconds(60)

    /// Creates the default configuration.
    public init() {}
}
