/// What remains of a part of a run that gives no result, after its rollbacks.
struct RemainingWork {
    /// The sequence number of the first operation that may have taken effect, and has no rollback.
    var firstLasting: UInt64?
    /// Whether work stays that must not be repeated: it is final, or its rollback is owed or is not due.
    var isFinal: Bool = false
    var hasCheckpoint: Bool = false
    /// Whether the end of the part has run a rollback.
    var hasReversal: Bool = false

    var isEmpty: Bool { firstLasting == nil && !isFinal }

    /// Combines the work of concurrent branches, whose checkpoints do not cover each other.
    func beside(_ other: RemainingWork) -> RemainingWork {
        RemainingWork(
            firstLasting: [firstLasting, other.firstLasting].compactMap { $0 }.min(),
            isFinal: isFinal || other.isFinal, hasCheckpoint: hasCheckpoint || other.hasCheckpoint,
            hasReversal: hasReversal || other.hasReversal)
    }

    func followed(by later: RemainingWork) -> RemainingWork {
        var work: RemainingWork = beside(later)
        if firstLasting != nil, later.hasCheckpoint { work.isFinal = true }
        return work
    }

    /// Makes the operations before a sequence number final.
    mutating func makeFinal(before sequence: UInt64) {
        if let firstLasting, firstLasting < sequence { isFinal = true }
    }

    /// Decides the fate of the message that this work has followed (W288).
    func fateOfMessage(afterFailure hasFailed: Bool) -> PlannedMessage.Fate {
        if isFinal { return .deadLetter }
        return hasFailed || firstLasting != nil ? .retried : .returned
    }
}
