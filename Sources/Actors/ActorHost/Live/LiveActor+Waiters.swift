import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import SQLValues
import TimeAndChance
import WorkflowCore

/// Answers senders that wait for the completion of their messages.
extension LiveActor {
    func wait(for message: UInt64, _ timeoutMillis: UInt64?, _ request: ShardRequest) {
        guard !run.record.status.hasEnded else { return refuseEnded(request) }
        if let refusal = lifecycle.rejection { return refuseParked(request, refusal) }
        let deadline = timeoutMillis.map { (now + .milliseconds(Int64(clamping: $0))).rawValue }
        slot.queue.add(WaitQueue.Sender(request: request, message: message, timeout: deadline))
        if timeoutMillis == 0 {
            // Accepted is accepted only when it is durable; then there is one look, and no waiting.
            whenCommitted { [self] in expireWaiters(now.rawValue) }
        }
        arm()
    }

    func tellWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>) {
        for sender in slot.queue.takeSenders(where: { $0.message == message }) {
            sender.request.reply(result)
        }
        touch()
    }

    func expireWaiters(_ time: UInt64) {
        let expired = slot.queue.takeSenders { ($0.timeout ?? .max) <= time }
        if !expired.isEmpty {
            whenCommitted { for sender in expired { sender.request.reply(.success(.timedOut)) } }
        }
    }
}
