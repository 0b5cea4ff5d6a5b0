import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import Logging

/// Dispatches client requests and messages from other actors to the `ActorPart` that handles them.
extension LiveActor {
    func perform(_ request: ShardRequest) {
        // Queue the request if a turn is running, such as a large migration started by activation.
        let mustWait = turnSite != nil || run.deferTurnIfReplaying()
        if mustWait { return slot.queue.putBack(request) }
        touch()
        let isUse: Bool = request.request.operation.renewsRetention && !request.isDeclaredFiring
        if isUse { parts.retention.markUsed(self) }
        if ResentRequests(actor: self).continueEarlierMessage(of: request) { return }
        if replyIfDuplicate(request) { return }
        do {
            try Destruction(actor: self).admit(request.request.operation)
            // A rejection would tell a duplicate that its running action has had no effect.
            let joinsAction: Bool = parts.runningRequest(withKeyOf: request.request) != nil
            if !joinsAction { try DiskAdmission(shard: shard).check(request, to: kind) }
        } catch {
            return request.reply(.failure(error))
        }
        if let refusal = lifecycle.rejection, request.needsCode {
            return rejectParked(request, refusal)
        }
        if let sender = request.sender { run.add(caller: sender) }
        switch request.request.operation {
        case .action(let name, let input) where kind.streamActions.contains(name):
            parts.streaming.start(name, input, request, self)
        case .http: parts.streaming.start("onRequest", .null, request, self)
        case .action(let name, let input): parts.actions.perform(name, input, request, self)
        case .send(let queue, let body, let options):
            parts.queues.intake.send(body, to: queue, options, waits: false, nil, request, self)
        case .request(let queue, let body, let timeout, let options):
            parts.queues.intake.send(body, to: queue, options, waits: true, timeout, request, self)
        case .destroy:
            guard admitsDeletion(request, CommandCondition()) else { return }
            parts.actions.respond(to: request, .hook("onDestroy"), self) { now in
                (.destroyed, try destroyInstance(for: request, at: now))
            }
        case .delete(let condition):
            // Check again, because `onWake` may have just exempted the actor from retention.
            if condition.skipsKept, (try? parts.retention.isExempt(self)) != false {
                return replyToRead(request, with: .success(.output(SteeringOutcome.kept.document)))
            }
            guard admitsDeletion(request, condition) else { return }
            let detail = DescribedActor.live(self).deletionDetail
            let reply = ActorReply.output(SteeringOutcome(changed: true, detail: detail).document)
            parts.actions.respond(to: request, .hook("onDestroy"), self) { now in
                (reply, try destroyInstance(for: request, at: now))
            }
        case .database(let use):
            let replacement: DatabaseReplacement? = use.command == .replace ? .init(of: self) : nil
            parts.database.perform(use, about: .init(self, for: use), request, self, replacement: replacement)
        case .blob(let use): BlobService.perform(use, request, self)
        case .connection(let use): parts.connections?.perform(use, request, self)
        // The shard handles all other operations itself.
        default: request.reply(.failure(.internalError))
        }
    }

    /// Refuses a client's deletion that would discard a rollback. Another actor's deletion waits instead.
    private func admitsDeletion(_ request: ShardRequest, _ condition: CommandCondition) -> Bool {
        if request.isStoredCall { return true }
        do {
            try DescribedActor.live(self).checkDeletion(
                accepting: condition.options, includesKept: !condition.skipsKept)
            return true
        } catch {
            replyToRead(request, with: .failure(error))
            return false
        }
    }

    private func destroyInstance(for request: ShardRequest, at now: Timestamp) throws -> TurnEffects {
        if instance is ParkedInstance { logger.warning("\(address) is \(ParkedInstance.deletionDetail)") }
        var effects: TurnEffects = try instance.destroy(now: now, caller: request.request.context)
        effects.isDeletedByClient = !request.isStoredCall
        return effects
    }

    /// Rejects a request because the actor is parked, which disables its user code. If possible, a call from
    /// another actor is instead suspended until the actor can run again.
    func rejectParked(_ request: ShardRequest, _ rejection: ActorError) {
        if !partition.calls.suspend(request) { shard.replyToRead(request, with: .failure(rejection)) }
    }

    /// Replies to a request to create an actor that already exists.
    func replyToCreation(_ request: ShardRequest, mustBeNew: Bool) throws {
        parts.retention.markUsed(self)
        let running = parts.runningRequest(withKeyOf: request.request)
        let keyCheck = try parts.deduplication.checkKey(of: request.request, running: running, self)
        if keyCheck == .reused {
            return replyToRead(request, with: .failure(.idempotencyKeyReused))
        }
        // The outcome under an expired key belongs to another request.
        let identity: RequestIdentity? = keyCheck == .expired ? nil : request.request.identity
        let earlier = try identity.map {
            try parts.deduplication.lookUp($0.identityInActor, self)
        }
        // The request was addressed to a previous actor with this key.
        if earlier == .known(.destroyed) { return request.reply(.failure(.destroyed(address))) }
        let isCreator = earlier == .known(.reply(ReplyRecord.creationReply))
        if !isCreator { try Destruction(actor: self).admit(request.request.operation) }
        guard isCreator || !mustBeNew else {
            return replyToRead(
                request, with: .failure(ActorError(.duplicateKey, "actor \(address) already exists")))
        }
        if !isCreator, startsWithOtherInput(request) {
            return replyToRead(request, with: .failure(.startedWithOtherInput(address)))
        }
        let document = KindAdmission(shard: shard).describe(self, forCreation: request.request.operation)
        replyToRead(request, with: .success(.created(isCreator, Payload(encoding: document))))
    }

