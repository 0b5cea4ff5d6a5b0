import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("The inputs of steps", .timeLimit(.minutes(5)))
struct StepInputTests {
    /// Pays the input, and waits. If `isRetrying`, the payment fails until the test marks it as fixed.
    private static func paying<Input: Codable & Sendable>(
        _ input: Input, isRetrying: Bool = false
    ) -> LabActor.Script {
        { workflow, log in
            try await workflow.step("pay", input: input, retry: hourly) { input in
                log.record("\(input)")
                if isRetrying { try log.requireFixed() }
            }
            _ = try await workflow.next("end", from: \.jobs)
        }
    }

    private static let hourly: RetryPolicy = RetryPolicy(retries: nil, initial: .hours(1), cap: .hours(1))

    /// Deploys `new` after the first attempt of `old`. Returns the final status and the deploy check's
    /// findings.
    private func change(
        from old: @escaping LabActor.Script, to new: @escaping LabActor.Script
    ) async throws -> String {
        try await runLive(old) { node in
            try await node.create()
            try await node.waitFor("the first attempt's outcome") {
                let status = try await Payload(node.history("lab", "a"))["entries"]?.elements?.first?[
                    "status"]
                return ["completed", "retrying"].contains(status?.string)
            }
            let saved = try await ActorCopy(savedRun: node.document(.read(ReadSavedRun())).text)
            let checker = try ReplayChecker(
                RegistryReader.kinds(of: Lab(EffectLog(), new)), cluster: saved.clusterID)
            let findings: [String] = try await checker.findings(of: saved).map(\.reason)
            node.effects.record("fixed")
            try node.deploy(Lab(node.effects, new))
            try await node.send("lab", "a", "jobs", #""end""#)
            let status: String = try await node.settledStatus()
            return ([status] + findings).joined(separator: ": ")
        }
    }

    @Test(
        "W160: a replay in another order never pays twice, wherever the node crashes",
        arguments: 0..<TestTier.choose(quick: 8, system: 60))
    func reorderedInputsNeverPayTwice(seed: Int) async throws {
        var random = SplitMix64(seed: UInt64(seed))
        let payees: [String] = ["a", "b", "c", "d"]
        let crashIndex = Int.random(in: payees.indices, using: &random)
        let unchangedCount = Int.random(in: payees.indices, using: &random)
        let reordered: [String] =
            payees.prefix(unchangedCount) + payees.dropFirst(unchangedCount).shuffled(using: &random)
        try await runLive { workflow, log in
            for (index, payee) in (log.entries.isEmpty ? payees : reordered).enumerated() {
                try await workflow.step("pay-\(index)", input: payee) { log.record("\(index) \($0)") }
            }
        } _: { node in
            node.effects.onEffect("\(crashIndex) \(payees[crashIndex])") { [weak node] in
                if node?.effects.entries.count == crashIndex + 1 { node?.crash() }
            }
            try await node.create()
            let isCompatible: Bool = reordered[...crashIndex] == payees[...crashIndex]
            #expect(try await node.settledStatus() == (isCompatible ? "completed" : "stalled"))
            let paid: [String] = isCompatible ? reordered : Array(payees[...crashIndex])
            #expect(node.effects.distinctNames == paid.enumerated().map { "\($0) \($1)" })
            return true
        }
    }

    @Test("W160: another input stalls the run, and fails a deploy check", arguments: [false, true])
    func otherInputStalls(isRetrying: Bool) async throws {
        let old = Self.paying([1, 2], isRetrying: isRetrying)
        let reordered = try await change(from: old, to: Self.paying([2, 1]))
        #expect(reordered.hasPrefix(#"stalled: the input of the step "pay" differs"#))
        let retyped = try await change(from: old, to: Self.paying("text"))
        #expect(retyped.hasPrefix(#"stalled: the recorded input of "pay" cannot be decoded"#))
    }

    @Test("W160: a compatible type and the order of a set stall nothing", arguments: [false, true])
    func compatibleInputContinues(isRetrying: Bool) async throws {
        struct Old: Codable {
            var tags: [Int] = Array(0..<20)
            var rates: [Double] = [3, 4, 1, 2, 5, 6]
            var removed: Int = 1
        }
        struct New: Codable, Defaulted {
            var rates: [Double: Double] = [1: 2, 3: 4, 5: 6]
            var tags: Set<Int> = Set(0..<20)
            var note: String?
            var currency: String = "EUR"
        }
        let old = Self.paying(Old(), isRetrying: isRetrying)
        #expect(try await change(from: old, to: Self.paying(New())) == "completed")
    }

    @Test("W160: a new field stalls nothing, but hides neither a changed value nor a rename")
    func newFieldContinues() async throws {
        struct Old: Codable { var cents: Int = 100 }
        struct Renamed: Codable { var amount: Int = 120 }
        struct New: Codable {
            var cents: Int = 100
            var currency: String = "EUR"
        }
        let old = Self.paying([Old()])
        #expect(try await change(from: old, to: Self.paying([New()])) == "completed")
        #expect(try await change(from: old, to: Self.paying([New(cents: 120)])).hasPrefix("stalled"))
        #expect(try await change(from: old, to: Self.paying([Renamed()])).hasPrefix("stalled"))
    }

    @Test("Adding or removing an input stalls nothing", arguments: [false, true])
    func inputCanBeAdded(isRetrying: Bool) async throws {
        let plain: LabActor.Script = { workflow, log in
            try await workflow.step("pay", retry: Self.hourly) { if isRetrying { try log.requireFixed() } }
            _ = try await workflow.next("end", from: \.jobs)
        }
        let withInput = Self.paying(1, isRetrying: isRetrying)
        #expect(try await change(from: plain, to: withInput) == "completed")
        #expect(try await change(from: withInput, to: plain) == "completed")
    }

    @Test("Every form passes its input, commits, compensates and shows its input")
    func allFormsWork() async throws {
        let expected: [String] = [
            "failed", "11", "1 2 3 4 5 6", "undo f -1", "undo e 5", "undo c", "undo a 1",
        ]
        try await inAllModes(expecting: expected) { workflow, log in
            try await workflow.reversible("a", input: 1) { value, _ in
                value
            } commit: {
                $0.state.count += $1
            } rollback: { _, step in
                log.record("undo a \(step.result ?? -1)")
            } rollbackCommit: { _, _ in
            }
            let three = try await workflow.step("b", input: 2) { $0 + 1 }
            try await workflow.reversible("c", input: three) { _, _ in
            } rollback: { _, _ in
                log.record("undo c")
            }
            try await workflow.step("d", input: 4) { _ in
            } commit: {
                $0.state.count += 10
            }
            try await workflow.reversible("e", input: 5) { value, _ in
                value
            } rollback: { _, step in
                log.record("undo e \(step.result ?? -1)")
            }
            try await workflow.reversible("f", input: 6) { _, _ -> Int in
                throw Unretryable("no")
            } rollback: { _, step in
                log.record("undo f \(step.result ?? -1)")
            }
        } _: { node in
            try await node.create()
            let end: [String] = [try await node.settledStatus(), try await node.call("lab", "a", "count")]
            let entries = try await Payload(node.history("lab", "a"))["entries"]?.elements ?? []
            let inputs: String = entries.compactMap { $0["input"]?.text }.joined(separator: " ")
            return end + [inputs] + node.effects.distinctNames
        }
    }

    @Test("An input that cannot be stored fails the step without its effect")
    func unstorableInputFails() async throws {
        for script in [Self.paying(Double.nan), Self.paying(String(repeating: "x", count: 600_000))] {
            try await runLive(script) { node in
                try await node.create()
                #expect(try await node.settle("lab", "a").failure.contains("the input"))
                #expect(node.effects.entries.isEmpty)
                return true
            }
        }
    }

    #if SYSTEM_TIER
    @Test("A recovery rewrites more inputs than one record holds", .systemTier)
    func largeInputsAreRecovered() async throws {
        let text = String(repeating: "x", count: 500_000)
        let seen: [String] = try await runLive { workflow, log in
            try await workflow.forEach("all", over: Array(0..<40)) { branch, _ in
                try await branch.step("send", input: text, retry: .never) { _ in try log.requireFixed() }
            }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.recover(), try await node.settledStatus()]
        }
        #expect(seen == ["failed", "done", "completed"])
    }
    #endif

