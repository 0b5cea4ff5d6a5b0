/// A reason why an actor needs human attention even though its run has not failed.
///
/// A chat stores each of its reasons as an item in `ItemSpace.attention`. `deadLetters` is not stored, but
/// derived from the actor's queues.
package enum AttentionReason: String, CaseIterable, Sendable {
    /// The chat's most recent answer failed. Stopped answers are ignored.
    case failedAnswer
    /// A tool call awaits approval.
    case approval
    /// A dead-letter queue contains a message.
    case deadLetters

    package static let storedReasons: [Self] = [.failedAnswer, .approval]
    /// The body of every attention item. It contains only a format version, because the item ID names the
    /// reason.
    package static let itemValue: [UInt8] = [1]

    package var itemID: [UInt8] { Array(rawValue.utf8) }
}
