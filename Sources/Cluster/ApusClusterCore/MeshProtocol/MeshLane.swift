/// A traffic class. Each pair of nodes has one connection per lane, so that snapshots cannot delay
/// replication, and replication cannot delay heartbeats.
package enum MeshLane: UInt8, CaseIterable, Hashable, Comparable, Sendable {
    /// Carries small, latency-sensitive messages: gossip, Raft and heartbeats.
    case control = 0
    /// Carries replication traffic and forwarded requests.
    case data = 1
    /// Snapshots and other long transfers.
    case bulk = 2

    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}
