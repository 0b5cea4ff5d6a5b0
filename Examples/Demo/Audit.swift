import ApusBase

/// A call that the mock services recorded.
struct MockServiceCall: Decodable, Sendable {
    var path: String
    var body: String
    var idempotencyKey: String?
    var status: Int

    /// The process ID of the caller.
    var node: String? { member("node") }
    /// The time at which the node began the call, in seconds since 1970.
    var startedAt: Int { member("startedAt").flatMap { Int($0) } ?? 0 }

    func member(_ name: String) -> String? { (try? JSONValue(Array(body.utf8)))?[name]?.string }
}

/// The final results of one example.
struct Tally: Sendable {
    var program: String
    var runs = 0
    var work = 0
    /// The number of successful calls. `repeated` counts those that reused an idempotency key.
    var called = 0
    var repeated = 0
    /// Descriptions of the acknowledged or recorded results that are missing.
    var lost: [String] = []
    /// Turns, or effects of completed steps, that happened twice.
    var doubled: [String] = []

    init(_ program: String) { self.program = program }

    mutating func expect(_ found: Int, _ wanted: Int, _ what: @autoclosure () -> String) {
        if found < wanted { lost.append("\(what()): \(found) of \(wanted)") }
        if found > wanted { doubled.append("\(what()): \(found), not \(wanted)") }
    }
}

/// Compares the node's final state with its acknowledgements and with the calls to the mock services.
struct Audit: Sendable {
    /// Half of a step's default timeout. A process that repeats a call sooner cannot have timed out.
    private static let retrySecondsMin: Int = 15

    private let plan: Plan
    private let observer: Observer
    private let ledger: Ledger.TrafficCounts
    /// The idempotency keys of steps that called a service although they were already recorded.
    private let executedAgain: Set<String>
    /// The process ID of the killed node.
    private let killedNode: String
    /// Whether a partition of a running node changed its owner, which also interrupts steps.
    private let hadOtherMoves: Bool
    private let byPath: [String: [MockServiceCall]]
    private let keysCalled: Set<String>
    /// The number of steps that called a service from the killed process, and again from another.
    let interruptedSteps: Int

    init(
        plan: Plan, observer: Observer, ledger: Ledger.TrafficCounts, calls: [MockServiceCall],
        recorded: RecordedSteps, killedNode: String, hadOtherMoves: Bool
    ) {
        self.plan = plan
        self.observer = observer
        self.ledger = ledger
        self.killedNode = killedNode
        self.hadOtherMoves = hadOtherMoves
        let laterKeys = calls.dropFirst(recorded.callCount).compactMap(\.idempotencyKey)
        executedAgain = recorded.idempotencyKeys.intersection(laterKeys)
        // A call with an injected failure had no effect.
        let successes = calls.filter { $0.status == 200 }
        byPath = Dictionary(grouping: successes, by: \.path)
        keysCalled = Set(successes.compactMap(\.idempotencyKey))
        interruptedSteps = Dictionary(grouping: successes, by: \.idempotencyKey).values.count { calls in
            let nodes = Set(calls.map(\.node))
            return nodes.count > 1 && nodes.contains(killedNode)
        }
    }

    /// One check for each example. A check throws if it cannot read the node.
    var checks: [() async throws -> Tally] {
        [onboarding, order, counter, worker, emailDrip, migration, auction, agent, orderProcessor]
    }

    // MARK: Examples

    private func onboarding() async throws -> Tally {
        var tally = Tally("onboarding")
        let looks = try await runs(&tally, steps: 3)
        let emails = Dictionary(grouping: calls("/v3/mail/send")) { $0.member("customerId") ?? "" }
        let signups = Dictionary(grouping: calls("/capture")) { $0.member("distinct_id") ?? "" }
        effects(calls("/v1/customers"), expected: plan.onboardings, "customers", &tally)
        for look in looks {
            let customer = look.history.entries.first { $0.path == "create-customer" }?.value?.string ?? "?"
            let run = look.actor.name
            effects(emails[customer] ?? [], expected: 1, "\(run) send-welcome-email", &tally)
            effects(signups[customer] ?? [], expected: 1, "\(run) track-signup", &tally)
        }
        return tally
    }

