import Apus
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Testing

@testable import WorkflowTrials

@Suite("Compensation of failed runs")
struct RollbackTests {
    private func outcome(_ node: HarnessNode<Lab>) async throws -> [String] {
        try await node.create()
        let end = try await node.settle("lab", "a")
        node.crash()
        let again = try await node.settle("lab", "a")
        return [end.status, end.failure, again.status] + node.effects.distinctNames
    }

    @Test(
        "W50 W51 W53: a failing run compensates the steps since its checkpoint in reverse order")
    func compensatesInReverseOrder() async throws {
        let effects = try await inAllModes(expecting: [
            "failed", "no stock", "failed", "before", "reserve", "charge r-1", "refund 42", "release r-1",
        ]) { workflow, log in
            try await workflow.reversible("before", input: NoInput()) { _, _ in
                log.record("before")
            } rollback: { _, _ in
                log.record("undo before")
            }
            try await workflow.rollbackCheckpoint("from-here")
            let id = try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                log.record("reserve")
                return "r-1"
            } rollback: { _, step in
                log.record("release \(step.result ?? "")")
            }
            _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                log.record("charge \(id)")
                return 42
            } commit: { turn, amount in
                turn.state.count = amount
            } rollback: { _, step in
                log.record("refund \(step.result ?? 0)")
            } rollbackCommit: { _, _ in
            }
            try await workflow.sleep("nap", for: .seconds(5))
            throw Oops("no stock")
        } _: { node in
            try await outcome(node)
        }
        #expect(effects.allSatisfy { $0.idempotencyKey.count == 32 })
        #expect(Set(effects.map(\.idempotencyKey)).count == effects.count, "each is a step of its own")
    }

    @Test("W51: steps in joins, races, finished loops and earlier iterations are all compensated")
    func compensatesStepsInAllScopes() async throws {
        let made = [
            "root", "a", "b", "loser", "winner", "ended x", "ended xx", "ended xxx", "open 7", "open 8",
        ]
        try await inAllModes(
            expecting: ["failed", "nine", "failed"] + made.prefix(5) + ["undo loser"] + made.dropFirst(5)
                + made.reversed().filter { $0 != "loser" }.map { "undo \($0)" }
        ) { workflow, log in
            @Sendable func make(_ name: String, _ scope: inout Workflow<LabActor>) async throws {
                try await scope.reversible(name, input: NoInput()) { _, _ in
                    log.record(name)
                } rollback: { _, _ in
                    log.record("undo \(name)")
                }
            }
            try await make("root", &workflow)
            try await workflow.join(
                "j", limit: 1, Branch("a") { try await make("a", &$0) },
                Branch("b") { try await make("b", &$0) })
            _ = try await workflow.race(
                "r",
                Branch("loser") { branch in
                    try await make("loser", &branch)
                    try await branch.sleep("long", for: .days(9))
                    return 1
                },
                Branch("winner") { branch in
                    try await branch.sleep("short", for: .seconds(1))
                    try await make("winner", &branch)
                    return 2
                })
            _ = try await workflow.loop("ended", state: "x", rollback: true) { loop, text in
                try await make("ended \(text)", &loop)
                text += "x"
                return text.count == 4 ? .done(text) : .again
            }
            _ = try await workflow.loop("open", state: 7, rollback: true) { loop, number -> LoopStep<Int> in
                try await make("open \(number)", &loop)
                number += 1
                if number == 9 { throw Oops("nine") }
                return .again
            }
        } _: { node in
            try await outcome(node)
        }
    }

    @Test("W52 W53: a failed compensation is recorded, and the earlier ones still run")
    func rollbackContinuesAfterFailure() async throws {
        try await inAllModes(expecting: ["failed", "end", "failed", "try", "undo first", "true"]) {
            workflow, log in
            try await workflow.reversible("first", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                log.record("undo first")
            }
            try await workflow.turn("second") { _ in
            } rollback: { _ in
                log.record("try")
                throw Unretryable("the shop is closed")
            }
            throw Oops("end")
        } _: { node in
            let outcome = try await outcome(node)
            let history = try await node.history("lab", "a")
            return outcome + ["\(history.contains("the shop is closed"))"]
        }
    }

    @Test("W54: a failed reversible step is compensated")
    func failedStepIsCompensated() async throws {
        try await inAllModes(expecting: ["failed", "undo partly"]) { workflow, log in
            try await workflow.reversible("partly", input: NoInput()) { _, _ in
                throw Unretryable("half")
            } rollback: { _, _ in
                log.record("undo partly")
            }
        } _: { node in
            // Skip the failure message, because its attempt count depends on the crash point.
            Array(try await outcome(node).dropFirst(2))
        }
    }

    @Test("W18 W51: a step whose commit turn throws is compensated with its result")
    func failedCommitTurnIsCompensated() async throws {
        for isCaught in [false, true] {
            let notes = isCaught ? #"["no such order"]"# : "[]"
            try await inAllModes(expecting: ["failed", "charge", "refund 42", "release", notes]) {
                workflow, log in
                try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                } rollback: { _, _ in
                    log.record("release")
                }
                do {
                    _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                        log.record("charge")
                        return 42
                    } commit: { _, _ in
                        throw Oops("no such order")
                    } rollback: { _, step in
                        log.record("refund \(step.result ?? 0)")
                    } rollbackCommit: { _, _ in
                    }
                } catch let failure as StepFailure where isCaught {
                    let text = failure.message
                    try await workflow.turn("note") { $0.state.notes = [text] }
                    _ = try await workflow.next("wait", from: \.jobs)
                    throw Oops("later")
                }
            } _: { node in
                try await node.create()
                if isCaught {
                    _ = try await node.settledStatus()
                    try await node.send("lab", "a", "jobs", #""go""#)
                }
                let refunds = try await outcome(node).dropFirst(2)
                return Array(refunds) + [try await node.notes()]
            }
        }
    }

    @Test("W44: an attempt returns its failure as a value, and can roll back only its own steps")
    func attemptRollsBackOnlyOwnSteps() async throws {
        let (seen, _) = try await labHarness { workflow, log in
            try await workflow.reversible("outer", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                log.record("undo outer")
            }
            let good = try await workflow.attempt("good") { scope in
                try await scope.reversible("kept", input: NoInput()) { _, _ in
                    5
                } rollback: { _, step in
                    log.record("undo kept \(step.result ?? 0)")
                }
            }
            let bad = try await workflow.attempt("bad", rollback: true) { scope in
                try await scope.join(
                    "both",
                    Branch("x") { branch in
                        try await branch.reversible("x", input: NoInput()) { _, _ in
                        } rollback: { _, _ in
                            log.record("undo x")
                        }
                    },
                    Branch("y") { branch in try await branch.step("y") { throw Unretryable("y") } })
            }
            guard case .success(5) = good, case .failure(.branches(let failure)) = bad else { return }
            try await workflow.turn("note") { $0.state.notes = failure.branches.map(\.name) }
            _ = try await workflow.attempt("empty") { _ in 1 }
            try await workflow.step("last") { throw Unretryable("over") }
        }.run { node in
            try await outcome(node) + [try await node.notes()]
        }
        #expect(
            Array(seen.dropFirst(2)) == ["failed", "undo x", "undo kept 5", "undo outer", #"["y"]"#])
    }

    @Test("W50 W40: in a loop over messages, a checkpoint in each iteration keeps earlier orders")
    func checkpointKeepsEarlierOrders() async throws {
        try await inAllModes(expecting: [
            "reserve a", "charge a", "reserve b", "charge b", "reserve c", "release c", #"["a","b"]"#,
        ]) { workflow, log in
            try await workflow.loop("checkout-loop") { loop in
                let order = try await loop.next("wait-order", from: \.jobs)
                try await loop.rollbackCheckpoint("checkout-checkpoint")
                _ = try await loop.reversible("reserve-inventory", input: NoInput()) { _, _ in
                    log.record("reserve \(order.body)")
                    return order.body
                } rollback: { _, step in
                    log.record("release \(step.result ?? "")")
                }
                _ = try await loop.reversible("charge-card", input: NoInput()) { _, _ in
                    if order.body == "c" { throw Unretryable("refused") }
                    log.record("charge \(order.body)")
                    return order.body
                } rollback: { _, step in
                    if let charged = step.result { log.record("refund \(charged)") }
                }
                try await loop.turn("confirm") { $0.state.notes.append(order.body) }
            }
        } _: { node in
            for order in ["a", "b", "c"] { try await node.send("lab", "a", "jobs", "\"\(order)\"") }
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "failed" }
            return node.effects.distinctNames + [try await node.notes()]
        }
    }

    @Test("W7 W51: removing a required compensation stalls the run until it is restored")
    func removedCompensationStallsRun() async throws {
        @Sendable func script(_ hasRollback: Bool) -> LabActor.Script {
            { workflow, log in
                if hasRollback {
                    try await workflow.reversible("make", input: NoInput()) { _, _ in
                    } rollback: { _, _ in
                        log.record("undo")
                    }
                } else {
                    try await workflow.step("make") {}
                }
                _ = try await workflow.next("wait", from: \.jobs)
                throw Oops("end")
            }
        }
        let seen = try await runLive(script(true)) { node in
            try await node.create()
            _ = try await node.settledStatus()
            try node.deploy(Lab(node.effects, script(false)))
            try await node.send("lab", "a", "jobs", #""go""#)
            let stalled = try await node.settle("lab", "a")
            try node.deploy(Lab(node.effects, script(true)))
            _ = try await node.call("lab", "a", "count")
            return [stalled.status, stalled.reason, try await node.settledStatus()] + node.effects.names
        }
        #expect(
            seen == [
                "stalled", #"the history has a rollback at "make/#0", but the code has none there"#, "failed",
                "undo",
            ])
    }

    @Test("W51: a losing branch is compensated even if the winner replays first after a crash")
    func losingBranchIsCompensatedOnReplay() async throws {
        try await inAllModes(expecting: ["make", "undo"]) { workflow, log in
            _ = try await workflow.race(
                "r", Branch("quick") { branch in try await branch.next("take", from: \.numbers).body },
                Branch("slow") { branch in
                    try await branch.reversible("make", input: NoInput()) { _, _ in
                        log.record("make")
                    } rollback: { _, _ in
                        log.record("undo")
                    }
                    try await branch.sleep("long", for: .days(1))
                    return 0
                })
            throw Oops("end")
        } _: { node in
            try await node.create()
            try await node.waitFor("made") { try await node.history("lab", "a").contains("rollback") }
            try await node.send("lab", "a", "numbers", "7")
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "failed" }
            return node.effects.distinctNames
        }
    }

    @Test("W8 W7: scopes that fail immediately, and times read in scopes, replay identically")
    func scopesReplayIdentically() async throws {
        try await inAllModes(expecting: ["completed", "1", #"["true"]"#]) { workflow, _ in
            do { _ = try await workflow.attempt("parse") { _ in throw Oops("bad") } } catch is Oops {}
            do { try await workflow.loop("loop") { _ in throw Oops("bad") } } catch is Oops {}
            let isLater = try await workflow.attempt("times") { scope in
                let start = scope.now
                try await scope.sleep("nap", for: .seconds(5))
                return scope.now > start
            }
            if case .success(true) = isLater { try await workflow.turn("later") { $0.state.count = 1 } }
            let end = workflow.now
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("same") { [end] in $0.state.notes = ["\(end.rawValue > 0)"] }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            node.crash()
            _ = try await node.settledStatus()
            try await node.send("lab", "a", "jobs", #""go""#)
            return [
                try await node.settledStatus(), try await node.call("lab", "a", "count"),
                try await node.notes(),
            ]
        }
    }

    @Test(
        "W51 W13: ten crashes in a compensation quarantine the run, which can later finish its rollback"
    )
    func crashingCompensationIsQuarantined() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.join(
                "j",
                Branch("a") { branch in
                    try await branch.reversible("a", input: NoInput()) { _, _ in
                    } rollback: { _, _ in
                        log.record("undo a")
                    }
                },
                Branch("b") { branch in
                    try await branch.reversible("b", input: NoInput()) { _, _ in
                    } rollback: { _, _ in
                        log.record("deadly")
                    }
                })
            throw Oops("end")
        } _: { node in
            node.effects.onEffect("deadly") { [weak node] in node?.crash() }
            try await node.create()
            let end = try await node.settledStatus()
            let deaths = node.effects.entries.count
            node.effects.onEffect("deadly") {}
            node.crash()
            _ = try await node.call("lab", "a", "count")
            return [end, "\(deaths)", try await node.settledStatus()] + node.effects.distinctNames
        }
        #expect(seen == ["stalled", "10", "failed", "deadly", "undo a"])
    }
}
