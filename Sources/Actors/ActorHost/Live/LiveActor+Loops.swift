import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

/// Performs the loops of a run.
extension LiveActor {
    @concurrent func enterLoop(
        _ name: String, in scope: WorkflowCore.Node, state: [UInt8]
    ) async throws -> LoopEntrance {
        try await operation { resume in
            guard let (loop, recorded) = self.visit(.name(name), .loop, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            guard case .loop(let iteration, let recordedState, let result) = recorded else {
                let first = self.run.history.enter(iteration: 0, of: loop)
                return resume(
                    .success(
                        LoopEntrance(loop: loop, scope: first, iteration: 0, state: state, result: nil)))
            }
            if let first = self.run.history.firstIterationToUndo(of: loop), first < iteration || result != nil
            {
                // From there on the code says how what it did is undone.
                return resume(.success(self.enter(loop, again: first, initially: state)))
            }
            guard let result else {
                return resume(.success(self.enter(loop, again: iteration, initially: state)))
            }
            self.run.history.skipIterations(of: loop, before: .max)
            self.pass(loop)
            resume(
                .success(
                    LoopEntrance(
                        loop: loop, scope: loop, iteration: iteration, state: recordedState, result: result)))
        }
    }

    @concurrent func nextIteration(
        of loop: WorkflowCore.Node, after iteration: UInt64, scope: WorkflowCore.Node, state: [UInt8]
    ) async throws -> WorkflowCore.Node {
        try await operation { resume in
            guard self.leave(scope, resume) else { return }
            if self.hasPassed(loop, iteration) {
                let next = self.run.history.enterAgain(iteration: iteration + 1, of: loop)
                self.showTime(at: loop)
                return resume(.success(next.scope))
            }
            guard !self.run.history.isReplayOnly(scope) else { return resume(.failure(RunClosed())) }
            self.keepStart(of: iteration, at: scope, of: loop)
            self.commit.replace(
                self.entry(.loop(iteration: iteration + 1, state: state, result: nil), at: loop))
            self.prune(loop, current: iteration + 1)
            let next = self.run.history.enter(iteration: iteration + 1, of: loop)
            // Progress rides with the next record; a loop without operations must not grow or spin unseen.
            if self.commit.operations.count < 64, self.commit.byteCount <= ActorCommit.pendingBytesMax {
                return resume(.success(next))
            }
            self.record([]) { resume(.success(next)) }
        }
    }

    @concurrent func endLoop(
        _ loop: WorkflowCore.Node, iteration: UInt64, scope: WorkflowCore.Node, result: [UInt8]
    ) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard self.leave(scope, resume) else { return }
            if self.hasPassed(loop, iteration) {
                self.pass(loop)
                return resume(.success(()))
            }
            guard !self.run.history.isReplayOnly(scope) else { return resume(.failure(RunClosed())) }
            self.keepStart(of: iteration, at: scope, of: loop)
            let done = self.entry(.loop(iteration: iteration, state: [], result: result), at: loop)
            self.prune(loop, current: iteration + 1)
            self.record([done]) { resume(.success(())) }
        }
    }

    private func enter(
        _ loop: WorkflowCore.Node, again iteration: UInt64, initially state: [UInt8]
    ) -> LoopEntrance {
        run.history.skipIterations(of: loop, before: iteration)
        let (scope, recorded) = run.history.enterAgain(iteration: iteration, of: loop)
        showTime(at: loop)
        return LoopEntrance(
            loop: loop, scope: scope, iteration: iteration, state: recorded ?? state, result: nil)
    }

    /// Whether the history is further than that iteration already.
    private func hasPassed(_ loop: WorkflowCore.Node, _ iteration: UInt64) -> Bool {
        guard case .loop(let current, _, let result) = run.history.recorded(at: loop) else { return false }
        return current > iteration || result != nil
    }

    /// Where something can be undone, an iteration may have to run once more, from the state and the time
    /// that it began with. The first one begins with what the code says.
    private func keepStart(
        of iteration: UInt64, at scope: WorkflowCore.Node, of loop: WorkflowCore.Node
    ) {
        guard iteration > 0, run.history.lastRollback(under: loop) != nil,
            let start = run.history.startOfIteration(of: loop)
        else { return }
        commit.replace(entry(start, at: scope))
    }

    /// Ends a scope, or parks the run because the history has more in it.
    func leave<Value>(
        _ scope: WorkflowCore.Node, _ resume: (Result<Value, any Error>) -> Void
    ) -> Bool {
        do {
            guard !run.isClosed, run.history.isOpen(scope) else {
                resume(.failure(RunClosed()))
                return false
            }
            try run.history.leave(scope)
            return true
        } catch {
            stall("\(error)")
            resume(.failure(RunClosed()))
            return false
        }
    }

    private func prune(_ loop: WorkflowCore.Node, current: UInt64) {
        let retained = UInt64(max(0, options.retainedIterations))
        guard current > retained else { return }
        for sequence in run.history.prune(loop, before: current - retained) {
            commit.add(.delete(.history, id: TurnOperation.itemID(sequence)))
        }
        if !code.compensations.isEmpty {
            code.compensations = code.compensations.filter { run.history.holds($0.key) }
        }
    }
}
