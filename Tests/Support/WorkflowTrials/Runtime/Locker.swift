import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import ApusRuntime

/// An actor with a retention policy, whose key selects its workflow.
struct Locker: DurableActor {
    static let period: Duration = .days(3)

    struct State: DurableState {
        var log: [Int] = []
        var isOpen: Bool = false
    }

    struct Queues: Declarations {
        let jobs: Queue<Int> = Queue()
        let extras: Queue<Int> = Queue()
        let brief: Queue<Int> = Queue(capacity: 2, retention: .days(1))
        let asks: CompletableQueue<Int, Int> = CompletableQueue()
        let briefAsks: CompletableQueue<Int, Int> = CompletableQueue(retention: .hours(1))
    }

    struct Actions: Declarations {
        let note: Action<Int, NoOutput> = .init { turn, number in turn.state.log.append(number) }
        let open: Action<NoInput, NoOutput> = .init { turn in turn.state.isOpen = true }
        let post: Action<Int, NoOutput> = .init { turn, number in turn.send(number, to: \.brief) }
        let remind: Action<Int, NoOutput> = .init { (turn, hours) -> Void in
            turn.schedule(after: .hours(hours), named: "reminder") { $0.note(0) }
        }
        let forward: Action<Int, NoOutput> = .init { turn, number in
            turn.send(number, to: \.jobs, of: \Lockers.locker, "ended")
        }
        let needApproval: Action<Bool, NoOutput> = .init { turn, isNeeded in
            turn.report(attention: isNeeded ? [.approval] : [])
        }
        let publish: Action<NoInput, NoOutput> = .init { turn in
            let news: DurableStream<Int> = DurableStream("news", retention: .days(20))
            turn.append(1, to: news)
            turn.finish(news)
        }
    }

    let options: ActorOptions = ActorOptions(uploadBytesMax: 1 << 20)
    var retention: RetentionPolicy = RetentionPolicy(idle: period)

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
    }

    func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws {
        turn.state.log += try messages.take(from: \.brief)
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        switch workflow.key.parts[0] {
        case "ended": try await workflow.step("work") {}
        case "condition": try await workflow.wait("open") { $0.isOpen }
        case "owing":
            try await workflow.turn("charge", { _ in }, rollback: { _ in throw Unretryable("rejected") })
            _ = try await workflow.next("job", from: \.jobs)
        case "caller":
            _ = try await workflow.request(
                "ask", 1, to: \.asks, of: \Lockers.locker, "a", deduplicationKey: "k")
        case "nested":
            try await workflow.consume("jobs", from: \.jobs) { (scope, _) -> Void in
                _ = try await scope.next("extra", from: \.extras)
            }
        case "loop": try await workflow.loop("jobs", Self.handleNext)
        case "branch": _ = try await workflow.race("jobs", Branch("only", Self.handleNext))
        case "pair":
            _ = try await workflow.race(
                "both", Branch("extra") { _ = try await $0.next("extra", from: \.extras) },
                Branch("jobs") { try await $0.loop("jobs", Self.handleNext) })
        default: try await workflow.consume("jobs", from: \.jobs) { try await Self.handle($1.body, in: &$0) }
        }
    }

    @Sendable private static func handleNext(in scope: inout Workflow<Self>) async throws {
        let job: Int = try await scope.next("job", from: \.jobs).body
        try await handle(job, in: &scope)
    }

    private static func handle(_ job: Int, in scope: inout Workflow<Self>) async throws {
        guard job >= 0 else { throw ActorError("negative", "the job is negative") }
        try await scope.turn("log") { $0.state.log.append(job) }
    }
}

struct Lockers: Registry {
    let locker: Locker = Locker()
    let failures: Locker = Locker(retention: RetentionPolicy(failed: Locker.period))
}

extension SteppedNode {
    /// Starts a node whose actors stay in memory for their whole retention period, or hibernate at once.
    static func lockers(staysAwake: Bool) throws -> SteppedNode {
        try SteppedNode(Lockers()) { $0.idleOverride = staysAwake ? .days(1_000) : .zero }
    }

    func call(_ action: String, _ input: String = "null", on path: String) throws {
        try perform(.action(action, input: Payload(input)), on: path)
    }

    func exists(_ path: String) throws -> Bool {
        do {
            return try describe(path) != .null
        } catch ActorError.Code.actorNotFound {
            return false
        }
    }
}
