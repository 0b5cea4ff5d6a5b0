/// A node's durable state.
struct Disk {
    var log = Log()
    /// The highest epoch that the node has adopted. It rejects appends from earlier epochs.
    var epoch: UInt8 = 0
    /// The disk's identity. A replacement disk has a higher number.
    var store: UInt8 = 0
    /// Incremented at each start, if the scope includes disk images.
    var incarnation: UInt8 = 0
    /// The highest commit index that the node knows. It is stored only if the rule `truncateByMatch` (R7) is
    /// disabled.
    var commit: UInt8 = 0
}

enum Role: UInt8 { case down, follower, owner }

/// One node's durable and in-memory state.
struct Replica {
    var disk = Disk()
    /// The log, including unflushed entries.
    var log = Log()
    /// The owner's record of each node's store ID and highest acknowledged log index. Followers do not use
    /// it.
    var progress = Progress()
    var role = Role.down
    var epoch: UInt8 = 0
    /// The in-sync set that the owner knows as of `revision`. `pendingAdditions` contains the additions that
    /// the owner has requested.
    var isr = NodeSet()
    var pendingAdditions = NodeSet()
    var revision: UInt8 = 0
    var commit: UInt8 = 0
    /// The length of the owner's log at the start of its epoch.
    var epochStart: UInt8 = 0
    /// Whether the node has restarted and reloaded its log from disk. If so, it must pass the log check to
    /// become the owner (R20).
    var isRecoveredFromDisk = false

    var isUp: Bool { role != .down }
    var isFlushed: Bool { log == disk.log }

    mutating func flush() { disk.log = log }

    /// Becomes a follower and clears the owner state.
    mutating func becomeFollower() {
        role = .follower
        progress = Progress()
        isr = NodeSet()
        pendingAdditions = NodeSet()
        revision = 0
        commit = 0
        epochStart = 0
    }

    mutating func crash() {
        becomeFollower()
        role = .down
        log = Log()
        epoch = 0
    }
}

/// Each node's store ID and highest acknowledged index, packed into four bits each.
struct Progress {
    private var bits: UInt32 = 0

    subscript(node: NodeIndex) -> (store: UInt8, acknowledged: UInt8) {
        get {
            let byte = UInt8(truncatingIfNeeded: bits >> (8 * UInt32(node)))
            return (byte >> 4, byte & 15)
        }
        set {
            let shift = 8 * UInt32(node)
            bits = bits & ~(0xFF << shift) | UInt32(newValue.store << 4 | newValue.acknowledged) << shift
        }
    }
}
