import ApusBase

/// The history of a run.
package struct HistoryDocument: WireDocument {
    package var kind: String?
    package var key: [String]?
    package var entries: [EntryDocument] = []
    package var steering: [CommandDocument]?
    package init() {}
}

package struct EntryDocument: WireDocument {
    package var sequence: UInt64 = 0
    package var path: String = ""
    /// The components of `path`. Present only if a component contains a slash, which makes `path` ambiguous.
    package var segments: [String]?
    package var kind: String = ""
    package var at: Instant = .zero
    package var idempotencyKey: String?
    /// `unknown` if the step's last attempt may have taken effect but has no stored result.
    package var outcome: String?
    package var startedAt: Instant?
    package var attempts: Int?
    /// The task and the worker of a remote step's latest attempt.
    package var task: String?
    package var worker: String?
    /// The target actor of a send or call.
    package var to: String?
    /// Set if a call starts a child run at `to`.
    package var startsChild: Bool?
    /// Set on a step whose effect cannot be undone.
    package var irreversible: Bool?
    package var status: String = ""
    /// On a rollback, the `RollbackState` of the operation that it reverses. Later releases can add states.
    package var rollbackState: String?
    package var iteration: UInt64?
    /// The recorded input of a local step, or of a remote step that has not succeeded.
    package var input: JSONValue?
    package var value: JSONValue?
    package var retryAt: Instant?
    package var failure: FailureDocument?
    package var failures: [FailureDocument]?
    package var until: Instant?
    package var deadline: Instant?
    package var messages: [ReceivedMessage]?
    package var message: UInt64?
    package var branches: [Branch]?
    /// The last lines that the step's attempts have logged, and the number of earlier ones.
    package var log: [LogLine]?
    package var omittedLogLines: UInt64?
    package init() {}

    package struct LogLine: WireDocument {
        package var at: Instant = .zero
        package var attempt: UInt64 = 0
        package var level: String = ""
        package var message: String = ""
        package init() {}
    }

    package struct ReceivedMessage: WireDocument {
        package var id: UInt64 = 0
        package var queue: String = ""
        package var body: JSONValue?
        package var sender: String?
        package init() {}
    }

    /// A finished branch of a join or a race.
    package struct Branch: WireDocument {
        package var name: String = ""
        package var status: String = ""
        package var value: JSONValue?
        package var failure: FailureDocument?
        package init() {}
    }
}
