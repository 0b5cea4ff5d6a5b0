import Apus

/// The branch `slow` charges, and then loses.
struct Race: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        let slow = Branch<Self, Int>("slow") { branch in
            switch name {
            case "interrupted": try await branch.charge("slow", .neverEnds)
            case "refunding": try await branch.charge("slow", refund: .hangs)
            case "child":
                try await branch.start("leg", \Kinds.leg, branch.key, rollback: true)
                try await branch.awaitRun("booking", \Kinds.leg, branch.key)
            default: try await branch.charge("slow")
            }
            if name.hasPrefix("failed") {
                try await branch.note("slow")
                try await branch.fail()
            }
            try await branch.linger("slow")
            return 1
        }
        let fast = Branch<Self, Int>("fast") { branch in
            if name != "interrupted" { try await branch.wait(for: "slow") }
            try await branch.pause("fast")
            try await branch.charge("fast")
            return 2
        }
        try await workflow.pause("won-\(try await workflow.race("offers", slow, fast))")
    }

    static func scenarios(_ hasEdition: Bool) -> [Scenario] {
        let open: [Move] = [.create, .expect("running | +slow | slow fast")]
        let ledger = hasEdition ? "+slow +fast -slow" : "+slow +fast"
        let finish: [Move] = [.go, .expect("running | \(ledger) | slow fast won-2")]
        let complete: [Move] = [.go, .expect("completed | \(ledger) | slow fast won-2")]
        let refunded = hasEdition ? "+slow +fast -slow -fast" : "+slow +fast -fast -slow"
        let later = "+slow +fast -slow | slow fast won-2"
        let finishLater: [Move] = [.go, .expect("running | \(later)"), .go, .expect("completed | \(later)")]
        var all = [
            Scenario("race", "finished", fill: open + finish, check: complete),
            Scenario("race", "failed-finished", fill: open + finish, check: complete),
            Scenario(
                "race", "cancelled", fill: open + finish,
                check: [.cancelWithRollback, .expect("cancelled | \(refunded) | slow fast won-2")]),
            Scenario("race", "open", fill: open, check: finishLater),
            Scenario("race", "failed-open", fill: open, check: finishLater),
            Scenario("race", "child", fill: open, check: finishLater),
            Scenario(
                "race", "interrupted", fill: [.create, .expect("running | +slow | fast")],
                check: [.go, .go, .expect("completed | +slow +fast -slow | fast won-2")]),
        ]
        guard hasEdition else { return all }
        all.append(
            Scenario(
                "race", "refunding", fill: open + [.go, .expect("running | +slow +fast -slow | slow fast")],
                check: [.go, .expect("completed | +slow +fast -slow =-slow | slow fast won-2")]))
        return all
    }
}

/// The child of a race's loser. It has the key, and therefore the account, of its parent.
struct Leg: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws { try await workflow.charge("slow") }
}

struct Deadline: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        let duration: Duration = ["passed", "overdue"].contains(name) ? .seconds(5) : centuries
        try await workflow.charge("before")
        do {
            try await workflow.withDeadline("booking", in: duration) { body in
                try await body.charge("body")
                if name == "checkpoint" { try await body.rollbackCheckpoint("shipped") }
                try await body.pause("body")
                if name.hasPrefix("throwing") { try await body.fail() }
            }
        } catch is StepFailure {
            try await workflow.charge("fallback")
        }
        try await workflow.pause("ended")
    }

    static func scenarios(_ hasEdition: Bool) -> [Scenario] {
        let open: [Move] = [.create, .expect("running | +before +body | body")]
        let refunded = "+before +body -body +fallback"
        let passed = hasEdition ? refunded : "+before +body +fallback"
        let threw = "+before +body +fallback"
        return [
            Scenario(
                "deadline", "passed", isTimed: true,
                fill: [.create, .expect("running | \(passed) | body ended")],
                check: [.go, .expect("completed | \(passed) | body ended")]),
            Scenario(
                "deadline", "overdue", isTimed: true, fill: open + [.command("pause")],
                check: [
                    .command("resume"), .expect("running | \(refunded) | body ended"), .go,
                    .expect("completed | \(refunded) | body ended"),
                ]),
            Scenario(
                "deadline", "open", fill: open,
                check: [.go, .go, .expect("completed | +before +body | body ended")]),
            Scenario(
                "deadline", "throwing-finished",
                fill: open + [.go, .expect("running | \(threw) | body ended")],
                check: [.go, .expect("completed | \(threw) | body ended")]),
            Scenario(
                "deadline", "throwing-open", fill: open,
                check: [.go, .go, .expect("completed | \(refunded) | body ended")]),
            Scenario(
                "deadline", "checkpoint", fill: open,
                check: [.cancelWithRollback, .expect("cancelled | +before +body -before | body")]),
        ]
    }
}

