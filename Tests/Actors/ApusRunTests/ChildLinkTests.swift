#if SYSTEM_TIER
import Apus
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import TestTiers
import Testing

@testable import WorkflowTrials

/// A parent and its children stay consistent across cancellations, rewinds and restarts.
@Suite("Links between parent and child runs", .systemTier)
struct ChildLinkTests {
    struct Parent: DurableActor {
        typealias Input = String
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let input = try workflow.input ?? ""
            guard let count = Int(input) else {
                try await workflow.start("start", \Family.child, "c", input: input, endOfParent: .cancels)
                return try await workflow.awaitRun("result", \Family.child, "c")
            }
            return try await workflow.loop("jobs", state: 0) {
                (loop: inout Workflow<Self>, number: inout Int) async throws -> LoopStep<String> in
                guard number < count else { return .done("all") }
                try await loop.start("start", \Family.child, "\(number)", endOfParent: .cancels)
                number += 1
                return .again
            }
        }
    }

    struct Child: DurableActor {
        typealias Input = String
        struct Queues: Declarations { let go = Queue<Int>() }
        var log = EffectLog()
        var isChanged = false

        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            guard let input = try workflow.input else { return "" }
            let log = log
            try await workflow.reversible(isChanged ? "other" : "mail", input: NoInput()) { _, _ in
                log.record(input)
            } rollback: { _, _ in
                log.record("undo")
            }
            if input == "wait" { _ = try await workflow.next("go", from: \.go) }
            return "mailed \(input)"
        }
    }

    struct Family: Registry {
        let parent = Parent()
        let child: Child
        init() { child = Child() }
        init(_ log: EffectLog, isChanged: Bool = false) { child = Child(log: log, isChanged: isChanged) }
    }

    private func result(
        _ node: HarnessNode<Family>, _ kind: String = "parent", _ key: String = "p"
    ) async throws -> String {
        do {
            guard case .output(let output) = try await node.perform(kind, key, .awaitRun) else { return "" }
            return output.text
        } catch let error as ActorError { return error.code }
    }

    @Test("W60 W81: a restarted parent restarts its own child with the new input")
    func restartedParentRestartsChild() async throws {
        let (seen, _) = try await WorkflowHarness { Family($0) }.run { node -> [String] in
            try await node.create("parent", "p", input: #""ada""#)
            let first = try await result(node)
            _ = try await node.manage("parent", "p", .restart(input: Payload(#""bob""#)))
            return [first, try await result(node)] + node.effects.distinctNames
        }
        #expect(seen == [#""mailed ada""#, #""mailed bob""#, "ada", "bob"])
    }

    @Test("W60: an actor that existed before is neither restarted nor cancelled")
    func existingActorIsUnaffected() async throws {
        let (seen, _) = try await WorkflowHarness { Family($0) }.run { node -> [String] in
            try await node.create("child", "c", input: #""wait""#)
            try await node.create("parent", "p", input: #""ada""#)
            _ = try await node.manage("parent", "p", .restart(input: Payload(#""bob""#)))
            _ = try await node.manage("parent", "p", .cancel(rollback: false))
            try await node.send("child", "c", "go", "1")
            return [try await result(node, "child", "c")] + node.effects.distinctNames
        }
        #expect(seen == [#""mailed wait""#, "wait"])
    }

    private func startWaitingChild(_ node: HarnessNode<Family>) async throws {
        try await node.create("parent", "p", input: #""wait""#)
        try await node.waitFor("both wait") {
            guard !node.effects.names.isEmpty else { return false }
            return try await node.settle("child", "c").status == "waiting"
        }
        try await node.waitFor("the parent waits") {
            try await node.history("parent", "p").contains("result")
        }
    }

    @Test("W60: a restart compensates the previous run's child", arguments: ["0", "bob"])
    func restartEndsPreviousChild(input: String) async throws {
        let seen = try await WorkflowHarness { Family($0) }.runWithoutCrashes { node -> [String] in
            try await startWaitingChild(node)
            _ = try await node.manage("parent", "p", .restart(input: Payload("\"\(input)\"")))
            _ = try await result(node)
            return [try await result(node, "child", "c")] + node.effects.distinctNames
        }
        #expect(
            seen
                == (input == "0"
                    ? ["run_cancelled", "wait", "undo"] : [#""mailed bob""#, "wait", "undo", "bob"]))
    }

    @Test("W60: a parent does not cancel another actor that has its child's key")
    func actorWithReusedKeyIsNotCancelled() async throws {
        let seen = try await WorkflowHarness { Family($0) }.runWithoutCrashes { node -> String in
            try await startWaitingChild(node)
            _ = try await node.manage("parent", "p", .pause(reason: ""))
            _ = try await node.perform("child", "c", .destroy)
            try await node.create("child", "c", input: #""wait""#)
            _ = try await node.manage("parent", "p", .cancel(rollback: false))
            await node.host.settle()
            try await node.send("child", "c", "go", "1")
            return try await result(node, "child", "c")
        }
        #expect(seen == #""mailed wait""#)
    }

    @Test("W60: a restarted parent waits for the release of its parked child")
    func restartedParentAwaitsParkedChild() async throws {
        let seen = try await WorkflowHarness { Family($0) }.runWithoutCrashes { node -> String in
            try await startWaitingChild(node)
            _ = try await node.manage("child", "c", .park(reason: ""))
            _ = try await node.manage("parent", "p", .restart(input: Payload(#""bob""#)))
            await node.host.settle()
            _ = try await node.manage("child", "c", .release)
            return try await result(node)
        }
        #expect(seen == #""mailed bob""#)
    }

    @Test("W60: a cancellation does not overtake the restart of a parked child that has ended")
    func cancellationDoesNotOvertakeRestart() async throws {
        let seen = try await WorkflowHarness { Family($0) }.runWithoutCrashes { node -> String in
            try await node.create("parent", "p", input: #""ada""#)
            _ = try await result(node)
            _ = try await node.manage("child", "c", .park(reason: ""))
            for command in [.restart(input: Payload(#""wait""#)), .cancel(rollback: false)]
                as [Steering.Command]
            {
                _ = try await node.manage("parent", "p", command)
                await node.host.settle()
            }
            _ = try await node.manage("child", "c", .release)
            await node.host.settle()
            return try await node.settle("child", "c").status
        }
        #expect(seen == "cancelled")
    }

    @Test("W60: a cancellation reaches a child as soon as the call that starts it has been sent")
    func cancellationReachesStartingChild() async throws {
        let (seen, _) = try await WorkflowHarness { Family($0) }.run { node -> String in
            try await node.create("parent", "p", input: #""wait""#)
            try await node.waitFor("the call") { try await node.history("parent", "p").contains("start") }
            _ = try await node.manage("parent", "p", .cancel(rollback: false))
            try await node.waitFor("the child") { try await result(node, "child", "c") != "not_found" }
            return try await result(node, "child", "c")
        }
        #expect(seen == "run_cancelled")
    }

    @Test("W60: a cancellation reaches a child in any state", arguments: ["parked", "paused", "stalled"])
    func cancelsChildInAnyState(state: String) async throws {
        let seen = try await WorkflowHarness { Family($0) }.runWithoutCrashes { node -> [String] in
            try await node.create("parent", "p", input: #""wait""#)
            try await node.waitFor("the child waits") {
                guard !node.effects.names.isEmpty else { return false }
                return try await node.settle("child", "c").status == "waiting"
            }
            if state == "stalled" {
                try node.deploy(Family(node.effects, isChanged: true))
                _ = try await node.manage("child", "c", .pause(reason: ""))
                _ = try await node.manage("child", "c", .resume)
            } else {
                _ = try await node.manage(
                    "child", "c", state == "parked" ? .park(reason: "") : .pause(reason: ""))
            }
            try await node.waitFor(state) { try await node.describe("child", "c").status == state }
            _ = try await node.manage("parent", "p", .cancel(rollback: false))
            if state == "parked" {
                for _ in 0..<20 { #expect(try await node.describe("child", "c").status == "parked") }
                _ = try await node.manage("child", "c", .release)
            }
            if state == "stalled" {
                try await node.waitFor("the cancellation is stored") {
                    try await node.history("child", "c").contains("cancel")
                }
                try node.deploy(Family(node.effects))
            }
            return [try await result(node, "child", "c")] + node.effects.distinctNames
        }
        #expect(seen == ["run_cancelled", "wait", "undo"])
    }

    @Test("W60: children that have ended do not count towards the limit")
    func endedChildrenDoNotCount() async throws {
        let seen = try await WorkflowHarness { Family($0) }.run(.live) { node -> String in
            try await node.create("parent", "p", input: "\"\(RunCore.childrenMax + 5)\"")
            return try await result(node)
        }
        #expect(seen.observation == #""all""#)
    }
}
#endif
