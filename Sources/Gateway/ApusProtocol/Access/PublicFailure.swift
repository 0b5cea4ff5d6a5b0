import ApusBase

/// A recorded error as a caller without the `read` scope may see it (A230).
///
/// The rule is that of actions: only the text of an `ActorError` is public. When you add a way to report an
/// error, apply the rule in one of these places:
///
/// - A member of a description stays hidden unless `FollowerView` lists it. Pass it through this type there.
/// - If the message of a built-in `ActorError` quotes another error, add its code to `quotingCodes`.
package struct PublicFailure: Hashable, Sendable {
    /// The built-in errors whose messages quote a thrown error, a trap or an operator, with the public text.
    fileprivate static let quotingCodes: [ActorError.Code: String] = [
        .runFailed: "the run failed",
        .actorParked: "the actor is parked and runs no code until an operator releases it",
        .actorQuarantined: "the actor is quarantined and runs no code until an operator releases it",
    ]

    package let type: String
    package let message: String

    /// Applies the rule to a recorded error.
    /// - Parameters:
    ///   - stepErrorType: The type of the error that a `StepFailure` wraps.
    ///   - code: The code of the error, or of the wrapped error, if that is an `ActorError`.
    package init(type: String, message: String, stepErrorType: String? = nil, code: String?) {
        let causeType: String? = type == "StepFailure" ? stepErrorType : type
        if causeType == "ActorError", Self.possibleCodes(code, in: message).allSatisfy(Self.isPublic) {
            self.type = type
            self.message = message
        } else if let command = RollbackCommand(rawValue: type) {
            self.type = type
            self.message = Self.text(for: command)
        } else {
            self.type = "InternalError"
            self.message = "the run failed; reading its error needs the scope read"
        }
    }

    /// Whether every caller may read the message of an `ActorError` with this code.
    package static func isPublic(code: String) -> Bool { !quotingCodes.keys.contains { $0.name == code } }

    /// An owner of release 0.7 or earlier sends no code, so any word before a colon can be one.
    private static func possibleCodes(_ code: String?, in message: String) -> [String] {
        if let code { return [code] }
        return message.split(separator: " ").filter { $0.hasSuffix(":") }.map { String($0.dropLast()) }
    }

    /// The text that replaces the author and the reason of a command.
    private static func text(for command: RollbackCommand) -> String {
        switch command {
        case .cancel: "the run was cancelled"
        case .rewind: "the run is being rewound"
        case .restart: "the run is being restarted"
        case .recover: "the run is retrying its rollbacks"
        }
    }
}

extension ActorError {
    /// The error as a caller without the `read` scope may see it (A230).
    package var publicForm: ActorError {
        guard let text = PublicFailure.quotingCodes[typedCode] else { return self }
        guard self.is(.runFailed), let type = metadata["type"] else { return ActorError(typedCode, text) }
        let original = String(message.trimmingPrefix("\(type): "))
        let failure = PublicFailure(
            type: type, message: original, stepErrorType: metadata["stepErrorType"],
            code: metadata["errorCode"])
        if failure.message == original { return self }
        var error = ActorError(.runFailed, "\(failure.type): \(failure.message)")
        error.metadata["type"] = failure.type
        error.metadata["step"] = metadata["step"]
        return error
    }
}
