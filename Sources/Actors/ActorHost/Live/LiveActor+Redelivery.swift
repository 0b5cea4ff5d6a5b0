import Apus
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import TimeAndChance
import WorkflowCore

extension LiveActor {
    @concurrent func failScope(_ scope: WorkflowCore.Node, _ error: any Error) async throws {
        // The code was ended, and has not failed.
        if error is RunClosed { throw error }
        try await operation { self.startFailing(scope, error, $0) }
    }

    private func startFailing(
        _ scope: WorkflowCore.Node, _ error: any Error, _ resume: @escaping (Result<Void, any Error>) -> Void
    ) {
        guard leave(scope, resume) else { return }
        if let loop = run.history.loop(of: scope) {
            switch run.history.recorded(at: loop) {
            // One that fails at once is recorded all the same, or a replay would take it for something new.
            case nil: commit.replace(entry(.loop(iteration: 0, state: [], result: nil), at: loop))
            case .loop(iteration: 0, _, nil): pass(loop)
            default: break
            }
        }
        releaseMessages(of: scope, error) { resume(.success(())) }
    }

    /// A scope has ended with an error.
    /// - Parameter then: called when what that takes is committed.
    func releaseMessages(of scope: WorkflowCore.Node, _ error: any Error, _ then: @escaping () -> Void = {}) {
        let (operations, tell) = releaseMessages(of: scope, error, mayRedeliver: true)
        guard !operations.isEmpty else { return then() }
        record(operations) {
            tell()
            then()
        }
        // Another branch may wait for it.
        offerMessages()
    }

    /// Puts back what branches have taken that are given up, as if they had not (W42).
    /// - Parameter isWanted: which of them.
    func takeBack(
        from scopes: [WorkflowCore.Node], where isWanted: (TakenMessage) -> Bool = { _ in true }
    ) -> [TurnOperation] {
        scopes.flatMap(run.history.takenMessages).flatMap { next, index, message -> [TurnOperation] in
            guard isWanted(message) else { return [] }
            guard let place = completionPlace(next, index), place.recorded == nil else { return [] }
            return [
                entry(.completion(message: message.number), at: place.node),
                putBack(message, after: .zero, delivery: message.delivery),
            ]
        }
    }

    /// What becomes of messages that a scope has taken and not completed (W34). On a replay it has been done.
    private func releaseMessages(
        of scope: WorkflowCore.Node, _ error: any Error, mayRedeliver: Bool
    ) -> (operations: [TurnOperation], tell: () -> Void) {
        var operations: [TurnOperation] = []
        var lost: [TakenMessage] = []
        for (next, index, message) in run.history.takenMessages(in: scope) {
            guard staysOpen(message) else { continue }
            let rules = kind.queues[message.queue]?.rules
            guard let place = completionPlace(next, index), place.recorded == nil else { continue }
            operations.append(entry(.completion(message: message.number), at: place.node))
            if mayRedeliver, let rules, message.delivery < UInt64(rules.attempts) {
                operations.append(
                    putBack(message, after: rules.visibility, delivery: message.delivery + 1))
            } else {
                lost.append(message)
            }
        }
        let (more, tell) = giveUp(lost, error)
        return (operations + more, tell)
    }

    /// The run ends with an error: what it has taken, or had put back, is taken by nobody any more.
    func releaseAllMessages(_ error: any Error) -> (operations: [TurnOperation], tell: () -> Void) {
        // A person may end the run while its code is in the middle of a loop or a branch.
        let taken = scopesUnderWay.map { releaseMessages(of: $0, error, mayRedeliver: false) }
        let operations = taken.flatMap(\.operations)
        let back = mailbox.removeRedelivered()
        let (more, tellMore) = giveUp(back.map(TakenMessage.init), error)
        let removed = back.map { TurnOperation.delete(.message, id: TurnOperation.itemID($0.number)) }
        return (
            operations + removed + more,
            {
                for scope in taken { scope.tell() }
                tellMore()
            }
        )
    }

    /// Where the code stands. What branches have taken that have completed is done.
    var scopesUnderWay: [WorkflowCore.Node] {
        let done = Set(
            code.forks.values.flatMap { execution in
                let outcomes = run.forks[execution.node]?.outcomes ?? []
                return execution.scopes.filter { outcomes[$0.key] != nil }.values
                    .flatMap(run.history.openScopes(in:))
            })
        return run.history.openScopes(in: .root).filter { !done.contains($0) }
    }
}
