import Apus

/// A stoppable job that waits for its approval and then sends a request to another actor's queue.
struct Approvals: Feature {
    enum Operation: Codable {
        case start(Int)
        /// Approves or stops the job that was started last.
        case approve, stop
        /// Sends an approval for the given ID, which belongs to no job.
        case approveOther(Int)
        /// A job that the `replier` actor runs to reply to an approved job's request.
        case reply
        /// Enqueues a job that consumes leftover approvals as a batch.
        case collect
    }

    private static let replier = "replier"
    private var lastJob: Int?
    private var approvedJobs: Set<Int> = []
    /// The jobs whose stop was acknowledged before their approval.
    private var stoppedJobs: Set<Int> = []
    /// Whether `check` can rely on `approvedJobs` and `stoppedJobs`. False after a management command or an
    /// actor restore, which may repeat jobs or requeue messages.
    private var isExact = true

    /// Whether this feature has enqueued a job. If so, the run also consumes messages from queues other than
    /// `jobs`.
    var isUsed: Bool { lastJob != nil }

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([.start(id), .start(id), .approve, .approve, .stop, .approveOther(id), .collect])
    }

    /// Approves the last job, so that it ends. Each earlier job was stopped when the next job started.
    static var closingOperations: [Operation] { [.approve] }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .start(let id):
            try await perform(.stop, on: actor)
            if try await actor.enqueue("jobs", Call(Self.self, operation).json) { lastJob = id }
        case .approve:
            if let lastJob, try await actor.enqueue("approvals", "\(lastJob)") {
                approvedJobs.insert(lastJob)
            }
        case .stop:
            guard let lastJob, try await actor.enqueue("stops", "\(lastJob)") else { return }
            if !approvedJobs.contains(lastJob) { stoppedJobs.insert(lastJob) }
        case .approveOther(let id): try await actor.enqueue("approvals", "\(id)")
        case .collect:
            try await perform(.stop, on: actor)
            if try await actor.enqueue("jobs", Call(Self.self, operation).json) { lastJob = lastJob ?? 0 }
            try await actor.enqueue("approvals", "0")
        case .reply: break
        }
    }

    func check(_ actor: TestActor) async throws {
        guard isExact else { return }
        let done = actor.list(Self.name)
        let detail =
            "\(actor.key) has \(done); approved \(approvedJobs.sorted()), stopped \(stoppedJobs.sorted())"
        try verify(approvedJobs.isSuperset(of: done), "a job takes only its own approval and reply", detail)
        try verify(stoppedJobs.isDisjoint(with: done), "stopped work does not continue", detail)
        try verify(Set(done).count == done.count, "approved work is done once", detail)
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        if event == .destroyed { self = Self() } else { isExact = false }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        if scope == .actor { isExact = false } else { self = backup }
    }

    /// Sleeps for a minute, while another branch waits for the change of state that follows the sleep.
    private static func sleepWhileAwaitingState(_ workflow: inout Workflow<Subject>) async throws {
        let before: Int = try await workflow.read("before") { $0.lists["timeouts", default: []].count }
        try await workflow.join(
            "both",
            Branch("watch") {
                try await $0.wait("noted") { $0.lists["timeouts", default: []].count > before }
            },
            Branch("timer") { branch in
                try await branch.sleep("wait", for: .minutes(1))
                try await branch.turn("note") { $0.append(0, to: "timeouts") }
            })
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        if case .collect = operation {
            let count: Int = try await workflow.race(
                "collect",
                Branch("batch") {
                    try await $0.batch("take", from: \.approvals, upTo: 2, window: .seconds(7)).count
                },
                Branch("timeout") { branch in
                    try await sleepWhileAwaitingState(&branch)
                    return 0
                })
            try await workflow.turn("note") { $0.append(count, to: "batches") }
            return count
        }
        guard case .start(let id) = operation else {
            guard let question = try await workflow.next("question", from: \.questions, within: .hours(1))
            else { return 0 }
            try await question.complete("\(question.body)")
            return 0
        }
        let job = try Call(Self.self, .reply)
        try await workflow.run(
            "approval", until: \.stops, where: { $0 == id },
            { work -> Int in
                guard
                    try await work.next("wait", from: \.approvals, within: .minutes(1), where: { $0 == id })
                        != nil
                else { return 0 }
                try await work.send("job", job, to: \.jobs, of: \Program.subject, replier)
                let reply = try await work.request(
                    "ask", id, to: \.questions, of: \Program.subject, replier, within: .minutes(1))
                if let reply { try await work.turn("done") { $0.append(Int(reply) ?? -1, to: name) } }
                return id
            })
        return id
    }
}