    /// Whether a run's `start` has an input that this actor was not created with.
    private func startsWithOtherInput(_ request: ShardRequest) -> Bool {
        guard request.isStoredCall, !request.isOneWay,
            case .getOrCreate(let wanted?) = request.request.operation, wanted.bytes != input
        else { return false }
        guard let input, !isQuarantined else { return true }
        return !runUserCode(.value) { kind.isSameInput(wanted.bytes, as: input) }
    }

    /// Handles a duplicate request. Returns false if the request is new.
    func replyIfDuplicate(_ request: ShardRequest) -> Bool {
        guard request.request.identityInActor != nil else { return false }
        do { try parts.actions.outcomes.convertStoredTurns(for: request.request, self) } catch {
            request.reply(.failure(error))
            return true
        }
        let running = parts.runningRequest(withKeyOf: request.request)
        switch parts.deduplication.replyIfDuplicate(request, running: running, self) {
        case .new:
            // A run can wait for longer than a key lasts, and its request is repeated after each failover.
            guard request.isStoredCall,
                let message = parts.deduplication.unansweredMessage(withKeyOf: request.request),
                parts.queues.mailbox.containsMessage(message)
                    || run.history.uncompletedMessages[message] != nil
            else { return false }
            wait(for: message, nil, request)
        case .answered: break
        case .awaits(let message, let timeout):
            let hasStoredError: Bool = parts.queues.expireIfDue(message, self)
            if hasStoredError { return replyIfDuplicate(request) }
            wait(for: message, timeout, request)
        }
        return true
    }

    /// Validates the input of a request, so that an invalid request does not create the actor.
    func validateInput(_ operation: ActorRequest.Operation, origin: InputOrigin) throws(ActorError) {
        switch operation {
        case .action(let name, let input):
            try turns.validate { try kind.validate(input: input.bytes, of: name, origin: origin) }
        case .send(let queue, let body, let options):
            try parts.queues.intake.validate(body.bytes, origin: origin, for: queue, options, self)
        case .request(let queue, let body, _, let options):
            try parts.queues.intake.validate(
                body.bytes, origin: origin, for: queue, options, isAwaited: true, self)
        case .connection(let use):
            try turns.validate {
                try kind.connectionRules?.validateParameters(ConnectionInput(use.document).parameters.bytes)
            }
        case .getOrCreate(let input?), .create(let input?):
            try turns.validate { try kind.validate(input: input.bytes, origin: origin) }
        default: break
        }
    }

    /// Runs a synchronous action or `onDestroy` for a call from another actor, and records the response.
    /// - Throws: `cluster.upgrade_pending` or a type mismatch, so that the call can be stored and retried.
    func receive(
        _ action: String, _ input: [UInt8], _ message: ActorMessage, at place: InboxPosition
    ) throws(ActorError) {
        touch()
        do {
            let site: TurnSite = message.destroysTarget ? .hook("onDestroy") : .action(action)
            var (reply, turn) = try turns.perform(
                site, in: message.trace, mayExceedOutboxLimit: message.isOneWay
            ) {
                [now] () throws -> (ActorReply, TurnEffects?) in
                if message.destroysTarget { return (.destroyed, try instance.destroy(now: now, caller: nil)) }
                return try parts.actions.call(
                    action, input, origin: .stored, at: now, outputBytesMax: ActorMessage.payloadBytesMax,
                    self)
            }
            // Post the turn's messages first, so that the response follows them (W62).
            let posted: [TurnOperation] = addToOutbox(exchange(&turn.posts, with: []))
            let operations =
                posted + [partition.inbox.markApplied(place)]
                + partition.outbox.postResponse(message, at: place, .success(reply))
            if turn.isQuery {
                partition.record(operations)
            } else {
                run.add(caller: message.sender)
                record(turn, also: operations) {}
            }
        } catch {
            let error = turns.publicError(error, of: "action \(action)")
            if error.awaitedVersion != nil || error.isTypeMismatch { throw error }
            place.partition.inbox.reject(message, place, error)
        }
    }
}

extension ActorError {
    fileprivate static func startedWithOtherInput(_ address: ActorAddress) -> ActorError {
        ActorError(
            .duplicateKey,
            "actor \(address) already exists with another input; start this work under a new key")
    }
}

extension ActorMessage {
    /// The equivalent client operation, or nil if there is none.
    var operation: ActorRequest.Operation? {
        switch content {
        case .send(let queue, let body, let delivery):
            let options = MessageOptions(
                delayMillis: delivery.delayMicros / 1_000, priority: delivery.priority,
                deduplicationKey: delivery.deduplicationKey)
            return .send(queue: queue, body: Payload(body), options: options)
        case .create(let input):
            return .getOrCreate(input: Payload(input) == .null ? nil : Payload(input))
        case .call(let action, let input): return .action(action, input: Payload(input))
        case .request(let queue, let body, let options):
            return .request(queue: queue, body: Payload(body), timeoutMillis: nil, options: options)
        case .destroy: return .destroy
        case .awaitRun: return .awaitRun
        case .cancelRun(let command):
            return ActorRequest.Operation(forwarded: Steering.cancel.action, input: Payload(command))
        case .startChild, .endChild, .withdrawWait, .limit, .finishResend, .answer, .returned: return nil
        }
    }
}
