import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Keeps `recover`, `rewind` and `restart` from repeating the work of a closed run (W167).
struct RepetitionCheck {
    private static let timeoutMillis: UInt64 = 5_000

    let steering: Steering
    let request: ShardRequest
    let actor: LiveActor

    /// Returns nil if the command may proceed. After `.recorded`, it is repeated when the parent has
    /// responded.
    /// - Throws: If only the parent may repeat the work, or if the parent cannot be reached.
    func perform() throws(ActorError) -> RunCommandResult? {
        let record: RunRecord = actor.run.record
        guard request.parent == nil, record.forbidsRepetition(by: steering) else { return nil }
        if record.closer == .notifiedParent { return .skipped(reason: "its parent has received its failure") }
        guard record.closer == .parent else { return .skipped(reason: "an operator has closed the run") }
        guard let link = record.parent, let path = record.links.parent, let parent = ActorAddress(path: path)
        else { return nil }
        let cause: String = "its parent \(parent) has rolled back or ended the run"
        if steering.isBulk { return .skipped(reason: cause) }
        switch request.parentExists {
        case nil:
            ask(parent, whetherItHas: link)
            return .recorded
        case .success(false)?: return nil
        case .success(true)?:
            throw .notRecoverable(
                "\(cause), and only the parent can repeat its work; see `apus runs show \(parent)`")
        case .failure(let error)?:
            throw ActorError(.nodeUnavailable, "\(cause), and cannot be read now: \(error.message)")
        }
    }

    /// Repeats the request once it is known whether the actor at `parent` has started this run.
    private func ask(_ parent: ActorAddress, whetherItHas link: ParentLink) {
        let partition: OwnedPartition = actor.partition
        let shard: Shard = partition.shard
        let read = ActorRequest(
            target: parent, operation: .read(ReadAdvice()), timeLeftMillis: Self.timeoutMillis)
        shard.sendRequest(read) { [request] response in
            let exists: Result<Bool, ActorError> = Self.isParent(in: link, given: response)
            // The response arrives on the parent's shard.
            shard.executor.post {
                request.parentExists = exists
                if !request.isFinished { partition.dispatcher.retry(request) }
            }
        }
    }

    /// An actor that has replaced the parent at its address has another identity.
    private static func isParent(
        in link: ParentLink, given response: Result<ActorReply, ActorError>
    ) -> Result<Bool, ActorError> {
        switch response {
        case .failure(let error): return error.is(.actorNotFound) ? .success(false) : .failure(error)
        case .success(.document(let advice)), .success(.output(let advice)):
            guard let identity = advice["identity"]?.string else { return .failure(.internalError) }
            return .success(identity == String(link.actorHash))
        case .success: return .failure(.internalError)
        }
    }
}
