import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Sends a run's messages and calls to other actors, and records the responses (W60).
struct RunCalls {
    typealias Node = WorkflowCore.Node

    /// A call that the code has reached.
    private struct Declaration {
        let name: String
        let scope: Node
        let node: Node
        let outgoing: OutgoingCall
        let timeout: Duration?
    }

    let recorder: RunRecorder
    let waits: RunWaits
    let stopGate: StopGate
    let awaitedRuns: AwaitedRuns
    let compensations: CompensationTable
    let cancellations: ChildCancellations

    private var host: any RunHost { recorder.host }

    /// Sends a message to another actor's queue, unless the history shows that it was sent.
    func send(
        _ name: String, in scope: Node, post: OutgoingPost, rollback: TurnCompensation?,
        resuming call: OpenOperation<Void>
    ) throws {
        recorder.review?.call(name, in: scope, to: post.target, hasTimeout: false)
        // A recorded message must replay, whatever the queue's limit is now. The error is not recorded, so
        // every replay must throw it again, including that of a rollback or a finished branch.
        if post.body.count > post.bodyBytesMax, !recorder.contains(name, in: scope) {
            try recorder.requireOpen(scope)
            try ActorError.checkSize(post.body.count, "the message", limit: post.bodyBytesMax)
        }
        try compensations.register(rollback, named: name, sending: post.body, to: post.target, in: scope)
        let (node, recorded) = try recorder.visit(name, kind: .send, in: scope)
        guard recorded == nil else {
            call.succeed()
            return
        }
        var post = post
        post.trace = recorder.traces.trace(at: node)
        var message: ActorMessage = host.message(post)
        if message.isSend { message.workHash = workHash(of: post.body, at: node, in: scope) }
        self.post(message, at: node, resuming: call) { sent, operation in
            let sent = rollback == nil ? sent : recording(post.queue, post.body, in: sent)
            let entry = recorder.addEntry(.send(sent), at: node)
            let compensation = compensations.add(rollback, named: name, argument: post.body, to: node)
            host.record([operation, entry] + compensation, then: call.succeed)
        }
    }

