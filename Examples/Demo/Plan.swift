/// The size of the workload for each example.
struct Plan: Sendable {
    /// The number of increments by action, and also by completable message.
    static let changesOfCounter: Int = 10
    static let jobsOfWorker: Int = 12
    static let promptsOfAgent: Int = 5

    /// Multiplies the number of runs.
    private let scale: Int

    /// A cluster has fewer runs, because its three unoptimized nodes share the processors.
    init(for layout: Deployment.Layout) { scale = layout == .cluster ? 3 : 10 }

    var onboardings: Int { 15 * scale }
    var orders: Int { 10 * scale }
    var orderProcessors: Int { 10 * scale }
    var drips: Int { 10 * scale }
    var migrations: Int { 5 * scale }
    var auctions: Int { 5 * scale }
    var counters: Int { 2 * scale }
    var workers: Int { scale }
    var agents: Int { scale }

    /// The number of orders whose results are awaited during the kill.
    var awaitedOrders: Int { scale }
    var failingJobs: Int { scale }
    /// The number of calls that the mock services answer before they stop responding.
    var answeredCallsMin: Int { 50 * scale }
    /// The number of steps that must wait for a response at the kill.
    var heldStepsMin: Int { 5 * scale }

    /// The kinds whose runs finish, with their actors' keys.
    var finite: [(kind: String, keys: [String])] {
        [
            ("onboarding", Self.keys("u", onboardings)), ("order", Self.keys("o", orders)),
            ("orderProcessor", Self.keys("p", orderProcessors)), ("emailDrip", Self.keys("m", drips)),
            ("migration", Self.keys("g", migrations)), ("auction", Self.keys("a", auctions)),
        ]
    }

    /// The paths of all actors: those whose runs finish, and then those whose runs are loops.
    var runs: [String] {
        let loops: [(kind: String, keys: [String])] = [
            ("counter", Self.keys("c", counters)), ("worker", Self.keys("w", workers)),
            ("agent", Self.keys("a", agents)),
        ]
        return (finite + loops).flatMap { kind, keys in keys.map { "/actors/\(kind)/\($0)" } }
    }

    /// Every fifth order is rejected.
    static func isApproved(_ order: Int) -> Bool { order % 5 != 0 }

    static func keys(_ letter: String, _ count: Int) -> [String] { (1...count).map { "\(letter)-\($0)" } }

    static func job(_ worker: Int, _ number: Int) -> String { "/jobs/w-\(worker)/\(number)" }
    static func prompt(_ agent: Int, _ number: Int) -> String { "question \(number) of a-\(agent)" }
}
