import Apus
import ApusActorCore
import ApusBase

/// Finds the first queued message that matches a wait's filter. It continues after the messages that the
/// filter has rejected.
final class MessageSelector {
    private enum Verdict { case match, mismatch, undecodable }

    /// The work that the waits of one job share.
    struct Pass {
        /// The bodies by message number, so that each is decoded only once.
        fileprivate var bodies: [UInt64: MessageFilter.Candidate] = [:]
        fileprivate var byteCount: Int = 0
        fileprivate(set) var evaluationCount: Int = 0
        /// Whether a wait has stopped before the end of its queue, and must continue in a later job.
        fileprivate(set) var isUnfinished: Bool = false
        /// Whether the job follows a wait for a page. It then waits for no other, which guarantees progress.
        var hasAwaitedPage: Bool = false
        /// The page that must be cached before the work continues.
        private(set) var uncachedPage: Footprint?

        mutating func stop(until page: Footprint) {
            uncachedPage = page
            isUnfinished = true
        }
    }

    /// Bounds the rejections and the decoded bodies that are kept in memory.
    private static let rememberedCountMax: Int = 16_384
    private static let rememberedBytesMax: Int = 4 << 20

    private let filter: MessageFilter
    private let queue: String
    /// The filter has rejected all available messages up to this cursor.
    private var cursor: QueueCursor = QueueCursor()
    /// Saves evaluations when a requeued message resets the cursor.
    private var rejectedNumbers: Set<UInt64> = []

    init(_ filter: MessageFilter, in queue: String) {
        self.filter = filter
        self.queue = queue
    }

    var awaitsStopMessage: Bool { filter.staleMessageNumberMax != nil }

    /// Returns the arrival time of the first ready message that the filter has not already rejected.
    func firstArrival(in mailbox: MailboxCore) -> UInt64? {
        mailbox.readyEntries(in: queue, after: cursor).first { !rejectedNumbers.contains($0.number) }?
            .enqueuedAt
    }

    private func evaluate(_ message: QueuedMessage, on host: any RunHost, pass: inout Pass) -> Verdict {
        guard let matches = filter.matches else { return .match }
        var body = pass.bodies[message.number] ?? MessageFilter.Candidate(message.body)
        let isMatch: Bool? = host.runUserCode(.value) { matches(&body) }
        if pass.byteCount < Self.rememberedBytesMax,
            pass.bodies.updateValue(body, forKey: message.number) == nil
        {
            pass.byteCount += message.byteCount
        }
        pass.evaluationCount += 1
        guard let isMatch else { return .undecodable }
        return isMatch ? .match : .mismatch
    }

    /// Returns the first matching message without removing it, and discards outdated stop messages.
    /// Stalls the run at a message that cannot be decoded, because it may be the one that the run awaits.
    func select(at time: Timestamp, recorder: RunRecorder, pass: inout Pass) -> QueuedMessage? {
        let host = recorder.host
        host.queues.promoteDue(in: queue, at: time.rawValue)
        var entries = host.queues.mailbox.readyEntries(in: queue, after: cursor)
        var examinedBytes = 0
        while let entry = entries.next() {
            // A stop message must be found before the work that it stops can start.
            guard examinedBytes < QueuePart.bytesPerJob || awaitsStopMessage else {
                pass.isUnfinished = true
                return nil
            }
            if !rejectedNumbers.contains(entry.number) {
                guard let message = host.queues.mailbox.message(entry, in: queue) else { return nil }
                examinedBytes += message.byteCount
                let isStale = filter.staleMessageNumberMax.map { message.number <= $0 } ?? false
                switch evaluate(message, on: host, pass: &pass) {
                case .undecodable where !isStale:
                    recorder.stall(
                        "message \(message.number) of queue \"\(queue)\" cannot be decoded for a condition")
                    return nil
                case .undecodable, .mismatch:
                    if rejectedNumbers.count < Self.rememberedCountMax {
                        rejectedNumbers.insert(entry.number)
                    }
                case .match where isStale:
                    host.queues.remove(message)
                    host.addToCommit([.deleteMessage(message.number)])
                case .match: return message
                }
            }
            cursor = entries.cursor
        }
        return nil
    }
}
