import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

/// An actor that orders parts from suppliers. Each supplier is an actor with its own run.
private struct Assembly: DurableActor {
    let log: EffectLog
    struct Queues: Declarations { let orders = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> [String] {
        var parts: [String] = []
        try await workflow.start("begin-frame", \Factory.supplier, "frame", input: .init(part: "frame"))
        try await workflow.start(
            "begin-wheel", \Factory.supplier, "wheel", input: .init(part: "wheel"), endOfParent: .cancels)
        // The test creates the "bell" supplier beforehand, so this call finds an existing actor.
        try await workflow.start("begin-bell", \Factory.supplier, "bell", endOfParent: .cancels)
        try await workflow.start("begin-note", \Factory.note, "n")
        try await workflow.awaitRun("note", \Factory.note, "n")
        parts.append(try await workflow.awaitRun("frame", \Factory.supplier, "frame"))
        do { parts.append(try await workflow.awaitRun("bell", \Factory.supplier, "bell")) } catch let error
            as ActorError
        { parts.append(error.code) }
        if try await workflow.awaitRun("wheel", \Factory.supplier, "wheel", within: .seconds(60)) == nil {
            parts.append("no wheel")
        }
        return parts
    }
}

private struct Supplier: DurableActor {
    struct Input: Codable, Sendable { var part: String }
    let log: EffectLog

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let part = try workflow.input?.part ?? "nothing"
        guard part != "nothing" else { throw Unretryable("nobody asked") }
        try await workflow.reversible("order", input: NoInput()) { [log] _, _ in
            log.record("ordered \(part)")
        } rollback: { [log] _, _ in
            log.record("sent \(part) back")
        }
        try await workflow.sleep("delivery", for: part == "wheel" ? .days(10) : .seconds(5))
        return "the \(part)"
    }
}

/// Orders a wheel, and cancels the order when it receives a message.
private struct Buyer: DurableActor {
    struct Queues: Declarations { let doubts = Queue<Int>(), protests = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> [String] {
        try await workflow.start("begin", \Factory.supplier, "wheel", input: .init(part: "wheel"))
        try await workflow.sleep("think", for: .seconds(60))
        let reasons = try await workflow.batch(
            "reasons", from: .queue(\.doubts) { "doubt \($0.body)" }, .queue(\.protests) { $0.body }, upTo: 3)
        try await workflow.cancelRun("stop", \Factory.supplier, "wheel", rollback: true)
        return reasons
    }
}

/// An actor whose run has no result.
private struct Note: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("dry", for: .seconds(1))
    }
}

private struct Factory: Registry {
    let note = Note()
    let buyer = Buyer()
    let assembly: Assembly
    let supplier: Supplier
    init() { self.init(EffectLog()) }
    init(_ log: EffectLog) {
        assembly = Assembly(log: log)
        supplier = Supplier(log: log)
    }
}

@Suite("Child runs")
struct ChildRunTests {
    #if SYSTEM_TIER
    @Test(
        "W60: a run starts children, awaits their results, and cancels a linked child when it ends",
        .systemTier)
    func runStartsAndAwaitsChildren() async throws {
        let (end, _) = try await WorkflowHarness { Factory($0) }.run { node -> [String] in
            try await node.create("supplier", "bell")
            try await node.create("assembly", "a")
            // Otherwise the assembly can give up on the wheel, and cancel it, before the wheel is ordered.
            try await node.waitFor("the order") {
                // Only a request restarts a crashed node.
                _ = try await node.describe("assembly", "a")
                return node.effects.distinctNames.contains("ordered wheel")
            }
            try await node.waitFor("the wheel is on its way") {
                try await node.describe("supplier", "wheel").status == "sleeping"
            }
            try await node.waitFor("the end of the assembly") {
                node.clock.advance(by: .seconds(1))
                let status = try await node.describe("assembly", "a").status
                return !["pending", "running", "waiting"].contains(status)
            }
            let assembly = try await node.settle("assembly", "a")
            let wheel = try await node.settle("supplier", "wheel")
            let frame = try await node.settle("supplier", "frame")
            guard case .output(let output) = try await node.perform("assembly", "a", .awaitRun) else {
                return []
            }
            return [assembly.status, wheel.status, frame.status, output.text]
                + node.effects.distinctNames.sorted()
        }
        #expect(
            end == [
                "completed", "cancelled", "completed", #"["the frame","run_failed","no wheel"]"#,
                "ordered frame", "ordered wheel", "sent wheel back",
            ])
    }
    #endif

    @Test("W32 W60: a run takes a batch from two queues, and cancels another run")
    func runCancelsAnotherRun() async throws {
        let (end, _) = try await WorkflowHarness { Factory($0) }.run { node -> [String] in
            for (queue, body) in [("doubts", "1"), ("protests", #""no""#), ("doubts", "2"), ("doubts", "3")] {
                try await node.send("buyer", "b", queue, body)
            }
            try await node.waitFor("the order") {
                // Only a request restarts a crashed node.
                _ = try await node.describe("buyer", "b")
                return node.effects.distinctNames.contains("ordered wheel")
            }
            try await node.waitFor("the wheel is on its way") {
                try await node.describe("supplier", "wheel").status == "sleeping"
            }
            try await node.waitFor("the end of the buyer") {
                node.clock.advance(by: .seconds(10))
                return try await node.describe("buyer", "b").status == "completed"
            }
            let wheel = try await node.settle("supplier", "wheel")
            guard case .output(let output) = try await node.perform("buyer", "b", .awaitRun) else {
                return []
            }
            return [wheel.status, output.text] + node.effects.distinctNames.sorted()
        }
        #expect(end == ["cancelled", #"["doubt 1","no","doubt 2"]"#, "ordered wheel", "sent wheel back"])
    }
}
