import Apus
import ApusClient
import Foundation
import Synchronization

/// The outside service of all steps, with one account for each scenario.
///
/// It is an actor, so that every backup contains it. Steps call it over the network, so its ledger is
/// independent of their histories. A ledger has these lines:
///
/// | Line | Meaning |
/// |---|---|
/// | `+NAME` | A charge with a new idempotency key |
/// | `-NAME` | A refund of that charge, with a new idempotency key |
/// | `?NAME` | A refund that names the wrong charge |
/// | `=+NAME`, `=-NAME` | The last deploy has repeated an earlier deploy's request with the same key |
struct Bank: DurableActor {
    struct Request: Codable, Sendable {
        var key: String
        var name: String
        /// The key of the charge, if this is a refund.
        var refundedKey: String?
    }

    struct State: DurableState {
        var lines: [String] = []
        var linesByKey: [String: String] = [:]
        var keysOfLastDeploy: [String] = []

        func line(for request: Request) -> String {
            guard let refundedKey = request.refundedKey else { return "+\(request.name)" }
            return linesByKey[refundedKey] == "+\(request.name)" ? "-\(request.name)" : "?\(request.name)"
        }
    }

    struct Actions: Declarations {
        let book = Action<Request, NoOutput> { turn, request in
            guard !turn.state.keysOfLastDeploy.contains(request.key) else { return }
            let line = turn.state.line(for: request)
            if turn.state.linesByKey.updateValue(line, forKey: request.key) == nil {
                turn.state.lines.append(line)
            } else if isLastDeploy {
                turn.state.lines.append("=\(line)")
            }
            if isLastDeploy { turn.state.keysOfLastDeploy.append(request.key) }
        }
    }

    private static let client: Mutex<Client<Kinds>?> = Mutex(nil)

    static var configuration: ClientConfiguration {
        var configuration = ClientConfiguration()
        configuration.accessToken = operatorToken
        return configuration
    }

    static func connect(to url: String) throws {
        try client.withLock { client in
            if client == nil { client = try Client(Kinds.self, node: url, configuration: configuration) }
        }
    }

    static func connected() async throws -> Client<Kinds> {
        while true {
            if let client = client.withLock({ $0 }) { return client }
            try await Task.sleep(for: .milliseconds(50))
        }
    }
}

/// The behavior of a request to the bank.
enum Behavior: Sendable {
    case succeeds
    /// Takes effect, and responds only to the last deploy.
    case hangs
    /// Takes effect, and never responds.
    case neverEnds
    /// Takes effect, and fails.
    case fails
    /// Before the last deploy, has no effect and asks for a delay of centuries.
    case isPostponed
    /// Before the last deploy, has no effect and fails.
    case isRejected
}

struct Account: Sendable {
    let name: String

    func charge(_ item: String, key: String, _ behavior: Behavior = .succeeds) async throws {
        try await send(Bank.Request(key: key, name: item), behavior)
    }

    /// Refunds a charge, with the idempotency key of the current rollback.
    func refund(_ item: String, chargeKey: String?, _ behavior: Behavior = .succeeds) async throws {
        guard let key = StepAttempt.current?.idempotencyKey else { throw Unretryable("not in a rollback") }
        try await send(Bank.Request(key: key, name: item, refundedKey: chargeKey ?? ""), behavior)
    }

    private func send(_ request: Bank.Request, _ behavior: Behavior) async throws {
        switch behavior {
        case .isPostponed where !isLastDeploy: throw RetryAfter(centuries, "the bank is busy")
        case .isRejected where !isLastDeploy: throw Unretryable("the bank is closed")
        // The check can interrupt this attempt at any moment, so it must leave no line.
        case .neverEnds where isLastDeploy: try await Task.sleep(for: centuries)
        default: break
        }
        try await Bank.connected().bank(name).book(request)
        switch behavior {
        case .hangs: try await hangUntilLastDeploy()
        case .neverEnds: try await Task.sleep(for: centuries)
        case .fails: throw Unretryable("the response is lost")
        default: break
        }
    }
}

func hangUntilLastDeploy() async throws {
    if !isLastDeploy { try await Task.sleep(for: centuries) }
}
