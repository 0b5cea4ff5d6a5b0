import Apus
import Foundation

/// Ends the process that runs it, for the chaos fault `poison`.
struct VerifyPoison: DurableActor {
    /// Any caller could end the node, so the kind is registered only on request.
    static let isEnabled: Bool = ProcessInfo.processInfo.environment["APUS_EXAMPLE_POISON"] == "1"

    struct State: DurableState {}
    struct Actions: Declarations {
        /// Schedules `endProcess`, which then runs on every new owner without a client's help.
        let arm: Action<NoInput, NoOutput> = Action { turn, _ in
            _ = turn.schedule(after: .seconds(1)) { $0.endProcess() }
        }
        let endProcess: Action<NoInput, NoOutput> = Action { _, _ in exit(3) }
        /// Does nothing, and fails once the actor is quarantined.
        let ping: Action<NoInput, NoOutput> = Action { _, _ in }
    }
}
