/// A reason why an actor needs human attention even though its run has not failed.
///
/// Each reason is an item in `ItemSpace.attention`, unless it `isDerivedFromQueues`.
package enum AttentionReason: String, CaseIterable, Sendable {
    /// The chat's most recent answer failed. Stopped answers are ignored.
    case failedAnswer
    /// A tool call awaits approval.
    case approval
    /// A dead-letter queue contains a message.
    case deadLetters
    /// The state has unread values that were set aside.
    case setAsideValues
    /// Messages that the actor sent could not be delivered.
    case undelivered
    /// A queue contains more messages than its capacity.
    case backlog
    /// A rollback has failed or was abandoned, and is not resolved.
    case owedRollback
    /// A queue has reached or exceeded its capacity, and rejects its clients.
    case fullQueue
    /// The last firing of a schedule has failed.
    case failedSchedule

    package static var names: String { allCases.map(\.rawValue).joined(separator: ", ") }

    /// The reasons that a chat reports.
    package static let chatReasons: [Self] = [.failedAnswer, .approval]
    /// The body of every attention item. It contains only a format version, because the item ID names the
    /// reason.
    package static let itemValue: [UInt8] = [1]

    package var isDerivedFromQueues: Bool { self == .deadLetters || self == .backlog || self == .fullQueue }

    package var itemID: [UInt8] { Array(rawValue.utf8) }
}
