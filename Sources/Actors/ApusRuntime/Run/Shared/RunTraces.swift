import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Determines the trace that each workflow operation belongs to.
///
/// Once a scope receives a message, its later operations continue that message's trace. All other operations
/// continue the trace that created the actor. Nothing extra is stored, because a replay receives the same
/// messages.
struct RunTraces {
    struct State {
        /// The trace of the last traced message in each scope.
        fileprivate var tracesByScope: [WorkflowCore.Node: TraceContext] = [:]
        /// The size of `tracesByScope` at which the entries of finished scopes are removed.
        fileprivate var pruneThreshold = 16
        /// Whether the actor may have been created within a trace. It is true until a lookup finds no such
        /// trace.
        fileprivate var mayHaveOrigin: Bool = true
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    func trace(at node: WorkflowCore.Node) -> TraceContext? {
        if let trace = messageTrace(at: node) { return trace }
        guard shared.traces.mayHaveOrigin else { return nil }
        let origin = host.traces.origin(host)
        shared.traces.mayHaveOrigin = origin != nil
        return origin
    }

    private func messageTrace(at node: WorkflowCore.Node) -> TraceContext? {
        guard !shared.traces.tracesByScope.isEmpty else { return nil }
        var scope = Optional(node)
        while let current = scope {
            if let trace = shared.traces.tracesByScope[current] { return trace }
            scope = shared.core.history.parent(of: current)
        }
        return nil
    }

    /// Makes later operations in `scope` continue the trace of the first message that has a trace context.
    func didTake(_ messages: [TakenMessage], in scope: WorkflowCore.Node) {
        guard let trace = Self.firstTrace(of: messages) else { return }
        shared.traces.tracesByScope[scope] = trace
        guard shared.traces.tracesByScope.count >= shared.traces.pruneThreshold else { return }
        let open = shared.traces.tracesByScope.filter { shared.core.isOpen($0.key) }
        shared.traces = State(tracesByScope: open, pruneThreshold: 2 * open.count + 16)
    }

    private static func firstTrace(of messages: [TakenMessage]) -> TraceContext? {
        for message in messages {
            // Tracing must never fail a run, so an undecodable origin counts as untraced.
            guard let sender = message.sender, let origin = try? RequestOrigin.decode(sender) else {
                continue
            }
            if let trace = origin.trace { return trace }
        }
        return nil
    }
}
