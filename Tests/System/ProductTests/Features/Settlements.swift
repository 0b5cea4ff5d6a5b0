import Apus
import ApusCLI
import Logging
import NIOHTTP1

/// A consumer whose step never succeeds, so that an operator must settle each parcel.
struct ParcelDepot: DurableActor {
    struct State: DurableState {
        var loaded: [Int] = []
        var weight: Int = 0
        var reservedDocks: Int = 0
    }
    struct Queues: Declarations { let parcels: Queue<Int> = Queue() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("parcels", from: \.parcels) { scope, parcel in
            try await Self.chooseDock(in: &scope)
            try await scope.turn("load") {
                $0.state.loaded.append(parcel.body)
            } rollback: {
                $0.state.loaded.removeLast()
            }
            try await scope.start(
                "label", \Program.parcelLabel, "\(scope.key)-\(parcel.body)", rollback: true)
            let weight: Int = try await scope.reversible("weigh", input: parcel.body) { parcel, attempt in
                attempt.logger.info("weighing parcel \(parcel).")
                throw RetryAfter(.days(30), "the scale is broken")
            } rollback: { _, _ in
            }
            try await scope.turn("add") { $0.state.weight += weight }
        }
    }

    /// Runs a race whose losing branch may have reserved a dock.
    private static func chooseDock(in workflow: inout Workflow<Self>) async throws {
        let near = Branch<Self, Bool>("near") { branch in
            try await branch.turn("reserve") {
                $0.state.reservedDocks += 1
            } rollback: {
                $0.state.reservedDocks -= 1
            }
            throw ActorError("occupied", "the dock is occupied")
        }
        let far = Branch<Self, Bool>("far") { branch in try await branch.step("walk") { true } }
        _ = try await workflow.race("dock", near, far)
    }
}

/// The child run of a parcel, which has completed when its parent rolls it back.
struct ParcelLabel: DurableActor {
    struct State: DurableState { var copies: Int = 0 }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.turn("print") {
            $0.state.copies += 1
        } rollback: {
            $0.state.copies -= 1
        }
    }
}

/// The model of a `ParcelDepot`, which `DeadLetters` drives. A parcel stays blocked between two operations,
/// and therefore during hibernations, failovers and restores.
struct ParcelDepotModel {
    /// The number of the blocked parcel, or 0 before the first.
    private var current: Int = 0
    private var completed: [Int] = []

    /// Settles the blocked parcel, and supplies the next one.
    mutating func advance(beside actor: TestActor) async throws {
        let depot: String = "/v2/actors/parcels/\(actor.key)"
        let next: Int = current + 1
        var supply: (route: String, json: String) = ("queues/parcels", #"{"body":\#(next)}"#)
        if current > 0 {
            let command: String = ["fail-step", "skip-message", "complete-step"][current % 3]
            let completes: Bool = command == "complete-step"
            let pauses: Bool = current % 2 == 0 && command != "skip-message"
            if pauses { _ = try await actor.world.send(.POST, "\(depot)/pause", "{}") }
            let response = try await actor.world.send(
                .POST, "\(depot)/\(command)", completes ? #"{"result":1}"# : "{}")
            if pauses { _ = try await actor.world.send(.POST, "\(depot)/resume", "{}") }
            try verify(response.didChange, "a blocked message can be settled", "\(command): \(response)")
            if completes {
                completed.append(current)
            } else {
                let id: Int = try await deadLetter(of: depot, beside: actor)
                supply = ("redeliver", #"{"queue":"parcels:failed","message":\#(id),"body":\#(next)}"#)
            }
        }
        let response = try await actor.world.send(.POST, "\(depot)/\(supply.route)", supply.json)
        try verify(response.isSuccess, "a settled consumer accepts messages", "\(response)")
        current = next
    }

    private func deadLetter(of depot: String, beside actor: TestActor) async throws -> Int {
        try await actor.deployment.settle()
        let page = try await actor.world.get("\(depot)/queues/parcels:failed")
        let letter = page.body["messages"]?.array?.first
        let error: String = letter?["failure"]?["error"]?["message"]?.string ?? ""
        try verify(error.contains("the scale is broken"), "a dead letter keeps its error", "\(page)")
        return letter?["id"]?.integer ?? 0
    }

    func check(beside actor: TestActor) async throws {
        guard current > 0 else { return }
        let depot = try await actor.world.get("/actors/parcels/\(actor.key)")
        let state = depot.body["state"]
        let isRolledBack: Bool = state?["loaded"]?.array?.compactMap(\.integer) == completed + [current]
        try verify(
            isRolledBack && state?["weight"]?.integer == completed.count,
            "a settled message is committed or rolled back once", "\(completed), \(current): \(depot)")
        try verify(
            state?["reservedDocks"]?.integer == 0, "a losing branch is compensated as a whole", "\(depot)")
        if current > 1 {
            let label = try await actor.world.get("/actors/parcelLabel/\(actor.key)-\(current - 1)")
            try verify(
                label.body["state"]?["copies"]?.integer == (completed.contains(current - 1) ? 1 : 0),
                "a child run is rolled back with its parent's scope", "\(completed), \(current): \(label)")
        }
        let history = try await actor.world.get("/actors/parcels/\(actor.key)/history")
        let lines = (history.body["entries"]?.array ?? []).flatMap { $0["log"]?.array ?? [] }
        try verify(
            lines.last?["message"]?.string == "weighing parcel \(current).", "a step keeps its log",
            "\(history)")
    }
}
