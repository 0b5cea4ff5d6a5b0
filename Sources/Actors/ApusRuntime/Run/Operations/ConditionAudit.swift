import Apus
import ApusWorkflowCore

/// Finds branches that use a wait and a separate turn as a lock, in tests.
///
/// One branch's turn makes the awaited condition false. Another branch has passed the same wait, and its turn
/// still changes the state and returns the same result, so that branch cannot know that it came too late.
final class ConditionAudit {
    /// The names of a wait and of the turn that directly follows it.
    fileprivate struct Site: Hashable {
        let wait: String
        let turn: String
    }

    /// The situation just before a turn that directly follows a wait.
    struct TurnStart {
        fileprivate let site: Site
        fileprivate let condition: ConditionWaitRequest
        fileprivate let wasMet: Bool
        fileprivate let state: [UInt8]
    }

    /// The latest successful wait of each scope, and the name of the operation after it.
    private var passedWaits: [HistoryPath: (condition: ConditionWaitRequest, next: String?)] = [:]
    /// The latest turn at each site that made its condition false.
    private var winners: [Site: (branch: HistoryPath, result: [UInt8])] = [:]

    func waitPassed(_ condition: ConditionWaitRequest, in scope: HistoryPath) {
        passedWaits[scope] = (condition, nil)
    }

    func operationReached(_ name: String, in scope: HistoryPath) {
        if passedWaits[scope]?.next == nil { passedWaits[scope]?.next = name }
    }

    /// Returns nil unless the turn directly follows a wait.
    func beginTurn(_ request: TurnRequest, recorder: RunRecorder) -> TurnStart? {
        let passed = passedWaits.removeValue(forKey: recorder.path(of: request.scope))
        guard let passed, passed.next == request.name else { return nil }
        return TurnStart(
            site: Site(wait: passed.condition.name, turn: request.name), condition: passed.condition,
            wasMet: Self.evaluate(passed.condition, recorder: recorder),
            state: recorder.host.instance.encodedState)
    }

    func endTurn(_ start: TurnStart, result: [UInt8], recorder: RunRecorder) {
        guard recorder.isOpen(start.condition.scope) else { return }
        let branch = recorder.path(of: recorder.branch(of: start.condition.scope))
        guard !Self.evaluate(start.condition, recorder: recorder) else { return }
        if start.wasMet {
            winners[start.site] = (branch, result)
            return
        }
        guard let winner = winners[start.site], winner.branch != branch, winner.result == result,
            !AuditedJSON.same(start.state, recorder.host.instance.encodedState)
        else { return }
        winners[start.site] = nil
        recorder.host.settings.replayAudit?(
            """
            \(recorder.host.address): the turn "\(start.site.turn)" of "\(branch)" changed the state after \
            "\(winner.branch)" had made the condition "\(start.site.wait)" false again; use \
            `wait(_:until:commit:)`, or check the condition in the turn and return whether it held
            """)
    }

    private static func evaluate(_ condition: ConditionWaitRequest, recorder: RunRecorder) -> Bool {
        recorder.host.runUserCode(.turn(condition.name), condition.isMet)
    }
}
