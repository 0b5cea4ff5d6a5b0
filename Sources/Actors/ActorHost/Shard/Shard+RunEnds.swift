import Apus
import ApusIdentifiers
import ClientProtocol
import WorkflowCore

/// Requests that wait for the end of a run, whose actor need not be in memory meanwhile.
extension Shard {
    func awaitRun(_ request: ShardRequest) throws {
        let address = request.request.target
        _ = try kind(address)
        let run: RunRecord?
        if let actor = live[address] {
            run = actor.run.record
        } else {
            guard let stored = try store.actor(at: address, in: request.partition), !stored.isTombstone else {
                throw ActorError.notFound(address)
            }
            run = try stored.runRecord()
        }
        if let run, run.status.hasEnded { return answerRead(request, with: Self.outcome(of: run, address)) }
        let known = runWaiters[address] ?? []
        for request in known where request.deadline.map({ $0 <= reading.monotonic }) ?? false {
            request.reply(.failure(.deadlineExceeded))
        }
        let waiting = known.filter { !$0.isAnswered }
        // What a run asks was accepted before.
        guard request.isKeptCall || waiting.count < settings.waitersMax else { throw ActorError.overloaded }
        runWaiters[address] = waiting + [request]
    }

    /// The end of a run is committed.
    func tellEnd(of run: RunRecord, _ address: ActorAddress) {
        for request in runWaiters.removeValue(forKey: address) ?? [] {
            request.reply(Self.outcome(of: run, address))
        }
    }

    private static func outcome(
        of run: RunRecord, _ address: ActorAddress
    ) -> Result<ActorReply, ActorError> {
        switch run.status {
        case .completed: .success(.output(run.output.map { Payload($0) } ?? .null))
        case .destroyed: .failure(.destroyed(address))
        default: .failure(.runFailed(run))
        }
    }
}

extension ActorError {
    /// The run of an actor has not completed.
    fileprivate static func runFailed(_ run: RunRecord) -> ActorError {
        guard let failure = run.failure, run.status == .failed else {
            return ActorError("run_cancelled", "the run was cancelled", group: "actor")
        }
        return ActorError(
            "run_failed", "\(failure.type): \(failure.message)", group: "actor",
            metadata: ["type": failure.type])
    }
}
