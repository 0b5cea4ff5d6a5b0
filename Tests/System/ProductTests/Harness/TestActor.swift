import ApusCLI
import NIOHTTP1

/// A handle through which features send requests to one `Subject` actor, and read its observed and expected
/// state.
struct TestActor {
    private static let terminalStatuses: [String?] = ["completed", "failed", "cancelled"]

    let key: String
    let world: World

    var path: String { "/actors/subject/\(key)" }
    var deployment: Deployment { world.deployment }

    // MARK: Observed state

    /// The actor's description at the last check; nil if the actor did not exist.
    var description: JSONValue? { world.descriptions[key] }
    var exists: Bool { description != nil }
    var status: String? { description?["run"]?["status"]?.string }
    var hasEnded: Bool { Self.terminalStatuses.contains(status) }
    /// Whether the run is idle and waiting for a message on the `jobs` queue.
    var isWaitingForJob: Bool {
        let queues: [JSONValue] = description?["run"]?["activity"]?["queues"]?.array ?? []
        return status == "waiting" && queues.contains(.string("jobs"))
    }
    var runSummary: String { "\(key): \(description?["run"]?.description ?? "absent")" }

    /// The values that the actor's code has appended to a list.
    func list(_ name: String) -> [Int] {
        description?["state"]?["lists"]?[name]?.array?.compactMap(\.integer) ?? []
    }

    /// The actor's calls to the mock services, with their indexes in the log of all calls.
    var effects: [(offset: Int, element: MockServices.Effect)] {
        deployment.services.effects.enumerated().filter { $0.element.actor == key }
    }

    /// The calls that were in flight when the current line of the script began.
    var effectsInFlight: [MockServices.Effect] {
        world.effectsBeforeLine.filter { $0.actor == key && $0.outcome == .inFlight }
    }

    // MARK: Model

    var isParked: Bool {
        get { world.models[key]?.isParked ?? false }
        nonmutating set { world.models[key]?.isParked = newValue }
    }

    /// Whether a script may call an action now: the actor is not parked, and it either exists or is a worker.
    /// Only workers can be created by an action, because they need no input.
    var acceptsActions: Bool { !isParked && (exists || ActorKeys.workers.contains(key)) }

    /// The actor's model of another feature, as it was before the current line.
    func model<F: Feature>(of type: F.Type) -> F {
        world.models[key]?.features.lazy.compactMap { $0 as? F }.first ?? F()
    }

    /// Restores the models of all features, or of one.
    func restoreModel(from backup: ActorModel, _ scope: RestoreScope, only: (any Feature.Type)? = nil) {
        func restored<F: Feature>(_ current: F, _ saved: any Feature) -> any Feature {
            var feature = current
            feature.restore(from: saved as? F ?? F(), scope, self)
            return feature
        }
        var features = world.models[key]?.features ?? []
        for index in features.indices {
            let current: any Feature = features[index]
            if let only, type(of: current) != only { continue }
            let result: any Feature = restored(current, backup.features[index])
            features[index] = result
        }
        world.models[key]?.features = features
        if scope == .deployment { isParked = backup.isParked }
    }

    private func notifyFeatures(_ event: ActorEvent) {
        var features = world.models[key]?.features ?? []
        for index in features.indices { features[index].handle(event, self) }
        world.models[key]?.features = features
    }

    // MARK: Requests

    func post(_ route: String, _ body: String, idempotencyKey: String? = nil) async throws -> Response {
        try await world.send(.POST, "\(path)/\(route)", body, idempotencyKey: idempotencyKey)
    }

    /// Runs `Feature.runTurn` as an action, and verifies the response.
    /// - Returns: false if the actor cannot run actions now.
    func call<F: Feature>(
        _ feature: F.Type, _ operation: F.Operation, action: String = "perform", expecting status: Int = 200
    ) async throws -> Bool {
        guard acceptsActions || isParked else { return false }
        let response = try await post("actions/\(action)", Call(feature, operation).json)
        try verify(
            isParked ? response.errorCode == "parked" : response.status == status,
            "an action runs unless its actor is parked", "\(response)")
        return !isParked
    }

    /// Creates the actor, with `Feature.run` as its workflow.
    func create<F: Feature>(_ feature: F.Type, _ operation: F.Operation) async throws {
        let response = try await world.send(.PUT, path, Call(feature, operation).json)
        try verify(response.isSuccess || isParked, "an actor can be created", "\(response)")
    }

    /// Sends a message, and returns whether it was acknowledged. Sends nothing if the actor does not exist
    /// and needs an input.
    ///
    /// `options` contains additional JSON members for the request, each with a leading comma.
    @discardableResult
    func enqueue(_ queue: String, _ body: String, options: String = "") async throws -> Bool {
        guard exists || acceptsActions else { return false }
        let response = try await post("queues/\(queue)", #"{"body":\#(body)\#(options)}"#)
        var isExplained = isParked
        if response.errorCode == "run_ended" {
            // The run may have ended since the last check, if the current line has advanced the clock.
            let status = try await world.get(path).body["run"]?["status"]?.string
            isExplained = isParked || Self.terminalStatuses.contains(status)
        }
        try verify(response.isSuccess || isExplained, "a queue accepts messages", "\(response)")
        return response.isSuccess
    }

    /// Sends a management command. If it changes the actor, passes `event` to the model of every feature.
    @discardableResult
    func sendCommand(_ name: String, _ body: String = "{}", event: ActorEvent? = nil) async throws -> Response
    {
        let response = try await post(name, body)
        try verify(
            response.status < 500 || response.errorCode == "parked", "a command succeeds or is rejected",
            "\(response)")
        // The features expect the run of a restart or a rewind to begin.
        let isPaused: Bool = response.body["detail"]?.string?.contains("the run stays paused") == true
        if ["restart", "rewind"].contains(name), response.didChange, isPaused {
            _ = try await post("resume", "{}")
        }
        guard response.didChange, let event else { return response }
        notifyFeatures(event)
        if key == ActorKeys.parent, event == .rewound || event == .restarted {
            world.actor(ActorKeys.child).notifyFeatures(.parentRepeated)
        }
        return response
    }

    func destroy() async throws {
        let response = try await world.send(.DELETE, path)
        try verify(response.isSuccess || !exists || isParked, "an actor can be destroyed", "\(response)")
        guard response.isSuccess else { return }
        isParked = false
        notifyFeatures(.destroyed)
    }
}
