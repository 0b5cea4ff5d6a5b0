import Apus

/// The state of a scenario's actor. It keeps every change, so that a repeated or a missing one shows.
struct Diary: DurableState {
    var lines: [String] = []
}

struct Inbox: Declarations {
    let go = Queue<Bool>()
    let stop = Queue<Bool>()
    let jobs = Queue<String>(deadLetter: "dead")
    let questions = CompletableQueue<String, Int>(deadLetter: "dead")
    /// Unlike a default dead-letter queue, this one has no retention period.
    let dead = Queue<String>()
}

/// A key has the form `GENERATION.KIND.SCENARIO`.
extension ActorKey {
    var scenario: String { String(parts[0].split(separator: ".")[2]) }
    var account: Account { Account(name: parts[0]) }
}

extension Workflow {
    /// Performs a charge that has a refund.
    mutating func charge(
        _ item: String, _ behavior: Behavior = .succeeds, refund: Behavior = .succeeds
    ) async throws {
        let account = key.account
        try await reversible(item, input: item, timeout: nil) { (item: String, attempt: StepAttempt) in
            try await account.charge(item, key: attempt.idempotencyKey, behavior)
        } rollback: { (item: String, step: ReversedStep<Void>) in
            try await account.refund(item, chargeKey: step.idempotencyKey, refund)
        }
    }

    /// Performs a charge that has no rollback.
    mutating func pay(_ item: String, _ behavior: Behavior = .succeeds) async throws {
        let account = key.account
        try await step(item, timeout: nil) { (attempt: StepAttempt) -> Void in
            try await account.charge(item, key: attempt.idempotencyKey, behavior)
        }
    }

    mutating func fail() async throws {
        try await step("fail") { () -> Void in throw Unretryable("sold out") }
    }
}

extension Workflow where Definition.State == Diary, Definition.Queues == Inbox {
    mutating func note(_ line: String) async throws {
        try await turn("note \(line)") { turn in turn.state.lines.append(line) }
    }

    /// Writes a line, and waits for a message in the queue `go`. No later error returns that message.
    mutating func pause(_ line: String) async throws {
        try await note(line)
        _ = try await next("go after \(line)", from: \.go, commit: { _, _ in })
    }

    /// Writes a line, and waits until the scope is cancelled.
    mutating func linger(_ line: String) async throws {
        try await note(line)
        try await sleep("linger", for: centuries)
    }

    mutating func wait(for line: String) async throws {
        try await wait("wait for \(line)") { $0.lines.contains(line) }
    }
}
