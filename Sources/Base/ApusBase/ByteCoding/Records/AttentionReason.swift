/// A reason why an actor needs a person's attention although its run has not failed.
///
/// Each reason that a chat reports is an item in `ItemSpace.attention`. Dead letters are found in the queues.
package enum AttentionReason: String, CaseIterable, Sendable {
    /// The chat's latest answer that was not stopped has failed.
    case failedAnswer
    /// A tool call awaits approval.
    case approval
    /// A dead-letter queue contains a message.
    case deadLetters

    package static let storedReasons: [Self] = [.failedAnswer, .approval]
    /// The value of each item, which consists only of an encoding version.
    package static let itemValue: [UInt8] = [1]

    package var itemID: [UInt8] { Array(rawValue.utf8) }
}
