import Apus
import WorkflowCore

/// The code of a run in this life of its actor: its tasks, and who in it waits for what. What that means is
/// for `RunCore` to say.
struct RunCode {
    /// How many more operations return before their records are committed (W4).
    var lead = 0
    var task: Task<Void, Never>?
    /// Branches of joins and races.
    var branches: [RunCore.Ticket: BranchTask] = [:]
    /// Steps that have not ended.
    var steps: [RunCore.Ticket: StepExecution] = [:]
    /// Who waits for anything else than a step.
    var waits: [RunCore.Ticket: CodeWait] = [:]
    /// Joins and races that go on.
    var forks: [RunCore.Node: ForkExecution] = [:]
    /// What undoes completed steps, by the places of their records.
    var compensations: [RunCore.Node: Compensation] = [:]
    /// Something that is due has none, because a race was decided before its loser's code got there again.
    var lacksCompensations = false

    /// Set while the code works through events that became due before this execution started.
    var catchUp: CatchUp?
    /// When the last wait began, in microseconds of the wall clock.
    var waitingSince: UInt64 = 0

    /// Counts the times that the code was to begin again in this life.
    var replays = 0
    /// It begins again when the code that runs has ended.
    var isReplayAwaited = false
    /// How often it has asked for something after its end.
    var callsAfterEnd = 0
    /// A call of it was never answered, because it does not take the end for one.
    var isLeft = false

    var tasks: [Task<Void, Never>] { (task.map { [$0] } ?? []) + branches.values.map(\.task) }

    /// The code has returned. A task keeps its stack for as long as somebody has it, and so does an empty
    /// dictionary its memory.
    mutating func finish() {
        task = nil
        if steps.isEmpty { steps = [:] }
    }
}

/// The replay-safe values that the code of a branch reads without an operation.
struct BranchPosition {
    var time: UInt64
    var inputDigest: InputDigest
}

/// What becomes of code that waits.
struct CodeWait {
    /// The deadline has come.
    var due: () -> Void
    /// Messages have come and were taken.
    var taken: (([TakenMessage]) -> Void)?
    /// The answer has come and is committed.
    var answered: (([UInt8]) -> Void)?
    /// The code is not to go on.
    var close: () -> Void
}
