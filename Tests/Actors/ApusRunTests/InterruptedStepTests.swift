#if SYSTEM_TIER
import Apus
import ApusProtocol
import ApusRuntime
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

/// The history must record every step that started. An interrupted step is compensated if it is reversible.
@Suite("Interrupted steps", .systemTier)
struct InterruptedStepTests {
    /// Runs a step that hangs under its first idempotency key and succeeds under any later key.
    private static func charge(_ workflow: inout Workflow<LabActor>, _ log: EffectLog) async throws {
        try await workflow.reversible("charge", input: NoInput(), timeout: nil) { _, attempt -> Int in
            log.record("charge")
            if log.entries.first(where: { $0.name == "charge" })?.idempotencyKey == attempt.idempotencyKey {
                try await Task.sleep(for: .seconds(3_600))
            }
            return 7
        } rollback: { _, step in
            log.record("refund \(step.result.map(String.init) ?? "unknown")")
        }
    }

    private static let order: LabActor.Script = { workflow, log in
        try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            log.record("reserve")
        } rollback: { _, _ in
            log.record("release")
        }
        try await charge(&workflow, log)
    }

    private func startCharging(_ node: HarnessNode<Lab>) async throws {
        try await node.create()
        try await node.waitFor("the charge begins") {
            _ = try await node.describe("lab", "a")
            return node.effects.names.contains("charge")
        }
    }

    private func outcome(of command: Steering.Command, _ node: HarnessNode<Lab>) async throws -> String {
        guard case .output(let output) = try await node.perform("lab", "a", .steer(Steering(command))) else {
            return ""
        }
        return SteeringOutcome(output)?.detail ?? ""
    }

    private func unknownSteps(_ node: HarnessNode<Lab>) async throws -> [String] {
        let history = try JSONSerialization.jsonObject(with: Data(try await node.history("lab", "a").utf8))
        let entries = (history as? [String: Any])?["entries"] as? [[String: Any]] ?? []
        let keys = node.effects.entries.map(\.idempotencyKey)
        return entries.filter {
            $0["outcome"] as? String == "unknown" && keys.contains($0["idempotencyKey"] as? String ?? "")
        }.compactMap { $0["path"] as? String }
    }

    @Test("W54: a cancellation compensates the interrupted step first", arguments: [true, false])
    func cancelCompensatesInterruptedStep(rollback: Bool) async throws {
        let undone = rollback ? ["refund unknown", "release"] : []
        try await inAllModes(
            expecting: [["cancelled"], ["reserve", "charge"] + undone, ["charge"]], Self.order
        ) { node -> [[String]] in
            try await startCharging(node)
            let detail = try await outcome(of: .cancel(rollback: rollback), node)
            #expect(detail.contains("outcome unknown: \"charge\""))
            return [
                [try await node.settledStatus()], node.effects.distinctNames, try await unknownSteps(node),
            ]
        }
    }

    @Test(
        "W54 W81: a rewind and a restart compensate the interrupted step, and no other",
        arguments: [Steering.Command.rewind(to: "charge"), .rewind(to: "reserve"), .restart()])
    func rewindAndRestartCompensateStep(command: Steering.Command) async throws {
        try await inAllModes(expecting: ["completed", "charge", "refund unknown", "charge"], Self.order) {
            node -> [String] in
            try await startCharging(node)
            let key = node.effects.entries.first { $0.name == "charge" }?.idempotencyKey ?? "none"
            #expect(try await outcome(of: command, node).contains(key))
            let status = try await node.settledStatus()
            #expect(try await node.history("lab", "a").contains(key))
            var keys: Set<String> = []
            let effects = node.effects.entries.filter { keys.insert($0.idempotencyKey).inserted }
            return [status] + effects.map(\.name).filter { $0 != "reserve" }
        }
    }

    @Test("W81: the history keeps the keys of many steps that a rewind interrupts")
    func historyKeepsInterruptedKeys() async throws {
        let missing = try await runLive { workflow, log in
            try await workflow.step("price") {}
            _ = try await workflow.forEach("orders", over: Array(0..<60)) { branch, _ in
                try await branch.step("charge", timeout: nil) {
                    log.record("charge")
                    try await Task.sleep(for: .seconds(3_600))
                }
            }
        } _: { node -> Int in
            try await node.create()
            try await node.waitFor("all charges begin") { node.effects.entries.count == 60 }
            let keys = node.effects.entries.map(\.idempotencyKey)
            _ = try await outcome(of: .rewind(to: "price"), node)
            node.crash()
            let history = try await node.history("lab", "a")
            return keys.count { !history.contains($0) }
        }
        #expect(missing == 0)
    }

    @Test("W54 W81: a restart of a stalled run awaits the rollback of its interrupted step")
    func restartOfStalledRunAwaitsRollback() async throws {
        let detail = try await runLive(Self.order) { node -> String in
            try await startCharging(node)
            _ = try await outcome(of: .pause(reason: ""), node)
            try node.deploy(
                Lab(node.effects) { workflow, _ in try await workflow.sleep("reserve", for: .zero) })
            _ = try await outcome(of: .resume, node)
            #expect(try await node.settledStatus() == "stalled")
            return try await outcome(of: .restart(), node)
        }
        #expect(detail.contains("outcome unknown") && detail.contains("the command waits"), "\(detail)")
    }

    @Test("W81: a preview lists the running step and does not interrupt it")
    func previewDoesNotInterruptStep() async throws {
        let detail = try await runLive { workflow, log in
            try await workflow.step("price") {}
            try await workflow.step("charge", timeout: nil) {
                log.record("charge")
                try await Task.sleep(for: .seconds(3_600))
            }
        } _: { node -> String in
            try await startCharging(node)
            let detail = try await outcome(of: .rewind(to: "price", isPreview: true), node)
            #expect(try await node.history("lab", "a").contains("charge") == false)
            return detail
        }
        #expect(detail.contains("outcome unknown: \"charge\""))
    }

    @Test("W42 W54: the step of a losing branch is recorded, and compensated before the race returns")
    func losingStepIsCompensated() async throws {
        try await inAllModes(expecting: [
            ["refund unknown", "after"], ["first/mail/send", "first/pay/charge"], ["done"],
        ]) { workflow, log in
            _ = try await workflow.race(
                "first",
                Branch("stop") { try await $0.next("word", from: \.jobs).body },
                Branch("pay") { branch -> String in
                    try await Self.charge(&branch, log)
                    return "paid"
                },
                Branch("mail") { branch -> String in
                    try await branch.step("send", timeout: nil) {
                        log.record("send")
                        try await Task.sleep(for: .seconds(3_600))
                    }
                    return "sent"
                })
            try await workflow.step("after") { log.record("after") }
        } _: { node -> [[String]] in
            try await startCharging(node)
            try await node.waitFor("the mail begins") {
                _ = try await node.describe("lab", "a")
                return node.effects.names.contains("send")
            }
            try await node.send("lab", "a", "jobs", "\"stop\"")
            try await node.waitFor("the run ends") { try await node.settledStatus() == "completed" }
            let unknown = try await unknownSteps(node).sorted()
            let names = node.effects.distinctNames
            return [
                Array(names.suffix(2)), unknown, [try await node.manage("lab", "a", .rewind(to: "after"))],
            ]
        }
    }

    @Test(
        "W50: a step whose result cannot be stored is compensated, with that result unless the node restarts")
    func unstorableResultIsCompensated() async throws {
        let script: LabActor.Script = { workflow, log in
            _ = try await workflow.reversible("measure", input: NoInput()) { _, _ -> Double in
                log.record("measure")
                return .infinity
            } rollback: { _, step in
                log.record("undo")
                if let result = step.result { log.record("result \(result)") }
            }
        }
        let names: [String] = try await runLive(script) { node in
            try await node.create()
            return [try await node.settledStatus()] + node.effects.distinctNames
        }
        #expect(names == ["failed", "measure", "undo", "result inf"])
        try await inAllModes(expecting: ["failed", "measure", "undo", "measure"], script) {
            node -> [String] in
            try await node.create()
            let status = try await node.settledStatus()
            #expect(
                Set(node.effects.entries.filter { $0.name == "measure" }.map(\.idempotencyKey)).count == 1)
            let names: [String] = node.effects.distinctNames.filter { $0 != "result inf" }
            return [status] + names + (try await unknownSteps(node))
        }
    }

    @Test("W18: a commit turn that exceeds the state limit stalls, and new code commits the stored result")
    func oversizedCommitStallsRun() async throws {
        func script(letters: Int) -> LabActor.Script {
            { workflow, log in
                try await workflow.step("charge") { () -> Int in
                    log.record("charge")
                    return 42
                } commit: { turn, receipt in
                    turn.state.count = receipt
                    turn.state.notes = [String(repeating: "x", count: letters)]
                }
            }
        }
        let fixed = script(letters: 1)
        try await withoutCrashes(expecting: ["stalled", "42", "charge"], script(letters: 1 << 20)) {
            node -> [String] in
            try await node.create()
            let before = try await node.settledStatus()
            try node.deploy(Lab(node.effects, fixed))
            try await node.waitFor("the run ends") { try await node.settledStatus() == "completed" }
            return [before, try await node.call("lab", "a", "count")] + node.effects.entries.map(\.name)
        }
    }

    struct Booking: DurableActor {
        struct State: DurableState { var notes: [String] = [] }
        struct Queues: Declarations { let go = Queue<Int>() }

        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) {
            turn.state.notes.append("\(cancellation.requestedBy) \(cancellation.isRolledBack)")
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            } rollback: { _, _ in
            }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    struct Bookings: Registry { let booking = Booking() }

    @Test("onCancel runs once, also for a hibernated actor", arguments: [true, false])
    func cancellationHookRunsOnce(rollback: Bool) async throws {
        let (state, _) = try await WorkflowHarness { _ in Bookings() }.run { node -> String in
            try await node.create("booking", "a")
            _ = try await node.settle("booking", "a")
            _ = try await node.manage("booking", "a", .cancel(rollback: rollback))
            try await node.waitFor("the run ends") {
                try await node.settle("booking", "a").status == "cancelled"
            }
            _ = try await node.manage("booking", "a", .cancel(rollback: rollback))
            return try await node.describe("booking", "a").state
        }
        #expect(state == #"{"notes":["ada \#(rollback)"]}"#)
    }
}
#endif
