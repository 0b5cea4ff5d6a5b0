/// A replication message: one log entry, or an acknowledgement that the log is durable up to an index.
struct Message: Equatable {
    enum Kind: UInt8 { case none, append, acknowledge }

    var kind = Kind.none
    /// Packs the receiver's node index into the low four bits and the sender's into the high four bits.
    private var route: UInt8 = 0
    var epoch: UInt8 = 0
    var index: UInt8 = 0
    /// For an append, the epoch of the preceding entry, which must match.
    var previousEpoch: UInt8 = 0
    /// The log entry that an append message carries.
    var entry = Entry(bits: 0)
    /// The ID of the sender's disk. Only acknowledgements use it.
    var store: UInt8 = 0
    /// For an append, the owner's commit index. It is set only if the rule `truncateByMatch` (R7) is
    /// disabled.
    var commit: UInt8 = 0

    init() {}

    init(_ kind: Kind, from sender: NodeIndex, to receiver: NodeIndex, epoch: UInt8, index: UInt8) {
        self.kind = kind
        self.epoch = epoch
        self.index = index
        route = sender << 4 | receiver
    }

    var receiver: NodeIndex { route & 15 }
    var sender: NodeIndex { route >> 4 }

    /// A sort key that is independent of the send order.
    fileprivate var key: UInt64 { unsafeBitCast(self, to: UInt64.self) }
}

/// The unordered messages in flight. They are stored sorted, so that equal sets have equal bytes.
struct MessageBag {
    static let capacity: UInt8 = 4
    private(set) var count: UInt64 = 0
    private var slots = (Message(), Message(), Message(), Message())

    subscript(slot: UInt8) -> Message {
        get {
            switch slot {
            case 0: slots.0
            case 1: slots.1
            case 2: slots.2
            default: slots.3
            }
        }
        set {
            switch slot {
            case 0: slots.0 = newValue
            case 1: slots.1 = newValue
            case 2: slots.2 = newValue
            default: slots.3 = newValue
            }
        }
    }

    /// Adds a message. Drops it if it is already in flight or the bag is full.
    mutating func insert(_ message: Message, limit: UInt8) {
        var slot = UInt8(count)
        guard slot < limit, !(0..<slot).contains(where: { self[$0] == message }) else { return }
        while slot > 0, self[slot - 1].key > message.key {
            self[slot] = self[slot - 1]
            slot -= 1
        }
        self[slot] = message
        count += 1
    }

    mutating func remove(_ slot: UInt8) {
        count -= 1
        for place in slot..<UInt8(count) { self[place] = self[place + 1] }
        self[UInt8(count)] = Message()
    }
}

extension Message: CustomStringConvertible {
    var description: String {
        switch kind {
        case .none: "nothing"
        case .append: "append #\(index)=\(entry) of epoch \(epoch), n\(sender) to n\(receiver)"
        case .acknowledge:
            "acknowledgement of #\(index) in epoch \(epoch) by store \(store), n\(sender) to n\(receiver)"
        }
    }
}