/// Its work is in `run(until:)`.
struct Stop: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        do {
            _ = try await workflow.run("answer", until: \.stop) { work in
                try await work.charge("work")
                if name.hasPrefix("attempt") {
                    _ = try await work.attempt("inner", rollback: true) { scope in
                        try await scope.charge("inner")
                        try await scope.linger("work")
                    }
                }
                try await work.pause("work")
                try await work.fail()
            }
        } catch is StepFailure {
            try await workflow.charge("fallback")
        }
        try await workflow.pause("ended")
    }

    static var scenarios: [Scenario] {
        let stop = Move.send("true", to: "stop")
        // The release has reached `after` in the finished scenarios, and the open ones reach `later`.
        let endings: [(name: String, before: String, move: Move, after: String, later: String)] = [
            ("stopped", "+work", stop, "+work", "+work"),
            ("attempt", "+work +inner", stop, "+work +inner", "+work +inner -inner"),
            ("throwing", "+work", .go, "+work +fallback", "+work -work +fallback"),
        ]
        return endings.flatMap { name, before, move, after, later -> [Scenario] in
            let open: [Move] = [.create, .expect("running | \(before) | work")]
            let finish: [Move] = [move, .expect("running | \(after) | work ended")]
            let complete: [Move] = [.go, .expect("completed | \(after) | work ended")]
            // The release has not stored an attempt's `rollback:`, so the run must replay before the stop.
            let replay: [Move] = [.command("pause"), .command("resume")] + open.suffix(1)
            let finishLater: [Move] = [
                move, .expect("running | \(later) | work ended"), .go,
                .expect("completed | \(later) | work ended"),
            ]
            return [
                Scenario("stop", "\(name)-finished", fill: open + finish, check: complete),
                Scenario("stop", "\(name)-open", fill: open, check: replay + finishLater),
            ]
        }
    }
}

/// The branch `bad` charges and fails, and the run catches the error.
struct Join: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        let isFailFast = name.hasPrefix("fast")
        let work: @Sendable (inout Workflow<Self>, String) async throws -> Int = { branch, item in
            if item == "good" {
                try await branch.charge("good")
                if isFailFast { try await branch.linger("good") }
                try await branch.pause("good")
            } else {
                try await branch.wait(for: "good")
                try await branch.charge("bad")
                if isFailFast { try await branch.pause("bad") } else { try await branch.note("bad") }
                try await branch.fail()
            }
            return 1
        }
        do {
            if name.hasPrefix("each") {
                _ = try await workflow.forEach("both", over: ["good", "bad"]) { try await work(&$0, $1) }
            } else {
                let good = Branch<Self, Int>("good") { try await work(&$0, "good") }
                let bad = Branch<Self, Int>("bad") { try await work(&$0, "bad") }
                _ = try await workflow.join("both", failFast: isFailFast, good, bad)
            }
        } catch is BranchesFailed {
            try await workflow.pause("caught")
        }
    }

    static func scenarios(_ hasEdition: Bool) -> [Scenario] {
        ["plain", "each", "fast"].flatMap { name -> [Scenario] in
            let ledger = name == "fast" && hasEdition ? "+good +bad -good" : "+good +bad"
            let open: [Move] = [.create, .expect("running | +good +bad | good bad")]
            let finish: [Move] = [.go, .expect("running | \(ledger) | good bad caught")]
            let complete: [Move] = [.go, .expect("completed | \(ledger) | good bad caught")]
            let later = "+good +bad -bad\(name == "fast" ? " -good" : "") | good bad caught"
            let finishLater: [Move] = [
                .go, .expect("running | \(later)"), .go, .expect("completed | \(later)"),
            ]
            return [
                Scenario("join", "\(name)-finished", fill: open + finish, check: complete),
                Scenario("join", "\(name)-open", fill: open, check: finishLater),
            ]
        }
    }
}

