import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import Logging

/// Enforces a kind's rules for creating actors and for using internal actions and queues.
struct KindAdmission {
    let shard: Shard

    /// Checks that `operation` may create the actor. If the kind requires explicit creation, only
    /// `getOrCreate` with any required input may do so. A webhook event may also create the actor if the kind
    /// needs no input.
    func checkCreation(of address: ActorAddress, by operation: ActorRequest.Operation?) throws(ActorError) {
        let kind = try shard.kind(address)
        if address.kind.isUndeliveredHolder {
            guard case .message(let message, _, _)? = shard.caller, message.isReturnedToHolder else {
                throw .notFound(address)
            }
        }
        if kind.isSubAgent, isClientRequest(to: address) {
            throw ActorError(
                .forbidden, "\(address) does not exist, and only another actor can create a sub-agent")
        }
        if case .action(let name, let input)? = operation,
            !kind.createsActor(calling: name, input: input.bytes)
        {
            throw .notFound(address)
        }
        guard kind.options.creation == .explicit else { return }
        var needsInput: Bool { kind.declaration { _ in .unknown }.input != nil }
        if let operation, operation.definition == .getOrCreate {
            guard operation.input == .null, needsInput else { return }
            throw .validation("creating \(address) requires an input", field: "input")
        }
        var isWebhook = false
        if case .request(let caller)? = shard.caller { isWebhook = caller.request.isWebhookEvent }
        // A webhook uploads an event's blobs before it sends the message, so the upload may create the actor.
        if case .blob(.write(let write))? = operation, case .webhook = write.origin { isWebhook = true }
        if isWebhook, !needsInput { return }
        var error = ActorError.notFound(address)
        error.message += "; actors of this kind must be created explicitly"
        throw error
    }

    private func isClientRequest(to address: ActorAddress) -> Bool {
        guard case .request(let caller)? = shard.caller else { return false }
        return caller.request.context != nil && caller.request.target == address
    }

    /// Describes an existing actor in the response to a creation. If the actor has no input and the creation
    /// has one, the description and the log report that it is discarded.
    func describe(_ actor: LiveActor, forCreation operation: ActorRequest.Operation) -> ActorDocument {
        var document = ActorDocument(actor)
        guard case .getOrCreate(let input?) = operation, input != .null else { return document }
        guard actor.input == nil, actor.kind.takesInput else { return document }
        document.inputDiscarded = true
        shard.partitions.discardedInputThrottle.logIfDue(shard.reading.monotonic) { others in
            let suffix = others > 0 ? " (\(others) similar messages suppressed)" : ""
            shard.logger.error(
                """
                the input for \(actor.address) was discarded, because an earlier request created the actor \
                without one; give the kind `ActorOptions(creation: .explicit)`\(suffix)
                """)
        }
        return document
    }

    /// Throws unless the caller of an internal action is another actor, or uses `call-internal`. Scheduled
    /// actions skip this check.
    func checkCaller(ofInternalAction name: String, _ request: ShardRequest) throws(ActorError) {
        guard request.request.context == nil || request.isInternalCall else {
            throw ActorError(
                .forbidden, "action \"\(name)\" is internal; only schedules and other actors can call it")
        }
    }

    /// Throws unless the sender of a message to an internal queue is an actor or a webhook. No webhook may
    /// prompt a sub-agent (A84).
    func checkSender(toInternalQueue name: String, _ request: ShardRequest) throws(ActorError) {
        guard request.request.context != nil else { return }
        if request.request.isWebhookEvent, try !shard.kind(request.request.target).isSubAgent { return }
        throw ActorError(
            .forbidden, "queue \"\(name)\" is internal; clients cannot send to it")
    }
}

extension ActorRequest {
    /// Whether this request delivers a webhook event that the gateway has verified.
    var isWebhookEvent: Bool {
        guard case .send(_, _, let options) = operation else { return false }
        return options.deduplicationKey?.hasPrefix(WebhookEventKey.prefix) == true
            && context?.isWebhook == true
    }
}

extension QueuedMessage {
    var isWebhookEvent: Bool { sender.flatMap { try? RequestOrigin.decode($0) }?.client?.isWebhook == true }
}

extension RequestContext {
    fileprivate var isWebhook: Bool { name?.hasPrefix(WebhookEventKey.senderPrefix) == true }
}
