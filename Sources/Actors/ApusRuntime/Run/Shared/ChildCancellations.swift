import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Cancels and closes a run's children, and tracks those that are still reversing their work (W167, W168).
///
/// The caller must write the returned operations in the next record.
struct ChildCancellations {
    struct State {
        /// The failed children that end with the run, but are not in its record. A replay finds them again.
        fileprivate var releasedChildren: Set<String> = []
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Unregisters a child whose end the run has awaited. The end of the run must still close a failed child,
    /// which therefore stays registered, unless that would keep the actor from expiring.
    func release(_ child: String, hasFailed: Bool) {
        if hasFailed {
            guard host.kind.retention.idle != nil, shared.core.record.children.contains(child) else { return }
            if shared.cancellations.releasedChildren.count < RunCore.childrenMax {
                shared.cancellations.releasedChildren.insert(child)
            }
        }
        shared.core.remove(child: child)
    }

    /// Unregisters the children that end with the run, and posts their cancellations.
    func cancelAll() -> [TurnOperation] {
        for child in exchange(&shared.cancellations.releasedChildren, with: []).sorted() {
            _ = shared.core.adopt(child: child, isKnownLinked: true)
        }
        let children = shared.core.takeChildren()
        // Ask the ending children again, because an actor that could not be loaded has dropped their
        // responses.
        let ending = Set(shared.core.record.endingChildren.map(\.target)).subtracting(children.linked)
        if children.unlinked.isEmpty, children.linked.isEmpty, ending.isEmpty { return [] }
        let steering = Steering(.cancel(rollback: true), by: host.address.description)
        let unlinked = post(
            .cancelRun(command: steering.document.bytes), to: children.unlinked)
        let linked = post(content(of: .cancel), to: children.linked + ending.sorted())
        shared.core.expectEnds(of: linked.map(\.message))
        return (unlinked + linked).map(\.operation)
    }

    /// The children that end with the run, and whose failures it has received. It is empty unless the run is
    /// reversing all its work.
    var failedChildrenOfEndingRun: [String] {
        let record: RunRecord = shared.core.record
        let linked: Set<String> = shared.cancellations.releasedChildren.union(
            record.children.suffix(record.linkedChildCount))
        guard !linked.isEmpty, record.isReversingAllWork else { return [] }
        let failed: [String] = shared.core.history.entries.compactMap { entry in
            guard case .call(let sent, _, .answered(let reply)) = entry.operation else { return nil }
            return ReplyRecord.isRunFailure(reply) ? sent.target : nil
        }
        return linked.intersection(failed).sorted()
    }

    /// Closes failed children before the end of the run, which cancels them again and awaits the responses.
    func end(_ children: [String]) -> [TurnOperation] {
        post(content(of: .cancel), to: children).map(\.operation)
    }

    /// Closes those of `children` that have failed or were cancelled against advice and bulk commands.
    func close(_ children: [String]) -> [TurnOperation] {
        guard !children.isEmpty else { return [] }
        return post(content(of: .close), to: children).map(\.operation)
    }

    /// Closes a child of the run's saga if `reply` reports its failure. The run can catch that failure and
    /// continue with a fallback, without ever compensating the child.
    func closeIfFailed(_ target: String, given reply: [UInt8], at call: WorkflowCore.Node) -> [TurnOperation]
    {
        guard shared.core.history.lastRollback(under: .root) != nil, ReplyRecord.isRunFailure(reply),
            StartedChildren(in: shared.core.history).reversesChild(target, around: call)
        else { return [] }
        return close([target])
    }

    /// Records that a cancelled child has reversed its work.
    /// - Returns: false if the response belongs to no cancellation. In that case, nothing is recorded.
    func receiveResponse(
        to number: UInt64, from source: PartitionID, extraOperation: () -> TurnOperation
    ) -> Bool {
        let isExpected: Bool = shared.core.removeEndingChildren {
            $0.number == number && $0.partition == source.rawValue
        }
        guard isExpected else { return false }
        didRemoveEndingChild()
        host.touch()
        host.record([extraOperation()])
        return true
    }

    /// Returns a cancelled child for which the start of `child` must wait, because it could repeat that
    /// child's work. The start of an ending child waits for nothing, because the child itself orders the two
    /// requests.
    func predecessor(of child: String) -> String? {
        guard shared.core.removeEndingChildren(where: { $0.target == child }) else {
            return shared.core.record.endingChildren.first?.target
        }
        didRemoveEndingChild()
        return nil
    }

    /// Suspends `scope` until an ending child has responded.
    func awaitEnd(of child: String, in scope: WorkflowCore.Node, resuming call: OpenOperation<Void>) {
        guard !shared.core.record.endingChildren.isEmpty else {
            call.succeed()
            return
        }
        let wait = PendingWait(
            goal: .event(description: "the rollback of the earlier child run \(child)"), node: scope,
            trigger: .signal(call.succeed), call: call)
        CompensationTable(host, shared).awaitOutcome(of: scope, wait)
    }

    private func didRemoveEndingChild() {
        CompensationTable(host, shared).signalAll()
        if shared.core.record.endingChildren.isEmpty { host.report(.childrenEnded) }
    }

    private func content(of request: ChildCall.Request) -> ActorMessage.Content {
        // The child checks only that the request comes from its own parent, so the link needs no operation
        // name.
        let call = ChildCall(request, from: recorder.parentLink(at: HistoryPath([.name("")]), in: .root))
        return .endChild(call)
    }

    private func post(
        _ content: ActorMessage.Content, to children: [String]
    ) -> [(message: SentMessage, operation: TurnOperation)] {
        // No actor can have an invalid address, so there is nothing to cancel.
        children.compactMap { ActorAddress(path: $0) }.map { child in
            host.post(host.message(content, to: child, in: recorder.traces.trace(at: .root)))
        }
    }
}

extension ReplyRecord {
    /// Whether an encoded reply reports that a run has failed or was cancelled.
    static func isRunFailure(_ reply: [UInt8]) -> Bool {
        guard case .failure(let error)? = try? decode(reply) else { return false }
        return error.is(.runFailed) || error.is(.runCancelled)
    }
}
