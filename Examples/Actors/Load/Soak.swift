import Apus

/// A short workflow that completes, fails or waits forever, depending on its input. `make soak` creates many
/// of them to exercise retention.
struct SoakRun: DurableActor {
    struct Input: Codable, Sendable {
        enum Outcome: String, Codable, Sendable { case completed, failed, waiting }
        var outcome: Outcome
        var isKept: Bool
    }
    struct Queues: Declarations {
        let never = Queue<Int>()
    }

    let retention = RetentionPolicy(
        completed: .seconds(20), failed: .seconds(30), cancelled: .seconds(20), idle: .seconds(30))
    let options = ActorOptions(idle: .seconds(5))

    func onCreate(_ turn: inout Turn<Self>, input: Input?) {
        if input?.isKept == true { turn.keep() }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.step("produce") { String(repeating: "x", count: 8_000) }
        try await workflow.sleep("pause", for: .seconds(1))
        switch try workflow.input?.outcome ?? .completed {
        case .completed: return
        case .failed: throw ActorError("expected", "the run fails on purpose")
        case .waiting: _ = try await workflow.next("wait", from: \.never)
        }
    }
}

/// An actor without a workflow, whose database is large enough to be deleted in the background.
struct SoakArchive: DurableActor {
    let retention = RetentionPolicy(idle: .seconds(20))
    let options = ActorOptions(idle: .seconds(5))
    let migrations: [SQL] = ["CREATE TABLE file(body BLOB)"]

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws {
        _ = try turn.db.execute("INSERT INTO file VALUES (randomblob(300000))")
    }
}
