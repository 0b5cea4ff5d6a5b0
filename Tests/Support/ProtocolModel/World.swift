/// One state of the model: the nodes, the control plane, the messages in flight and the acknowledged writes.
///
/// It has a fixed size and no padding, so states can be hashed by their bytes.
struct World {
    private var replicas = (Replica(), Replica(), Replica())
    var control = ControlPlane()
    /// The entries that were acknowledged to clients.
    var acknowledgedLog = Log()
    /// The index that was acknowledged with two values, or zero.
    var conflictIndex: UInt8 = 0
    /// The nodes that lost their log tail and have not restarted since.
    var damagedNodes = NodeSet()
    /// The node whose disk was rolled back to an image from the same incarnation, or `ControlPlane.noNode`.
    /// It is cleared when the node's log reaches `lostEnd` again or its disk is replaced.
    var rolledBackNode: NodeIndex = ControlPlane.noNode
    var lostEnd = LogEnd()
    var usage = ScopeUsage()
    /// The node whose disk is saved in `image`, or `ControlPlane.noNode`.
    var imageNode: NodeIndex = ControlPlane.noNode
    var image = Disk()
    var messages = MessageBag()

    /// Counts the writes, additions and faults so far, to enforce the limits in `Scope`.
    struct ScopeUsage {
        var values: UInt8 = 0
        var additions: UInt8 = 0
        var crashes: UInt8 = 0
        var wipes: UInt8 = 0
        var images: UInt8 = 0
        var lostTails: UInt8 = 0
        var journalErrors: UInt8 = 0
    }

    subscript(node: NodeIndex) -> Replica {
        get {
            switch node {
            case 0: replicas.0
            case 1: replicas.1
            default: replicas.2
            }
        }
        set {
            switch node {
            case 0: replicas.0 = newValue
            case 1: replicas.1 = newValue
            default: replicas.2 = newValue
            }
        }
    }

    /// Whether the node has the disk that the control plane believes it has.
    func hasRegisteredStore(_ node: NodeIndex) -> Bool {
        let disk = self[node].disk
        return disk.store == control.stores[node] && disk.incarnation == control.incarnations[node]
            && !damagedNodes.contains(node) && rolledBackNode != node
    }

    /// Returns whether the node is an ISR member with an intact disk.
    func hasMember(_ node: NodeIndex) -> Bool {
        control.isr.contains(node) && !control.replacedMembers.contains(node) && hasRegisteredStore(node)
    }

    /// Stops tracking a disk rollback. Call it when the rolled-back disk has caught up or was replaced.
    mutating func clearRollback() { (rolledBackNode, lostEnd) = (ControlPlane.noNode, LogEnd()) }

    /// A 64-bit hash of the state. With ten million states, about one search in 400,000 has a collision.
    var fingerprint: UInt64 {
        withUnsafeBytes(of: self) { bytes in
            var hash: UInt64 = 0x9E37_79B9_7F4A_7C15
            for word in bytes.bindMemory(to: UInt64.self) {
                hash = (hash ^ word) &* 0xBF58_476D_1CE4_E5B9
                hash ^= hash >> 29
            }
            hash = (hash ^ hash >> 32) &* 0x94D0_49BB_1331_11EB
            return hash ^ hash >> 31
        }
    }
}
