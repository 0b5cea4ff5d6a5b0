/// The control plane, modeled as one value that changes atomically.
struct ControlPlane {
    static let noNode: NodeIndex = 0xFF

    var epoch: UInt8 = 1
    var owner: NodeIndex = 0
    var isr = NodeSet()
    /// In-sync members whose disk has since been replaced.
    var replacedMembers = NodeSet()
    /// Incremented when the owner or the in-sync set (ISR) changes. Requests carry the expected revision.
    var revision: UInt8 = 1
    var stores = PerNode()
    var incarnations = PerNode()
    /// The pending request to add a node to the in-sync set. Removals need no such state, because the model
    /// applies them in one step.
    var addition = Addition()
    mutating func change(isr: NodeSet) {
        self.isr = isr
        replacedMembers = replacedMembers.intersection(isr)
        revision += 1
    }

    mutating func revokeGrant() {
        owner = Self.noNode
        revision += 1
    }
}

/// A request to add a node's store to the ISR, provided that the epoch and revision still match.
struct Addition {
    var isInProgress = false
    var node: NodeIndex = 0
    var store: UInt8 = 0
    var epoch: UInt8 = 0
    var revision: UInt8 = 0
}

/// Stores one byte for each of up to three nodes.
struct PerNode {
    private var first: UInt8 = 0
    private var second: UInt8 = 0
    private var third: UInt8 = 0

    subscript(node: NodeIndex) -> UInt8 {
        get { node == 0 ? first : node == 1 ? second : third }
        set {
            switch node {
            case 0: first = newValue
            case 1: second = newValue
            default: third = newValue
            }
        }
    }
}