    /// Calls an action on another actor. Returns its output, or nil if the call times out.
    @concurrent func call(
        _ name: String, in scope: Node, outgoing: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]? {
        let reply = try await stopGate.performUnlessStopped(name, in: scope) {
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
        recorder.review?.call(name, in: scope, to: outgoing.target, hasTimeout: timeout != nil)
        try compensations.register(
            outgoing.rollback, named: name, sending: outgoing.input, to: outgoing.target, in: scope)
        let (node, recorded) = try recorder.visit(name, kind: .call, in: scope)
        let declaration = Declaration(
            name: name, scope: scope, node: node, outgoing: outgoing, timeout: timeout)
        switch recorded {
        case .call(_, _, .answered(let reply)): call.resume(.success(reply))
        case .call(_, _, .timedOut):
            guard timeout != nil else { throw recorder.stallForMissingTimeout(at: node) }
            call.resume(.success(nil))
        case .call(var sent, let recordedDeadline, .waiting):
            // Use the recorded deadline or lack of one, unless a deploy has removed the timeout (W107).
            let deadline = timeout == nil ? nil : recordedDeadline
            if outgoing.awaitsRun, awaitedRuns.mayBeWithdrawn(at: node) {
                sent = renew(sent, as: outgoing, until: deadline, at: node, in: scope)
            } else if deadline != recordedDeadline {
                host.record([recorder.addEntry(.call(sent, deadline: deadline, .waiting), at: node)])
            }
            awaitResponse(to: sent, of: declaration, until: deadline, resuming: call)
        case .call(_, _, .inDoubt): awaitDecision(about: declaration, isNew: false, resuming: call)
        default: send(declaration, resuming: call)
        }
    }

    /// Sends a call and waits for its response.
    private func send(_ declaration: Declaration, resuming call: OpenOperation<[UInt8]?>) {
        let outgoing: OutgoingCall = declaration.outgoing
        let node: Node = declaration.node
        let message = makeMessage(for: outgoing, at: node, in: declaration.scope)
        post(message, at: node, resuming: call) { sent, operation in
            var sent =
                outgoing.rollback == nil ? sent : recording(outgoing.action, outgoing.input, in: sent)
            if let start = outgoing.childStart { sent.request = start.request }
            if outgoing.awaitsRun { sent.request = awaitedRuns.requestToRecord }
            let deadline = declaration.timeout.map { (host.now + $0).rawValue }
            let entry = recorder.addEntry(.call(sent, deadline: deadline, .waiting), at: node)
            let compensation: [TurnOperation] =
                outgoing.childStart?.rollsBack == true
                ? compensations.add(to: node)
                : compensations.add(
                    outgoing.rollback, named: declaration.name, argument: outgoing.input, to: node)
            host.record([operation, entry] + compensation)
            awaitResponse(to: sent, of: declaration, until: deadline, resuming: call)
        }
    }

    /// Suspends the branch of a call in doubt until an operator settles or repeats the call.
    private func awaitDecision(
        about declaration: Declaration, isNew: Bool, resuming call: OpenOperation<[UInt8]?>
    ) {
        guard recorder.isOpen(declaration.scope),
            case .call(let sent, _, .inDoubt(let reason))? = recorder.operation(at: declaration.node)
        else {
            call.failAtEpochEnd()
            return
        }
        let outgoing: OutgoingCall = declaration.outgoing
        let goal: RunWait.Goal = DoubtGate.goal(
            reason: reason, identity: "action \"\(outgoing.action)\" of \(sent.target)", input: outgoing.input
        )
        let doubt = CallInDoubt(outputType: outgoing.outputType) { send(declaration, resuming: call) }
        waits.add(
            PendingWait(
                goal: goal, node: declaration.node, trigger: .response { call.resume(.success($0)) },
                doubt: doubt, call: call))
        // The response was stored without the code, which alone knows the input.
        if sent.request == nil {
            let described: SentMessage = recording(outgoing.action, outgoing.input, in: sent)
            let operation = HistoryOperation.call(described, deadline: nil, .inDoubt(reason: reason))
            host.addToCommit([recorder.addEntry(operation, at: declaration.node)])
        }
        if isNew || sent.request == nil {
            recorder.doubts.refreshStatus()
            host.recordStagedChanges()
        }
        host.report(.waitBegan)
    }

    /// Adds the argument of a compensated operation, which its rollback can read.
    private func recording(_ name: String, _ argument: [UInt8], in sent: SentMessage) -> SentMessage {
        var sent: SentMessage = sent
        sent.request = SentMessage.Request(name: name, argument: argument)
        return sent
    }

    /// Replaces a wait that its target may no longer have. The new wait keeps the recorded target.
    private func renew(
        _ old: SentMessage, as outgoing: OutgoingCall, until deadline: UInt64?, at node: Node, in scope: Node
    ) -> SentMessage {
        var message = makeMessage(for: outgoing, at: node, in: scope)
        if let target = ActorAddress(path: old.target) { message.target = target }
        let withdrawal = awaitedRuns.withdraw([old])
        let posted = host.post(message)
        var sent: SentMessage = posted.message
        sent.request = awaitedRuns.requestToRecord
        let entry = recorder.addEntry(.call(sent, deadline: deadline, .waiting), at: node)
        host.record(withdrawal + [posted.operation, entry])
        return sent
    }

    /// Builds the message of a new call.
    private func makeMessage(for outgoing: OutgoingCall, at node: Node, in scope: Node) -> ActorMessage {
        var message = host.message(outgoing.content, to: outgoing.target, in: recorder.traces.trace(at: node))
        if !outgoing.awaitsRun, outgoing.childStart == nil {
            message.workHash = workHash(of: outgoing.input, at: node, in: scope)
        }
        return message
    }

    private func workHash(of argument: [UInt8], at node: Node, in scope: Node) -> UInt64 {
        StableNames.workHash(
            run: recorder.executionName(in: scope), path: recorder.path(of: node), argument: argument)
    }

    /// Adds a message to the outbox. While the outbox is full, tries again periodically.
    private func post(
        _ message: ActorMessage, at node: Node, resuming call: OpenCall,
        then: @escaping (SentMessage, TurnOperation) -> Void
    ) {
        // Every rejection by the outbox makes the run wait, because an error would fail the run.
        let hasRoom = (try? host.checkRoom(for: [message])) != nil
        if hasRoom {
            let (sent, operation) = host.post(message)
            then(sent, operation)
            return
        }
        waits.waitForOutboxSpace(to: "\(message.target)", at: node, resuming: call) {
            post(message, at: node, resuming: call, then: then)
        }
    }

    /// Suspends the branch until the response arrives. At the deadline, records a timeout and returns nil.
    private func awaitResponse(
        to sent: SentMessage, of declaration: Declaration, until deadline: UInt64?,
        resuming call: OpenOperation<[UInt8]?>
    ) {
        let node: Node = declaration.node
        let receive: ([UInt8]) -> Void = { reply in
            if ReplyRecord.interruption(in: reply) != nil {
                awaitDecision(about: declaration, isNew: true, resuming: call)
            } else {
                call.resume(.success(reply))
            }
        }
        let timeOut = {
            let entry = recorder.addEntry(.call(sent, deadline: deadline, .timedOut), at: node)
            host.record([entry]) { call.resume(.success(nil)) }
        }
        if let deadline, deadline <= host.now.rawValue, waits.isAheadOfOtherEvents {
            timeOut()
            return
        }
        waits.begin(
            PendingWait(
                goal: .answer(target: sent.target, needsRun: declaration.outgoing.needsRun), node: node,
                trigger: .response(receive), deadline: .at(deadline, expire: timeOut),
                call: call))
    }

    /// Records the response to a call, even if the replay has not reached the call yet or the run has ended.
    /// - Parameter extraOperation: Returns an additional operation to commit together with the response.
    /// - Returns: false if the run does not await this response. In that case, nothing is recorded.
    func receiveResponse(
        to number: UInt64, from source: PartitionID, reply: [UInt8], extraOperation: () -> TurnOperation
    ) -> Bool {
        guard let call = waits.unansweredCall(number, to: source),
            case .call(let sent, let deadline, _) = call.operation
        else {
            return cancellations.receiveResponse(to: number, from: source, extraOperation: extraOperation)
        }
        let resume = waits.endWaitForResponse(at: call.node)
        host.touch()
        let answered = HistoryOperation(
            call: sent, at: recorder.path(of: call.node), deadline: deadline, response: reply)
        if case .call(_, _, .inDoubt(let reason)) = answered {
            recorder.doubts.log(call.node, because: reason)
        }
        let entry = recorder.addEntry(answered, at: call.node)
        // The record must not show the run as waiting, or nothing would wake it after a crash.
        compensations.callEnded(at: call.node)
        var operations: [TurnOperation] = [entry, extraOperation()]
        operations += cancellations.closeIfFailed(sent.target, given: reply, at: call.node)
        host.record(operations) { resume?(reply) }
        return true
    }
}

extension HistoryOperation {
    /// Creates the entry of a call that has received `response`. An interrupted action leaves a workflow's
    /// call in doubt, because its changes remain.
    init(call sent: SentMessage, at path: HistoryPath, deadline: UInt64?, response: [UInt8]) {
        // The calls of a rollback have numbers instead of names.
        if case .name? = path.components.last, let reason = ReplyRecord.interruption(in: response) {
            self = .call(sent, deadline: nil, .inDoubt(reason: reason))
        } else {
            self = .call(sent, deadline: deadline, .answered(response))
        }
    }
}

extension ReplyRecord {
    /// Returns the message of a reply which reports that an action was interrupted after a change.
    fileprivate static func interruption(in reply: [UInt8]) -> String? {
        guard isFailure(reply), case .failure(let error)? = try? decode(reply) else { return nil }
        return error.is(.actionInterrupted) ? error.message : nil
    }
}

extension OutgoingCall {
    fileprivate var awaitsRun: Bool { if case .awaitRun = content { true } else { false } }

    /// Whether the response comes from the target's run rather than from an action.
    fileprivate var needsRun: Bool {
        if case .request = content { true } else { awaitsRun }
    }
}
