import Apus
import ApusWorkflowCore

/// Everything that the run needs to know about a suspended operation.
///
/// A wait ends in exactly one of three ways: its trigger fires, its deadline passes, or it is cancelled.
struct PendingWait {
    /// The event that ends a wait before its deadline.
    enum Trigger {
        case messages(selector: MessageSelector?, batch: BatchWindow?, receive: ([TakenMessage]) -> Void)
        case condition(AwaitedCondition)
        /// The response of another actor. The closure is called after the commit.
        case response(([UInt8]) -> Void)
        /// A gate has opened or a permit is available; see `RunWaits.signal`.
        case signal(() -> Void)
    }

    struct Deadline {
        /// The time in microseconds since 1970.
        let time: UInt64
        let expire: () -> Void
    }

    /// Describes the wait to the core, which derives the run's status from it.
    let goal: RunCore.Wait.Goal
    let node: WorkflowCore.Node
    var trigger: Trigger?
    var deadline: Deadline?
    /// Set for a call in doubt, whose trigger receives the response that an operator supplies.
    var doubt: CallInDoubt?
    /// The suspended call. It throws `RunClosed` if its branch or the execution is cancelled.
    let call: OpenCall
}

/// The parts of a call's declaration with which an operator settles or repeats it.
struct CallInDoubt {
    let outputType: (any (Codable & Sendable).Type)?
    let sendAgain: () -> Void
}

extension PendingWait.Deadline {
    /// Returns a deadline, or nil for a wait without a timeout.
    static func at(_ time: UInt64?, expire: @escaping () -> Void) -> Self? {
        time.map { Self(time: $0, expire: expire) }
    }
}

/// A condition on the actor's state that a branch waits for.
final class AwaitedCondition {
    private let request: ConditionWaitRequest
    let finish: () -> Void
    /// Whether any state that `evaluate` has seen met the condition.
    private(set) var wasMet: Bool = false

    init(_ request: ConditionWaitRequest, finish: @escaping () -> Void) {
        self.request = request
        self.finish = finish
    }

    func evaluate(on host: any RunHost) {
        if !wasMet { wasMet = host.runUserCode(.turn(request.name), request.isMet) }
    }
}
