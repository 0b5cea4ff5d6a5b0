import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Sends a run's messages and calls to other actors, and records the responses (W60).
struct RunCalls {
    typealias Node = WorkflowCore.Node

    let run: RunContext

    /// Sends a message to another actor's queue, unless the history shows that it was sent.
    func send(_ name: String, in scope: Node, post: OutgoingPost, resuming call: OpenOperation<Void>) throws {
        run.review?.call(name, in: scope, to: post.target, hasTimeout: false)
        // A recorded message must replay, whatever the queue's limit is now. The error is not recorded, so
        // every replay must throw it again, including that of a rollback or a finished branch.
        if post.body.count > post.bodyBytesMax, run.state.core.history.node(named: name, in: scope) == nil {
            try run.requireOpen(scope)
            try ActorError.checkSize(post.body.count, "the message", limit: post.bodyBytesMax)
        }
        let (node, recorded) = try run.visit(name, kind: .send, in: scope)
        guard recorded == nil else {
            call.succeed()
            return
        }
        var post = post
        post.trace = run.traces.trace(at: node)
        self.post(run.host.message(post), at: node, resuming: call) { sent, operation in
            run.host.record([operation, run.addEntry(.send(sent), at: node)], then: call.succeed)
        }
    }

    /// Calls an action on another actor. Returns its output, or nil if the call times out.
    @concurrent func call(
        _ name: String, in scope: Node, outgoing: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]? {
        let reply = try await run.performUnlessStopped(name, in: scope) {
            try start(name, in: scope, outgoing: outgoing, timeout: within, resuming: $0)
        }
        guard let reply else { return nil }
        guard case .output(let output) = try ReplyRecord.decode(reply).get() else {
            throw ActorError.internalError
        }
        return output.bytes
    }

    /// Returns the recorded response to a call, continues to wait for it, or sends a new call. The result is
    /// nil after a timeout. Stalls the run if the history records a timeout that the code no longer has.
    private func start(
        _ name: String, in scope: Node, outgoing: OutgoingCall, timeout: Duration?,
        resuming call: OpenOperation<[UInt8]?>
    ) throws {
        run.review?.call(name, in: scope, to: outgoing.target, hasTimeout: timeout != nil)
        let (node, recorded) = try run.visit(name, kind: .call, in: scope)
        let needsRun = outgoing.needsRun
        switch recorded {
        case .call(_, _, .answered(let reply)): call.resume(.success(reply))
        case .call(_, _, .timedOut):
            guard timeout != nil else { throw run.waits.stallForMissingTimeout(at: node) }
            call.resume(.success(nil))
        case .call(let sent, let recordedDeadline, .waiting):
            // Use the recorded deadline or lack of one, unless a deploy has removed the timeout (W107).
            let deadline = timeout == nil ? nil : recordedDeadline
            if deadline != recordedDeadline {
                run.host.record([run.addEntry(.call(sent, deadline: deadline, .waiting), at: node)])
            }
            awaitResponse(to: sent, needsRun: needsRun, until: deadline, at: node, resuming: call)
        default:
            let message = try makeMessage(for: outgoing, at: node, in: scope)
            post(message, at: node, resuming: call) { sent, operation in
                let deadline = timeout.map { (run.now + $0).rawValue }
                run.host.record([
                    operation, run.addEntry(.call(sent, deadline: deadline, .waiting), at: node),
                ])
                awaitResponse(to: sent, needsRun: needsRun, until: deadline, at: node, resuming: call)
            }
        }
    }

    /// Builds the message of a new call. Stalls the run if the format version does not support the call.
    private func makeMessage(for outgoing: OutgoingCall, at node: Node, in scope: Node) throws -> ActorMessage
    {
        if let options = OutgoingCall.request(in: outgoing.action)?.options {
            let hasDefaultOptions = options == MessageOptions()
            let needed: FormatVersion = hasDefaultOptions ? .v3 : .v4
            try run.requireFormat(needed, for: "a request to another actor's queue")
        }
        let content = ActorMessage.Content.call(action: outgoing.action, input: outgoing.input)
        var message = run.host.message(content, to: outgoing.target, in: run.traces.trace(at: node))
        let callsAction = !outgoing.needsRun && outgoing.action != ChildCall.action
        if callsAction, run.host.formatVersion >= .v3 {
            // The hash lets the receiver recognize the work if a restored run repeats the call.
            message.workHash = StableNames.seed(
                run: run.executionName(in: scope), path: run.state.core.history.path(of: node),
                count: XXH64.hash(outgoing.input))
        }
        return message
    }

    /// Adds a message to the outbox. While the outbox is full, tries again periodically.
    private func post(
        _ message: ActorMessage, at node: Node, resuming call: OpenCall,
        then: @escaping (SentMessage, TurnOperation) -> Void
    ) {
        // Every rejection by the outbox makes the run wait, because an error would fail the run.
        let hasRoom = (try? run.host.checkRoom(for: [message])) != nil
        if hasRoom {
            let (sent, operation) = run.host.post(message)
            then(sent, operation)
            return
        }
        run.waits.waitForOutboxSpace(to: "\(message.target)", at: node, resuming: call) {
            post(message, at: node, resuming: call, then: then)
        }
    }

    /// Suspends the branch until the response arrives. At the deadline, records a timeout and returns nil.
    private func awaitResponse(
        to sent: SentMessage, needsRun: Bool, until deadline: UInt64?, at node: Node,
        resuming call: OpenOperation<[UInt8]?>
    ) {
        let timeOut = {
            let entry = run.addEntry(.call(sent, deadline: deadline, .timedOut), at: node)
            run.host.record([entry]) { call.resume(.success(nil)) }
        }
        if let deadline, deadline <= run.now.rawValue, run.catchUp.isAheadOfOtherEvents {
            timeOut()
            return
        }
        run.waits.begin(
            .answer(target: sent.target, needsRun: needsRun), at: node, until: deadline,
            callbacks: RunWaits.Wait(
                call: call, onDeadline: timeOut, onResponse: { call.resume(.success($0)) }))
    }

    /// Records the response to a call, even if the replay has not reached the call yet or the run has ended.
    /// - Parameter extraOperation: Returns an additional operation to commit together with the response.
    /// - Returns: false if no call in the history awaits this response. In that case, nothing is recorded.
    func receiveResponse(
        to number: UInt64, from source: PartitionID, reply: [UInt8], extraOperation: () -> TurnOperation
    ) throws -> Bool {
        if run.state.core.record.status.hasEnded { try run.execution.loadHistory() }
        guard let call = run.state.core.history.waitingCall(partition: source.rawValue, number: number),
            case .call(let sent, let deadline, _) = call.operation
        else { return false }
        let wait = endWaitForResponse(at: call.node)
        run.host.touch()
        let entry = run.addEntry(.call(sent, deadline: deadline, .answered(reply)), at: call.node)
        run.host.record([entry, extraOperation()]) { wait?.onResponse?(reply) }
        run.host.armTimer()
        return true
    }

    /// Ends the wait of the call at `node`. Returns nil if this execution is not waiting there.
    private func endWaitForResponse(at node: Node) -> RunWaits.Wait? {
        guard let ticket = run.state.core.waitTicket(at: node),
            case .answer? = run.state.core.waits[ticket]?.goal
        else { return nil }
        return run.waits.end(ticket)
    }
}

extension OutgoingCall {
    /// Whether the response comes from the target's run rather than from an action.
    fileprivate var needsRun: Bool {
        action == OperationDefinition.awaitRun.action || Self.queue(requestedBy: action) != nil
    }
}
