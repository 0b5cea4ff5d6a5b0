import Apus
import ApusCLI
import ApusRuntime
import NIOHTTP1

/// Tests deploying and rolling back code that changes steps, limits, attributes and hooks while runs are in
/// progress.
struct CodeChanges: Feature {
    /// The difference between the two releases of a courier's workflow.
    enum Change: Codable, CaseIterable {
        case renamed, renamedSilently, added, addedSilently, removed, retyped, reordered, otherItems,
            unlimited

        /// Whether the changed code accepts every history of the original code.
        var isSafe: Bool { [.renamed, .added, .reordered, .unlimited].contains(self) }
    }

    enum Operation: Codable {
        /// Starts a `Courier` run with the given ID. It hangs in the changed step if `isInFlight` is true,
        /// and in the next step otherwise.
        case start(Int, Change, isInFlight: Bool)
        case deploy(DeployStyle)
        /// Unblocks all runs.
        case finish
    }

    /// The maximum number of deploys per script. Deploys are slow in a cluster. They can also crash nodes,
    /// and too many crashes during one step quarantine its run.
    private static let deploysMax = 2
    private var deployCount = 0
    private var dataChanges: DataChanges = DataChanges()
    /// The incompatibility that the last deploy check predicted for each actor key. It is nil after a
    /// restore.
    private var predictions: [String: String]? = [:]
    private var couriers: [(key: String, change: Change)] = []

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { [.finish] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        if dice.oneIn(3) { return .deploy(dice.pick(DeployStyle.allCases)) }
        return .start(dice.nextID(), dice.pick(Change.allCases), isInFlight: dice.oneIn(2))
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        let services = actor.deployment.services
        switch operation {
        case .start(let id, let change, let isInFlight):
            let key = "c\(id)"
            services.set(.hanging, for: "\(key) \(isInFlight ? "send" : "confirm")")
            let response = try await world.send(.PUT, "/actors/courier/\(key)", jsonText(change))
            try verify(response.isSuccess, "an actor can be created", "\(response)")
            couriers.append((key, change))
        case .deploy(let style):
            guard deployCount < Self.deploysMax, !couriers.isEmpty else { return }
            deployCount += 1
            try await dataChanges.prepare(world)
            try await Cashbooks.create(world)
            try await deploy(style, world)
            try await Cashbooks.verifyDeploy(world)
            try await dataChanges.verifyDeploy(world)
        case .finish:
            for (key, _) in couriers {
                for step in ["send", "confirm"] { services.set(.normal, for: "\(key) \(step)") }
                let run = try await Self.eventually("/actors/courier/\(key)", world, Self.isSettled)
                try verify(Self.isSettled(run), "a run completes or stalls", "\(run)")
                guard let predictions else { continue }
                try verify(
                    (run["run"]?["status"]?.string == "stalled") == (predictions[key] != nil),
                    "exactly the predicted runs stall", "\(predictions[key] ?? "compatible"); \(run)")
            }
        }
    }

    private static func isSettled(_ actor: JSONValue) -> Bool {
        ["completed", "stalled"].contains(actor["run"]?["status"]?.string)
    }

    private mutating func deploy(_ style: DeployStyle, _ world: World) async throws {
        let kinds = try RegistryReader.kinds(of: world.deployment.nextProgram)
        var predictions: [String: String] = [:]
        for (key, _) in couriers {
            let saved = try await world.get("/actors/courier/\(key)/history?form=stored")
            let run = try ActorCopy(savedRun: saved.body.description)
            if try !run.hasEnded { predictions[key] = try await ReplayChecker.mismatch(of: run, for: kinds) }
        }
        try await world.deployment.deploy(style)
        self.predictions = predictions
        let isChanged = world.deployment.runsChangedCode
        for (key, change) in couriers {
            // Check that every stall was predicted, but not the reverse: an incompatible run may not stall
            // until its hanging step ends.
            let isPredicted = { (actor: JSONValue) in
                actor["run"]?["status"]?.string != "stalled" || predictions[key] != nil
            }
            let actor = try await Self.eventually("/actors/courier/\(key)", world, isPredicted)
            let detail = "\(change): \(predictions[key] ?? "compatible"); \(actor)"
            try verify(isPredicted(actor), "the deploy check predicts every stall", detail)
            guard isChanged else { continue }
            try verify(!change.isSafe || predictions[key] == nil, "a declared change stalls no run", detail)
            let hasWoken = { (actor: JSONValue) in
                Self.isSettled(actor) || actor["state"]?["isUpgraded"]?.boolean == true
            }
            let woken = try await Self.eventually("/actors/courier/\(key)", world, hasWoken)
            try verify(hasWoken(woken), "a new hook runs for existing actors", detail)
            let isFound = { (page: JSONValue) in page["actors"]?.array?.count == 1 }
            let page = try await Self.eventually("/actors?kind=courier&attr.label=\(key)", world, isFound)
            try verify(isFound(page), "a new attribute covers existing actors", "\(key): \(page)")
        }
    }

