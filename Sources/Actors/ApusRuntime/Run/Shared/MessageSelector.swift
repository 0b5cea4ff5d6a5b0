import Apus
import ApusActorCore
import ApusBase

/// Finds the first queued message that matches a wait's filter. The filter runs only once for each message.
final class MessageSelector {
    private enum Verdict { case match, mismatch, undecodable }

    /// The work that the filters of one job share.
    struct Pass {
        /// The bodies by message number, so that each is decoded only once.
        fileprivate var bodies: [UInt64: MessageFilter.Candidate] = [:]
        fileprivate(set) var evaluationCount: Int = 0
    }

    private let filter: MessageFilter
    private let queue: String
    private var rejectedNumbers: Set<UInt64> = []

    init(_ filter: MessageFilter, in queue: String) {
        self.filter = filter
        self.queue = queue
    }

    var awaitsStopMessage: Bool { filter.staleMessageNumberMax != nil }

    /// Returns the arrival time of the first ready message that the filter has not already rejected.
    func firstArrival(in mailbox: MailboxCore) -> UInt64? {
        mailbox.readyMessages(in: queue).first { !rejectedNumbers.contains($0.number) }?.enqueuedAt
    }

    private func evaluate(_ message: QueuedMessage, on host: any RunHost, pass: inout Pass) -> Verdict {
        guard let matches = filter.matches else { return .match }
        var body = pass.bodies[message.number] ?? MessageFilter.Candidate(message.body)
        let isMatch: Bool? = host.runUserCode(.value) { matches(&body) }
        pass.bodies[message.number] = body
        pass.evaluationCount += 1
        guard let isMatch else { return .undecodable }
        return isMatch ? .match : .mismatch
    }

    /// Returns the first matching message without removing it, and discards outdated stop messages.
    /// Stalls the run at a message that cannot be decoded, because it may be the one that the run awaits.
    func select(at time: Timestamp, recorder: RunRecorder, pass: inout Pass) -> QueuedMessage? {
        let host = recorder.host
        host.queues.promoteDue(in: queue, at: time.rawValue)
        let ready = host.queues.mailbox.readyMessages(in: queue)
        // Prune the numbers of messages that are no longer queued, once they are the majority.
        if rejectedNumbers.count > 2 * ready.count { rejectedNumbers.formIntersection(ready.map(\.number)) }
        for message in ready where !rejectedNumbers.contains(message.number) {
            let isStale = filter.staleMessageNumberMax.map { message.number <= $0 } ?? false
            switch evaluate(message, on: host, pass: &pass) {
            case .undecodable where !isStale:
                recorder.stall(
                    "message \(message.number) of queue \"\(queue)\" cannot be decoded for a condition")
                return nil
            case .undecodable, .mismatch: rejectedNumbers.insert(message.number)
            case .match where isStale:
                host.queues.remove(message)
                host.addToCommit([.deleteMessage(message.number)])
            case .match: return message
            }
        }
        return nil
    }
}
