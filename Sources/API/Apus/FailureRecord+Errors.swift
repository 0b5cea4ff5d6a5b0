import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Foundation

extension FailureRecord {
    private static let messageBytesMax: Int = 4_096
    private static let descriptionBytesMax: Int = 1_024

    /// The storable form of an error: its type, its truncated message, and its value if it is `Codable`.
    package init(describing error: any Error) {
        switch error {
        case let failure as StepFailure:
            self.init(type: "StepFailure", message: failure.description.prefix(bytes: Self.messageBytesMax))
        case let error as UnstorableResult: self.init(type: Self.unstorableResult, message: error.description)
        case let failure as WorkerFailure: self = failure.record
        case var error as ActorError:
            let value = Self.value(of: error)
            error.message = error.message.prefix(bytes: Self.messageBytesMax)
            self.init(
                type: "ActorError",
                message: "\(error.code): \(error.message)".prefix(bytes: 2 * Self.messageBytesMax),
                value: value ?? Self.value(of: error))
        default:
            let summary = (error as? any SummarizedError).map(ErrorSummary.init)
            let storable: (any Codable)? = summary ?? error as? any Codable
            self.init(
                type: Self.typeName(of: error), message: "\(error)".prefix(bytes: Self.messageBytesMax),
                value: storable.flatMap { Self.value(of: $0) })
        }
    }

    /// Qualifies the name of a program's own `ActorError`, because its text is not meant for callers.
    package static func typeName(of error: any Error) -> String {
        let type: any Error.Type = Swift.type(of: error)
        let isNamesake: Bool = "\(type)" == "ActorError" && !(error is ActorError)
        return isNamesake ? String(reflecting: type) : "\(type)"
    }

    /// Like `init(describing:)`, but also keeps the value of a wrapped error, and the error's description
    /// unless the message contains it.
    package init(withDescriptionOf error: any Error) {
        self.init(describing: error)
        if value == nil { value = error.recordedCauses?.first }
        let description: String? =
            switch error {
            case let failure as StepFailure: failure.causeDescription
            case let failure as BranchesFailed: failure.causeDescription
            default: (error as? any LocalizedError)?.errorDescription
            }
        guard let text = description?.prefix(bytes: Self.descriptionBytesMax), !text.isEmpty else { return }
        if !message.contains(text) { errorDescription = text }
    }

    private static func value<Value: Codable>(of error: Value) -> ErrorValue? {
        guard let json = try? PayloadCoding.encode(error), json.count <= ErrorValue.bytesMax else {
            return nil
        }
        return ErrorValue(type: String(reflecting: Value.self), json: json)
    }
}
