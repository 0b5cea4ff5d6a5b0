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
    /// The state has unread values that were set aside. The item needs format version 5.
    case setAsideValues
    /// Messages that the actor sent could not be delivered. The item needs format version 6.
    case undelivered
    /// A queue contains more messages than its capacity.
    case backlog
    /// A rollback has failed or was abandoned, and is not resolved. The item needs format version 8.
    case owedRollback
    /// A queue has reached or exceeded its capacity, and rejects its clients.
    case fullQueue
    /// The last firing of a schedule has failed. The item needs format version 8.
    case failedSchedule

    package static var names: String { allCases.map(\.rawValue).joined(separator: ", ") }

    /// The reasons that a chat reports.
    package static let chatReasons: [Self] = [.failedAnswer, .approval]
    /// The body of every attention item. It contains only a format version, because the item ID names the
    /// reason.
    package static let itemValue: [UInt8] = [1]

    /// The oldest format version in which a search accepts this reason.
    package var firstVersion: FormatVersion {
        switch self {
        case .owedRollback, .fullQueue, .failedSchedule: FormatFeature.extendedAttention.firstVersion
        case .backlog: FormatFeature.pagedQueues.firstVersion
        case .undelivered: FormatFeature.undeliveredMessages.firstVersion
        default: FormatFeature.attentionFilter.firstVersion
        }
    }

    package var isDerivedFromQueues: Bool { self == .deadLetters || self == .backlog || self == .fullQueue }

    package var itemID: [UInt8] { Array(rawValue.utf8) }
}
