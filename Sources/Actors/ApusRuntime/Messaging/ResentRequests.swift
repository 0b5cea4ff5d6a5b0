import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Executes a run's `request` once, although `recover` sends it again after an error (W63).
///
/// Both calls have the same work hash, which becomes the `keyHash` of their message. A deduplication entry
/// under that hash has the message's number, and finally its reply. A resent request receives that reply,
/// awaits a message that can still produce it, or replaces the message's dead letter.
struct ResentRequests {
    let actor: LiveActor

    private var deduplication: DeduplicationPart { actor.parts.deduplication }
    private var queues: QueuePart { actor.parts.queues }

    /// Returns the key of the entry for a message. Its prefix keeps the entry until the message is answered.
    static func entryKey(forKeyHash hash: UInt64) -> RequestIdentityID {
        .key("\(RequestIdentityID.callKeyPrefix)request \(hash)")
    }

    /// Answers a request, or lets it wait, if an earlier call has sent its message.
    /// - Returns: false if the request must be performed as usual.
    func continueEarlierMessage(of request: ShardRequest) -> Bool {
        guard let work = request.resendableWork, let call = request.request.hostKey else { return false }
        do {
            let key: RequestIdentityID = Self.entryKey(forKeyHash: XXH64.hash(Array(work.utf8)))
            switch try deduplication.lookUp(key, actor) {
            case .known(.message(let number)): return try awaitOrReplace(number, for: request, call)
            case .known(.reply(let bytes)):
                let reply: Result<ActorReply, ActorError> = try ReplyRecord.decode(bytes)
                if case .success(.accepted(let number)) = reply {
                    return try awaitOrReplace(number, for: request, call)
                }
                guard case .success = reply else { return false }
                actor.whenCommitted { request.reply(reply) }
                return true
            case .known(.destroyed), .new, .expired: return false
            }
        } catch {
            request.reply(.failure(error as? ActorError ?? .internalError))
            return true
        }
    }

    private func awaitOrReplace(
        _ number: UInt64, for request: ShardRequest, _ call: RequestIdentityID
    ) throws -> Bool {
        guard !actor.hasRunEnded else { return false }
        let isNewCall: Bool = try deduplication.lookUp(call, actor) == .new
        if queues.mailbox.containsMessage(number) || actor.run.history.uncompletedMessages[number] != nil {
            if isNewCall {
                // If the message fails during a failover, the repeated call must not replace it.
                let failure = ActorError(.messageUnanswered, "the message failed again")
                actor.record(deduplication.storeOutcome(call, .result(.failure(failure)), actor)) {}
            }
            actor.wait(for: number, nil, request)
            return true
        }
        guard isNewCall else { return false }
        let letters: [UInt64] = queues.mailbox.movedMessages.filter { $0.origin == number }.map(\.number)
        guard !letters.isEmpty else { return false }
        queues.remove(numbers: Set(letters))
        actor.record(letters.map(TurnOperation.deleteMessage)) {}
        return false
    }
}

extension ShardRequest {
    /// Identifies a run's `request` in every call that sends it. Nil if it has a deduplication key, which
    /// serves the same purpose.
    var resendableWork: String? {
        guard isStoredCall, let workID, case .request(_, _, _, let options) = request.operation,
            options.deduplicationKey == nil
        else { return nil }
        return "\0work \(workID)"
    }
}
