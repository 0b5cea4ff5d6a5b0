import Apus
import ApusBase
import ApusProtocol

@testable import WorkflowTrials

/// A random saga with up to three levels of scopes, and the conditions under which it runs.
///
/// The program ends with a shipment that names the operations whose results it has used.
struct NestedSaga: Sendable, CustomStringConvertible {
    /// The scopes from `deadline` onward perform their first part, and the second only as a fallback.
    enum Scope: CaseIterable, Sendable {
        case sequence, loop, finalLoop
        /// `join` fails fast and throws. `caughtJoin` awaits both branches, and continues after an error.
        case join, caughtJoin, race
        case deadline, attempt, plainAttempt, stoppable, consumer

        var isConcurrent: Bool { self == .join || self == .caughtJoin || self == .race }
        var hasFallback: Bool { !isConcurrent && ![.sequence, .loop, .finalLoop].contains(self) }
    }

    enum Kind: Sendable {
        case step, limitedStep, remoteStep, turn, call, child, message, checkpoint, sleep
        /// A step without a rollback.
        case plainStep
        /// The message with which a consumer begins its body.
        case job

        var hasRollback: Bool { [.step, .limitedStep, .remoteStep, .turn, .call, .child].contains(self) }
        /// Whether the operation is a request to the provider.
        var usesProvider: Bool { [.step, .limitedStep, .remoteStep, .child, .plainStep].contains(self) }
    }

    struct Operation: Sendable {
        let index: Int
        let kind: Kind
        /// The tick from which the provider responds, or the duration of a sleep.
        var ticks: Int = 0
        /// Whether an earlier attempt keeps its limit and the node's capacity until it times out.
        var hangs: Bool = false
        var fails: Bool = false

        var name: String { String(UnicodeScalar(UInt8(ascii: "a") + UInt8(index))) }
        /// The operation's digit in a balance, and the price that identifies its refund.
        var amount: Int { 1 << (2 * index) }
    }

    indirect enum Part: Sendable {
        case operation(Operation)
        case scope(Scope, name: String, [Part])

        var operations: [Operation] {
            switch self {
            case .operation(let operation): [operation]
            case .scope(_, _, let parts): parts.flatMap(\.operations)
            }
        }

        var scopes: [(kind: Scope, name: String, parts: [Part])] {
            guard case .scope(let kind, let name, let parts) = self else { return [] }
            return [(kind, name, parts)] + parts.flatMap(\.scopes)
        }

        var name: String {
            switch self {
            case .operation(let operation): operation.name
            case .scope(_, let name, _): name
            }
        }

        var text: String {
            switch self {
            case .operation(let operation):
                let delay: String = operation.hangs ? "hangs" : "takes"
                let outcome: String = operation.fails ? " and fails" : ""
                return "\(operation.name): \(operation.kind) \(delay) \(operation.ticks)\(outcome)"
            case .scope(let kind, _, let parts):
                return "\(kind)(\(parts.map(\.text).joined(separator: ", ")))"
            }
        }
    }

    /// The step that a later release performs instead of the last item of `changedJoin`.
    static let replacement: Operation = Operation(index: 25, kind: .step)

    let root: Part
    /// The tick at which each stoppable scope receives its stop message, by name.
    let stopTicks: [String: Int]
    let hasRefundOutage: Bool
    let refundsFailOnce: Bool
    let shipmentFails: Bool
    /// Whether the node has capacity for only one step in each shard.
    let isNodeSmall: Bool
    let destroysActor: Bool
    let idle: Duration
    /// The name of the join in which a deploy replaces an item.
    let changedJoin: String?

    init(seed: Int) {
        var generator = Generator(random: SplitMix64(seed: UInt64(seed)))
        root = generator.scope(levels: 3)
        stopTicks = generator.stopTicks
        hasRefundOutage = generator.isChosen(oneIn: 3)
        refundsFailOnce = !generator.isChosen(oneIn: 4)
        shipmentFails = generator.isChosen(oneIn: 5)
        isNodeSmall = generator.isChosen(oneIn: 4)
        // The effects of turns disappear with the actor.
        destroysActor = generator.isChosen(oneIn: 4) && !root.operations.contains { $0.kind == .turn }
        idle = generator.pick([.minutes(5), .days(1)])
        changedJoin = generator.isChosen(oneIn: 3) ? root.scopes.last { $0.kind == .join }?.name : nil
    }

