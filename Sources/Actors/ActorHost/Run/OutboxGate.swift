import Apus
import ApusIdentifiers
import MailboxCore
import Synchronization
import WorkflowCore

/// Makes a run wait before its next step or turn while it has filled the outbox (I18).
///
/// A run's turn may exceed the limit of the outbox, because failing it would fail the run.
struct OutboxGate {
    /// A class, so that reading `isClosed` does not overlap with an access to the run's state.
    final class State {
        /// The target of a message for which the outbox had no room.
        fileprivate var target: ActorAddress?
        /// Whether there is a target. The run's code reads this on any thread.
        fileprivate let isClosed = Atomic<Bool>(false)
    }

    let run: RunContext

    var isClosed: Bool { run.state.outbox.isClosed.load(ordering: .relaxed) }

    /// Call this after recording a turn.
    func note(_ turn: RecordableTurn) {
        if let post = turn.posts.first(where: { !hasRoom(for: $0.target) }) { set(post.target) }
    }

    @concurrent func pass(in scope: WorkflowCore.Node) async throws {
        try await run.operation { call in
            try run.requireOpen(scope)
            wait(in: scope, call)
        }
    }

    private func wait(in scope: WorkflowCore.Node, _ call: OpenOperation<Void>) {
        if let target = run.state.outbox.target, !hasRoom(for: target) {
            return run.waits.beginForRoom(to: "\(target)", at: scope, call) { wait(in: scope, call) }
        }
        set(nil)
        call.succeed()
    }

    private func set(_ target: ActorAddress?) {
        run.state.outbox.target = target
        run.state.outbox.isClosed.store(target != nil, ordering: .relaxed)
    }

    private func hasRoom(for target: ActorAddress) -> Bool {
        let probe = run.host.message(.call(action: "", input: []), to: target, in: nil)
        return (try? run.host.checkRoom(for: [probe])) != nil
    }
}
