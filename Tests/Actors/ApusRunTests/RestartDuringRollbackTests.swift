#if SYSTEM_TIER
import Apus
import ApusProtocol
import ApusRuntime
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("A child that its parent restarts during a rollback", .systemTier)
struct RestartDuringRollbackTests {
    /// Keeps the child's compensation running until the test opens it.
    final class Gate: Sendable {
        let isOpen = Atomic(false)

        func pass() async throws {
            while !isOpen.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(1)) }
        }
    }

    struct Rejected: Error {}

    struct Parent: DurableActor {
        typealias Input = String

        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let input = try workflow.requiredInput
            try await workflow.start("start", \Family.child, "c", input: input, endOfParent: .cancels)
            return try await workflow.awaitRun("result", \Family.child, "c")
        }
    }

    struct Child: DurableActor {
        typealias Input = String
        struct State: DurableState { var hooks: [String] = [] }
        struct Queues: Declarations { let go = Queue<Int>() }
        var gate = Gate()
        var destroysItself = false

        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) {
            turn.state.hooks.append("cancelled")
            if destroysItself { turn.destroy() }
        }

        func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) {
            turn.state.hooks.append(failure.type)
        }

        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let input = try workflow.requiredInput
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            } rollback: { [gate] _, _ in
                try await gate.pass()
            }
            if input == "fail" { throw Rejected() }
            if input == "wait" { _ = try await workflow.next("go", from: \.go) }
            return input
        }
    }

    struct Family: Registry {
        let parent = Parent()
        var child = Child()
    }

    /// Returns the parent's result and the child's state. The harness also crashes after each record.
    private func restartParent(
        from input: String, destroysItself: Bool = false, pausesChild: Bool = false
    ) async throws -> [String] {
        let gate = Gate()
        let child = Child(gate: gate, destroysItself: destroysItself)
        let harness = WorkflowHarness { _ in Family(child: child) }
        return try await harness.run { node -> [String] in
            gate.isOpen.store(false, ordering: .relaxed)
            try await node.create("parent", "p", input: "\"\(input)\"")
            try await node.waitFor("the parent waits") {
                try await node.history("parent", "p").contains("result")
            }
            try await node.waitFor("the child has reserved") {
                let child = try await node.describe("child", "c")
                return child.status == (input == "fail" ? "rollingBack" : "waiting")
            }
            if pausesChild { _ = try await node.manage("child", "c", .pause(reason: "")) }
            _ = try await node.manage("parent", "p", .restart(input: Payload(#""again""#)))
            try await node.waitFor("the restart is postponed") {
                try await node.history("child", "c").contains("after its rollback")
            }
            gate.isOpen.store(true, ordering: .relaxed)
            if pausesChild { _ = try await node.manage("child", "c", .resume) }
            guard case .output(let result) = try await node.perform("parent", "p", .awaitRun) else {
                return []
            }
            return [result.text, try await node.describe("child", "c").state]
        }.observation
    }

    @Test("W60: onCancel runs once before the restart")
    func cancelHookRunsOnce() async throws {
        #expect(try await restartParent(from: "wait") == [#""again""#, #"{"hooks":["cancelled"]}"#])
    }

    @Test("W60: onFailure runs once before the restart, also after a pause", arguments: [false, true])
    func failureHookRunsOnce(pausesChild: Bool) async throws {
        let seen = try await restartParent(from: "fail", pausesChild: pausesChild)
        #expect(seen == [#""again""#, #"{"hooks":["Rejected"]}"#])
    }

    @Test("W60: a hook that would destroy the restarted child is rolled back")
    func hookCannotDestroyRestartedChild() async throws {
        let seen = try await restartParent(from: "wait", destroysItself: true)
        #expect(seen == [#""again""#, #"{"hooks":[]}"#])
    }
}
#endif