    var operations: [Operation] { root.operations }

    /// Whether the result can depend on which branch is faster.
    var hasRace: Bool { root.scopes.contains { [.race, .deadline, .stoppable].contains($0.kind) } }

    /// The pairs of operations of which the first always begins before the second.
    var orderedPairs: [(earlier: Operation, later: Operation)] {
        root.scopes.filter { !$0.kind.isConcurrent }.flatMap { scope in
            scope.parts.indices.flatMap { index in
                let later: [Operation] = scope.parts.dropFirst(index + 1).flatMap(\.operations)
                return scope.parts[index].operations.flatMap { earlier in later.map { (earlier, $0) } }
            }
        }
    }

    var description: String {
        let conditions: [(isMet: Bool, text: String)] = [
            (hasRefundOutage, "refund outage"), (shipmentFails, "failed shipment"),
            (isNodeSmall, "small node"), (destroysActor, "destroy"), (idle < SagaCase.tick, "hibernation"),
            (refundsFailOnce, "refunds fail once"), (changedJoin != nil, "replaced item"),
        ]
        let stops: [String] = stopTicks.map { "\($0) stops at \($1)" }.sorted()
        return ([root.text] + stops + conditions.filter(\.isMet).map(\.text)).joined(separator: "; ")
    }

    private struct Generator {
        private static let operationsMax: Int = 5
        /// A kind or a scope that is listed twice is twice as frequent.
        private static let kinds: [Kind] = [
            .step, .step, .step, .step, .limitedStep, .limitedStep, .limitedStep, .remoteStep, .turn, .call,
            .child, .message, .message, .message, .checkpoint, .checkpoint, .sleep, .plainStep,
        ]
        private static let scopes: [Scope] = Scope.allCases + [.sequence, .race, .deadline, .stoppable]

        var random: SplitMix64
        var operationCount: Int = 0
        var scopeCount: Int = 0
        var stopTicks: [String: Int] = [:]
        /// Two consumers would take each other's jobs.
        var hasConsumer: Bool = false

        mutating func pick<Value>(_ values: [Value]) -> Value {
            values[Int(random.next() % UInt64(values.count))]
        }

        mutating func isChosen(oneIn count: UInt64) -> Bool { random.next().isMultiple(of: count) }

        mutating func scope(levels: Int) -> Part {
            let kind: Scope = pick(Self.scopes.filter { $0 != .consumer || !hasConsumer })
            if kind == .consumer { hasConsumer = true }
            scopeCount += 1
            let name: String = "scope\(scopeCount)"
            if kind == .stoppable { stopTicks[name] = pick([1, 1, 2, 3]) }
            let count: Int = kind.hasFallback && isChosen(oneIn: 3) ? 1 : 2
            let parts: [Part] = (0..<count).map { _ in
                guard kind == .consumer else { return body(levels: levels - 1) }
                let job = Operation(index: operationCount, kind: .job)
                operationCount += 1
                return .scope(
                    .sequence, name: "job \(job.name)", [.operation(job), body(levels: levels - 1)])
            }
            return .scope(kind, name: name, parts)
        }

        /// Returns an operation, or a scope that an operation can follow.
        private mutating func body(levels: Int) -> Part {
            let hasRoom: Bool = levels > 0 && operationCount + scopeCount < Self.operationsMax
            guard hasRoom, !isChosen(oneIn: 4) else {
                let first: Part = operation()
                guard operationCount < Self.operationsMax, isChosen(oneIn: 2) else { return first }
                return .scope(.sequence, name: "after \(first.name)", [first, operation()])
            }
            let inner: Part = scope(levels: levels)
            if isChosen(oneIn: 3) { return inner }
            return .scope(.sequence, name: "after \(inner.name)", [inner, operation()])
        }

        private mutating func operation() -> Part {
            var operation = Operation(index: operationCount, kind: pick(Self.kinds))
            operationCount += 1
            if operation.kind.usesProvider {
                operation.ticks = pick([0, 0, 0, 1, 2, 3])
                operation.hangs = [.step, .limitedStep].contains(operation.kind) && isChosen(oneIn: 2)
                operation.fails = isChosen(oneIn: 6)
            } else if operation.kind == .sleep {
                operation.ticks = pick([1, 2, 3])
            }
            return .operation(operation)
        }
    }
}
