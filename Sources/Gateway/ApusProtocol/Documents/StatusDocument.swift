/// The response to `GET /status`.
package struct StatusDocument: WireDocument {
    package var node: UInt64 = 0
    package var cluster: String = ""
    package var store: String = ""
    package var incarnation: UInt32 = 0
    /// The active format version. Absent before release 0.10.
    package var formatVersion: Int?
    package var partitions: Int = 0
    package var partitionsServed: Int?
    package var startedAt: Instant = .zero
    package var kinds: [String] = []
    package var actorsAwake: Int = 0
    package var timers: Int = 0
    package var records: UInt64 = 0
    package var requests: UInt64 = 0
    package var steps: UInt64 = 0
    package var wakes: UInt64 = 0
    package var creations: UInt64 = 0
    package var hibernations: UInt64 = 0
    package var runsEnded: UInt64?
    package var repliesRepeated: UInt64 = 0
    package var messagesSent: UInt64?
    package var messagesReceived: UInt64?
    package var messagesUndelivered: UInt64?
    package var answersDropped: UInt64?
    /// All messages that this node's actors sent longer ago have been delivered, and deleted from the
    /// outbox. It is only an upper bound, which each request for the status tightens. Nodes of earlier
    /// releases omit it.
    package var deliveryLagMicros: UInt64?
    package var backlogBytes: UInt64 = 0
    /// The name under which this deployment writes backups. Unlike `cluster`, it changes with a restore.
    package var timeline: String?
    /// The description of the hold, if any partition of this node is on hold after a restore.
    package var hold: String?
    package init() {}
}
