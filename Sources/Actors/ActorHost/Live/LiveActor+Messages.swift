import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Sends messages and calls to other actors (W60).
extension LiveActor {
    // MARK: What the run sends and calls

    @concurrent func send(
        _ name: String, in scope: WorkflowCore.Node, _ post: OutgoingPost
    ) async throws {
        try Self.checkSize(post.body, "the message")
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard let (node, recorded) = self.visit(.name(name), .send, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            guard recorded == nil else { return resume(.success(())) }
            self.send(self.message(post), at: node, close: { resume(.failure(RunClosed())) }) { sent in
                self.record([sent.operation, self.entry(.send(sent.message), at: node)]) {
                    resume(.success(()))
                }
            }
        }
    }

    @concurrent func call(
        _ name: String, in scope: WorkflowCore.Node, _ call: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]? {
        try Self.checkSize(call.input, "the input")
        return try await self.call(name, in: scope, checked: call, within: within)
    }

    /// Performs a call whose input is known to be within the limit.
    @concurrent func call(
        _ name: String, in scope: WorkflowCore.Node, checked call: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]? {
        let reply: [UInt8]? = try await operation { self.startCall(name, scope, call, within, $0) }
        guard let reply else { return nil }
        switch try ReplyRecord.decode(reply) {
        case .success(.output(let output)): return output.bytes
        case .success: throw ActorError.internalError
        case .failure(let error): throw error
        }
    }

    private func startCall(
        _ name: String, _ scope: WorkflowCore.Node, _ call: OutgoingCall, _ within: Duration?,
        _ resume: @escaping @Sendable (Result<[UInt8]?, any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(name), .call, in: scope) else {
            return resume(.failure(RunClosed()))
        }
        switch recorded {
        case .call(_, _, .answered(let reply)): return resume(.success(reply))
        case .call(_, _, .timedOut):
            guard within != nil else {
                stall(Self.waitedInVain(run.history.path(of: node)))
                return resume(.failure(RunClosed()))
            }
            return resume(.success(nil))
        case .call(let sent, let recorded, .waiting):
            // The code may have got another limit since.
            let deadline = within.map { recorded ?? (now + $0).rawValue }
            return awaitAnswer(to: sent, deadline, at: node, resume)
        default: break
        }
        let content = ActorMessage.Content.call(action: call.action, input: call.input)
        let close: () -> Void = { resume(.failure(RunClosed())) }
        send(message(content, to: call.target), at: node, close: close) { [self] sent in
            let deadline = within.map { (now + $0).rawValue }
            let entry = entry(.call(sent.message, deadline: deadline, .waiting), at: node)
            record([sent.operation, entry]) {}
            awaitAnswer(to: sent.message, deadline, at: node, resume)
        }
    }

    /// Posts a message of the run, as soon as there is room for it.
    private func send(
        _ message: ActorMessage, at node: WorkflowCore.Node, close: @escaping () -> Void,
        _ then: @escaping ((message: SentMessage, operation: TurnOperation)) -> Void
    ) {
        do { try log.outbox.checkRoom(for: [(message.target, message.byteCount)]) } catch {
            return wait(
                for: .room(target: "\(message.target)"), at: node,
                until: (now + Self.roomWait).rawValue,
                CodeWait(due: { [self] in send(message, at: node, close: close, then) }, close: close))
        }
        let (destination, number, operation) = log.outbox.post(message)
        let sent = SentMessage(
            target: message.target.description, partition: destination.rawValue, number: number)
        then((sent, operation))
    }

    /// How long a run waits before it looks again whether its message has room.
    private static let roomWait = Duration.milliseconds(250)

    private func awaitAnswer(
        to sent: SentMessage, _ deadline: UInt64?, at node: WorkflowCore.Node,
        _ resume: @escaping @Sendable (Result<[UInt8]?, any Error>) -> Void
    ) {
        let timeOut = { [self] in
            record([entry(.call(sent, deadline: deadline, .timedOut), at: node)]) { resume(.success(nil)) }
        }
        if let deadline, deadline <= now.rawValue, isAheadOfOtherEvents { return timeOut() }
        wait(
            for: .answer(target: sent.target), at: node, until: deadline,
            CodeWait(
                due: timeOut, answered: { resume(.success($0)) }, close: { resume(.failure(RunClosed())) }))
    }

    /// The answer to a call has come. It becomes part of the history also where the run's code has not got
    /// to the call yet.
    /// - Parameter note: makes what belongs into the same record.
    /// - Returns: whether the run still waits for it; if not, nothing is recorded.
    func takeAnswer(
        to number: UInt64, from source: PartitionID, _ reply: [UInt8], _ note: () -> TurnOperation
    ) -> Bool {
        guard let call = run.history.waitingCall(partition: source.rawValue, number: number),
            case .call(let sent, let deadline, _) = call.operation
        else { return false }
        let ticket = run.waits.first { _, wait in
            if case .answer = wait.goal { wait.node == call.node } else { false }
        }?.key
        let waiting = ticket.flatMap { run.endWait($0) ? code.waits.removeValue(forKey: $0) : nil }
        touch()
        record([entry(.call(sent, deadline: deadline, .answered(reply)), at: call.node), note()]) {
            waiting?.answered?(reply)
        }
        arm()
        return true
    }
}
