import Apus
import ApusProtocol
import Testing

@testable import WorkflowTrials

private struct Shops: Registry {
    var shop = Shop()
}

/// An actor that fails in several ways, and stores each `onFailure` call.
private struct Shop: DurableActor {
    struct State: DurableState { var told: [String] = [] }
    struct Queues: Declarations {
        let orders = Queue<String>()
        let returns = Queue<Int>()
        let alarms = Queue<Bool>()
    }
    enum Event: Sendable { case order(String), comeback(Int), alarm(Bool) }

    func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws {
        turn.state.told.append("\(failure)")
        if failure.message.contains("worse") { throw Oops("the hook fails, too") }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        for index in 0..<3 {
            let event = try await workflow.next(
                "event \(index)", from: .queue(\.orders) { Event.order($0.body) },
                .queue(\.returns) { Event.comeback($0.body) }, .queue(\.alarms) { Event.alarm($0.body) })
            switch event {
            case .order(let what):
                try await workflow.turn("ship \(what)") { _ in
                } rollback: { _ in
                    throw Unretryable("it is gone")
                }
            case .comeback(let number):
                do {
                    try await workflow.step("refund") { throw Unretryable("no money for \(number)") }
                } catch is StepFailure {}
            case .alarm: throw Oops("worse")
            }
        }
    }
}

@Suite("Failure hooks and waits on several queues")
struct FailureTests {
    @Test("W17 W32 W52: onFailure runs once for each permanent failure, and commits with it")
    func failureHookRunsOnce() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Shops() }.run { node in
            try await node.send("shop", "a", "orders", #""pen""#)
            try await node.send("shop", "a", "returns", "7")
            try await node.send("shop", "a", "alarms", "true")
            let end = try await node.settle("shop", "a")
            return [end.status, end.state]
        }
        #expect(
            seen == [
                "failed",
                #"{"told":["step \"refund\" failed: Unretryable: no money for 7","rollback of "#
                    + #"step \"ship pen\" failed: Unretryable: it is gone"]}"#,
            ])
    }
}
