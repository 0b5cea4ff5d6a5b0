#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import Logging
import TestTiers
import Testing

@testable import ApusTesting

private struct Shelf: DurableActor {
    struct State: DurableState { var items: [Int] = [1] }

    struct Missing: Error, CustomStringConvertible {
        let index: Int
        var description: String { "\([1][index])" }
    }

    struct Actions: Declarations {
        let inTurn = AsyncAction<Int, Int> { context, index in
            try await context.turn { $0.state.items[index] }
        }
        let inCondition = AsyncAction<Int, Bool> { context, index in
            try await context.wait(within: .seconds(30)) { $0.items[index] > 1 }
        }
        let inError = AsyncAction<Int, Int> { _, index in throw Missing(index: index) }
        let restock = AsyncAction<NoInput, Bool>(idempotent: true) { context in
            try await context.turn { $0.state.items.append(2) }
            return try await context.wait(within: .seconds(30)) { $0.items.isEmpty }
        }
        let clear = Action<NoInput, NoOutput> { turn in turn.state.items = [] }
        let count = Query<Int> { $0.state.items.count }
    }
}

private struct Clerk: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Bool {
        try await workflow.call("restock", \Store.shelf, "a") { $0.restock() }
    }
}

private struct Store: Registry {
    let shelf = Shelf()
    let clerk = Clerk()
}

@Suite("Traps in asynchronous actions", .systemTier, .serialized, .timeLimit(.minutes(5)))
struct ActionTrapTests {
    private let log = TestLog()

    @Test(
        "A trap fails its action once, and the actor keeps serving",
        arguments: ["turn", "condition", "later condition", "error"])
    func trapFailsOnlyItsAction(place: String) async throws {
        let node = try await TestNode(Store(), timeout: .seconds(120), logger: log.logger)
        let shelf = node.client.shelf("a")
        let error = await #expect(throws: ActorError.self) {
            switch place {
            case "turn": _ = try await shelf.inTurn(7)
            case "condition": _ = try await shelf.inCondition(7)
            case "error": _ = try await shelf.inError(7)
            default:
                async let isMet: Bool = shelf.inCondition(0)
                try await shelf.clear()
                _ = try await isMet
            }
        }
        #expect(error?.typedCode == .codeTrapped)
        #expect(try await shelf.count() == (place == "later condition" ? 0 : 1))
        #expect(log.lines.count { $0.contains("trapped") } == 1)
    }

    @Test("The reload after a trap is reported to another client, and repeats an idempotent call of a run")
    func reloadInterruptsOtherActions() async throws {
        let node = try await TestNode(Store(), timeout: .seconds(120), logger: log.logger)
        let shelf = node.client.shelf("a")
        let address = try #require(ActorAddress(path: "shelf/a"))
        let request = ActorRequest(target: address, operation: .action("restock", input: .null))
        let host: ActorHost = node.restartableHost.instance.host
        let bystander = Task { try await host.perform(request) }
        try await node.client.clerk("c").create()
        while try await shelf.count() < 3 { try await Task.sleep(for: .milliseconds(5)) }
        await #expect(throws: ActorError.self) { try await shelf.inTurn(7) }
        let error = try await #require(throws: ActorError.self) { try await bystander.value }
        #expect(error.is(.actorMoved) && error.message.hasPrefix("the actor was reloaded"))
        try await node.advance(by: .seconds(2))
        #expect(try await shelf.count() == 4)
        try await shelf.clear()
        #expect(try await node.client.clerk("c").awaitRun())
    }
}
#endif
