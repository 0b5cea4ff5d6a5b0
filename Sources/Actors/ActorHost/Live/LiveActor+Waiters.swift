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
        if let refusal { return refuseParked(request, refusal) }
        let deadline = timeoutMillis.map { (now + .milliseconds(Int64(clamping: $0))).rawValue }
        waiters.append(ReplyWaiter(request: request, message: message, deadline: deadline))
        if timeoutMillis == 0 {
            // Accepted is accepted only when it is durable; then there is one look, and no waiting.
            whenCommitted { [self] in expireWaiters(now.rawValue) }
        }
        arm()
    }

    func tellWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>) {
        for waiter in waiters where waiter.message == message { waiter.request.reply(result) }
        waiters.removeAll { $0.message == message }
        touch()
    }

    func failWaiters(_ error: ActorError) {
        for waiter in waiters { waiter.request.reply(.failure(error)) }
        waiters.removeAll()
    }

    func expireWaiters(_ time: UInt64) {
        let expired = waiters.filter { ($0.deadline ?? .max) <= time }
        guard !expired.isEmpty else { return }
        waiters.removeAll { ($0.deadline ?? .max) <= time }
        whenCommitted { for waiter in expired { waiter.request.reply(.success(.timedOut)) } }
    }

    func abandon(_ token: RequestToken) {
        forgetParked(token)
        for waiter in waiters where waiter.request.token == token { waiter.request.abandon() }
        waiters.removeAll { $0.request.token == token }
    }
}

/// Somebody who waits for the completion of a message.
struct ReplyWaiter {
    var request: ShardRequest
    var message: UInt64
    /// Microseconds since 1970; nil for as long as the caller stays.
    var deadline: UInt64?
}
