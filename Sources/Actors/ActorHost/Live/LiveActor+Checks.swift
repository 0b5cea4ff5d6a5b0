import Apus
import ClientProtocol
import MailboxCore

/// What can be said of a request before its actor does anything. An actor that is absent is made only for a
/// request that passes.
extension LiveActor {
    func check(_ operation: ActorRequest.Operation) throws(ActorError) {
        switch operation {
        case .action(let name, let input):
            try refusingMisfits { try kind.validate(input: input.bytes, of: name) }
        case .send(let queue, let body, let options): try check(body.bytes, for: queue, options)
        case .request(let queue, let body, _, let options):
            try check(body.bytes, for: queue, options, isAwaited: true)
        case .getOrCreate(let input), .create(let input):
            if let input { try refusingMisfits { try kind.validate(input: input.bytes) } }
        case .describe, .history, .previousHistory, .savedRun, .firings, .awaitRun, .destroy, .steer,
            .database:
            break
        }
    }

    /// - Parameter isAwaited: the sender waits for a reply.
    /// - Returns: the queue's rules.
    @discardableResult
    func check(
        _ body: [UInt8], for queue: String, _ options: MessageOptions, isAwaited: Bool = false
    ) throws(ActorError) -> QueueRules {
        guard let declaration = kind.queues[queue] else {
            throw .queueUnknown(queue, kind: address.kind, known: Array(kind.queues.keys))
        }
        let rules = declaration.rules
        guard body.count <= rules.messageBytesMax else {
            throw .tooLarge("the message", limit: rules.messageBytesMax)
        }
        try validate(declaration, body)
        try options.validate()
        guard !isAwaited || declaration.isCompletable else {
            throw .badRequest("queue \"\(queue)\" does not support replies; send the message without waiting")
        }
        return rules
    }

    /// Reads a message as its queue's type.
    func validate(_ queue: any QueueDeclaration, _ body: [UInt8]) throws(ActorError) {
        try refusingMisfits { try queue.validate(body: body) }
    }

    /// To decode a value is to run its type's code, which is users' code.
    func refusingMisfits(_ body: () throws -> Void) throws(ActorError) {
        do { try enter(.value, body) } catch let error as ActorError { throw error } catch {
            throw .internalError
        }
    }
}

extension ActorMessage {
    /// What a client would ask for in its place; nil if it is an answer.
    var operation: ActorRequest.Operation? {
        switch content {
        case .send(let queue, let body, let delivery):
            let options = MessageOptions(
                priority: delivery.priority, deduplicationKey: delivery.deduplicationKey)
            return .send(queue: queue, body: Payload(body), options: options)
        case .call(let action, let input): return .action(action, input: Payload(input))
        case .answer, .returned: return nil
        }
    }
}
