import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import TimeAndChance
import WorkflowCore

/// Callers who wait for the completion of a message while the partition is handed over.
extension LiveActor {
    /// Lets them go on at the next owner. A message that came without an identity gets one, under which its
    /// completion is found there; so nobody's outcome is unknown.
    func moveWaiters() {
        guard !slot.queue.senders.isEmpty else { return }
        let open = run.history.uncompletedMessages
        var moved: [(request: ShardRequest, error: ActorError)] = []
        var operations: [TurnOperation] = []
        let staying = slot.queue.takeSenders().filter { waiter in
            guard waiter.request.request.identityInActor == nil else {
                moved.append((waiter.request, .moved))
                return false
            }
            let key = "moved " + SessionID.random(using: &shard.chance).description
            let identity = RequestIdentityID.key(key)
            if let message = mailbox.setRequester(identity.encoded, of: waiter.message) {
                operations.append(
                    .put(.message, id: TurnOperation.itemID(message.number), message.encoded()))
            } else if let place = open[waiter.message] {
                operations.append(run.setRequester(identity.encoded, of: place.index, at: place.next))
            } else {
                // It is completed, and its caller is told with the commit.
                return true
            }
            operations += remember(identity, .message(waiter.message))
            if operations.byteCount > ActorCommit.pendingBytesMax {
                record(exchange(&operations, with: [])) {}
            }
            moved.append((waiter.request, .moved(as: key)))
            return false
        }
        for sender in staying { slot.queue.add(sender) }
        record(operations) { for (request, error) in moved { request.reply(.failure(error)) } }
    }
}
