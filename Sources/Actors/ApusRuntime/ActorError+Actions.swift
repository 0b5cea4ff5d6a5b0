import ApusProtocol
import Foundation

extension ActorError {
    /// Creates the error for an action that has ended without an answer after a change (A11).
    /// - Parameters:
    ///   - cause: The code of the error that ended the action. A crash counts as a move.
    ///   - lastTurn: The name of the last committed turn, if it has one.
    static func actionInterrupted(
        _ subject: String, by cause: Code?, changeCount: Int, lastTurn: String? = nil
    ) -> ActorError {
        let changes: String = changeCount == 1 ? "1 change" : "\(changeCount) changes"
        let facts: [String] = [cause?.description, lastTurn.map { "last turn \"\($0)\"" }].compactMap { $0 }
        let details: String = facts.isEmpty ? "" : " (\(facts.joined(separator: ", ")))"
        var error = ActorError(
            .actionInterrupted,
            """
            \(subject) was interrupted after \(changes)\(details), and does not start again; check \
            its effects before you repeat it
            """, metadata: ["changes": String(changeCount)])
        error.metadata["cause"] = cause?.description
        error.metadata["lastTurn"] = lastTurn
        error.followsChange = true
        return error
    }

    /// The rejection of a command that would execute an action again after a change.
    /// - Parameter isCertain: False if the failure was stored without that fact.
    static func repeatRequired(_ subject: String, isCertain: Bool) -> ActorError {
        ActorError(
            .notRecoverable,
            """
            \(subject) \(isCertain ? "failed" : "may have failed") after its action had made a change; check \
            the action's effects, and pass --repeat to execute all of it again
            """)
    }

    /// The bytes from which the idempotency key of a failed one-way call was derived. A resend reuses them.
    var workID: [UInt8]? {
        get { metadata["workID"].flatMap { Data(base64Encoded: $0) }.map { Array($0) } }
        set { metadata["workID"] = newValue.map { Data($0).base64EncodedString() } }
    }

    /// Whether an action that throws this error has decided its request. The other errors report that
    /// something unexpected has prevented a decision.
    var isAnswer: Bool {
        let isUnexpected: Bool = self.is(.internalError) || self.is(.codeTrapped)
        return !isUnexpected && !self.is(.actionInterrupted) && !typedCode.isRetryable
    }

    /// Whether releases up to 0.11 could have returned this error for an action that was interrupted
    /// after a change. Later releases set `followsChange` on such errors of stored calls.
    var leavesChangesUnknown: Bool {
        guard followsChange == nil else { return false }
        return self.is(.actionTimedOut) || self.is(.internalError) || self.is(.codeTrapped) || isNodeError
    }

    /// This error as the outcome of an asynchronous action, a streaming action or an `onRequest` handler
    /// whose code has thrown it.
    ///
    /// A search or a blob request can fail with an error which states that the request was not executed. That
    /// is false for the outer request, so the error gets a code that leaves the outcome open.
    var escapingFromAction: ActorError {
        if self == .stoppingBeforeStart { return .stopping }
        switch typedCode {
        case .nodeUnavailable, .notOwner, .nodeStarting: return thrownByAction(as: .actorMoved)
        case .deadlineExceeded: return thrownByAction(as: .actionTimedOut)
        default: return self
        }
    }

    /// This error of an asynchronous action as the final response to a stored call.
    var endingStoredCall: ActorError {
        guard isNodeError, !isThrownByAction else { return self }
        return thrownByAction(as: typedCode)
    }

    var isNodeError: Bool { group == Code.actorMoved.group }

    private func thrownByAction(as code: Code) -> ActorError {
        var error = ActorError(
            code,
            """
            the action had started and may have had effects; its code then threw \
            \(typedCode) ("\(message)")
            """, metadata: metadata)
        error.isThrownByAction = true
        return error
    }
}
