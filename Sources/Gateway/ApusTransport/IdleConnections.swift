import NIOCore
import Synchronization

/// The HTTP connections to one node that can carry another request. Their number never exceeds that of the
/// concurrent requests.
package final class IdleConnections: Sendable {
    /// A proxy or a firewall can drop a connection without notice, so only a recent connection is reused.
    private static let idleMax: TimeAmount = .seconds(10)

    private let idle: Mutex<[(channel: any Channel, since: NIODeadline)]> = Mutex([])

    deinit {
        for (channel, _) in idle.withLock({ $0 }) { channel.close(promise: nil) }
    }

    func add(_ channel: any Channel) { idle.withLock { $0.append((channel, .now())) } }

    /// Removes and returns the most recently used connection that is still usable.
    func take() -> (any Channel)? {
        while let (channel, since) = idle.withLock({ $0.popLast() }) {
            if channel.isActive, .now() - since < Self.idleMax { return channel }
            channel.close(promise: nil)
        }
        return nil
    }
}
