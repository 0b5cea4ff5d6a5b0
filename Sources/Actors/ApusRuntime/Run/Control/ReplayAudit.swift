import Apus
import ApusBase
import ApusWorkflowCore

/// Finds nondeterministic workflows in tests. When the code reaches a new operation, the run replays, and
/// must reach the same operation with the same arguments.
struct ReplayAudit {
    /// Describes the arguments of an operation, or the effects of a turn, as JSON values.
    typealias Probe = @Sendable () throws -> [TypedJSON]

    final class State {
        /// The operation at which the previous execution stopped, by scope.
        fileprivate var expectedOperations: [HistoryPath: (name: String, probe: Probe)] = [:]
        fileprivate var checkedPaths: Set<HistoryPath> = []
        /// Whether a difference was found. The audit then stops, because another replay could stall the run
        /// and hang the test.
        fileprivate var hasFinding: Bool = false
        let conditions: ConditionAudit = ConditionAudit()
    }

    /// Thrown inside a probed turn that has succeeded, to roll it back.
    private struct ProbeRollback: Error {}
    /// Thrown by the probe of a turn that fails, and therefore has no values to compare.
    private struct FailedTurn: Error {}

    /// How often a probe must repeat its value before that value counts as stable.
    private static let stabilityChecks: Int = 16
    /// The size of a reported excerpt, and how much of it precedes the first difference.
    private static let excerptBytes: Int = 120
    private static let contextBytes: Int = 40

    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }

    /// Compares a new operation with the one that the previous execution reached, or starts a replay to do
    /// so.
    /// - Throws: `RunClosed` if a replay is started.
    @concurrent func check(
        _ name: String, in scope: WorkflowCore.Node, probe: @escaping Probe = { [] }
    ) async throws {
        try await run.scheduler.performImmediately { try compareOrReplay(name, in: scope, probe: probe) }
    }

    /// Checks a message or a call to another actor.
    @concurrent func check(
        _ name: String, in scope: WorkflowCore.Node, sending value: TypedJSON, to target: ActorAddress
    ) async throws {
        try await check(name, in: scope) { [TypedJSON(Array("\"\(target)\"".utf8)), value] }
    }

    /// Checks the result of the run.
    @concurrent func check(_ name: String, in scope: WorkflowCore.Node, output: [UInt8]) async throws {
        try await check(name, in: scope) { [TypedJSON(output, as: host.kind.runOutputType)] }
    }

    /// Remembers a wait whose condition was met, to check the turn that follows it.
    @concurrent func waitPassed(_ request: ConditionWaitRequest) async throws {
        try await run.scheduler.performImmediately {
            guard run.recorder.isOpen(request.scope) else { return }
            let state = run.state.audit ?? State()
            run.state.audit = state
            state.conditions.waitPassed(request, in: run.recorder.path(of: request.scope))
        }
    }

    /// Prevents a replay before a reserved step, such as a model call. That step receives its request in
    /// memory from the preceding turn, so a replay would fail every attempt.
    func exempt(_ name: String, in scope: WorkflowCore.Node) {
        guard run.recorder.isOpen(scope) else { return }
        let state = run.state.audit ?? State()
        run.state.audit = state
        state.checkedPaths.insert(run.recorder.path(of: name, in: scope))
    }

    /// On the first visit of a new operation, remembers it and replays. On the second, reports any
    /// difference. While another branch is busy, the operation is not checked.
    private func compareOrReplay(_ name: String, in scope: WorkflowCore.Node, probe: @escaping Probe) throws {
        try run.recorder.requireOpen(scope)
        run.state.audit?.conditions.operationReached(name, in: run.recorder.path(of: scope))
        guard run.recorder.isNewOperation(name, in: scope), !shared.core.history.hasPassed(name, in: scope)
        else {
            return
        }
        let state = run.state.audit ?? State()
        run.state.audit = state
        let parent = run.recorder.path(of: scope)
        let path = run.recorder.path(of: name, in: scope)
        guard !state.hasFinding, !state.checkedPaths.contains(path) else { return }
        if let first = state.expectedOperations[parent] {
            state.expectedOperations[parent] = nil
            state.checkedPaths.insert(path)
            let finding =
                first.name == name ? difference(between: first.probe, and: probe) : "was \"\(first.name)\""
            guard let finding else { return }
            state.hasFinding = true
            report(finding, at: path)
        } else if host.hasAbandonedCode {
            // Only a new activation can replay such code. It has lost this state, and would replay again.
            state.hasFinding = true
            host.settings.replayAudit?(
                """
                \(host.address): "\(path)" cannot be checked by a replay, because the workflow catches \
                every error in a loop; catch `StepFailure` instead of all errors
                """)
        } else if shared.core.hasOneBusyBranch {
            // The other branches are waiting, so a replay interrupts no step.
            state.expectedOperations[parent] = (name, probe)
            host.execution.replay()
            throw RunClosed()
        }
    }

    private func report(_ finding: String, at path: HistoryPath) {
        let message = "\(host.address): \"\(path)\" \(finding) before a replay"
        host.settings.replayAudit?("\(message); \(Divergence.determinismAdvice)")
    }

    /// Describes how the values of two executions differ, or returns nil if they match. Values that vary
    /// within one execution are ignored, because a turn may legitimately call `UUID()`.
    private func difference(between first: Probe, and second: Probe) -> String? {
        // A probe that throws has no values. The operation itself passes the error to the workflow.
        guard let before = try? first(), let after = try? second() else { return nil }
        guard let index = before.indices.first(where: { !isSame(before[$0], after[$0]) }) else {
            return nil
        }
        // Repeat the first probe, to find out whether the value varies even without a replay.
        for _ in 0..<Self.stabilityChecks {
            guard let again = try? first(), isSame(again[index], before[index]) else { return nil }
        }
        return Self.describeChange(from: before[index].json, to: after[index].json)
    }

    private func isSame(_ earlier: TypedJSON, _ later: TypedJSON) -> Bool {
        AuditedJSON.same(earlier.json, later, host)
    }

    /// Quotes two JSON values around their first difference.
    private static func describeChange(from before: [UInt8], to after: [UInt8]) -> String {
        let commonLength = zip(before, after).prefix { $0 == $1 }.count
        let start = max(0, commonLength - contextBytes)
        func excerpt(_ json: [UInt8]) -> String {
            String(decoding: json.dropFirst(start).prefix(excerptBytes), as: UTF8.self)
        }
        return "has the value \(excerpt(after)), but had \(excerpt(before))"
    }

    /// Returns a probe that runs a turn, captures its result, state and messages, and then rolls it back.
    func probe(_ request: TurnRequest) -> Probe {
        {
            var valuesToCompare: [[UInt8]]?
            let now = host.now
            // The turn always throws: `ProbeRollback`, or its own error, which the real turn throws again.
            _ = try? host.turns.perform(.turn(request.name)) { () throws -> (Void, TurnEffects?) in
                let (result, effects) = try request.body(now)
                valuesToCompare = [
                    result.bytes, host.instance.encodedState, Self.sentBodies(of: effects),
                ]
                throw ProbeRollback()
            }
            guard let valuesToCompare else { throw FailedTurn() }
            return valuesToCompare.map { TypedJSON($0) }
        }
    }

    /// Returns a turn's messages and events as one JSON array, so that every probe has equally many values.
    private static func sentBodies(of effects: TurnEffects) -> [UInt8] {
        var bodies: [[UInt8]] = effects.messages.map(\.body)
        bodies += effects.posts.map(\.body)
        bodies += effects.broadcasts.map(\.payload)
        let elements: [UInt8] = Array(bodies.joined(separator: ",".utf8))
        return Array("[".utf8) + elements + Array("]".utf8)
    }
}
