import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Encodes each built-in operation as the call of a reserved action, in messages and in histories.
extension ActorMessage.Content {
    private enum ReservedAction {
        static let create: String = OperationDefinition.getOrCreate.action
        static let destroy: String = OperationDefinition.destroy.action
        static let awaitRun: String = OperationDefinition.awaitRun.action
        static let cancelRun: String = Steering.cancel.action
        static let limit: String = "apus:limit"
        static let limitFlow: String = "apus:limit-flow"
        static let finishResend: String = "apus:finish-resend"
        /// The queue's name follows this prefix.
        static let requestPrefix: String = "apus:request:"
        /// `DELAY/PRIORITY/KEY/QUEUE` follows this prefix.
        static let requestWithOptionsPrefix: String = "apus:request-with:"
    }

    /// Decodes a stored call. A reserved action with an invalid input remains a `call`, which no actor
    /// declares.
    package init(storedCall call: SentMessage.Request) {
        let operation: Self? = call.name.utf8.starts(with: "apus:".utf8) ? Self.operation(in: call) : nil
        self = operation ?? .call(action: call.name, input: call.argument)
    }

    private static func operation(in call: SentMessage.Request) -> Self? {
        let input: [UInt8] = call.argument
        switch call.name {
        case ReservedAction.create: return .create(input: input)
        case ReservedAction.destroy: return .destroy
        case ReservedAction.cancelRun: return .cancelRun(command: input)
        case ReservedAction.limit: return .limit(message: input, usesLimitFlow: false)
        case ReservedAction.limitFlow: return .limit(message: input, usesLimitFlow: true)
        case ReservedAction.finishResend:
            return (try? TurnOperation.itemNumber(input)).map { .finishResend(endNumber: $0) }
        case ReservedAction.awaitRun:
            // A withdrawal is stored as a wait whose input is the negative number of the withdrawn call.
            let text = String(decoding: input, as: UTF8.self)
            if text.hasPrefix("-"), let number = UInt64(text.dropFirst()) {
                return .withdrawWait(call: number)
            }
            return .awaitRun(timeoutMillis: UInt64(text))
        case ChildCall.action:
            guard let child = try? ChildCall.decode(input) else { return nil }
            return child.request.input == nil ? .endChild(child) : .startChild(child)
        default: return request(named: call.name, body: input)
        }
    }

    private static func request(named action: String, body: [UInt8]) -> Self? {
        if action.hasPrefix(ReservedAction.requestPrefix) {
            let queue = String(action.dropFirst(ReservedAction.requestPrefix.count))
            return .request(queue: queue, body: body, MessageOptions())
        }
        guard action.hasPrefix(ReservedAction.requestWithOptionsPrefix) else { return nil }
        let parts: [Substring] = action.dropFirst(ReservedAction.requestWithOptionsPrefix.count).split(
            separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 4, let millis = UInt64(parts[0]), let priority = UInt8(parts[1]) else {
            return nil
        }
        let key: String? = parts[2].isEmpty ? nil : parts[2].percentDecoded
        let options = MessageOptions(delayMillis: millis, priority: priority, deduplicationKey: key)
        return .request(queue: String(parts[3]), body: body, options)
    }

    /// The action name and the input that represent a call in storage. Nil for a send or a response.
    package var storedCall: SentMessage.Request? {
        typealias Call = SentMessage.Request
        switch self {
        case .send, .answer, .returned: return nil
        case .call(let action, let input): return Call(name: action, argument: input)
        case .request(let queue, let body, let options):
            return Call(name: Self.requestPrefix(for: options) + queue, argument: body)
        case .create(let input): return Call(name: ReservedAction.create, argument: input)
        case .destroy: return Call(name: ReservedAction.destroy, argument: Payload.null.bytes)
        case .startChild(let child), .endChild(let child):
            return Call(name: ChildCall.action, argument: child.encoded())
        case .cancelRun(let command): return Call(name: ReservedAction.cancelRun, argument: command)
        case .awaitRun(let timeout):
            let input: [UInt8] = timeout.map { Array(String($0).utf8) } ?? Payload.null.bytes
            return Call(name: ReservedAction.awaitRun, argument: input)
        case .withdrawWait(let number):
            return Call(name: ReservedAction.awaitRun, argument: Array("-\(number)".utf8))
        case .limit(let message, let usesLimitFlow):
            let action: String = usesLimitFlow ? ReservedAction.limitFlow : ReservedAction.limit
            return Call(name: action, argument: message)
        case .finishResend(let endNumber):
            return Call(name: ReservedAction.finishResend, argument: TurnOperation.itemID(endNumber))
        }
    }

    private static func requestPrefix(for options: MessageOptions) -> String {
        guard options != MessageOptions() else { return ReservedAction.requestPrefix }
        let key: String = ActorKey.percentEncoded(options.deduplicationKey ?? "")
        return "\(ReservedAction.requestWithOptionsPrefix)\(options.delayMillis)/\(options.priority)/\(key)/"
    }
}

extension SentMessage {
    /// The call that the history has recorded, if any. Do not use it for the entry of a `send`.
    package var recordedCall: ActorMessage.Content? { request.map(ActorMessage.Content.init(storedCall:)) }

    /// Whether the recorded call ends a child run.
    package var endsChild: Bool { if case .endChild = recordedCall { true } else { false } }
}
