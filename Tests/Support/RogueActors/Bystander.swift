import Apus
import Foundation

/// An actor without a bug, whose run has steps under way for as long as a file is absent.
public struct Bystander: DurableActor {
    public struct State: DurableState {
        var count = 0
        var steps = 0
        public init() {}
    }
    public struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
        public init() {}
    }

    let gate: String

    /// - Parameter gate: the path of the file.
    public init(gate: String) { self.gate = gate }

    public func run(_ workflow: inout Workflow<Self>) async throws {
        let effect: @Sendable () async throws -> Int = { [gate] in
            while !FileManager.default.fileExists(atPath: gate) {
                try await Task.sleep(for: .milliseconds(50))
            }
            return 1
        }
        // The effect must not happen twice, so it is not retried if its only attempt is lost.
        try await workflow.step(
            "only-once", retry: .never, timeout: nil, effect,
            commit: { turn, value in
                turn.state.steps += value
            })
        try await workflow.step(
            "again", timeout: nil, effect,
            commit: { turn, value in
                turn.state.steps += value
            })
    }
}

/// The registry for the process tests.
public struct RogueRegistry: Registry {
    public let rogue: Rogue
    public let bystander: Bystander
    public let hazard = Hazard()
    public let hoarder: Hoarder = Hoarder()
    public let lookup: Lookup = Lookup()
    public let poison = Poison()
    public let gatekeeper = Gatekeeper()
    public let renamer: Renamer = Renamer()

    public init() { self.init(Rogue(bugFix: Rogue.BugFix()), gate: "") }
    public init(_ rogue: Rogue, gate: String) {
        self.rogue = rogue
        bystander = Bystander(gate: gate)
    }
}
