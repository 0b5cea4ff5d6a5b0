import Apus

struct DocumentIndexer: DurableActor {
    struct Queues: Declarations { let edits = Queue<String>() }
    let index: @Sendable (String) async throws -> Void

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("bursts") { burst in
            let first = try await burst.next("first", from: \.edits).body
            let start = burst.now
            let text: String = try await burst.loop("quiet", state: first) { loop, latest in
                let wait: Duration = min(.seconds(5), .minutes(1) - loop.now.since(start))
                guard wait > .zero, let edit = try await loop.next("edit", from: \.edits, within: wait) else {
                    return .done(latest)
                }
                latest = edit.body
                return .again
            }
            try await burst.step("index", input: text) { text in try await index(text) }
        }
    }
}

struct SeatBooking: DurableActor {
    struct Queues: Declarations { let payments = Queue<Int>() }
    let seats: @Sendable (String) async throws -> Void

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.withDeadline("deadline", in: .minutes(15)) { try await book(&$0) }
    }

    func book(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.reversible("reserve", input: "12A") { seat, attempt in
            try await seats("reserve \(seat) as \(attempt.idempotencyKey)")
        } rollback: { _, reservation in
            try await seats("release \(reservation.idempotencyKey)")
        }
        _ = try await workflow.next("payment", from: \.payments)
        try await workflow.step("confirm") { try await seats("confirm") }
    }
}

struct AccountSync: DurableActor {
    struct Queues: Declarations { let requests = Queue<Bool>() }
    let synchronize: @Sendable (String) async throws -> Void

    func run(_ workflow: inout Workflow<Self>) async throws {
        let account = workflow.key.parts[0]
        try await workflow.consume("jobs", from: \.requests, upTo: 1_000) { job, _ in
            try await job.step("synchronize", input: account) { account in try await synchronize(account) }
        }
    }
}

struct Topic: DurableActor {
    struct State: DurableState { var subscribers: Set<String> = [] }
    struct Actions: Declarations {
        let subscribe = Action<String, NoOutput> { turn, key in
            turn.state.subscribers.insert(key)
            if turn.state.subscribers.count > 1_024 { throw ActorError("topic_full", "too many subscribers") }
        }
        let unsubscribe = Action<String, NoOutput> { turn, key in turn.state.subscribers.remove(key) }
        let publish = Action<String, NoOutput> { turn, event in
            for key in turn.state.subscribers {
                turn.send(event, to: \.news, of: \Newsroom.subscriber, key)
            }
        }
    }
}

struct Subscriber: DurableActor {
    struct State: DurableState { var received: [String] = [] }
    struct Queues: Declarations { let news = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("news", from: \.news) { scope, event in
            let text = event.body
            try await scope.turn("store") { turn in turn.state.received.append(text) }
        }
    }
}

struct Newsroom: Registry {
    let topic = Topic()
    let subscriber = Subscriber()
}