    private func order() async throws -> Tally {
        var tally = Tally("order")
        let looks = try await runs(&tally, steps: 2)
        for look in looks {
            let run = look.actor.name
            let key = look.actor.key.first ?? ""
            let isApproved = Plan.isApproved(Int(key.dropFirst(2)) ?? 0)
            let path = "/orders/\(key)"
            effects(calls("\(path)/validate"), expected: 1, "\(run) validate-order", &tally)
            effects(calls("\(path)/fulfill"), expected: isApproved ? 1 : 0, "\(run) fulfill-order", &tally)
            effects(calls("\(path)/cancel"), expected: isApproved ? 0 : 1, "\(run) cancel-order", &tally)
            let status = look.actor.state?["status"]?.string
            if status != (isApproved ? "fulfilled" : "cancelled") {
                tally.lost.append("\(run) is \(status ?? "without a status")")
            }
        }
        return tally
    }

    /// Each change adds one, so a counter must have returned each of 1, 2, 3, … exactly once.
    private func counter() async throws -> Tally {
        var tally = Tally("counter")
        for key in Plan.keys("c", plan.counters) {
            let all = 2 * Plan.changesOfCounter
            let count = try await actor("counter", key)?.state?["count"]?.integer ?? 0
            let answered = Set(ledger.counts[key] ?? [])
            tally.runs += 1
            tally.work += count
            tally.expect(count, all, "counter/\(key) counted")
            for value in 1...all where !answered.contains(value) {
                tally.lost.append("counter/\(key) never returned \(value)")
            }
            tally.expect(ledger.counts[key]?.count ?? 0, all, "counter/\(key) responses")
        }
        return tally
    }

    private func worker() async throws -> Tally {
        var tally = Tally("worker")
        for worker in 1...plan.workers {
            let done = try await actor("worker", "w-\(worker)")?.state?["processed"]?.integer ?? 0
            tally.runs += 1
            tally.work += done
            tally.expect(done, Plan.jobsOfWorker, "worker/w-\(worker) jobs")
            for job in 1...Plan.jobsOfWorker {
                effects(calls(Plan.job(worker, job)), expected: 1, "job \(Plan.job(worker, job))", &tally)
            }
        }
        return tally
    }

    private func emailDrip() async throws -> Tally {
        var tally = Tally("emailDrip")
        for look in try await runs(&tally, steps: 3) {
            let sent = look.actor.state?["emailsSent"]?.integer ?? 0
            tally.expect(sent, 3, "\(look.actor.name) emails")
        }
        let emails = Dictionary(grouping: calls("/v3/mail/send")) { $0.member("template") ?? "" }
        for template in ["welcome", "tips", "offer"] {
            effects(emails[template] ?? [], expected: plan.drips, "emails of template \(template)", &tally)
        }
        return tally
    }

    private func migration() async throws -> Tally {
        var tally = Tally("migration")
        for look in try await runs(&tally, steps: 4) where look.actor.state?["completed"]?.boolean != true {
            tally.lost.append("\(look.actor.name) is not complete")
        }
        for path in ["/users/migrate", "/orders/migrate", "/products/migrate", "/migration/complete"] {
            effects(calls(path), expected: plan.migrations, path, &tally)
        }
        return tally
    }

    /// The demo places no bids, so every auction expires.
    private func auction() async throws -> Tally {
        var tally = Tally("auction")
        for look in try await runs(&tally, steps: 2) {
            let run = look.actor.name
            let path = "/auctions/\(look.actor.key.first ?? "")"
            effects(calls(path), expected: 1, "\(run) list-item", &tally)
            effects(calls("\(path)/finalize"), expected: 1, "\(run) finalize", &tally)
            if look.actor.state?["outcome"]?["expired"] == nil { tally.lost.append("\(run) has no outcome") }
        }
        return tally
    }