    /// Polls `path` until the body satisfies `condition` or about 15 seconds pass, and returns the last body.
    static func eventually(
        _ path: String, _ world: World, _ condition: (JSONValue) -> Bool
    ) async throws -> JSONValue {
        for _ in 0..<300 {
            let body = try await world.get(path).body
            if condition(body) { return body }
            try await Task.sleep(for: .milliseconds(50))
        }
        return try await world.get(path).body
    }

    func check(_ actor: TestActor) async throws {
        for (key, change) in couriers {
            let effects = actor.world.actor(key).effects.map(\.element)
            let pairs = Set(effects.map { [$0.workID, $0.key] })
            try verify(
                pairs.count == Set(effects.map(\.workID)).count
                    && pairs.count == Set(effects.map(\.key)).count,
                "each effect has one idempotency key across deploys", "\(change): \(pairs)")
        }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        predictions = nil
        couriers = backup.couriers
        dataChanges = backup.dataChanges
    }
}

struct CourierState: DurableState {
    var label = ""
    var isUpgraded = false
}

struct CourierAttributes: Declarations {
    let label = Courier<CourierAttributes>.SearchAttribute { $0.label }
}

/// An actor with an original and a changed workflow. It runs the changed workflow unless `SearchAttributes`
/// is `NoDeclarations`.
struct Courier<SearchAttributes: Declarations>: DurableActor {
    typealias State = CourierState
    typealias Input = CodeChanges.Change

    let services: ServiceClient
    private var isChanged: Bool { SearchAttributes.self != NoDeclarations.self }

    func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.label = turn.key.parts[0] }
    func onWake(_ turn: inout Turn<Self>) { if isChanged { turn.state.isUpgraded = true } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard let change = try workflow.input else { return }
        let key = workflow.key.parts[0]
        let send: @Sendable () async throws -> Void = { try await services.call("\(key) send", 0) }
        switch (change, isChanged) {
        case (.renamed, true): try await workflow.step("deliver", formerly: "send", timeout: nil, send)
        case (.renamedSilently, true): try await workflow.step("deliver", timeout: nil, send)
        case (.added, true), (.addedSilently, true):
            let version = change == .added ? try await workflow.version("weighing", latest: 2) : 2
            if version > 1 { try await workflow.step("weigh") { try await services.call("\(key) weigh", 0) } }
            try await workflow.step("send", timeout: nil, send)
        case (.removed, true): try await workflow.removed("send", was: .step)
        case (.retyped, true):
            try await workflow.step("send", timeout: nil) { () async throws -> Int in
                try await send()
                return 1
            }
        case (.reordered, _), (.otherItems, _):
            let items: [Int] = !isChanged ? [1, 2, 3] : change == .reordered ? [3, 1, 2] : [4, 2, 3]
            _ = try await workflow.forEach("parts", over: items, limit: 2) { branch, item in
                try await branch.step("send", timeout: nil) { try await services.call("\(key) send", item) }
            }
        case (.unlimited, false):
            try await workflow.step("send", limit: .concurrency("courier/\(key)", 1), timeout: nil, send)
        default: try await workflow.step("send", timeout: nil, send)
        }
        try await workflow.step("confirm", timeout: nil) { try await services.call("\(key) confirm", 0) }
    }
}
