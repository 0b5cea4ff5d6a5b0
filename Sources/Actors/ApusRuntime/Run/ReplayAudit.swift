import Apus
import ApusWorkflowCore

/// Finds nondeterministic workflows in tests. When the code reaches a new operation, the run replays, and
/// must reach the same operation with the same arguments.
struct ReplayAudit {
    /// Describes the arguments of an operation, or the effects of a turn, as JSON values.
    typealias Probe = @Sendable () throws -> [[UInt8]]

    final class State {
        /// The operation at which the previous execution stopped, by scope.
        fileprivate var expectedOperations: [HistoryPath: (name: String, probe: Probe)] = [:]
        fileprivate var checkedPaths: Set<HistoryPath> = []
        /// Whether a difference was found. The audit then stops, because another replay could stall the run
        /// and hang the test.
        fileprivate var hasFinding: Bool = false
    }

    /// The error thrown to roll back a probed turn.
    private struct ProbeRollback: Error {}

    let run: RunContext

    /// Compares a new operation with the one that the previous execution reached, or starts a replay to do
    /// so.
    /// - Throws: `RunClosed` if a replay is started.
    @concurrent func check(
        _ name: String, in scope: WorkflowCore.Node, _ probe: @escaping Probe = { [] }
    ) async throws {
        try await run.performImmediately { try compareOrReplay(name, in: scope, probe) }
    }

    private func compareOrReplay(_ name: String, in scope: WorkflowCore.Node, _ probe: @escaping Probe) throws
    {
        try run.requireOpen(scope)
        guard run.isNewOperation(name, in: scope), !run.state.core.history.hasPassed(name, in: scope) else {
            return
        }
        let state = run.state.audit ?? State()
        run.state.audit = state
        let parent = run.state.core.history.path(of: scope)
        let path = run.state.core.history.path(of: name, in: scope)
        guard !state.hasFinding, !state.checkedPaths.contains(path) else { return }
        if let first = state.expectedOperations[parent] {
            state.expectedOperations[parent] = nil
            state.checkedPaths.insert(path)
            let found = first.name == name ? difference(first.probe, probe) : "was \"\(first.name)\""
            guard let found else { return }
            state.hasFinding = true
            run.host.settings.replayAudit?(
                "\(run.host.address): \"\(path)\" \(found) before a replay; \(Divergence.determinismAdvice)")
        } else if run.state.core.hasOneBusyBranch {
            // The other branches are waiting, so a replay interrupts no step.
            state.expectedOperations[parent] = (name, probe)
            run.execution.replay()
            throw RunClosed()
        }
    }

    /// Describes how the values of two executions differ, or returns nil if they match. Values that vary
    /// within one execution are ignored, because a turn may legitimately call `UUID()`.
    private func difference(_ first: Probe, _ second: Probe) -> String? {
        // Ignore the order of array elements, because equal sets can encode differently.
        func same(_ one: [UInt8], _ other: [UInt8]) -> Bool {
            one == other || FanOutItems([one]).order(of: [other]) != nil
        }
        guard let before = try? first(), let after = try? second(),
            let index = before.indices.first(where: { !same(before[$0], after[$0]) })
        else { return nil }
        // Repeat the first probe, to find out whether the value varies even without a replay.
        for _ in 0..<16 {
            guard let again = try? first(), same(again[index], before[index]) else { return nil }
        }
        let commonLength = zip(before[index], after[index]).prefix { $0 == $1 }.count
        func excerpt(_ json: [UInt8]) -> String {
            String(decoding: json.dropFirst(max(0, commonLength - 40)).prefix(120), as: UTF8.self)
        }
        return "has the value \(excerpt(after[index])), but had \(excerpt(before[index]))"
    }

    /// Returns a probe that runs a turn, captures its result, state and messages, and then rolls it back.
    func probe(_ request: TurnRequest) -> Probe {
        {
            var values: [[UInt8]]?
            _ = try? run.host.turns.perform(.turn(request.name)) { () throws -> (Void, TurnEffects?) in
                let (value, effects) = try request.body(run.now)
                let bodies: [[UInt8]] = effects.messages.map(\.body) + effects.posts.map(\.body)
                let list: [UInt8] = Array(
                    (bodies + effects.broadcasts.map(\.payload)).joined(separator: ",".utf8))
                values = [
                    value.bytes, run.host.instance.encodedState, Array("[".utf8) + list + Array("]".utf8),
                ]
                throw ProbeRollback()
            }
            guard let values else { throw ProbeRollback() }
            return values
        }
    }
}
