import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Records the turn of a rollback, and sends its calls so that the rollback can await their responses (W156).
struct RollbackCalls {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Returns the state of a rollback after its turn: completed, or started if it awaits calls.
    func state(after turn: RecordableTurn, at rollback: Node) -> StepState {
        awaitsCalls(of: turn, at: rollback) ? .started : .completed(value: Payload.null.bytes)
    }

    /// Records a turn together with `entry`, which stores the result of `state(after:at:)`.
    func record(
        _ turn: RecordableTurn, with entry: TurnOperation, at rollback: Node, then: @escaping () -> Void
    ) {
        var operations: [TurnOperation] = [entry]
        var remainder: RecordableTurn = turn
        if awaitsCalls(of: turn, at: rollback) {
            // Post the other messages here too, so that they keep their order.
            remainder.posts = []
            for (number, post) in turn.posts.enumerated() {
                guard post.isAwaited, let content = post.call else {
                    operations.append(host.post(host.message(post)).operation)
                    continue
                }
                let call: Node = shared.core.addCall(number, to: rollback)
                operations += send(content, to: post.target, at: call, of: rollback)
            }
        } else {
            RollbackLedger(host, shared).settle(at: rollback)
        }
        host.record(remainder, also: operations, then)
        if !turn.posts.isEmpty { OutboxGate(host, shared).refresh() }
    }

    /// Sends the call that rolls back a child run. The caller must write the operations in the next record.
    func rollBack(_ child: ActorAddress, startedBy link: ParentLink, for rollback: Node) -> [TurnOperation] {
        send(
            .endChild(ChildCall(.rollBack, from: link)), to: child, at: shared.core.addCall(0, to: rollback),
            of: rollback)
    }

    /// Sends a rejected call again. The caller must write the operations in the next record.
    func resend(_ call: Rollbacks.Call, of rollback: Node) -> [TurnOperation] {
        guard let content = call.sent.recordedCall, let target = ActorAddress(path: call.sent.target) else {
            return []
        }
        return send(content, to: target, at: call.node, of: rollback)
    }

    private func awaitsCalls(of turn: RecordableTurn, at rollback: Node) -> Bool {
        guard turn.posts.contains(where: \.isAwaited) else { return false }
        return recorder.path(of: rollback).components.count < HistoryPath.depthMax
    }

    private func send(
        _ content: ActorMessage.Content, to target: ActorAddress, at call: Node, of rollback: Node
    ) -> [TurnOperation] {
        let request: SentMessage.Request? = content.storedCall
        var message: ActorMessage = host.message(content, to: target, in: recorder.traces.trace(at: rollback))
        let (run, digest, _) = shared.core.identity(ofStep: rollback, inRun: shared.name)
        message.workHash = StableNames.workHash(
            run: digest.qualifying(run), path: recorder.path(of: call), argument: request?.argument ?? [])
        let posted = host.post(message)
        var sent: SentMessage = posted.message
        sent.request = request
        return [posted.operation, recorder.addEntry(.call(sent, deadline: nil, .waiting), at: call)]
    }
}

extension OutgoingPost {
    /// Whether a rollback waits for the response. It does not wait to create or destroy an actor.
    fileprivate var isAwaited: Bool { if case .call = call { isAwaitedByRollback } else { false } }
}
