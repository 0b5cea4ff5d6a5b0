import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

/// A bank with its own ledger. It cannot reverse a transfer, and forgets idempotency keys.
final class Bank: Sendable {
    enum Behavior: CaseIterable {
        case accepts
        case rejects
        /// The request is never sent.
        case isUnreachable
        /// The bank pays, and the client gets an error of an unknown type.
        case losesResponse
        /// The client gets that error, and the request never arrives.
        case losesRequest
        /// The client gets that error, and the request arrives at `deliverLateRequests`.
        case receivesLate
        /// The bank pays, and responds at `respond`.
        case isSlow
    }

    struct State {
        /// The responses to the next requests for each amount. The last one repeats.
        var behaviors: [Int: [Behavior]] = [:]
        var failingLookUps: Int = 0
        /// The amounts that have left the bank.
        fileprivate(set) var payments: [Int] = []
        fileprivate(set) var requestCount: Int = 0
        fileprivate(set) var lookUpCount: Int = 0
        fileprivate var keys: Set<String> = []
        fileprivate var lateRequests: [(cents: Int, key: String)] = []
        fileprivate var slowResponses: [AsyncStream<Void>.Continuation] = []

        fileprivate mutating func execute(_ cents: Int, key: String) {
            if keys.insert(key).inserted { payments.append(cents) }
        }

        fileprivate mutating func receive(_ cents: Int, key: String) -> Behavior {
            requestCount += 1
            let script: [Behavior] = behaviors[cents] ?? []
            if script.count > 1 { behaviors[cents]?.removeFirst() }
            let behavior: Behavior = script.first ?? .accepts
            switch behavior {
            case .accepts, .losesResponse, .isSlow: execute(cents, key: key)
            case .receivesLate: lateRequests.append((cents, key))
            case .rejects, .isUnreachable, .losesRequest: break
            }
            return behavior
        }
    }

    private struct ConnectionReset: Error {}

    private struct Unreachable: OutcomeReporting {
        let leavesOutcomeUnknown: Bool = false
        let leavesStepInDoubt: Bool = false
    }

    private let storage: Mutex<State> = Mutex(State())

    init(_ behaviors: [Int: [Behavior]] = [:]) { change { $0.behaviors = behaviors } }

    var state: State { storage.withLock { $0 } }

    func change(_ edit: (inout State) -> Void) { storage.withLock { edit(&$0) } }

    func pay(_ cents: Int, key: String) async throws -> Int {
        let behavior: Behavior = storage.withLock { $0.receive(cents, key: key) }
        switch behavior {
        case .accepts: break
        case .rejects: throw Unretryable("the account is closed")
        case .isUnreachable: throw Unreachable()
        case .losesResponse, .losesRequest, .receivesLate: throw ConnectionReset()
        case .isSlow:
            let (response, continuation) = AsyncStream<Void>.makeStream()
            change { $0.slowResponses.append(continuation) }
            for await _ in response {}
            try Task.checkCancellation()
        }
        return cents
    }

    func payment(of cents: Int) throws -> Int? {
        try storage.withLock { state in
            state.lookUpCount += 1
            guard state.failingLookUps == 0 else {
                state.failingLookUps -= 1
                throw Unretryable("the search is unavailable")
            }
            return state.payments.contains(cents) ? cents : nil
        }
    }

    func respond() {
        let responses = storage.withLock { exchange(&$0.slowResponses, with: []) }
        for response in responses { response.finish() }
    }

    func deliverLateRequests() {
        change { state in
            for request in exchange(&state.lateRequests, with: []) {
                state.execute(request.cents, key: request.key)
            }
        }
    }

    func forgetKeys() { change { $0.keys = [] } }
}

extension Workflow<Payer> {
    mutating func debit(_ cents: Int) async throws {
        try await turn("debit") {
            $0.state.credit -= cents
        } rollback: {
            $0.state.credit += cents
        }
    }

    mutating func transfer(
        _ cents: Int, at bank: Bank, retry: RetryPolicy = .default, looksUp: Bool = true,
        limit: StepLimit? = nil
    ) async throws {
        let lookUp: @Sendable (Int, StepAttempt) async throws -> Int? = { cents, _ in
            try bank.payment(of: cents)
        }
        try await irreversible(
            "pay", input: cents, limit: limit, retry: retry,
            { try await bank.pay($0, key: $1.idempotencyKey) }, lookUp: looksUp ? lookUp : nil,
            commit: { $0.state.deliveries += $1 })
    }

    mutating func payOut(
        _ cents: Int, at bank: Bank, retry: RetryPolicy = .default, looksUp: Bool = true,
        limit: StepLimit? = nil
    ) async throws {
        try await debit(cents)
        try await transfer(cents, at: bank, retry: retry, looksUp: looksUp, limit: limit)
    }
}

extension Billing {
    /// The amount that the wallet has lost.
    var debited: Int { get throws { -(try state("credit") ?? 0) } }

    var entries: [Payload] {
        get throws {
            guard case .document(let history) = try node.perform(.history, on: Self.payer) else { return [] }
            return history["entries"]?.elements ?? []
        }
    }

    /// The paths and inputs of the steps that are in doubt.
    var doubtfulTransfers: [(path: String, cents: Int)] {
        get throws {
            try entries.filter { $0["status"]?.string == "inDoubt" }.map {
                ($0["path"]?.string ?? "", Int($0["input"]?.integer ?? 0))
            }
        }
    }

    /// Stops the node for longer than the bank remembers a key.
    func outlastKeys(of bank: Bank) throws {
        node.clock.advance(by: .hours(25))
        bank.forgetKeys()
        node.restart()
        try node.run(for: .seconds(1))
    }
}
