import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

/// Performs the sleeps of a run.
extension LiveActor {
    @concurrent func sleep(_ name: String, in scope: WorkflowCore.Node, until goal: SleepGoal) async throws {
        try await operation { self.startSleep(name, scope, goal, $0) }
    }

    private func startSleep(
        _ name: String, _ scope: WorkflowCore.Node, _ goal: SleepGoal,
        _ resume: @escaping (Result<Void, any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(name), .sleep, in: scope) else {
            return resume(.failure(RunClosed()))
        }
        let until: UInt64
        if case .sleep(let recordedUntil, let done) = recorded {
            if done { return resume(.success(())) }
            until = recordedUntil
        } else {
            switch goal {
            case .after(let duration): until = (now + duration).rawValue
            case .at(let time): until = time.rawValue
            }
        }
        let wake = { [self] in
            record([entry(.sleep(until: until, done: true), at: node)]) { resume(.success(())) }
        }
        if until <= now.rawValue, recorded == nil || isAheadOfOtherEvents { return wake() }
        if recorded == nil { record([entry(.sleep(until: until, done: false), at: node)]) {} }
        wait(
            for: .sleep, at: node, until: until,
            CodeWait(due: wake, close: { resume(.failure(RunClosed())) }))
    }
}
