import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol

/// The result of checking a request's idempotency key against the keys that the actor has stored.
enum IdempotencyKeyCheck {
    /// The key is unknown, or the request is a retry of the request that used it.
    case accepted
    /// A different request used the key, but the key's retention period has passed.
    case expired
    /// A different request or a different caller used the key.
    case reused

    init(_ request: ActorRequest, against memory: DeduplicationCore, at time: Timestamp) {
        guard let key = request.clientKey, let entry = memory.entry(for: key), !request.isRetry(of: entry)
        else {
            self = .accepted
            return
        }
        self = entry.isExpired(at: time.rawValue) ? .expired : .reused
    }
}

extension ActorRequest {
    /// The idempotency key that a client chose. The host's own keys, for scheduled actions and for calls
    /// between actors, begin with a zero byte, which an HTTP header cannot contain.
    var clientKey: RequestIdentityID? {
        guard case .key(let key) = identity, key.utf8.first != 0 else { return nil }
        return .key(key)
    }

    /// The key of a scheduled action or of a call between actors.
    var hostKey: RequestIdentityID? {
        guard case .key(let key) = identity, key.utf8.first == 0 else { return nil }
        return .key(key)
    }

    /// A digest of the request's operation, input and caller. It excludes timeouts, which may differ in a
    /// retry.
    func fingerprint(numbers: RequestFingerprint.NumberForm) -> RequestFingerprint {
        let names: [String] =
            switch operation {
            case .getOrCreate: ["get-or-create"]
            case .create: ["create"]
            case .action(let name, _): ["action", name]
            case .send(let queue, _, let options): ["send", queue] + options.fingerprintFields
            case .request(let queue, _, _, let options): ["request", queue] + options.fingerprintFields
            // The body need not be JSON, so it is compared byte for byte.
            case .http(let request):
                ["http", request.method, request.target, String(XXH64.hash(request.body))]
            case .steer(let steering): ["manage", steering.name]
            case .connection(let request): ["connection", request.command.rawValue]
            case .database(let request): ["database", request.command.rawValue]
            default: [operation.definition.name]
            }
        var input = operation.input
        if case .steer(var steering) = operation {
            // Leave the command's precondition out of the fingerprint, because a retried bulk command
            // recomputes it and may get a different value.
            steering.condition = CommandCondition()
            input = steering.document
        }
        return RequestFingerprint(names: names, json: input.bytes, caller: caller, numbers: numbers)
    }

    /// Whether this request repeats the one with the given fingerprint, whose number form is not stored.
    func repeats(_ first: RequestFingerprint) -> Bool {
        RequestFingerprint.NumberForm.allCases.contains { first.matches(fingerprint(numbers: $0)) }
    }

    fileprivate func isRetry(of entry: DeduplicationCore.Entry) -> Bool {
        if let first = entry.fingerprint { return repeats(first) }
        // Entries from before format version 3 have no fingerprint, so check that the stored outcome is
        // possible for this operation.
        switch entry.outcome {
        case .message: return operation.canReturn(.timedOut)
        case .reply(let bytes):
            guard case .success(let reply)? = try? ReplyRecord.decode(bytes) else { return true }
            return operation.canReturn(reply)
        case .destroyed, nil: return true
        }
    }
}

extension ActorRequest.Operation {
    fileprivate func canReturn(_ reply: ActorReply) -> Bool {
        switch (self, reply) {
        case (.getOrCreate, .created), (.create, .created), (.send, .accepted), (.destroy, .destroyed),
            (.request, .completed), (.request, .timedOut), (.action, .output), (.steer, .output),
            (.database, .output):
            true
        default: false
        }
    }
}

extension MessageOptions {
    fileprivate var fingerprintFields: [String] {
        [String(delayMillis), String(priority), deduplicationKey ?? ""]
    }
}
