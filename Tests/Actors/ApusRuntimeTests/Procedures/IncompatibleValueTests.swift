#if SYSTEM_TIER
import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Recorded values that no longer decode", .systemTier)
struct IncompatibleValueTests {
    struct Change: Sendable, CustomTestStringConvertible {
        var name: String
        var earlierScript: Earlier.Order.Script
        /// The workflow of a later release, whose types cannot decode the stored values.
        var laterScript: Later.Order.Script
        var expectedPhrases: [String]
        var testDescription: String { name }
    }

    static let changes: [Change] = [
        Change(
            name: "a step's result",
            earlierScript: { workflow in
                _ = try await workflow.step("charge") { Earlier.Status.paid }
                _ = try await workflow.next("wait", from: \.jobs)
            },
            laterScript: { workflow in
                _ = try await workflow.step("charge") { Later.Status.open }
                _ = try await workflow.next("wait", from: \.jobs)
            }, expectedPhrases: [#""charge""#, "Status", "paid"]),
        Change(
            name: "a field of a turn's result, in a loop",
            earlierScript: { workflow in
                try await workflow.loop("rounds") { loop in
                    _ = try await loop.turn("count") { _ in ["status": Earlier.Status.paid] }
                    _ = try await loop.next("wait", from: \.jobs)
                    throw Oops("enough")
                }
            },
            laterScript: { workflow in
                try await workflow.loop("rounds") { loop in
                    _ = try await loop.turn("count") { _ in ["status": 1] }
                    _ = try await loop.next("wait", from: \.jobs)
                }
            }, expectedPhrases: [#""rounds/#0/count""#, #""status""#, "Int"]),
        Change(
            name: "a loop's state",
            earlierScript: { workflow in
                _ = try await workflow.loop("rounds", state: Earlier.Status.open) { loop, status in
                    if status == .paid {
                        _ = try await loop.turn("begin") { _ in 1 }
                        _ = try await loop.next("wait", from: \.jobs)
                    }
                    defer { status = .paid }
                    return status == .paid ? .done(1) : .again
                }
            },
            laterScript: { workflow in
                _ = try await workflow.loop("rounds", state: Later.Status.open) { loop, status in
                    _ = try await loop.next("wait", from: \.jobs)
                    return .done(1)
                }
            }, expectedPhrases: [#""rounds""#, "Status", "paid"]),
        Change(
            name: "the input, although the code does without it",
            earlierScript: { workflow in
                _ = try workflow.input
                _ = try await workflow.next("wait", from: \.jobs)
            },
            laterScript: { workflow in
                _ = try? workflow.input
                _ = try? await workflow.next("wait", from: \.jobs)
            }, expectedPhrases: ["input", #""status""#, "paid"]),
        Change(
            name: "a step with a rollback, whose run would have failed",
            earlierScript: { workflow in
                _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                    Earlier.Status.paid
                } rollback: { _, _ in
                }
                _ = try await workflow.next("wait", from: \.jobs)
            },
            laterScript: { workflow in
                _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                    Later.Status.open
                } rollback: { _, _ in
                }
                throw Oops("never")
            }, expectedPhrases: [#""charge""#, "Status", "paid"]),
        Change(
            name: "the result of a branch",
            earlierScript: { workflow in
                _ = try await workflow.join(
                    "both", Branch("one") { _ in Earlier.Status.paid }, Branch("two") { _ in 2 })
                _ = try await workflow.next("wait", from: \.jobs)
            },
            laterScript: { workflow in
                _ = try await workflow.join(
                    "both", Branch("one") { _ in Later.Status.open }, Branch("two") { _ in 2 })
                _ = try await workflow.next("wait", from: \.jobs)
            }, expectedPhrases: [#""both""#, "Status", "paid"]),
    ]

    @Test(
        "W7: an undecodable value stalls the run with its location, and compatible code resumes it",
        arguments: changes)
    func incompatibleValueStallsRun(change: Change) async throws {
        let (seen, _) = try await WorkflowHarness { _ in Earlier.Program(change.earlierScript) }.run { node in
            try await node.create("order", "a", input: #"{"status":"paid"}"#)
            var seen = [try await node.settle("order", "a").status]
            try node.deploy(Later.Program(change.laterScript))
            seen.append(try await node.call("order", "a", "add", "1"))
            let stalled = try await node.settle("order", "a")
            seen.append(stalled.status)
            for piece in change.expectedPhrases where !stalled.reason.contains(piece) {
                seen.append("no \(piece) in \(stalled.reason)")
            }
            node.crash()
            seen.append(try await node.call("order", "a", "add", "1"))
            seen.append(try await node.settle("order", "a").status)
            try node.deploy(Earlier.Program(change.earlierScript))
            seen.append(try await node.settle("order", "a").status)
            try await node.send("order", "a", "jobs", #"{"name":"tea"}"#)
            try await node.waitFor("the end") { try await node.describe("order", "a").status != "waiting" }
            let end = try await node.settle("order", "a")
            return seen + [end.status == "failed" ? end.failure : end.status]
        }
        let end = change.name.contains("in a loop") ? "enough" : "completed"
        #expect(seen == ["waiting", "1", "stalled", "2", "stalled", "waiting", end], "\(change.name)")
    }

    @Test("W7, W31: a queued message survives a deployment that cannot decode it")
    func undecodableMessageIsKept() async throws {
        let (seen, _) = try await WorkflowHarness { _ in
            Earlier.Program { workflow in
                try await workflow.sleep("first", for: .hours(1))
                let mark = try await workflow.next("mark", from: \.marks).body
                try await workflow.turn("note") { $0.state.count = mark == .paid ? 100 : -1 }
            }
        }.run { node in
            try await node.create("order", "a")
            try await node.send("order", "a", "marks", #""paid""#)
            try node.deploy(
                Later.Program { workflow in
                    try await workflow.sleep("first", for: .hours(1))
                    _ = try await workflow.next("mark", from: \.marks)
                })
            let stalled = try await node.settle("order", "a")
            try node.deploy(
                Earlier.Program { workflow in
                    try await workflow.sleep("first", for: .hours(1))
                    let mark = try await workflow.next("mark", from: \.marks).body
                    try await workflow.turn("note") { $0.state.count = mark == .paid ? 100 : -1 }
                })
            let end = try await node.settle("order", "a")
            return [
                stalled.status, "\(stalled.reason.contains(#""mark""#))", end.status,
                "\(end.state.contains("100"))",
            ]
        }
        #expect(seen == ["stalled", "true", "completed", "true"])
    }

    @Test("W7, W51: a compensation waits for code that can decode its step's result")
    func compensationWaitsForCompatibleCode() async throws {
        let undone = EffectLog()
        let (seen, _, _) = try await WorkflowHarness { _ in
            Earlier.Program { workflow in
                _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                    Earlier.Status.paid
                } rollback: { _, _ in
                    throw RetryAfter(.hours(1))
                }
                throw Oops("no stock")
            }
        }.run(.live) { node in
            try await node.create("order", "a")
            // The rollback is already due, and has a `retryAt`, while its step runs.
            try await node.waitFor("the rollback's first attempt") {
                try await node.history("order", "a").contains(#""status":"retrying""#)
            }
            try node.deploy(
                Later.Program { workflow in
                    _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                        Later.Status.open
                    } rollback: { _, _ in
                        undone.record("wrong")
                    }
                    throw Oops("no stock")
                })
            node.clock.advance(by: .hours(2))
            let stalled = try await node.settle("order", "a")
            try node.deploy(
                Earlier.Program { workflow in
                    _ = try await workflow.reversible("charge", input: NoInput()) { _, _ in
                        Earlier.Status.paid
                    } rollback: { _, step in
                        if let status = step.result { undone.record("\(status)") }
                    }
                    throw Oops("no stock")
                })
            try await node.waitFor("the end") { try await node.describe("order", "a").status == "failed" }
            return [stalled.status, try await node.describe("order", "a").failure] + undone.distinctNames
        }
        #expect(seen == ["stalled", "no stock", "paid"])
    }
}
#endif
