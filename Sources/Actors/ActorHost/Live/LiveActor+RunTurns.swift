import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

/// Performs the turns that a run asks for.
extension LiveActor {
    @concurrent func turn(_ request: TurnRequest) async throws -> OperationResult {
        try await operation { self.startTurn(request, $0) }
    }

    private func startTurn(
        _ request: TurnRequest, _ resume: @escaping (Result<OperationResult, any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(request.name), .turn, in: request.scope) else {
            return resume(.failure(RunClosed()))
        }
        switch recorded {
        case .turn(.completed(let value)):
            if let answering = request.answering { _ = completionPlace(answering.node, answering.index) }
            return resume(.success(.recorded(value)))
        case .turn(.failed(let failure)): return resume(.failure(turnFailure(failure, node)))
        default: break
        }
        do {
            if let answering = request.answering,
                run.history.branch(of: answering.node) != run.history.branch(of: request.scope)
            {
                throw MessageOfAnotherBranch(number: answering.message.number)
            }
            if let answering = request.answering,
                run.history.isVisited(.iteration(UInt64(answering.index)), in: answering.node)
            {
                throw MessageAlreadyCompleted(number: answering.message.number)
            }
            let (value, turn) = try performTurn(.turn(request.name)) { try request.body(now) }
            var extra = [entry(.turn(.completed(value: value.bytes)), at: node)]
            var answer: (() -> Void)?
            if let answering = request.answering {
                guard
                    let completion = completion(
                        of: answering.message, at: answering.node, answering.index, value.bytes)
                else { return resume(.failure(MessageAlreadyCompleted(number: answering.message.number))) }
                extra += completion.operations
                answer = completion.tell
            }
            record(turn, also: extra) { answer?() }
            afterRecord { resume(.success(.fresh(value.value))) }
        } catch {
            if let reason = Self.stallReason(for: error) {
                awaitUpgrade(after: error) { $0.resumesRun = true }
                stall(reason)
                return resume(.failure(RunClosed()))
            }
            let failure = failureRecord(of: error)
            record([entry(.turn(.failed(failure)), at: node)]) { [self] in
                resume(.failure(turnFailure(failure, node)))
            }
        }
    }

    /// Why an error of a turn or a commit turn stalls the run; nil if the error is thrown to the run's code.
    ///
    /// Failing would drop queued messages and roll back finished work for a cause that new code or a repair
    /// can remove.
    static func stallReason(for error: any Error) -> String? {
        switch error {
        case let error as ActorError where error.isOfState: error.message
        case let error as ActorError where error.isRecordRefusal: error.stallReason
        case let error as DatabaseError where error.reason == .unavailable: error.message
        default: nil
        }
    }

    /// A message that finds the run waiting lets so many `next` and `turn` share its commit. More would let
    /// a loop of turns run away from the disk.
    static let leadMax = 4

    /// Lets the code go on after a record that changes nothing outside. Steps, replies, events and messages
    /// wait for the commit by themselves (R17).
    func afterRecord(_ then: @escaping () -> Void) {
        // Branches go on in the order of their records, which decides a race (W42).
        guard code.lead > 0, code.forks.isEmpty, lifecycle.isActive else { return whenCommitted(then) }
        code.lead -= 1
        then()
    }

    private func turnFailure(_ failure: FailureRecord, _ node: WorkflowCore.Node) -> StepFailure {
        StepFailure(
            step: run.history.path(of: node).description, type: failure.type, message: failure.message,
            attempts: 1, timedOut: false, history: [], value: failure.value)
    }
}
