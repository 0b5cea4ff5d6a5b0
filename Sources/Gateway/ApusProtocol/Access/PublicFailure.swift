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
    /// The failure types that represent an operator's command, with the text that replaces its reason.
    private static let commands: [String: String] = [
        "cancelled by hand": "the run was cancelled", "rewind": "the run is being rewound",
        "restart": "the run is being restarted",
    ]

    package let type: String
    package let message: String

    /// Applies the rule to a recorded error.
    /// - Parameter stepErrorType: The type of the error that a `StepFailure` wraps.
    package init(type: String, message: String, stepErrorType: String? = nil) {
        if Self.isPublic(type: type == "StepFailure" ? stepErrorType : type, message: message) {
            self.type = type
            self.message = message
        } else if let text = Self.commands[type] {
            self.type = type
            self.message = text
        } else {
            self.type = "InternalError"
            self.message = "the run failed; reading its error needs the scope read"
        }
    }

    /// Whether every caller may read the message of a recorded error.
    package static func isPublic(type: String?, message: String) -> Bool {
        // A recorded `ActorError` has no field for its code. Its message has the form `CODE: TEXT`.
        let words = message.split(separator: " ")
        return type == "ActorError" && !quotingCodes.keys.contains { words.contains("\($0.name):") }
    }
}

extension ActorError {
    /// The error as a caller without the `read` scope may see it (A230).
    package var publicForm: ActorError {
        guard let text = PublicFailure.quotingCodes[typedCode] else { return self }
        guard self.is(.runFailed), let type = metadata["type"] else { return ActorError(typedCode, text) }
        let original = String(message.trimmingPrefix("\(type): "))
        let failure = PublicFailure(type: type, message: original, stepErrorType: metadata["stepErrorType"])
        if failure.message == original { return self }
        var error = ActorError(.runFailed, "\(failure.type): \(failure.message)")
        error.metadata["type"] = failure.type
        error.metadata["step"] = metadata["step"]
        return error
    }
}
