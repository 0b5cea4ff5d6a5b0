import ApusProtocol
import Synchronization

/// Lets only the latest attempt of a request write to its streamed reply.
///
/// The threads of a host keep running for a moment after a simulated crash. Without the fence, they could
/// deliver a value that the next host delivers again.
final class StreamFence: Sendable {
    private let latestAttempt = Mutex(0)

    /// Prepares attempt number `attempt` of a request. The returned request resumes the streamed reply where
    /// it stopped, and further writes from earlier attempts are dropped.
    func prepare(_ request: ActorRequest, attempt: Int) -> ActorRequest {
        guard let stream = request.stream else { return request }
        latestAttempt.withLock { $0 = max($0, attempt) }
        var request = request
        request.prepareRetry(after: stream.progress)
        request.stream = Writer(fence: self, stream: stream, attempt: attempt)
        return request
    }

    private final class Writer: ReplyStream {
        let fence: StreamFence
        let stream: any ReplyStream
        let attempt: Int

        init(fence: StreamFence, stream: any ReplyStream, attempt: Int) {
            self.fence = fence
            self.stream = stream
            self.attempt = attempt
        }

        var hasCredit: Bool { stream.hasCredit }
        var progress: StreamProgress { stream.progress }

        func attach(_ signal: @escaping @Sendable (StreamSignal) -> Void) -> StreamStart {
            fence.latestAttempt.withLock { $0 == attempt ? stream.attach(signal) : StreamStart(credit: 0) }
        }

        func yield(_ part: ReplyPart) {
            fence.latestAttempt.withLock { if $0 == attempt { stream.yield(part) } }
        }
    }
}
