import Apus
import ApusCLI
import Foundation

/// A parent that starts a child with its own input and returns the child's result.
struct ChildRuns: Feature {
    enum Operation: Codable {
        /// Creates the parent, or restarts it with this input.
        case start(Int)
        case finishChild
        /// The input that the parent passes to the child run. The child returns the number as its result.
        case child(Int)
    }

    /// Whether the parent was destroyed or restored independently of its child. If so, the child may belong
    /// to another execution of the parent, and `check` is skipped.
    private var isDetached = false

    static var targets: [String] { [ActorKeys.parent] }

    static func openingOperations(_ dice: inout Dice) -> [Operation] { [.start(dice.nextID())] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        dice.oneIn(2) ? .start(dice.nextID()) : .finishChild
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .start:
            guard actor.exists else { return try await actor.create(Self.self, operation) }
            let input = try Call(Self.self, operation).json
            try await actor.sendCommand("restart", #"{"input":\#(input)}"#, event: .restarted)
        case .finishChild: try await actor.world.actor(ActorKeys.child).enqueue("signals", "true")
        case .child: break
        }
    }

    func check(_ actor: TestActor) async throws {
        guard actor.key == ActorKeys.parent, !isDetached, let input = actor.description?["input"] else {
            return
        }
        let call = try JSONDecoder().decode(Call.self, from: Data(input.description.utf8))
        if case .start(let id) = try call.decoded(for: Self.self), actor.status == "completed" {
            try verify(
                actor.description?["run"]?["output"]?.integer == id,
                "a parent receives the result for its own input", "input \(id), \(actor.runSummary)")
        }
        let child = actor.world.actor(ActorKeys.child)
        guard actor.hasEnded, child.exists, !child.isParked
        else { return }
        try verify(child.hasEnded, "the end of a parent cancels its child", child.runSummary)
        guard child.status == "cancelled" else { return }
        let restart = try await child.sendCommand("restart", #"{"preview":true}"#)
        try verify(
            restart.errorCode == "not_recoverable", "only its parent repeats a cancelled child", "\(restart)")
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        if event == .destroyed { isDetached = true }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        isDetached = scope == .actor || backup.isDetached
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        switch operation {
        case .start(let id):
            let input = try Call(Self.self, .child(id))
            do {
                try await workflow.start(
                    "start", \Program.subject, ActorKeys.child, input: input, endOfParent: .cancels)
            } catch let error as ActorError where error.is(.duplicateKey) {
                // The child belongs to another execution. Unless the parent is detached, `check` reports it.
            }
            return try await workflow.awaitRun("result", \Program.subject, ActorKeys.child)
        case .child(let id):
            try await workflow.reversible("ship", input: NoInput(), timeout: nil) { _, _ in
                try await services.call("ship", id, compensation: .always)
            } rollback: { _, _ in
                try await services.compensate("ship", id)
            }
            _ = try await workflow.next("finish", from: \.signals)
            return id
        case .finishChild: return 0
        }
    }
}
