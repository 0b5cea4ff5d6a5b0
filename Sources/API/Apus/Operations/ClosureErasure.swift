import ApusBase
import ApusWorkflowCore

/// Converts the typed turns and compensations of one scope into the closures that a `RunDriver` accepts.
struct ClosureErasure<Definition: DurableActor> {
    let instance: TypedInstance<Definition>
    let driver: any RunDriver
    let scope: WorkflowCore.Node
    let path: HistoryPath

    func commit<Value: Codable & Sendable>(
        _ commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void, of name: String
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let instance = instance
        let record = RecordReader(driver: driver, scope: scope, path: path, name: name)
        return { result, now in
            let value = try record.value(of: result, as: Value.self)
            return try instance.runTurn(now: now) { turn in try commit(&turn, value) }.effects
        }
    }

    func commit(
        _ commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let instance = instance
        return { _, now in try instance.runTurn(now: now) { turn in try commit(&turn) }.effects }
    }

    func voidTurn(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects) {
        let instance = instance
        return { now in (.void, try instance.runTurn(now: now) { turn in try body(&turn) }.effects) }
    }

    func turn<Value: Codable & Sendable>(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) -> @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects) {
        let instance = instance
        return { now in
            let (value, effects) = try instance.runTurn(now: now) { turn in try body(&turn) }
            return (try RecordedValue(encoding: value), effects)
        }
    }

    func compensation<Value: Codable & Sendable>(
        _ rollback: @escaping @Sendable (Value?) async throws -> Void, of name: String
    ) -> @Sendable (OperationResult?) async throws -> Void {
        let record = compensationReader(for: name)
        return { result in try await rollback(try result.map { try record.value(of: $0, as: Value.self) }) }
    }

    func turnCompensation(
        _ rollback: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> TurnCompensation {
        TurnCompensation { [instance] _, now in try instance.runTurn(now: now) { try rollback(&$0) }.effects }
    }

    func turnCompensation<Value: Codable & Sendable>(
        _ rollback: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void, of name: String
    ) -> TurnCompensation {
        let record = compensationReader(for: name)
        return TurnCompensation { [instance] result, now in
            let value = try record.read(Value.self, from: result)
            return try instance.runTurn(now: now) { try rollback(&$0, value) }.effects
        }
    }

    /// Uses the root scope, because the operation's own scope may end before its compensation runs.
    private func compensationReader(for name: String) -> RecordReader {
        RecordReader(driver: driver, scope: .root, path: path, name: name)
    }
}

/// Converts the closures of a step that need nothing from their scope.
enum EffectErasure {
    static func effect<Value: Codable & Sendable>(
        _ effect: @escaping @Sendable () async throws -> Value
    ) -> @Sendable () async throws -> RecordedValue {
        {
            let value = try await effect()
            do { return try RecordedValue(encoding: value) } catch {
                throw UnstorableResult(value: value, description: "the result cannot be stored: \(error)")
            }
        }
    }

    static func effect(
        _ effect: @escaping @Sendable () async throws -> Void
    ) -> @Sendable () async throws -> RecordedValue {
        {
            try await effect()
            return .void
        }
    }
}
