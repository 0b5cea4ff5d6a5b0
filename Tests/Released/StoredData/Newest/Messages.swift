import Apus

/// Holds a message in an unfinished scope, or has dead letters.
struct Consumer: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        switch name {
        case "interrupted", "paid", "checkpoint", "taken":
            // These are the names that `withDeadline` gives its own branches.
            let work = Branch<Self, Int>("work") { branch in
                try await Self.handleJob(in: &branch, name)
                return 1
            }
            let timer = Branch<Self, Int>("timer") { branch in
                _ = try await branch.next("stop", from: \.stop)
                return 2
            }
            _ = try await workflow.race("shift", work, timer)
        case "inner":
            _ = try await workflow.attempt("outer", rollback: true) { outer in
                _ = try await outer.attempt("inner", rollback: true) { inner in
                    try await inner.charge(try await inner.next("take", from: \.jobs).body)
                }
                try await outer.pause("held")
                try await outer.fail()
            }
        case "asked":
            try await workflow.consume("questions", from: \.questions) { scope, question in
                try await scope.pay(question.body)
                try await scope.fail()
            }
        default:
            try await workflow.consume("jobs", from: \.jobs) { scope, job in
                if name == "dead-paid" { try await scope.pay(job.body) }
                if name == "dead-reversed" { try await scope.charge(job.body) }
                if name == "dead-owed" { try await scope.charge(job.body, refund: .isRejected) }
                try await scope.step("deliver") { () -> Void in
                    if !isLastDeploy { throw Unretryable("nobody is at home") }
                }
                try await scope.note("delivered")
            }
        }
        try await workflow.pause("ended")
    }

    private static func handleJob(in branch: inout Workflow<Self>, _ name: String) async throws {
        if name == "taken" {
            try await branch.pay(try await branch.next("take", from: \.jobs).body)
            return try await branch.linger("held")
        }
        try await branch.consume("jobs", from: \.jobs) { scope, job in
            if name == "paid" { try await scope.pay(job.body) } else { try await scope.charge(job.body) }
            if name == "checkpoint" { try await scope.rollbackCheckpoint("shipped") }
            try await scope.linger("held")
        }
    }

    static var scenarios: [Scenario] {
        let job = Move.send(#""job""#, to: "jobs")
        let held: [Move] = [job, .expect("running | +job | held")]
        let redeliver = Move.command("redeliver", #"{"queue":"dead","to":"jobs","repeat":["*"]}"#)
        let ledgers = ["interrupted": "+job -job", "paid": "+job", "checkpoint": "+job", "taken": "+job"]
        // Each of them has written a line in a turn without a rollback, which uses the job's only attempt.
        let interrupted = ledgers.map { name, ledger in
            Scenario(
                "consumer", name, fill: held,
                check: [.send("true", to: "stop"), .expect("running | \(ledger) | held ended | dead: job")])
        }
        let asked = Move.expect("running | +question |  | dead: question")
        let owed = "owes jobs/#0/(handler)/job"
        return interrupted + [
            Scenario(
                "consumer", "inner", fill: held,
                check: [.go, .expect("running | +job -job | held ended | dead: job")]),
            Scenario(
                "consumer", "dead-reversed", fill: [job, .expect("running | +job -job |  | dead: job")],
                check: [redeliver, .expect("running | +job -job +job | delivered")]),
            Scenario(
                "consumer", "dead-paid", fill: [job, .expect("running | +job |  | dead: job")],
                check: [redeliver, .expect("running | +job +job | delivered")]),
            Scenario(
                "consumer", "dead-owed",
                fill: [
                    job, .expect("running | +job |  | \(owed) | retries"),
                    .command("skip-message", #"{"abandon":true}"#),
                    .expect("running | +job |  | \(owed) | dead: job"),
                ],
                check: [
                    .command("recover"), .expect("running | +job -job |  | dead: job"), redeliver,
                    .expect("running | +job -job +job | delivered"),
                ]),
            Scenario(
                "consumer", "asked",
                fill: [
                    .request("PUT", "", body: "null", kind: "asker"), asked,
                    .expect("failed | +question | ", kind: "asker"),
                ],
                check: [.expect("failed | +question | ", kind: "asker"), asked]),
        ]
    }
}

/// Fails with the error of its request, which the consumer keeps as a dead letter.
struct Asker: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.request("ask", "question", to: \.questions, of: \Kinds.consumer, workflow.key)
    }
}

/// The actors that `apus actors restore` has restored. Only the archive has them in that state.
///
/// After `fill`, a backup was made. Then both actors were approved, `deleted` was deleted, both were restored
/// from that backup, and the mark `restored` was written.
struct Restored: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    struct Actions: Declarations {
        let write = Action<String, NoOutput> { turn, line in turn.state.lines.append(line) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.charge("first")
        try await workflow.note("first")
        try await workflow.wait(for: "approved")
        try await workflow.charge("second")
        try await workflow.pause("second")
    }

    private static let names: [String] = ["existing", "deleted"]

    static let scenarios: [Scenario] = names.map { name in
        Scenario("restored", name, fill: [.create, .expect("running | +first | first")], check: [])
    }

    static let afterRestore: [Scenario] = names.map { name in
        let check: [Move] = [
            .expect("running | +first +second | first"), .action("write", "approved"), .go,
            .expect("completed | +first +second =+second | first approved second"),
        ]
        return Scenario("restored", name, fill: [], check: check).named(in: .withEdition)
    }
}