    private func agent() async throws -> Tally {
        var tally = Tally("agent")
        let answers = Dictionary(grouping: calls("/v1/chat/completions")) { $0.member("prompt") ?? "" }
        for agent in 1...plan.agents {
            let messages = try await actor("agent", "a-\(agent)")?.state?["messages"]?.array ?? []
            let roles = messages.map { $0["role"]?.string ?? "?" }
            tally.runs += 1
            tally.work += messages.count
            tally.expect(messages.count, 2 * Plan.promptsOfAgent, "agent/a-\(agent) messages")
            for (index, role) in roles.enumerated() where role != (index % 2 == 0 ? "user" : "assistant") {
                tally.lost.append("agent/a-\(agent) has message \(index) from \(role)")
            }
            for number in 1...Plan.promptsOfAgent {
                let prompt = Plan.prompt(agent, number)
                let said = messages.filter { $0["content"]?.string == prompt }.count
                tally.expect(said, 1, "agent/a-\(agent) \"\(prompt)\"")
                effects(answers[prompt] ?? [], expected: 1, "the answer to \"\(prompt)\"", &tally)
            }
        }
        return tally
    }

    private func orderProcessor() async throws -> Tally {
        var tally = Tally("orderProcessor")
        for look in try await runs(&tally, steps: 3)
        where look.actor.state?["status"]?.string != "fulfilled" {
            tally.lost.append("\(look.actor.name) is not fulfilled")
        }
        for path in ["/orders/validate", "/v1/charges", "/orders/ship"] {
            effects(calls(path), expected: plan.orderProcessors, path, &tally)
        }
        return tally
    }

    // MARK: Shared checks

    private func calls(_ path: String) -> [MockServiceCall] { byPath[path] ?? [] }

    /// Checks the successful calls of some steps. A step keeps its idempotency key across attempts and
    /// restarts, so the number of distinct keys must equal the number of steps.
    private func effects(_ calls: [MockServiceCall], expected: Int, _ what: String, _ tally: inout Tally) {
        let keys = Dictionary(grouping: calls) { $0.idempotencyKey ?? "" }
        tally.called += calls.count
        tally.repeated += calls.count - keys.count
        tally.expect(keys.count, expected, what)
        for (key, calls) in keys {
            for (earlier, later) in zip(calls, calls.dropFirst()) where !mayRepeat(earlier, as: later) {
                tally.doubled.append("\(what) was repeated without a failure, with the key \(key)")
            }
            if executedAgain.contains(key) {
                tally.doubled.append("\(what) was recorded before the kill, but was executed again")
            }
        }
    }

    /// Only a change of owner, or a timeout on a very slow machine, may cause a step to repeat its call.
    private func mayRepeat(_ earlier: MockServiceCall, as later: MockServiceCall) -> Bool {
        let spansKill = earlier.node != later.node && [earlier.node, later.node].contains(killedNode)
        let mayHaveTimedOut = abs(later.startedAt - earlier.startedAt) >= Self.retrySecondsMin
        return spansKill || mayHaveTimedOut || hadOtherMoves
    }

    private func runs(_ tally: inout Tally, steps: Int) async throws -> [ObservedRun] {
        var looks: [ObservedRun] = []
        for key in plan.finite.first(where: { $0.kind == tally.program })?.keys ?? [] {
            let path = "/actors/\(tally.program)/\(key)"
            if !ledger.created.contains(path) { tally.lost.append("\(path) was never acknowledged") }
            tally.runs += 1
            guard let actor = try await actor(tally.program, key),
                let history: HistoryDocument = try await observer.document("\(path)/history")
            else {
                tally.lost.append("\(path) is missing")
                continue
            }
            let look = ObservedRun(actor: actor, history: history)
            let done = look.history.completedSteps
            tally.work += done.count
            tally.expect(done.count, steps, "\(look.actor.name) steps")
            for step in done where !keysCalled.contains(step.idempotencyKey ?? "") {
                tally.lost.append("\(look.actor.name) \(step.path) never called the mock services")
            }
            let status = look.actor.run?.status ?? "absent"
            if status != "completed" {
                tally.lost.append("the run of \(look.actor.name) is \(status)")
            }
            looks.append(look)
        }
        return looks
    }

    /// Returns `nil` if the actor does not exist.
    private func actor(_ kind: String, _ key: String) async throws -> ActorDocument? {
        try await observer.document("/actors/\(kind)/\(key)")
    }
}
