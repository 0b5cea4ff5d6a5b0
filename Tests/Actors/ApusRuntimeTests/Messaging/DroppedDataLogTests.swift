import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

@Suite("Warnings about data that is deleted or ignored")
struct DroppedDataLogTests {
    struct Chore: Codable, Sendable { var dueAt: Int? }

    struct Desk: DurableActor {
        typealias Input = Int
        struct Queues: Declarations {
            let brief: Queue<Chore> = Queue(retention: .seconds(1))
            let failing: Queue<Int> = Queue(attempts: 2)
        }
        struct Actions: Declarations {
            let plan: Action<Chore, Int> = .init { _, chore in chore.dueAt ?? 0 }
            let createAgain: Action<Int, NoOutput> = .init { turn, input in
                turn.create(\Desks.desk, turn.key, input: input)
            }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            for delivery in 1...2 {
                _ = try? await workflow.attempt("delivery-\(delivery)") { (scope) -> Void in
                    _ = try await scope.next("take", from: \.failing)
                    throw Oops("the message cannot be handled")
                }
            }
        }
    }

    struct Desks: Registry { let desk: Desk = Desk() }

    struct Handler: LogHandler {
        let lines: Lines
        var logLevel: Logger.Level = .warning
        var metadata: Logger.Metadata = [:]

        subscript(metadataKey key: String) -> Logger.MetadataValue? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { lines.text.withLock { $0 += "\(event.message)\n" } }
    }

    final class Lines: Sendable { let text: Mutex<String> = Mutex("") }

    private static let chore: ActorRequest.Operation = .send(queue: "brief", body: Payload("{}"))
    private static let misspelled: Payload = Payload(#"{"due_at":1}"#)
    static let cases: [(String, [ActorRequest.Operation])] = [
        (#"expired in queue "brief" of desk/a: 1"#, [chore, chore]),
        ("desk/a was destroyed with unread messages: 1", [chore, .destroy]),
        ("new dead letters in queue", [.send(queue: "failing", body: Payload("1"))]),
        ("the input from desk/a is ignored", [.action("createAgain", input: Payload("1"))]),
        (#"action "plan" of desk/a ignored the members ["due_at"]"#, [.action("plan", input: misspelled)]),
        (#"queue "brief" of desk/a ignored the members"#, [.send(queue: "brief", body: misspelled)]),
    ]

    @Test("The log names the actor and the data", arguments: cases)
    func droppedDataIsLogged(warning: String, operations: [ActorRequest.Operation]) async throws {
        let lines = Lines()
        let clock = ManualClock()
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Desks()), store: MemoryStore(), clock: clock,
            settings: HostSettings(shards: 1, idleOverride: .days(1)),
            logger: Logger(label: "test") { _ in Handler(lines: lines) }
        ) { _ in }
        defer { host.abandon() }
        let address = ActorAddress(kind: try ActorKind("desk"), key: try ActorKey(["a"]))
        for operation in operations {
            clock.advance(by: .seconds(2))
            host.clockDidAdvance()
            let result: Result<ActorReply, ActorError> = await withCheckedContinuation { continuation in
                host.submit(ActorRequest(target: address, operation: operation)) {
                    continuation.resume(returning: $0)
                }
            }
            _ = try result.get()
            await host.settle()
        }
        try await waitUntil(warning) { lines.text.withLock { $0.contains(warning) } }
    }
}
