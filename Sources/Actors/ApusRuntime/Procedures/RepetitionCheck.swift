import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Keeps `recover`, `rewind` and `restart` from repeating the work of a closed run (W167).
struct RepetitionCheck {
    /// The response of a closed child's parent.
    enum ParentVerdict {
        /// The parent was deleted or replaced, so the child is independent.
        case gone
        case permitsRecovery
        case forbidsRepetition
    }

    private static let timeoutMillis: UInt64 = 5_000

    let steering: Steering
    let request: ShardRequest
    let actor: LiveActor

    /// Returns nil if the command may proceed. After `.recorded`, it is repeated when the parent has
    /// responded.
    /// - Throws: If only the parent may repeat the work, or if the parent cannot be reached.
    func perform(_ repetition: RunCommands.Request.Repetition) throws(ActorError) -> RunCommandResult? {
        let record: RunRecord = actor.run.record
        guard request.parent == nil, record.forbidsRepetition(by: steering) else { return nil }
        if record.closer == .notifiedParent { return .skipped(reason: "its parent has received its failure") }
        guard record.closer == .parent else { return .skipped(reason: "an operator has closed the run") }
        guard let link = record.parent, let path = record.links.parent, let parent = ActorAddress(path: path)
        else { return nil }
        let cause: String = "its parent \(parent) has rolled back or ended the run"
        if steering.isBulk { return .skipped(reason: cause) }
        switch request.parentVerdict {
        case nil:
            ask(parent, in: link)
            return .recorded
        case .success(.gone)?: return nil
        case .success(.permitsRecovery)? where repetition == .continuesAtFailure: return nil
        case .success?:
            throw .notRecoverable(
                "\(cause), and only the parent can repeat its work; see `apus runs show \(parent)`")
        case .failure(let error)?:
            throw ActorError(.nodeUnavailable, "\(cause), and cannot be read now: \(error.message)")
        }
    }

    /// Repeats the request once the actor at `parent` has responded.
    private func ask(_ parent: ActorAddress, in link: ParentLink) {
        let partition: OwnedPartition = actor.partition
        let shard: Shard = partition.shard
        let question = ReadAdvice(child: actor.address.description)
        let read = ActorRequest(
            target: parent, operation: .read(question), timeLeftMillis: Self.timeoutMillis)
        shard.sendRequest(read) { [request] response in
            let verdict: Result<ParentVerdict, ActorError> = Self.verdict(ofParentIn: link, given: response)
            // The response arrives on the parent's shard.
            shard.executor.post {
                request.parentVerdict = verdict
                if !request.isFinished { partition.dispatcher.retry(request) }
            }
        }
    }

    /// An actor that has replaced the parent at its address has another identity.
    private static func verdict(
        ofParentIn link: ParentLink, given response: Result<ActorReply, ActorError>
    ) -> Result<ParentVerdict, ActorError> {
        switch response {
        case .failure(let error): return error.is(.actorNotFound) ? .success(.gone) : .failure(error)
        case .success(.document(let advice)), .success(.output(let advice)):
            guard let identity = advice["identity"]?.string else { return .failure(.internalError) }
            guard identity == String(link.actorHash) else { return .success(.gone) }
            let isPermitted: Bool = advice["permitsChildRecovery"]?.boolean == true
            return .success(isPermitted ? .permitsRecovery : .forbidsRepetition)
        case .success: return .failure(.internalError)
        }
    }
}
