import Apus
import Foundation

/// Ends the process that runs it, for the chaos fault `poison`.
public struct VerifyPoison: DurableActor {
    public struct State: DurableState {
        public init() {}
    }
    public struct Actions: Declarations {
        /// Schedules `endProcess`, which then runs on every new owner without a client's help.
        public let arm: Action<NoInput, NoOutput> = Action { turn, _ in
            _ = turn.schedule(after: .seconds(1)) { $0.endProcess() }
        }
        public let endProcess: Action<NoInput, NoOutput> = Action { _, _ in exit(3) }
        /// Does nothing, and fails once the actor is quarantined.
        public let ping: Action<NoInput, NoOutput> = Action { _, _ in }
        public init() {}
    }
}
