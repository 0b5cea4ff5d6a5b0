import Apus
import ApusBase
import ApusProtocol
import ApusTracing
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

    let run: RunContext

    func trace(at node: WorkflowCore.Node) -> TraceContext? {
        if let trace = messageTrace(at: node) { return trace }
        guard run.state.traces.mayHaveOrigin else { return nil }
        let origin = run.host.traces.origin(run.host)
        run.state.traces.mayHaveOrigin = origin != nil
        return origin
    }

    private func messageTrace(at node: WorkflowCore.Node) -> TraceContext? {
        guard !run.state.traces.tracesByScope.isEmpty else { return nil }
        var scope = Optional(node)
        while let current = scope {
            if let trace = run.state.traces.tracesByScope[current] { return trace }
            scope = run.state.core.history.parent(of: current)
        }
        return nil
    }

    /// Makes later operations in `scope` continue the trace of the first message that has a trace context.
    func didTake(_ messages: [TakenMessage], in scope: WorkflowCore.Node) {
        guard let trace = Self.firstTrace(of: messages) else { return }
        run.state.traces.tracesByScope[scope] = trace
        guard run.state.traces.tracesByScope.count >= run.state.traces.pruneThreshold else { return }
        let open = run.state.traces.tracesByScope.filter { run.isOpen($0.key) }
        run.state.traces = State(tracesByScope: open, pruneThreshold: 2 * open.count + 16)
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

    /// Starts the span of a step's or a compensation's attempt, or returns nil if nothing is traced. A span
    /// in a message's trace also links to the trace that created the actor.
    func startSpan(of step: StepExecution) -> TraceSpan? {
        let host = run.host
        let parent = trace(at: step.node)
        guard parent != nil || host.settings.tracer != nil else { return nil }
        let span = TraceSpan.start(spanName(of: step), tracer: host.settings.tracer, parent: parent) {
            $0.setActor(host.address)
            $0["apus.step"] = run.state.core.history.path(of: step.node).description
            $0["apus.attempt"] = Int(clamping: step.attempt)
        }
        if let span, let origin = host.traces.origin(host), origin != parent { span.link(to: origin) }
        return span
    }

    private func spanName(of step: StepExecution) -> String {
        let kind = run.host.address.kind.name
        guard step.request.isRollback else { return "step \(kind).\(step.request.name)" }
        let compensated = run.state.core.history.path(of: step.node).components.dropLast().last
        return "compensate \(kind).\(compensated.map { "\($0)" } ?? "")"
    }
}