/// Its attempt charges and fails. The scenarios named `kept` have no `rollback:`.
struct Attempt: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        _ = try await workflow.attempt("order", rollback: !name.hasPrefix("kept")) { scope in
            try await scope.charge("order")
            try await scope.pause("ordered")
            try await scope.fail()
        }
        try await workflow.pause("shipped")
    }

    static var scenarios: [Scenario] {
        let open: [Move] = [.create, .expect("running | +order | ordered")]
        // The release has not stored the attempt's `rollback:`, so the run must replay before the command.
        let cancelled = Scenario(
            "attempt", "cancelled", fill: open,
            check: [
                .command("pause"), .command("resume"), .expect("running | +order | ordered"),
                .command("cancel", #"{"rollback":false}"#),
                .expect("cancelled | +order | ordered | owes order/order"),
            ])
        return [cancelled]
            + [("kept", "+order"), ("reversed", "+order -order")].flatMap { name, ledger -> [Scenario] in
                let finish: [Move] = [.go, .expect("running | \(ledger) | ordered shipped")]
                let complete: [Move] = [.go, .expect("completed | \(ledger) | ordered shipped")]
                return [
                    Scenario("attempt", "\(name)-finished", fill: open + finish, check: complete),
                    Scenario("attempt", "\(name)-open", fill: open, check: finish + complete),
                ]
            }
    }
}

/// Charges once in each iteration, and retains two iterations.
struct Loop: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox
    let options = ActorOptions(retainedIterations: 2)

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        let months = name == "pruned" ? 5 : 2
        try await workflow.loop("months", state: 1, rollback: true) {
            (loop, month: inout Int) -> LoopStep<NoOutput> in
            if name == "checkpoint" { try await loop.rollbackCheckpoint("delivered") }
            if month == months, name != "finished" { try await loop.pause("last") }
            try await loop.charge("m\(month)")
            if month == months, name == "declined" || name == "checkpoint" { try await loop.fail() }
            month += 1
            return month > months ? .done : .again
        }
        try await workflow.pause("ended")
    }

    static var scenarios: [Scenario] {
        let open: [Move] = [.create, .expect("running | +m1 | last")]
        let charges = "+m1 +m2 +m3 +m4 +m5"
        return [
            Scenario(
                "loop", "open", fill: open, check: [.go, .go, .expect("completed | +m1 +m2 | last ended")]),
            Scenario(
                "loop", "declined", fill: open, check: [.go, .expect("failed | +m1 +m2 -m2 -m1 | last")]),
            Scenario("loop", "checkpoint", fill: open, check: [.go, .expect("failed | +m1 +m2 -m2 | last")]),
            Scenario(
                "loop", "finished", fill: [.create, .expect("running | +m1 +m2 | ended")],
                check: [.cancelWithRollback, .expect("cancelled | +m1 +m2 -m2 -m1 | ended")]),
            Scenario(
                "loop", "pruned", fill: [.create, .expect("running | +m1 +m2 +m3 +m4 | last")],
                check: [
                    .go, .expect("running | \(charges) | last ended"), .cancelWithRollback,
                    .expect("cancelled | \(charges) -m5 -m4 | last ended | owes months/(pruned)"),
                ]),
        ]
    }
}

/// Compares a generated value with the one that it has recorded. The run of `changed` begins in the first
/// deploy, without the edition, and continues after the second deploy has added a call of `uuid()`.
struct Draw: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = workflow.uuid()
        if deploy > 1, workflow.key.scenario == "changed" { _ = workflow.uuid() }
        try await workflow.pause("first")
        let value = workflow.uuid()
        let recorded = try await workflow.step("record") { value }
        try await workflow.pause("second")
        try await workflow.note(value == recorded ? "equal" : "different")
    }

    private static let start: [Move] = [.create, .expect("running |  | first")]

    static let beforeChange: Scenario = Scenario("draw", "changed", fill: start, check: [])
        .named(in: .withEdition)

    static var scenarios: [Scenario] {
        let advance: [Move] = [.go, .expect("running |  | first second")]
        let complete: [Move] = [.go, .expect("completed |  | first second equal")]
        let accept: [Move] = [
            .go, .expect("stalled |  | first second"), .command("recover", #"{"acceptInputs":true}"#),
            .expect("completed |  | first second equal"),
        ]
        return [
            Scenario("draw", "same", fill: start + advance, check: complete),
            Scenario("draw", "changed", fill: advance, check: accept),
        ]
    }
}
