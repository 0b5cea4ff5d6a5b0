import ApusBase

package struct ListOwedRollbacks: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "owed-rollbacks", "GET /owed-rollbacks", "List the owed rollbacks", example: #"{"after":0}"#
    ) { .read(Self(after: try $0.integer("after") ?? 0)) }

    package struct Output: WireDocument {
        package var rollbacks: [Rollback] = []
        package var more: Bool = false
        package init() {}
    }

    package struct Rollback: WireDocument {
        package var id: UInt64 = 0
        /// The path of the operation that is not reversed. The next four properties describe that operation.
        package var operation: String = ""
        package var input: JSONValue?
        package var result: JSONValue?
        package var idempotencyKey: String?
        package var to: String?
        package var error: FailureDocument = FailureDocument()
        package var failedAt: Instant = .zero
        /// Whether `recover` can retry the rollback. It is absent in a list of messages.
        package var canRetry: Bool?
        /// True if the run retries the rollback in the background, and otherwise absent.
        package var isDeferred: Bool?
        /// Whether an operator has completed the rollback, whose commit waits until the run is resumed.
        package var isReversedByHand: Bool { error.type == "ReversedByHand" }
        /// Whether the rollback sends its request again only if `recover --repeat` names it.
        package var hasExpiredKey: Bool { error.type == "ExpiredKey" }
        package init() {}
    }

    package let after: UInt64

    package init(after: UInt64 = 0) { self.after = after }
}

/// The preview of `delete`.
package struct ReadDeletionPlan: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "deletion-plan", "GET /deletion-plan", "Describe the unfinished work that a deletion would lose"
    ) { _ in .read(Self()) }

    package struct Output: WireDocument {
        package var consequences: [String] = []
        /// The options without which the deletion is refused, or nil if it needs none.
        package var needs: Acceptance?
        package init() {}
    }

    package init() {}
}
