/// The state of a client's connection to a node or cluster.
public enum ConnectionStatus: Hashable, Sendable {
    /// The client has not started to connect.
    case idle
    case connecting
    case connected
    /// The connection was lost. The client reconnects after a delay.
    case disconnected
    /// The client was closed and does not reconnect.
    case closed
}
