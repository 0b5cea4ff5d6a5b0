import Apus
import ApusClient
import ApusTesting
import Synchronization
import Testing

/// The waits of one attempt. Each has a time limit of zero, and asks whether its flag is set.
private enum Wait: CaseIterable {
    case plain, plainElsewhere, named, committing

    func perform(_ flag: String, in context: ActionContext<Desk>) async throws -> Bool {
        switch self {
        case .plain: try await context.wait(within: .zero) { $0.flags.contains(flag) }
        case .plainElsewhere: try await context.wait(within: .zero) { $0.flags.contains(flag) }
        case .named: try await context.wait(flag, within: .zero) { $0.flags.contains(flag) }
        case .committing:
            try await context.wait(flag == "funded" ? "fund" : nil, within: .zero) {
                $0.flags.contains(flag)
            } commit: { _ in
            }
        }
    }
}

private typealias Attempt = @Sendable (ActionContext<Desk>) async throws -> Bool

/// Interrupts the first attempt of `pay` after its script, and runs another script in the retry.
private final class Attempts: Sendable {
    let first: Attempt
    let retry: Attempt
    let hasEndedFirst = Atomic(false)

    init(first: @escaping Attempt, retry: @escaping Attempt) {
        self.first = first
        self.retry = retry
    }

    static let all = Mutex<[String: Attempts]>([:])
}

private struct Desk: DurableActor {
    struct State: DurableState { var flags: Set<String> = [] }
    struct Actions: Declarations {
        let set = Action<Set<String>, NoOutput> { turn, flags in turn.state.flags = flags }
        let pay = AsyncAction<String, Bool> { context, id in
            let attempts = try #require(Attempts.all.withLock { $0[id] })
            if attempts.hasEndedFirst.load(ordering: .acquiring) { return try await attempts.retry(context) }
            _ = try await attempts.first(context)
            attempts.hasEndedFirst.store(true, ordering: .releasing)
            return try await context.wait("forever", within: .days(1)) { _ in false }
        }
    }

    let options = ActorOptions(actionTimeout: .days(2))
}

private struct Desks: Registry {
    let desk = Desk()
}

@Suite("Recorded waits in a retried action", .timeLimit(.minutes(2)))
struct RecordedWaitTests {
    /// Crashes the node between two attempts, and returns the result of the retry.
    private func result(
        flags: Set<String>, then laterFlags: Set<String>, first: @escaping Attempt,
        retry: @escaping Attempt
    ) async throws -> Bool {
        let attempts = Attempts(first: first, retry: retry)
        let id: String = Attempts.all.withLock { all in
            all["\(all.count)"] = attempts
            return "\(all.count - 1)"
        }
        let node = try await TestNode(Desks())
        let desk = node.client.desk("a")
        try await desk.set(flags)
        let call = Task { try await desk.pay(id) }
        while !attempts.hasEndedFirst.load(ordering: .acquiring) {
            try await Task.sleep(for: .milliseconds(2))
        }
        try await desk.set(laterFlags)
        node.crash()
        return try await call.value
    }

    @Test(
        "A11: no wait receives the outcome of a wait that the retry has skipped",
        arguments: [false, true])
    func skippedWaitHasNoEffect(isFunded: Bool) async throws {
        for skipped in Wait.allCases {
            for later in Wait.allCases {
                let approve: Attempt = { context in
                    try await context.turn("reserve") { _ in }
                    return try await later.perform("approved", in: context)
                }
                let isApproved: Bool = try await result(
                    flags: isFunded ? ["funded"] : [],
                    then: isFunded ? [] : ["approved"]
                ) { context in
                    _ = try await skipped.perform("funded", in: context)
                    try await context.turn("reserve") { _ in }
                    return true
                } retry: {
                    try await approve($0)
                }
                #expect(isApproved == !isFunded, "\(skipped), then \(later)")
            }
        }
    }

    @Test("A11: a repeated wait receives its recorded outcome", arguments: [false, true])
    func repeatedWaitKeepsItsOutcome(isMet: Bool) async throws {
        for wait in Wait.allCases {
            let attempt: Attempt = { context in
                let outcome: Bool = try await wait.perform("approved", in: context)
                try await context.turn("end") { _ in }
                return outcome
            }
            let outcome: Bool = try await result(
                flags: isMet ? ["approved"] : [], then: isMet ? [] : ["approved"],
                first: attempt, retry: attempt)
            #expect(outcome == isMet, "\(wait)")
        }
    }

    @Test(
        "A11: named and committing waits keep their timeouts if the retry skips an earlier wait")
    func identifiedWaitKeepsItsOutcome() async throws {
        for wait in [Wait.named, .committing] {
            let retry: Attempt = { context in
                let outcome: Bool = try await wait.perform("approved", in: context)
                try await context.turn("end") { _ in }
                return outcome
            }
            let outcome: Bool = try await result(
                flags: ["funded"], then: ["approved"],
                first: { context in
                    _ = try await Wait.plain.perform("funded", in: context)
                    return try await retry(context)
                }, retry: retry)
            #expect(!outcome, "\(wait)")
        }
    }

    @Test(
        "A11: a loop's wait does not receive the approval of a skipped iteration",
        arguments: [false, true])
    func skippedIterationHasNoEffect(skipsApprovers: Bool) async throws {
        let attempt: Attempt = { context in
            var isApproved = true
            let signed: Set<String> = try await context.state.flags
            for name in ["vet", "owner"] {
                if skipsApprovers, signed.contains("retry"), signed.contains(name) { continue }
                if try await !Wait.plain.perform(name, in: context) { isApproved = false }
            }
            try await context.turn("end") { _ in }
            return isApproved
        }
        // A retry that reaches every wait keeps the timeout, although the owner has signed since.
        let laterFlags: Set<String> = skipsApprovers ? ["retry", "vet"] : ["retry", "vet", "owner"]
        let isApproved: Bool = try await result(
            flags: ["vet"], then: laterFlags, first: attempt, retry: attempt)
        #expect(!isApproved)
    }

    @Test(
        "A11: a wait at another source location does not receive the outcome")
    func movedWaitIsEvaluatedAgain() async throws {
        let outcome: Bool = try await result(flags: ["approved"], then: []) {
            _ = try await Wait.plain.perform("approved", in: $0)
            try await $0.turn("end") { _ in }
            return true
        } retry: {
            try await Wait.plainElsewhere.perform("approved", in: $0)
        }
        #expect(!outcome)
    }
}