    @Test("W120: a remote step keeps its first input and its checkpoint")
    func remoteStepKeepsFirstInput() async throws {
        try await runLive { workflow, log in
            log.record("execution")
            try await workflow.step(
                "work", on: RemoteTask<Int, Int>("render"), input: log.entries.count,
                retry: RetryPolicy(initial: .zero))
        } _: { node in
            try await node.create()
            let first = try await node.take(as: "w")
            try await node.send("beat", first.job, #""checkpoint":7"#)
            node.crash()
            #expect(try await node.send("finish", first.job, #""error":{}"#).text == "{}")
            let second = try await node.take(as: "other")
            #expect(second.start["input"] == first.start["input"])
            #expect(second.start["checkpoint"]?.integer == 7)
            return true
        }
    }

    @Test("A workflow can tell hibernation from a failure")
    func hibernationThrowsRunClosed() throws {
        let log = EffectLog()
        let lab = Lab(log) { workflow, log in
            do {
                _ = try await workflow.next("end", from: \.jobs)
            } catch {
                log.record(error is RunClosed ? "closed" : "failed")
                throw error
            }
        }
        let node = try SteppedNode(lab)
        try node.perform(.create(input: nil), on: "lab/e")
        try node.run(for: .hours(1))
        #expect(log.names == ["closed"])
    }
}
