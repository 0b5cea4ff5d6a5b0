import Apus
import ApusBase
import ApusWorkflowCore

/// Suspends workflow code until a time.
struct RunSleeps {
    let recorder: RunRecorder
    let waits: RunWaits

    private var host: any RunHost { recorder.host }

    /// Suspends a branch until a time. A replay keeps the recorded time, whatever `goal` is now.
    func sleep(
        _ name: String, in scope: WorkflowCore.Node, until goal: SleepDeadline,
        resuming call: OpenOperation<Void>
    ) throws {
        let (node, recorded) = try recorder.visit(name, kind: .sleep, in: scope)
        if case .sleep(_, done: true) = recorded {
            call.succeed()
            return
        }
        let until = endTime(of: goal, recorded: recorded)
        let wake = { recorder.record(.sleep(until: until, done: true), at: node, then: call.succeed) }
        // After downtime, an overdue sleep waits for the catch-up, which ends waits in order.
        let isInOrder = recorded == nil || waits.isAheadOfOtherEvents
        if until <= host.now.rawValue, isInOrder {
            wake()
            return
        }
        if recorded == nil { recorder.record(.sleep(until: until, done: false), at: node) }
        waits.begin(PendingWait(goal: .sleep, node: node, deadline: .at(until, expire: wake), call: call))
    }

    private func endTime(of goal: SleepDeadline, recorded: HistoryOperation?) -> UInt64 {
        if case .sleep(let recordedTime, _) = recorded { return recordedTime }
        switch goal {
        case .after(let duration): return (host.now + duration).rawValue
        case .at(let time): return time.rawValue
        }
    }
}
