import ApusBase

/// An operation of a random workflow. Its result depends only on its path in the program, so all executions
/// must agree.
package indirect enum Operation: Hashable, Sendable {
    /// A step that fails `failures` times before it succeeds, or always fails if `failures` is nil.
    /// `isUndone` adds a compensation, and `commits` adds a state change.
    case step(failures: Int?, isUndone: Bool, commits: Bool)
    case turn(throws: Bool)
    case sleep(seconds: Int)
    /// Consumes a message.
    case next
    /// Waits for a message until the wait times out.
    case expire
    /// Calls an action of another actor, or sends it a message.
    case call, send
    /// Starts a child run and waits for its result.
    case child
    /// Performs a workflow version check, which always returns the same version.
    case version
    case checkpoint
    case loop(times: Int, [Operation])
    case join(failFast: Bool, [[Operation]])
    /// A race that the first branch wins. The loser waits forever after its last operation.
    case race([Operation], loser: [Operation])
    case attempt(isUndone: Bool, [Operation])

    /// Returns the operation's name, given its index in its scope.
    func name(_ index: Int) -> String {
        let verb =
            switch self {
            case .step: "step"
            case .turn: "turn"
            case .sleep: "sleep"
            case .next: "next"
            case .expire: "expire"
            case .call: "call"
            case .send: "send"
            case .child: "child"
            case .version: "version"
            case .checkpoint: "checkpoint"
            case .loop: "loop"
            case .join: "join"
            case .race: "race"
            case .attempt: "attempt"
            }
        return verb + String(index)
    }

    /// The nested scopes.
    var scopes: [[Operation]] {
        switch self {
        case .loop(_, let body), .attempt(_, let body): [body]
        case .join(_, let branches): branches
        case .race(let winner, let loser): [winner, loser]
        default: []
        }
    }

    var hasBranches: Bool {
        switch self {
        case .join, .race: true
        default: scopes.joined().contains { $0.hasBranches }
        }
    }

    var hasCheckpoints: Bool { self == .checkpoint || scopes.joined().contains { $0.hasCheckpoints } }

    /// The maximum number of messages that the operation consumes.
    var receivesMax: Int {
        switch self {
        case .next: 1
        case .loop(let times, let body): times * body.reduce(0) { $0 + $1.receivesMax }
        default: scopes.joined().reduce(0) { $0 + $1.receivesMax }
        }
    }
}

/// Returns a hash of an operation's path, which serves as the operation's deterministic result.
func value(at place: String) -> Int { place.utf8.reduce(7) { combine($0, Int($1)) } }

/// Folds an operation's result into the running hash of its scope.
func combine(_ sum: Int, _ value: Int) -> Int { (sum * 31 + value) % 1_000_003 }

// MARK: Random generation

extension Operation {
    /// Generates a scope with up to `depth` levels of nesting. `mayFail` allows permanent failures.
    package static func scope(
        _ random: inout SplitMix64, depth: Int, mayFail: Bool = true
    ) -> [Operation] {
        (0..<Int.random(in: 1...(depth > 1 ? 4 : 3), using: &random)).map { _ in
            operation(&random, depth: depth, mayFail: mayFail)
        }
    }

    private static func operation(_ random: inout SplitMix64, depth: Int, mayFail: Bool) -> Operation {
        func happens(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
        func inner(_ mayFail: Bool) -> [Operation] {
            scope(&random, depth: depth - 1, mayFail: mayFail)
        }
        switch Int.random(in: 0..<(depth > 0 ? 22 : 14), using: &random) {
        case 0..<5:
            let failures =
                mayFail && happens(10) ? nil : happens(30) ? Int.random(in: 1...2, using: &random) : 0
            return .step(failures: failures, isUndone: happens(40), commits: happens(30))
        case 5: return .turn(throws: mayFail && happens(15))
        case 6: return .sleep(seconds: Int.random(in: 1...100, using: &random))
        case 7: return .next
        case 8: return .expire
        case 9: return .call
        case 10: return .send
        case 11: return .checkpoint
        case 12: return .version
        case 13: return .child
        case 14, 15: return .loop(times: Int.random(in: 1...3, using: &random), inner(mayFail))
        case 16, 17, 18:
            let branches = (0..<Int.random(in: 1...3, using: &random)).map { _ in inner(mayFail) }
            return .join(failFast: happens(30), branches)
        case 19: return .race(inner(false), loser: inner(false))
        default: return .attempt(isUndone: happens(50), inner(true))
        }
    }
}

// MARK: Formatting

extension Operation {
    /// Formats a program as an indented outline.
    package static func text(_ operations: [Operation], indent: String = "") -> String {
        operations.enumerated().map { index, operation in
            let head = "\(indent)\(operation.name(index))"
            let details =
                switch operation {
                case .step(let failures, let isUndone, let commits):
                    [
                        failures == 0 ? "" : failures.map { " fails \($0) times" } ?? " always fails",
                        isUndone ? " can be undone" : "", commits ? " commits" : "",
                    ].joined()
                case .turn(let throwing): throwing ? " throws" : ""
                case .sleep(let seconds): " \(seconds) s"
                case .loop(let times, _): " \(times) times"
                case .join(let failFast, _): failFast ? " fails fast" : ""
                case .attempt(let isUndone, _): isUndone ? " undoes" : ""
                default: ""
                }
            let scopes = operation.scopes.enumerated().map { number, scope in
                (operation.hasOwnBranches ? "\(indent)  \(number):\n" : "")
                    + text(scope, indent: indent + "    ")
            }
            return ([head + details] + scopes).joined(separator: "\n")
        }.joined(separator: "\n")
    }

    private var hasOwnBranches: Bool {
        switch self {
        case .join, .race: true
        default: false
        }
    }
}
