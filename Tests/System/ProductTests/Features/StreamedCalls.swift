import Apus
import ApusHTTP

/// Steps that read a streamed HTTP response, and that can hang, crash or be cancelled partway through the
/// response.
struct StreamedCalls: Feature {
    enum Operation: Codable {
        /// Enqueues a job with the given ID. If `isCut` is true, the server truncates the first attempt's
        /// response.
        case fetch(Int, isCut: Bool)
    }

    /// The ID of the last enqueued job, which must appear in the results. It is nil after a command that may
    /// have removed the job.
    private var expectedJob: Int?

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        .fetch(dice.nextID(), isCut: dice.oneIn(3))
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard case .fetch(let id, _) = operation, !actor.isParked else { return }
        if try await actor.enqueue("jobs", Call(Self.self, operation).json) { expectedJob = id }
    }

    func check(_ actor: TestActor) async throws {
        let results = actor.list(Self.name)
        try verify(
            results.allSatisfy { $0 > 0 }, "a step's result has each event of one response once", "\(results)"
        )
        guard let expectedJob, actor.isWaitingForJob else { return }
        try verify(
            results.contains(expectedJob), "a response that is cut off is requested again", "\(results)")
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) { expectedJob = nil }
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) { expectedJob = nil }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .fetch(let id, let isCut) = operation else { return 0 }
        let bytes = Array("job \(id)".utf8)
        let retry = RetryPolicy(retries: 1_000, initial: .zero)
        try await workflow.step("deliver", retry: retry, timeout: nil) { (attempt: StepAttempt) -> [String] in
            var events: [String] = []
            for try await event in try await EventService.open(bytes, isCut: isCut && attempt.number == 1)
                .events
            {
                events.append(event.data)
                if events.count == 2 { try await services.call("deliver", id) }
            }
            return Array(events.dropFirst())
        } commit: { (turn: inout Turn<Subject>, events: [String]) in
            turn.append(events == bytes.map(String.init) ? id : -id, to: name)
        }
        return id
    }
}
