import ApusBase

/// Reads which commands can help a run. Its owner derives the answer from the plans of those commands.
package struct ReadAdvice: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "advice", nil, "Report which commands can help the run"
    ) { .read(Self(child: try $0.string("child"))) }

    package struct Output: WireDocument {
        /// Whether `recover` continues the workflow.
        package var canContinue: Bool = false
        /// Whether `recover` retries a failed rollback.
        package var canRetryRollback: Bool = false
        /// The dead-letter queues whose first message is a request that `redeliver` refuses.
        package var queuesWithFailedRequest: [String]?
        /// Whether `restart --rollback` is accepted.
        package var canRestart: Bool = false
        /// The operation to which the run can be rewound to repeat a failed deadline, or to repeat its
        /// reversed operations if that repeats less than a restart.
        package var rewindTarget: String?
        /// Whether `cancel` closes the problem of the failed run.
        package var canClose: Bool?
        /// Whether `release` is rejected because the deployed code cannot decode the state.
        package var hasUnreadableState: Bool?
        /// Whether `release` is rejected because the actor's restore has not ended.
        package var isPartlyRestored: Bool?
        /// The child runs whose results `recover` would await again.
        package var awaitedChildren: [AwaitedChild]?
        /// Whether `recover` may continue the run's closed children, or the one that the request names.
        package var permitsChildRecovery: Bool?
        /// Whether `recover` continues this closed child if its parent permits that.
        package var canContinueIfPermitted: Bool?
        /// The hash by which the actor's children recognize it, as a decimal number.
        package var identity: String?
        /// Whether a deletion would lose messages, rollbacks or other unfinished work.
        package var hasUnfinishedWork: Bool = false
        /// The path of the oldest operation in doubt.
        package var doubt: String?
        /// The path of a rollback that waits for its next attempt.
        package var retryingRollback: String?
        /// The messages that `queues skip` can skip.
        package var heldMessages: [HeldMessage] = []
        package init() {}

        /// Replaces `recover`, which would only receive the failure of a child that this run has closed.
        package mutating func excludeRecovery(awaiting child: AwaitedChild) {
            canContinue = false
            rewindTarget = child.rewindTarget
        }
    }

    package struct AwaitedChild: WireDocument {
        package var address: String = ""
        /// The operation to which the run can be rewound to start the child again.
        package var rewindTarget: String?
        package init() {}
    }

    package struct HeldMessage: WireDocument {
        package var id: UInt64 = 0
        package var queue: String = ""
        package init() {}
    }

    /// The address of a closed child that asks whether it may continue.
    package let child: String?

    package init(child: String? = nil) { self.child = child }
}
