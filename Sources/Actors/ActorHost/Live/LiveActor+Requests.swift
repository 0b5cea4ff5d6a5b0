import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import TimeAndChance
import WorkflowCore

/// Performs the requests of clients, and the turns that they ask for.
extension LiveActor {
    func perform(_ request: ShardRequest) {
        // Activating the actor has started a migration that spans several records.
        if turn != nil { return park(request) }
        touch()
        if answerIfKnown(request) { return }
        if let refusal, request.request.operation.needsCode { return refuseParked(request, refusal) }
        switch request.request.operation {
        case .action(let name, let input):
            if asyncActions.contains(name) {
                startAction(name, input, request)
            } else {
                act(name, input, request)
            }
        case .send(let queue, let body, let options):
            send(body, to: queue, options, waits: false, nil, request)
        case .request(let queue, let body, let timeout, let options):
            send(body, to: queue, options, waits: true, timeout, request)
        case .destroy:
            change(request, .hook("onDestroy")) { (.destroyed, try instance.destroy(now: now)) }
        case .database(let use): self.use(use, request)
        case .getOrCreate, .create, .describe, .history, .previousHistory, .savedRun, .firings, .awaitRun,
            .steer:
            // Answered by the shard, which knows whether the actor exists.
            request.reply(.failure(.internalError))
        }
    }

    private func act(_ name: String, _ input: Payload, _ request: ShardRequest) {
        change(request, .action(name)) {
            let (output, effects) = try instance.perform(
                name, input: input.bytes, now: now, scheduledAt: nil)
            guard output.count <= RecordedValue.bytesMax else {
                throw ActorError.tooLarge("the action's output", limit: RecordedValue.bytesMax)
            }
            return (.output(Payload(output)), effects)
        }
    }

    /// Performs the turn that a request asks for, and answers with what it returns.
    /// - Parameter body: returns no effects if it has only read.
    func change(
        _ request: ShardRequest, _ place: TurnPlace,
        _ body: () throws -> (ActorReply, TurnEffects?)
    ) {
        do {
            var isQuery = false
            let (reply, turn) = try performTurn(place) {
                let (reply, effects) = try body()
                isQuery = effects == nil
                return (reply, effects)
            }
            if isQuery { return shard.answerRead(request, with: .success(reply)) }
            let memory = remember(request.request, .reply(ReplyRecord.encode(reply)))
            record(turn, also: memory) { request.reply(.success(reply)) }
        } catch {
            refuse(request, publicError(error, of: place.description))
        }
    }

    /// Answers with an error of a turn that changed nothing. What the actor's own code has refused stays
    /// refused: a copy of the request that comes later must not do what its sender knows as not done (A13).
    /// Everything else says how things stand, like a query, and may be asked again.
    private func refuse(_ request: ShardRequest, _ error: ActorError) {
        let memory = ReplyRecord.encode(.failure(error))
        guard error.isOfUserCode, request.request.identity != nil, !isQuery(request),
            memory.count <= RecordedValue.bytesMax
        else { return shard.answerRead(request, with: .failure(error)) }
        record(remember(request.request, .reply(memory))) { request.reply(.failure(error)) }
    }

    private func isQuery(_ request: ShardRequest) -> Bool {
        guard case .action(let name, _) = request.request.operation else { return false }
        return kind.queries.contains(name)
    }

    /// What a caller may know of an error of user code; the log has all of it (A14).
    func publicError(_ error: any Error, of what: String) -> ActorError {
        if let error = error as? ActorError {
            // The error may be stored, and sent to other nodes.
            let bytes = error.metadata.reduce(error.group.utf8.count + error.code.utf8.count) {
                $0 + $1.key.utf8.count + $1.value.utf8.count
            }
            guard bytes + error.message.utf8.count > RecordedValue.bytesMax else { return error }
            return .tooLarge("the error of \(what)", limit: RecordedValue.bytesMax)
        }
        // The limit on a turn's changes applies after the actor's code has returned, so it cannot handle it.
        if let error = error as? DatabaseError, error.reason == .limit {
            return ActorError(error.reason.rawValue, error.message, group: "database")
        }
        let failure = failureRecord(of: error)
        shard.logger.error("\(what) of \(address) failed: \(failure.type): \(failure.message)")
        return .internalError
    }
}

extension ActorError {
    /// Whether the actor's own code has thrown it.
    fileprivate var isOfUserCode: Bool {
        group == "user" || group == ActorError.internalError.group && code == ActorError.internalError.code
    }
}

extension ActorRequest.Operation {
    /// Whether the actor's own code takes part in it.
    fileprivate var needsCode: Bool {
        switch self {
        case .action, .send, .request: true
        case .getOrCreate, .create, .describe, .history, .previousHistory, .savedRun, .firings, .awaitRun,
            .destroy,
            .steer, .database:
            false
        }
    }
}
