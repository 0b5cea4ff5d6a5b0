import ApusProtocol

extension ActorError {
    /// This error as the outcome of an asynchronous action, a streaming action or an `onRequest` handler
    /// whose code has thrown it.
    ///
    /// A nested call can fail with an error which states that the request was not executed. That is false for
    /// the outer request, so the error gets a code that leaves the outcome open.
    var escapingFromAction: ActorError {
        if self == .stoppingBeforeStart { return .stopping }
        switch typedCode {
        case .nodeUnavailable, .notOwner, .nodeStarting: return thrownByAction(as: .actorMoved)
        // A nested call has the action's own deadline.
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
            the action had started and may have had effects; a nested call or its own code then threw \
            \(typedCode) ("\(message)")
            """, metadata: metadata)
        error.isThrownByAction = true
        return error
    }
}
