import ApusBase

/// An operator's decision that ends the retries of a step or a message.
package enum Settlement: Hashable, Sendable {
    /// Fails a step. `step` is its name or path, or nil for the only step that is being retried.
    case failStep(String?)
    case completeStep(String?, result: Payload?)
    /// Abandons the loop iteration that holds a message. A nil value matches every held message.
    case skipMessage(UInt64?, queue: String?)

    static let definitions: [OperationDefinition] = [
        define("fail-step", "Fail a retrying step", #"{"step":"charge"}"#) {
            .failStep(try $0.string("step"))
        },
        define("complete-step", "Complete a retrying step", #"{"step":"charge","result":1}"#) {
            try .completeStep($0.string("step"), result: $0.member("result"))
        },
        define("skip-message", "Skip the message that a consumer holds", #"{"queue":"orders","message":1}"#) {
            try .skipMessage($0.integer("message"), queue: $0.string("queue"))
        },
    ]

    var encoding: (name: String, members: JSONMembers) {
        switch self {
        case .failStep(let step): ("fail-step", ["step": step])
        case .completeStep(let step, let result):
            ("complete-step", ["step": step, "result": result?.verbatim])
        case .skipMessage(let message, let queue): ("skip-message", ["queue": queue, "message": message])
        }
    }

    var supportedOptions: Steering.Options {
        switch self {
        case .failStep, .completeStep: .preview
        case .skipMessage: [.preview, .abandon]
        }
    }

    var usualStatuses: [String] {
        switch self {
        case .failStep, .completeStep: ["retrying"]
        case .skipMessage: ["retrying", "quarantined"]
        }
    }

    private static func define(
        _ name: String, _ summary: String, _ example: String,
        _ parse: @escaping @Sendable (OperationArguments) throws -> Settlement
    ) -> OperationDefinition {
        Steering.define(
            name, summary, example, repetition: .needsIdentity, since: .v8,
            completing: { $0.settlement = try parse($1) }, { _ in .retryNow })
    }
}
