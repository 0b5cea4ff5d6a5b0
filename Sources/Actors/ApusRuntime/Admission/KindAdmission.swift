import Apus
import ApusActorCore
import ApusBase
import ApusProtocol

/// Enforces a kind's rules for creating actors and for calling internal actions.
struct KindAdmission {
    let shard: Shard

    /// Checks that `operation` may create the actor. If the kind requires explicit creation, only
    /// `getOrCreate` with any required input may do so. A webhook event may also create the actor if the kind
    /// needs no input.
    func checkCreation(of address: ActorAddress, by operation: ActorRequest.Operation?) throws(ActorError) {
        let kind = try shard.kind(address)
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

    /// Throws unless the caller of an internal action is another actor. Scheduled actions skip this check.
    func checkCaller(ofInternalAction name: String, _ request: ShardRequest) throws(ActorError) {
        guard request.request.context == nil else {
            throw ActorError(
                .forbidden, "action \"\(name)\" is internal; only schedules and other actors can call it")
        }
        // Before format version 3, a client request forwarded by another node has no context and looks like a
        // call from an actor. Until the upgrade, accept only calls from `StoredCalls`.
        guard request.isStoredCall || shard.store.formatVersion >= .v3 else {
            throw .upgradePending("calling an internal action", needs: .v3)
        }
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
