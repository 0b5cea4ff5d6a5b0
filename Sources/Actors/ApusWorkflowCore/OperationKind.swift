/// The kinds of operation in a run's history.
package enum OperationKind: UInt8, Sendable, CaseIterable {
    case step = 1, turn, sleep, next, loop, completion, call, send, join, race, rollback,
        checkpoint, attempt, iteration, version, items, wait, processed, pruned

    /// Whether entries of this kind are used only for replay, and are omitted when the history is displayed.
    package var isHidden: Bool {
        self == .iteration || self == .items || self == .processed || self == .pruned
    }
    /// Whether entries of this kind annotate another operation rather than being workflow operations
    /// themselves.
    var isAttachment: Bool {
        self == .completion || self == .rollback || self == .items || self == .processed || self == .pruned
    }
    /// Whether operations of this kind contain other operations.
    package var isScope: Bool { self == .loop || self == .join || self == .race || self == .attempt }

    /// Whether operations of this kind wait for a time, a message or a condition.
    var isWait: Bool { self == .sleep || self == .next || self == .wait }

    /// Whether operations of this kind change the actor or reach beyond it, and can have a rollback.
    package var hasEffect: Bool { self == .step || self == .turn || self == .call || self == .send }

    /// Whether operations of this kind wait for an event and have no external effect.
    var onlyWaits: Bool { self == .next || self == .sleep || self == .wait }
    /// Whether a replay must visit entries of this kind.
    var isVisitedByCode: Bool { !isAttachment && self != .iteration }

    /// The format version that introduced this kind.
    var firstVersion: UInt8 {
        switch self {
        case .step, .turn, .sleep, .next, .loop, .completion: 1
        case .call, .send: 3
        case .join, .race, .rollback, .checkpoint, .attempt, .iteration: 5
        case .version: 7
        case .items: 12
        case .wait: 14
        case .processed: 16
        case .pruned: 19
        }
    }
}
