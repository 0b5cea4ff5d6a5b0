import ApusBase

/// Reads which commands can help a run. Its owner derives the answer from the plans of those commands.
package struct ReadAdvice: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "advice", nil, "Report which commands can help the run", since: .advice
    ) { _ in .read(Self()) }

    package struct Output: WireDocument {
        /// Whether `recover` continues the workflow.
        package var canContinue: Bool = false
        /// Whether `recover` retries a failed rollback.
        package var canRetryRollback: Bool = false
        /// Whether `restart --rollback` is accepted.
        package var canRestart: Bool = false
        /// The operation to which a rolled-back run can be rewound, if that repeats less than a restart.
        package var rewindTarget: String?
        /// Whether a deletion would lose messages, rollbacks or other unfinished work.
        package var hasUnfinishedWork: Bool = false
        /// The path of a rollback that waits for its next attempt.
        package var retryingRollback: String?
        /// The messages that `queues skip` can skip.
        package var heldMessages: [HeldMessage] = []
        package init() {}
    }

    package struct HeldMessage: WireDocument {
        package var id: UInt64 = 0
        package var queue: String = ""
        package init() {}
    }

    package init() {}
}
