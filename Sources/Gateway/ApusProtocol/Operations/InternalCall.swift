import ApusBase

/// An operator's call of an action that clients cannot call. The audit log records its reason.
package struct InternalCall: Hashable, Sendable {
    package static let reasonBytesMax: Int = 512

    package static let definition: OperationDefinition = .init(
        "call-internal", "POST /call-internal", "Call an internal action as an operator",
        example: #"{"action":"add","input":1,"reason":"ticket 812"}"#, scope: .operate, activation: .wakes,
        repetition: .needsIdentity, needsCode: true, label: "call-internal", since: .internalCalls
    ) { arguments in
        let action: String = try arguments.name("action", of: "one of the actor's actions")
        guard !action.hasPrefix("apus:") else {
            throw ActorError.validation("\"action\" must not be a built-in operation", field: "action")
        }
        let reason: String = try arguments.string("reason") ?? ""
        guard reason.contains(where: { !$0.isWhitespace }), reason.utf8.count <= reasonBytesMax else {
            throw ActorError.validation(
                "\"reason\" must be a text of 1 to \(reasonBytesMax) bytes", field: "reason")
        }
        let input: Payload = try arguments.member("input") ?? .null
        return .callInternal(InternalCall(action: action, input: input, reason: reason))
    }

    package let action: String
    package let input: Payload
    package let reason: String

    package init(action: String, input: Payload, reason: String) {
        self.action = action
        self.input = input
        self.reason = reason
    }

    package var document: Payload { .object(["action": action, "input": input.verbatim, "reason": reason]) }
}
